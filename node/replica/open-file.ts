/** Opens the SQLite file of a cache: on the store thread, wherever a thread can start (SPEC S8). */
import { messageOf } from '../../engine/base/thrown.js'
import type { Turns } from '../../engine/turns.js'
import type { Store } from '../../storage/store.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import type { ThreadedStoreOptions } from '../../storage/stores/thread/messages.js'
import { sharedStoreThread, type StoreThread } from '../../storage/stores/thread/store-thread.js'
import { ThreadedStore } from '../../storage/stores/thread/threaded-store.js'
import { warn } from '../observe/warnings.js'

/** @throws StoreError as openSqliteStore does */
export async function openFile (
  options: ThreadedStoreOptions,
  turns: Turns,
  startThread: () => Promise<StoreThread> = sharedStoreThread
): Promise<Store> {
  let thread: StoreThread
  try {
    thread = await startThread()
  } catch (error) {
    warn(
      `the store ${options.path} runs on the event loop, which a slow disk will keep: no thread ` +
        `can start for it (${messageOf((error as Error).cause ?? error)})`
    )
    return openSqliteStore({ ...options, pace: piece => turns.runAhead(piece) })
  }
  const store = new ThreadedStore(thread, options)
  await thread.result(store.opening)
  return store
}
