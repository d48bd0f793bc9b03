/** The chaos suite excuses a stale read only where SPEC R27 does. */
import test from 'ava'
import { CONFIRMED_EVERY_MS, StalenessBound, LAG_MS } from '../../../verification/chaos/oracle.js'

const lagOf = (isByAll: boolean, ...timesMs: readonly number[]): StalenessBound => {
  const lag = new StalenessBound()
  timesMs.forEach((atMs, state) => lag.acknowledge('r', { state, atMs, isByAll }))
  return lag
}

/** All replicas confirm writes to another record. */
function confirm (lag: StalenessBound, fromMs: number, toMs: number, everyMs = 100): void {
  for (let atMs = fromMs; atMs <= toMs; atMs += everyMs) {
    lag.acknowledge('other', { state: atMs, atMs, isByAll: true })
  }
}

test('a write is due once the lag has passed (R27)', t => {
  const lag = lagOf(false, 100, 200)
  confirm(lag, 0, LAG_MS)
  t.is(lag.due('r', LAG_MS, false), undefined)
  confirm(lag, LAG_MS, 100 + LAG_MS)
  t.is(lag.due('r', 100 + LAG_MS, false)?.state, 0)
})

test('time under a fault does not count, and what was due before it stays due (R27)', t => {
  const lag = lagOf(false, 100, 200)
  confirm(lag, 0, 100 + LAG_MS)
  lag.step('harm', 150 + LAG_MS)
  confirm(lag, 200 + LAG_MS, 60_000)
  t.is(lag.due('r', 60_000, false)?.state, 0)
  lag.step('mend', 60_000)
  confirm(lag, 60_000, 59_900 + LAG_MS)
  t.is(lag.due('r', 59_900 + LAG_MS, false)?.state, 0)
  confirm(lag, 60_000 + LAG_MS, 60_000 + LAG_MS)
  t.is(lag.due('r', 60_000 + LAG_MS, false)?.state, 1)
})

test('replicas that need more than a heartbeat to confirm a write are not in contact (R27)', t => {
  const lag = lagOf(false, 100)
  confirm(lag, 0, 60_000, CONFIRMED_EVERY_MS + 1)
  t.is(lag.due('r', 60_000, false), undefined)
})

test('a write that all replicas confirmed is due under any fault but a cut (R27)', t => {
  const lag = lagOf(true, 100, 5000)
  lag.step('harm', 0)
  t.is(lag.due('r', 100 + LAG_MS, false)?.state, 0)
  t.is(lag.due('r', 60_000, true)?.state, 0)
  t.is(lag.due('r', 60_001, false)?.state, 1)
})
