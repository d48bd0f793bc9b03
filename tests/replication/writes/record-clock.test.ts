/** The bounds of the versions that are kept by key. */
import test from 'ava'
import { HybridClock } from '../../../engine/base/hlc.js'
import { limits } from '../../../engine/limits.js'
import { RecordClock, MIN_RECENT_WRITES } from '../../../replication/writes/write-versions.js'

const NOW_MS = 1_700_000_000_000
const NOW = NOW_MS * 1000

function world () {
  const time = { ms: NOW_MS }
  const clock = new HybridClock({ wallMs: () => time.ms, monotonicMs: () => 0 }, limits)
  return { time, records: new RecordClock(clock, { ...limits, maxKeysAhead: 4 }) }
}

test('only the key of a future version runs ahead, until the clock is there (SPEC T2)', t => {
  const { time, records } = world()
  t.true(records.observe('k', NOW + 5000))
  t.true(records.observe('k', NOW + 10))
  t.false(records.observe('k', records.clock.horizon() + 1))
  t.deepEqual(
    [records.next('other'), records.next('k'), records.stamp('k')],
    [NOW, NOW + 5001, NOW + 5002]
  )
  time.ms += 6
  t.is(records.next('k'), NOW + 6000)
})

test('versions of a key keep growing when too many keys run ahead (SPEC T2)', t => {
  const { records } = world()
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  const given = keys.map((key, i) => {
    records.observe(key, NOW + 90_000 - i * 1000)
    return records.next(key)
  })
  t.true(keys.every((key, i) => records.next(key) > (given[i] as number)))
})

test('keys that the clock has passed free capacity for others (SPEC T2)', t => {
  const { time, records } = world()
  records.observe('far', NOW + 50_000_000)
  for (let i = 0; i < 20; i++) records.observe(`k${i}`, ++time.ms * 1000)
  t.true(records.next('other') < NOW + 21_000)
  t.is(records.next('far'), NOW + 50_000_001)
})

test('a write is remembered for the next event while many keys pass (SPEC T6)', t => {
  const { time, records } = world()
  for (let i = 0; i < MIN_RECENT_WRITES * 5; i++) {
    time.ms = NOW_MS + i + 0.5
    const version = records.next(`k${i}`)
    records.next('other')
    t.is(records.ofEvent(`k${i}`, (NOW_MS + i) * 1000), version + 1)
  }
})
