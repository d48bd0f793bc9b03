/**
 * Values as bytes beside values as objects: this tree and the last one before rows take turns, with
 * 10,000 retail records in one shard and batches of 1,000.
 */
import { fileURLToPath } from 'node:url'
import { BenchProcess, takeTurns } from '../engine/engine-rounds.js'
import { atMost, median, medianRatio, short, table, targetsTable, type Target } from '../measure.js'
import { earlierTree } from '../versions/earlier-tree.js'
import type { FormCosts, FormSetup } from './form-process.js'

const LAST_OF_OBJECTS = '763d57dd'
const PROGRAM = fileURLToPath(import.meta.url.replace(/form(\.\w+)$/, 'form-process$1'))
const LOADS = [['one feed', 1, 1], ['2 feeds', 2, 1], ['50 shapes', 1, 50]] as const

/** The most that now / before may be. The old consumer is measured without its checks. */
const BOUNDS: FormCosts = {
  wireBytes: 0.65,
  rowBytes: 0.65,
  spreadWireBytes: Infinity,
  spreadRowBytes: Infinity,
  owner: 0.35,
  merge: 0.35,
  poll: 0.3,
  consumer: Infinity,
  get1k: 2,
  get10k: 2
}

export interface FormReport {
  readonly suite: 'form'
  readonly base: string
  /** Bytes, or microseconds of CPU, for one put or record. */
  readonly costs: ReadonlyArray<{ name: string, before: number, now: number, ratio: number }>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

/** @param quick this tree beside itself, held against nothing */
export async function runForm (quick: boolean): Promise<FormReport> {
  const earlier = quick ? undefined : earlierTree(LAST_OF_OBJECTS)
  const turns = quick ? { warmUpRounds: 0, rounds: 1 } : { warmUpRounds: 2, rounds: 21 }
  const costs: Array<FormReport['costs'][number]> = []
  const targets: Target[] = []
  try {
    for (const [load, feeds, shapes] of LOADS) {
      const sides = [earlier?.folder ?? null, null].map(tree =>
        sideOf({ tree, feeds, shapes, quick })
      )
      const rounds = [...(await takeTurns(sides, turns, side => side.round())).values()]
      for (const stage of Object.keys(BOUNDS) as Array<keyof FormCosts>) {
        const [before = [], now = []] = rounds.map(all => all.map(round => round[stage]))
        const name = `${load}: ${stage}`
        const ratio = medianRatio(now, before)
        costs.push({ name, before: median(before), now: median(now), ratio })
        if (quick || BOUNDS[stage] === Infinity) continue
        targets.push(atMost(`${name} / with objects`, ratio, BOUNDS[stage]))
      }
    }
  } finally {
    earlier?.remove()
  }
  const base = earlier?.commit ?? 'itself'
  return { suite: 'form', base, costs, targets, pass: targets.every(({ pass }) => pass) }
}

function sideOf (setup: FormSetup) {
  const child = new BenchProcess<{ type: 'measure' }, FormCosts>(PROGRAM, [JSON.stringify(setup)])
  return {
    fill: async () => {},
    round: () => child.ask({ type: 'measure' }),
    stop: () => child.stop()
  }
}

export function formTable ({ base, costs, targets }: FormReport): string {
  return [
    `This tree beside ${base}: bytes, or microseconds of CPU, for one put or record`,
    table([
      ['', 'before', 'now', 'now / before'],
      ...costs.map(({ name, before, now, ratio }) => [name, ...[before, now, ratio].map(short)])
    ]),
    targetsTable(targets)
  ].join('\n\n')
}
