/** The mistakes of a load generator can be held against the faults. */
import test from 'ava'
import { byRunClock, modelMs } from '../../../verification/chaos/load-workloads.js'
import { describe, type Op } from '../../../verification/sim/oracle-registers.js'

test('a write is told by the clock of the run', t => {
  const beganMs = Date.UTC(2027, 0)
  const op = { submittedMs: modelMs(beganMs + 6100), ackedMs: modelMs(beganMs + 6200), concern: 2 }
  t.regex(byRunClock(describe(op as Op), beganMs), /submitted at 6100, acked at 6200\)$/)
})
