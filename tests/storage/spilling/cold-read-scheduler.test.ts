import test from 'ava'
import { ColdReadScheduler } from '../../../storage/spilling/context.js'
import { TimeSlicer, TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('a commit and a hurried read wait for one cold read, not for all (SPEC B6)', async t => {
  const time = new VirtualTime(1)
  const { clock, timers } = time.ports('a')
  const done = { order: '', workedMs: 0 }
  const monotonicMs = (): number => clock.monotonicMs() + done.workedMs
  const turns = new TimeSlicer({ timers, clock: { ...clock, monotonicMs } })
  const cold = new ColdReadScheduler(turns)
  const chunk = (name: string) => (): void => {
    done.workedMs += TURN_BUDGET_MS
    done.order += name
  }
  const reads = ['a', 'b', 'c', 'd', 'e'].map((name, shard) => cold.of(shard)(chunk(name)))
  const others = [turns.runWithPriority(chunk('1')),
    cold.withPriority(7, () => cold.of(7)(chunk('2')))]
  await time.wait(Promise.all([...reads, ...others]))
  t.is(done.order, 'a12bcde')
})
