/** Wall clocks that are wrong. */
import type { Arena } from '../scenario.js'
import { LAG_MS } from '../work/lag.js'
import { anyNode, type Fault } from './fault.js'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** libfaketime reads its offset every 2 s. */
const STEP_MS = 2200

/** A fault without an effect would show nothing. */
async function setFor (arena: Arena, name: string, aheadMs: number, forMs: number): Promise<void> {
  const { cluster: { programs, nodes }, truth, sleep, expect } = arena
  const countsForAll = aheadMs < 0 && nodes.size <= 2 // SPEC T3
  if (countsForAll) truth.slowTimeUntilMs = Infinity
  programs.setClock(name, aheadMs)
  await sleep(forMs)
  expect(await programs.isAhead(name, aheadMs), `the clock of ${name} is ${aheadMs} ms ahead`)
  if (countsForAll) truth.slowTimeUntilMs = truth.nowMs + STEP_MS + LAG_MS
}

async function wrongFor (arena: Arena, aheadMs: number): Promise<void> {
  const name = anyNode(arena)
  await setFor(arena, name, aheadMs, 5000)
  arena.cluster.programs.setClock(name, 0)
}

export const clockFaults: readonly Fault[] = [
  {
    name: 'clock-ahead',
    shows: 'a node whose clock is an hour ahead does not affect the time of the others',
    setsClocks: true,
    refusesNothing: true,
    run: arena => wrongFor(arena, HOUR_MS)
  },
  {
    name: 'clock-behind',
    shows: 'a node whose clock is behind refuses no valid write',
    setsClocks: true,
    refusesNothing: true,
    // Of two nodes the slower clock counts, and may be a minute behind at most (SPEC T4).
    run: arena => wrongFor(arena, arena.cluster.nodes.size > 2 ? -2 * MINUTE_MS : -MINUTE_MS / 2)
  },
  {
    name: 'clock-jumps',
    shows: 'a clock that jumps back and forth never makes a version go back',
    setsClocks: true,
    run: async arena => {
      const name = anyNode(arena)
      for (const aheadMs of [30_000, -30_000, 24 * HOUR_MS, 0]) {
        await setFor(arena, name, aheadMs, STEP_MS)
      }
    }
  }
]
