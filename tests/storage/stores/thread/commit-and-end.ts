/**
 * A process that begins commits, awaits none, and closes nothing. Arguments: the store's file, how
 * many commits, and 'exit' to end at once.
 */
import { limits } from '../../../../engine/limits.js'
import { sharedStoreThread, ThreadedStore } from '../../../../storage/stores/threaded-store.js'
import { batch } from '../../../../verification/testing/support.js'

const [path = '', commits = '0', end] = process.argv.slice(2)
const thread = await sharedStoreThread()
const store = new ThreadedStore(thread, { path, limits, durability: 'sync' })
await thread.result(store.opening)
for (let i = 0; i < Number(commits); i++) {
  void store.commit(batch({ deltas: [{ shard: 0, delta: new Uint8Array(100_000) }] }))
}
if (end === 'exit') process.exit(0)
