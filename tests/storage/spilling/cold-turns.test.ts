import test from 'ava'
import { ColdTurns } from '../../../storage/spilling/cold-turns.js'
import { Turns } from '../../../engine/turns.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { intervals } from '../../../engine/timing.js'

test('a commit and a hurried read wait for one cold read, not for all (SPEC B6)', async t => {
  const time = new VirtualTime(1)
  const { clock, timers } = time.ports('a')
  const done = { order: '', workedMs: 0 }
  const monotonicMs = (): number => clock.monotonicMs() + done.workedMs
  const turns = new Turns({ timers, clock: { ...clock, monotonicMs } })
  const cold = new ColdTurns(turns)
  const piece = (name: string) => (): void => {
    done.workedMs += intervals.turnBudgetMs
    done.order += name
  }
  const reads = ['a', 'b', 'c', 'd', 'e'].map((name, shard) => cold.of(shard)(piece(name)))
  const others = [turns.runAhead(piece('1')), cold.hurrying(7, () => cold.of(7)(piece('2')))]
  await time.wait(Promise.all([...reads, ...others]))
  t.is(done.order, 'a12bcde')
})
