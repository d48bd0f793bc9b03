/** Buffered writes on their way into the log, and out as deltas. */
import test from 'ava'
import { Shard } from '../../../engine/shard.js'
import { limitsWith } from '../../../engine/limits.js'
import { openShardWithClock, put, replace } from '../shards.js'

test('no delta of a large flush shows a part of a record (SPEC E6)', t => {
  const limits = limitsWith({ maxDeltaBytes: 512 * 1024 })
  const [a, b] = [openShardWithClock(1, () => 0, limits), openShardWithClock(2, () => 0, limits)]
  a.write(put('order', 1, { state: 'new', sum: 10 }))
  a.flush()
  a.write(replace('order', 2, { state: 'paid', sum: 10 }))
  for (let i = 0; i < 10; i++) a.write(put(`doc ${i}`, 3, { text: 'x'.repeat(100 * 1024) }))
  a.write(put('order', 4, { state: 'sent', sum: 10 }))
  a.write(put('order', 5, { note: 'n' }))
  a.flush()
  t.true(a.deltas.length > 2)
  const states = a.deltas.map(delta => {
    b.merge(delta)
    return b.get('order')?.['state']
  })
  t.deepEqual([...new Set(states)], ['new', 'sent'])
  t.deepEqual(a.encode(), b.encode())
})

test('a loser does not stay in the log where its delta is not taken (SPEC E2)', t => {
  const onDelta = (): void => {
    throw new Error('not taken')
  }
  const limits = limitsWith({})
  const shard = new Shard({ limits, shard: 0, incarnation: 1, onDelta, onEvent: () => {} })
  shard.write(put('k', 20, { value: 'new' }))
  shard.write(put('k', 10, { value: 'old' }), true)
  t.throws(() => shard.flush(), { message: 'not taken' })
  t.deepEqual(shard.log.live(1, 0).map(({ version }) => version), [20])
})
