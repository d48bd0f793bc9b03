/** The bounds of the notes of a replica, and which of them a cursor has not passed. */
import test from 'ava'
import { startOf } from '../../../engine/cursor.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { RecordTraces } from '../../../replication/transport/tracing.js'
import { openShard, put } from '../../engine/shards.js'

const context = (n: number): string => `00-${'a'.repeat(32)}-${String(n).padStart(16, '1')}-01`
const upTo = (clock: number) => new Map([[7, clock]])

test('a replica keeps the last notes, and no more than its bound (SPEC O4)', t => {
  const traces = new RecordTraces(limitsWith({ maxTraceNotes: 20, maxTracesPerRecord: 2 }))
  for (let n = 0; n < 300; n++) {
    traces.keep([[`k${Math.floor(n / 3)}`, 7, n, context(n)]])
    const kept = Array.from(
      { length: 100 },
      (_, i) => traces.unseen(`k${i}`, startOf(0), upTo(300))
    )
    t.true(kept.flat().length <= 20 && kept.every(({ length }) => length <= 2))
    t.true(kept.flat().includes(context(n)) && (n < 20 || kept.flat().length >= 10))
  }
})

test('a note counts between the cursor and what the replica has seen (SPEC O3)', t => {
  const traces = new RecordTraces(limitsWith({ maxTracesPerRecord: 3 }))
  for (const clock of [1, 2, 3, 3, 3]) traces.keep([['k', 7, clock, context(clock)]])
  t.is(traces.unseen('k', startOf(0), upTo(4)).length, 3, 'copies push nothing out')
  t.deepEqual(traces.unseen('k', { ...startOf(0), seen: upTo(2) }, upTo(3)), [context(2)])
  t.deepEqual(traces.unseen('k', { ...startOf(0), retired: upTo(4) }, upTo(4)), [])
})

test('no delta is decoded for a shard whose traced writes are all logged (SPEC O4)', t => {
  const [traces, shard] = [new RecordTraces(limits), openShard(7)]
  traces.taking(0, 'k', context(1), () => shard.write(put('k', 1, { n: 1 })))
  shard.flush()
  t.like(traces.logged(0, shard.deltas[0] as Uint8Array), [['k', 7]])
  traces.flushed({ isLogged: () => false }) // an untraced write has come meanwhile
  t.is(traces.logged(0, Uint8Array.of(255)), undefined)
})
