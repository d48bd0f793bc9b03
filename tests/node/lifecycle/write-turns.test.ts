/** Batches of writes that arrive together are taken over several turns of the event loop. */
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { TimeSlicer } from '../../../engine/time-slices.js'
import { patch } from '../../../verification/sim/patch.js'
import { startCluster } from '../../support/cluster.js'

test('batches wait for a free time slice, and those beyond the bound come again (B6)', async t => {
  const limits = limitsWith({ maxWritesPerBatch: 8, maxWaitingWriteBytes: 1 })
  const cluster = await startCluster(t, ['a'], { replicas: 1, limits })
  const cache = await cluster.client('w')
  let freeCapacity = (): void => {}
  const capacity = new Promise<void>(resolve => freeCapacity = resolve)
  t.teardown(patch(TimeSlicer.prototype, 'run', () => chunk => capacity.then(chunk)))
  let taken = 0
  const calls = Array.from(
    { length: 24 },
    (_, i) => cache.increment(`k${i}`, 'n').then(() => taken++)
  )
  await cluster.time.advance(100)
  t.is(taken, 0)
  freeCapacity()
  await cluster.time.advance(100)
  t.is(taken, 8)
  await cluster.time.wait(Promise.all(calls))
  const records = await cluster.time.wait(cache.getMany(calls.map((_, i) => `k${i}`)))
  t.deepEqual(records, calls.map(() => ({ n: 1 })))
})
