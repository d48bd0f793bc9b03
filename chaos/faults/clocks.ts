/** Wall clocks that are wrong. */
import type { ScenarioContext } from '../scenario.js'
import { LAG_MS } from '../work/lag.js'
import { anyNode, type Fault } from './fault.js'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** libfaketime reads its offset every 2 s. */
const STEP_MS = 2200

/** Sets a clock and verifies the offset, because a fault without an effect would prove nothing. */
async function setFor (context: ScenarioContext, name: string, aheadMs: number, forMs: number): Promise<void> {
  const { cluster: { programs, nodes }, truth, sleep, expect } = context
  const countsForAll = aheadMs < 0 && nodes.size <= 2 // SPEC T3
  if (countsForAll) truth.slowTimeUntilMs = Infinity
  programs.setClock(name, aheadMs)
  await sleep(forMs)
  expect(await programs.isAhead(name, aheadMs), `the clock of ${name} is ${aheadMs} ms ahead`)
  if (countsForAll) truth.slowTimeUntilMs = truth.nowMs + STEP_MS + LAG_MS
}

async function wrongFor (context: ScenarioContext, aheadMs: number): Promise<void> {
  const name = anyNode(context)
  await setFor(context, name, aheadMs, 5000)
  context.cluster.programs.setClock(name, 0)
}

export const clockFaults: readonly Fault[] = [
  {
    name: 'clock-ahead',
    shows: 'a node whose clock is an hour ahead does not affect the time of the others',
    setsClocks: true,
    refusesNothing: true,
    run: context => wrongFor(context, HOUR_MS)
  },
  {
    name: 'clock-behind',
    shows: 'a node whose clock is behind refuses no valid write',
    setsClocks: true,
    refusesNothing: true,
    // With two nodes the slower clock counts, and it may be at most a minute behind (SPEC T4).
    run: context => wrongFor(context, context.cluster.nodes.size > 2 ? -2 * MINUTE_MS : -MINUTE_MS / 2)
  },
  {
    name: 'clock-jumps',
    shows: 'a clock that jumps back and forth never makes a version go back',
    setsClocks: true,
    run: async context => {
      const name = anyNode(context)
      for (const aheadMs of [30_000, -30_000, 24 * HOUR_MS, 0]) {
        await setFor(context, name, aheadMs, STEP_MS)
      }
    }
  }
]
