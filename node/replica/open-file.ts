import { messageOf } from '../../engine/base/thrown.js'
import type { Ports } from '../../engine/ports.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { Store } from '../../storage/store.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import type { ThreadedStoreOptions } from '../../storage/stores/thread/messages.js'
import { sharedStoreThread, type StoreThread } from '../../storage/stores/thread/store-thread.js'
import { ThreadedStore } from '../../storage/stores/thread/threaded-store.js'
import { warn } from '../observe/warnings.js'
import { systemPorts } from '../system-ports.js'

export interface OpenFileOptions extends ThreadedStoreOptions {
  /** Used only by a ThreadedStore. A store on the event loop never calls it. */
  readonly onSlow?: () => void
}

/**
 * Opens the SQLite file of a cache, on the store thread if possible (SPEC S8).
 * @throws StoreError as openSqliteStore does
 */
export async function openFile (
  { onSlow, ...options }: OpenFileOptions,
  ports: Ports,
  startThread: () => Promise<StoreThread> = sharedStoreThread
): Promise<Store> {
  const onEventLoop = (): Store =>
    openSqliteStore({ ...options, pace: work => timeSlicerOf(ports).runWithPriority(work) })
  // User-supplied time may be virtual, and would keep advancing while a thread works.
  if (ports !== systemPorts) return onEventLoop()
  let thread: StoreThread
  try {
    thread = await startThread()
  } catch (error) {
    warn(
      `no worker thread can be started for the store ${options.path} ` +
        `(${messageOf((error as Error).cause ?? error)}). It runs on the event loop instead, ` +
        'which a slow disk will block'
    )
    return onEventLoop()
  }
  const store = new ThreadedStore(thread, options, onSlow)
  await thread.result(store.opening)
  return store
}
