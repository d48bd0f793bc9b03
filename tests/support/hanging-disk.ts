/** Makes the store thread of this process hang in a call of the system, as a disk would. */
import { execFileSync } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { limits } from '../../engine/limits.js'
import { sharedStoreThread } from '../../storage/stores/thread/store-thread.js'
import { ThreadedStore } from '../../storage/stores/thread/threaded-store.js'
import { temporaryFolder } from './temporary-folder.js'

/**
 * The thread opens a store whose spare roster is a named pipe, and waits there for a reader.
 * @returns what ends that wait; the end of the test does so too
 */
export async function hangDisk (t: ExecutionContext): Promise<() => Promise<void>> {
  const path = join(temporaryFolder(t), 'hanging.db')
  execFileSync('mkfifo', [`${path}-roster`])
  const store = new ThreadedStore(await sharedStoreThread(), { path, limits })
  let ending: Promise<void> | undefined
  const end = (): Promise<void> =>
    ending ??= readFile(`${path}-roster`)
      .then(() => store.close()).catch(() => {}) // a pipe takes no fsync: the store may not open
  t.teardown(end)
  return end
}
