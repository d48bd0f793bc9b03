/** Attempts of one increment without an id, on replicas that are away for long (SPEC R11). */
import test from 'ava'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { NO_ROW } from '../../../engine/row/row.js'
import { finish } from '../../../engine/time-slices.js'
import { openShardWithClock, type TestShard } from '../shards.js'

const HOUR = 3_600_000 * VERSION_UNITS_PER_MS

function open (...incarnations: number[]) {
  let now = HOUR
  return {
    shards: incarnations.map(id => openShardWithClock(id, () => now)) as [TestShard, TestShard],
    /** Of a call that began at the start. */
    attempt: (shard: TestShard, sequence: number, isRetry = false) => {
      const increment = { kind: 'increment', field: 'n', by: 1, retryUntil: HOUR + 1000 } as const
      const operations = [isRetry ? { ...increment, isRetry } : increment]
      const entered = { writer: 9, sequence }
      shard.write({ key: 'k', version: HOUR, stamp: HOUR, row: NO_ROW, entered, operations }, true)
      shard.flush()
    },
    compactLater: (shard: TestShard) => {
      now += HOUR
      finish(shard.compacting({ now, replayWindow: 24 * HOUR, minAge: 0 }))
    }
  }
}

for (const incarnations of [[1, 2], [2, 1]]) {
  test(`a retry at a replica that has the first attempt counts once: ${incarnations.join()}`, t => {
    const { shards: [away, other], attempt, compactLater } = open(...incarnations)
    attempt(away, 0)
    other.merge(away.encode())
    attempt(other, 0, true)
    for (const sequence of [1, 2, 3, 4]) attempt(other, sequence)
    compactLater(other)
    away.merge(other.encode(away.stateVector))
    t.deepEqual([away.get('k'), other.get('k')], [{ n: 5 }, { n: 5 }])
  })
}

test('a first attempt that a frozen replica takes an hour later counts once', t => {
  const { shards: [frozen, other], attempt, compactLater } = open(1, 2)
  attempt(other, 0, true)
  for (const sequence of [1, 2, 3, 4]) attempt(other, sequence)
  compactLater(other)
  other.collect({ stable: other.stateVector, before: Infinity, forcedBefore: 0 })
  attempt(frozen, 0)
  other.merge(frozen.encode())
  frozen.reset(other.encode(), other.horizon)
  t.deepEqual([frozen.get('k'), other.get('k')], [{ n: 5 }, { n: 5 }])
})

test('a retry that arrives long after its call is refused', t => {
  const { shards: [shard], attempt, compactLater } = open(1)
  compactLater(shard)
  t.throws(() => attempt(shard, 0, true), { code: 'TIMEOUT' })
  t.is(shard.get('k'), undefined)
})
