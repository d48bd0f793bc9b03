/**
 * The benchmark of sizing (SPEC I15), in three parts.
 *
 *   simulated   up to 201 nodes in three regions, in virtual time
 *   real        clusters of processes; unit costs are fitted on these two
 *   check       three other clusters of processes, beside what the model of the product says
 *
 * observed.json has the observations that the costs of the product were fitted on. A part that
 * does not run is taken from there.
 */
import { readFileSync } from 'node:fs'
import { resourcesOf, UNIT_COSTS, type NodeResources,
  type UnitCosts } from '../../cli/commands/size.js'
import { BenchProcess } from '../engine/engine-rounds.js'
import { ensureServer } from '../ensure-server.js'
import { atMost, short, table, targetsTable, type Target } from '../measure.js'
import { fitCosts, type Observations } from './fitting.js'
import { observeReal, SIZING_PROGRAM } from './real-cluster.js'
import { CHECKED_SCENES, FITTED_SCENES, SIMULATED_SCENES, simulatedScene, type Observation,
  type RealScene, type SimulatedScene } from './scenes.js'
import type { SizingRequest } from './sizing-process.js'

const PARTS = ['simulated', 'real', 'check']
/** They were set before the first check. Processor time varies most, with the machine's load. */
export const MOST_ERROR_PERCENT: NodeResources = {
  heapBytes: 15,
  processBytes: 25,
  diskBytes: 25,
  cpuUs: 40,
  networkBytes: 25
}
/** One heartbeat of each node is plain in this time. */
const SIMULATED_MS = 10_000
const WARM_UP_SCENE = simulatedScene([2, 4, 16, 64], 8)
/** Of each load, so many seconds are measured. Both are whole numbers of steps. */
const [REAL_SECONDS, QUICK_SECONDS] = [6, 0.6]

export interface SizingError {
  /** Its regions and nodes, in words. */
  readonly cluster: string
  readonly figure: keyof NodeResources
  readonly modelled: number
  readonly measured: number
  /** Above 0 where the model says too much. */
  readonly errorPercent: number
}

/** Those of `check` are of the fullest node, in the end and under its load. */
export type SizingObservations = Observations & { readonly check: readonly Observation[] }

export interface SizingReport {
  readonly observed: SizingObservations
  readonly fitted: UnitCosts
  readonly errors: readonly SizingError[]
  readonly targets: readonly Target[]
  readonly pass: boolean
}

export function recordedObservations (): SizingObservations {
  const text = readFileSync(new URL('observed.json', import.meta.url), 'utf8')
  return JSON.parse(text) as SizingObservations
}

export function errorsOf (observations: readonly Observation[]): SizingError[] {
  return observations.flatMap(({ situation, ...figures }) =>
    (Object.keys(MOST_ERROR_PERCENT) as Array<keyof NodeResources>).flatMap(figure => {
      const [modelled, measured] = [resourcesOf(situation)[figure], figures[figure]]
      if (measured === undefined) return []
      const errorPercent = (modelled / measured - 1) * 100
      const { regions, nodes } = situation
      const cluster = `${regions > 1 ? `${regions} regions of ` : ''}${nodes} nodes`
      return { cluster, figure, modelled, measured, errorPercent }
    })
  )
}

/** In a process of its own: the heap of an earlier cluster is freed at no known time. */
async function simulate (scene: SimulatedScene): Promise<Observation[]> {
  const child = new BenchProcess<SizingRequest, Observation[]>(SIZING_PROGRAM, [], [])
  try {
    // Code that is compiled would count as heap and as work.
    await child.ask({ type: 'simulate', scene: WARM_UP_SCENE, forMs: SIMULATED_MS })
    return await child.ask({ type: 'simulate', scene, forMs: SIMULATED_MS })
  } finally {
    child.stop()
  }
}

async function inTurn<S> (
  scenes: readonly S[],
  observe: (scene: S) => Promise<Observation[]>
): Promise<Observation[]> {
  const observed: Observation[] = []
  for (const scene of scenes) observed.push(...await observe(scene))
  return observed
}

/** @param only the names of some of PARTS, with commas between them; '' for all */
export async function runSizing (quick: boolean, only: string): Promise<SizingReport> {
  const parts = only === '' ? PARTS : only.split(',')
  if (parts.some(it => !PARTS.includes(it))) throw new Error(`the parts are: ${PARTS.join(', ')}`)
  const runs = (part: string): boolean => parts.includes(part)
  if (only !== 'simulated') ensureServer('nats-server')
  const real = (scenes: readonly RealScene[], pick: (nodes: Observation[][]) => Observation[]) =>
    inTurn(quick ? scenes.slice(-1) : scenes, async scene => {
      const seconds = quick ? QUICK_SECONDS : REAL_SECONDS
      return pick(await observeReal(quick ? { ...scene, records: 5000 } : scene, seconds))
    })
  const observed = { ...recordedObservations() }
  if (runs('simulated')) {
    observed.simulated = await inTurn(quick ? [WARM_UP_SCENE] : SIMULATED_SCENES, simulate)
  }
  if (runs('real')) observed.real = await real(FITTED_SCENES, ofMean)
  if (runs('check')) observed.check = await real(CHECKED_SCENES, ofFullest)
  const errors = runs('check') ? errorsOf(observed.check) : []
  const targets = errors.map(({ cluster, figure, errorPercent }) =>
    atMost(`${cluster}: error of ${figure}, %`, Math.abs(errorPercent), MOST_ERROR_PERCENT[figure])
  )
  const pass = quick || targets.every(target => target.pass)
  return { observed, fitted: fitCosts(observed), errors, targets, pass }
}

function ofFullest (nodes: Observation[][]): Observation[] {
  const heldBy = ([first]: Observation[]): number => first?.situation.heldGroups ?? 0
  return nodes.reduce((a, b) => heldBy(b) > heldBy(a) ? b : a).slice(2)
}

/** Nodes with as many placement groups may be asked for more or fewer of them: that evens out. */
function ofMean (nodes: Observation[][]): Observation[] {
  return (nodes[0] ?? []).map(({ situation, ...figures }, moment) => ({
    situation: {
      ...situation,
      heldGroups: situation.groups * situation.replicas / situation.nodes
    },
    ...Object.fromEntries((Object.keys(figures) as Array<keyof NodeResources>).map(figure => [
      figure,
      nodes.reduce((sum, node) => sum + (node[moment]?.[figure] ?? NaN), 0) / nodes.length
    ]))
  }))
}

export function sizingTable ({ fitted, errors, targets }: SizingReport): string {
  const costs = Object.entries(fitted).flatMap(([figure, ofUnits]) =>
    Object.entries(ofUnits as Record<string, number>).map(([unit, cost]) => {
      const inModel = (UNIT_COSTS[figure as keyof UnitCosts] as Record<string, number>)[unit]
      return [`${figure}: ${unit}`, short(cost), short(inModel ?? NaN)]
    })
  )
  const checks = errors.map((
    { cluster, figure, modelled, measured, errorPercent }
  ) => [`${cluster}: ${figure}`, short(modelled), short(measured), `${errorPercent.toFixed(0)} %`])
  return [
    table([['unit cost', 'fitted now', 'in the model'], ...costs]),
    table([['fullest node', 'model', 'measured', 'error'], ...checks]),
    targetsTable(targets)
  ].join('\n\n')
}
