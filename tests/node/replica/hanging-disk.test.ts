/** The disk of a node hangs. The tests run one after the other: a process has one store thread. */
import { join } from 'node:path'
import test from 'ava'
import { StoreError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { openNode } from '../../../node/open-node.js'
import { sharedStoreThread } from '../../../storage/stores/thread/store-thread.js'
import { ThreadedStore } from '../../../storage/stores/thread/threaded-store.js'
import { batch } from '../../../testing/store-batches.js'
import { waitFor } from '../../../testing/wait-for.js'
import { hangDisk } from '../../support/hanging-disk.js'
import { replace } from '../../support/replaced-adapters.js'
import { temporaryFolder } from '../../support/temporary-folder.js'

test.serial('a node tells of a hanging disk, and loses or doubles nothing (SPEC S8)', async t => {
  const config = { cluster: 'c', name: 'a', caches: { c: {} } }
  const dataDir = temporaryFolder(t)
  const path = join(dataDir, 'c.sqlite')
  const store = new ThreadedStore(await sharedStoreThread(), { path, limits })
  const events: string[] = []
  const node = await openNode(config, {
    // A roster would keep the event loop, on which this test ends the hang.
    openStore: () => replace(store, { setMeta: () => {} }),
    onEvent: ({ type }) => void events.push(type)
  })
  t.teardown(() => node.close())
  await node.whenReady()
  const cache = node.cache('c')
  const end = await hangDisk(t)
  await cache.increment('k', 'n', 1)
  await t.throwsAsync(cache.put('p', { n: 1 }, { ack: 'durable', timeoutMs: 60_000 }), {
    code: 'STORE',
    message: /the disk has not ended a commit within 3000 ms/
  })
  t.true(events.includes('store-commit-failed'))
  await cache.increment('k', 'n', 1)
  await end()
  await waitFor(() => events.includes('store-recovered'), 'the store to recover')
  await node.close()
  const again = await openNode({ ...config, dataDir })
  t.teardown(() => again.close())
  await again.whenReady()
  t.deepEqual(await again.cache('c').get('k'), { n: 2 })
  t.deepEqual(await again.cache('c').get('p'), { n: 1 })
})

test.serial('each overdue commit in a row is given twice the time (SPEC S8)', async t => {
  const thread = await sharedStoreThread()
  const store = new ThreadedStore(thread, { path: join(temporaryFolder(t), 'p.db'), limits }, 100)
  t.teardown(() => store.close())
  for (const ms of [100, 200, 400]) {
    const end = await hangDisk(t)
    const overdue = await t.throwsAsync(store.commit(batch({})), {
      instanceOf: StoreError,
      message: new RegExp(`within ${ms} ms`)
    })
    await t.throwsAsync(store.commit(batch({})), { is: overdue })
    await end()
    store.getMeta('behind the commit')
  }
  await store.commit(batch({}))
  await hangDisk(t)
  await t.throwsAsync(store.commit(batch({})), { message: /within 100 ms/ })
})
