/**
 * The longest pause of a point, told as the benchmark of turns tells it (turns/turns.ts):
 *
 *   pauseMs   without the time in which others had the processor
 *   ownMs     without V8's collector as well, whose pauses no step of ours can shorten
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { ownMsOf, type CollectorWork } from '../turns/collector-trace.js'
import { lengthMs, now, TurnMeter, type Turn } from '../turns/turn-meter.js'
import type { Costs, Curve } from './curve.js'

/** Those of this process. Undefined where its point has no pauses. */
export let notedTurns: Turn[] | undefined

/** Notes the turns of the event loop during the work. */
export async function withTurns<T> (work: () => Promise<T>): Promise<T> {
  const [meter, fromMs] = [new TurnMeter(1), now()]
  const result = await work()
  const toMs = now()
  await sleep(10)
  notedTurns = [...notedTurns ?? [], ...meter.turnsIn({ fromMs, toMs })]
  return result
}

/**
 * Notes the steps of work that has no event loop. A turn has 5 ms of them and one more.
 * @returns the time of all of them, without the looks between: one takes as long as a write
 */
export function withSteps (isLastStep: () => boolean): number {
  const [meter, fromMs] = [new TurnMeter(), now()]
  let allMs = 0
  for (let isDone = false; !isDone; meter.look()) {
    const beganMs = performance.now()
    isDone = isLastStep()
    allMs += performance.now() - beganMs
  }
  const turns = meter.turnsIn({ fromMs, toMs: now() })
  notedTurns = [...notedTurns ?? [], ...turns]
  return turns.reduce((left, { queuedMs }) => left - queuedMs, allMs)
}

/** Two runs of at most this size come first, for the compiler. */
export function warmed (measure: Curve['measure'], mostSize = 1000): Curve['measure'] {
  return async (size, scale) => {
    for (let run = 0; run < 2; run++) await measure(Math.min(size, mostSize), scale)
    notedTurns = undefined
    return await measure(size, scale)
  }
}

export function pausesOf (turns: readonly Turn[], collector: readonly CollectorWork[]): Costs {
  return {
    pauseMs: Math.max(0, ...turns.map(turn => lengthMs(turn) - turn.queuedMs)),
    ownMs: Math.max(0, ...turns.map(turn => ownMsOf(turn, collector)))
  }
}
