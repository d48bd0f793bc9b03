/**
 * The clusters that unit costs are fitted on, and the three that the model is held against. No
 * checked cluster has the shape, records or load of a fitted one.
 */
import { SIZED_STEP_MS, type CacheDemand, type NodeSituation,
  type NodeResources } from '../../cli/commands/size.js'
import { intervals } from '../../engine/timing.js'
import type { CacheShape } from '../../replication/membership/cache-config.js'

export const SIZING_CACHE = 'offers'
/** The default of flushIntervalMs. */
export const FLUSH_STEP_MS = 5

export type SceneLoad = Pick<CacheDemand, 'writesPerSecond' | 'getsPerSecond' | 'consumerGroups'>

export interface SimulatedScene extends CacheShape {
  readonly regions: number
  /** Of each region. */
  readonly nodes: number
  /** Writes a second to each placement group. They are measured one after the other, 0 last. */
  readonly rates: readonly number[]
}

export interface RealScene
  extends CacheShape, Pick<CacheDemand, 'regions' | 'records' | 'recordBytes' | 'indexes'>
{
  /** Of each region. */
  readonly nodes: number
  /** A step takes longer where the machine cannot keep up. Observations have the real length. */
  readonly stepMs: number
  /** They are measured one after the other. */
  readonly loads: readonly SceneLoad[]
}

/** The figures that were measured of one node, or the mean of several. */
export interface Observation extends Partial<NodeResources> {
  readonly situation: NodeSituation
}

const load = (writesPerSecond: number, getsPerSecond = 0, consumerGroups = 0): SceneLoad => (
  { writesPerSecond, getsPerSecond, consumerGroups }
)
export const NO_LOAD = load(0)

/** With the step that `millpond size` reckons with: shorter ones would share their commits. */
function real (
  [nodes, replicas, groups, shards]: readonly [number, number, number, number],
  [records, recordBytes, indexes]: readonly [number, number, number],
  ...loads: SceneLoad[]
): RealScene {
  const shape = { regions: 1, nodes, replicas, groups, shards }
  return { ...shape, records, recordBytes, indexes, loads, stepMs: SIZED_STEP_MS }
}

/** Offers go by the clock, so shorter steps would share them. */
function linked (regions: number, scene: RealScene): RealScene {
  return { ...scene, regions, stepMs: intervals.regionBatchMs }
}

/** The names of the clusters of a scene. */
export function regionNames ({ regions }: { readonly regions: number }): string[] {
  return Array.from({ length: regions }, (_, i) => `region${i}`)
}

/** The setting `regions.with` of one of them; undefined where it is the only one. */
export function othersOf (scene: { readonly regions: number }, region: string): string | undefined {
  return regionNames(scene).filter(other => other !== region).join() || undefined
}

/** Rates are a whole number of calls in each step and region. */
export const FITTED_SCENES: readonly RealScene[] = [
  real(
    [1, 1, 16, 128],
    [1_000_000, 60, 0],
    load(2000),
    load(2000, 6000),
    load(30_000),
    load(10_000, 0, 2)
  ),
  real([1, 1, 64, 8192], [100_000, 400, 2], load(1000), load(1000, 0, 2), load(8000)),
  // Many shards without an index: else the fit could not tell a delta from a write to an index.
  real([1, 1, 16, 4096], [100_000, 250, 0], load(12_000), load(6000, 0, 1)),
  real([2, 2, 256, 1024], [200_000, 200, 1], load(1000), load(2000, 3000, 1), load(8000)),
  real([2, 2, 8, 64], [150_000, 1000, 0], load(1000), load(3000, 0, 1), load(10_000)),
  real([3, 3, 64, 256], [100_000, 100, 0], load(1000), load(6000)),
  linked(2, real([1, 1, 32, 512], [60_000, 300, 0], load(400), load(6000))),
  linked(2, real([2, 2, 16, 256], [40_000, 120, 0], load(600), load(4000)))
]

export const CHECKED_SCENES: readonly RealScene[] = [
  real([2, 1, 32, 256], [1_200_000, 150, 0], load(20_000, 2000, 1)),
  real([4, 3, 128, 2048], [150_000, 600, 1], load(4000, 1000, 2)),
  linked(3, real([2, 2, 64, 1024], [120_000, 80, 2], load(3000, 500)))
]

export function simulatedScene (
  [regions, nodes, groups, shards]: readonly [number, number, number, number],
  ...rates: number[]
): SimulatedScene {
  return { regions, nodes, groups, shards, replicas: 3, rates }
}

/** The largest takes minutes for each rate, so it has one alone. */
export const SIMULATED_SCENES: readonly SimulatedScene[] = [
  simulatedScene([1, 12, 64, 64], 2, 0),
  simulatedScene([1, 12, 1024, 1024], 0.25, 0),
  simulatedScene([1, 40, 256, 256], 0.5, 0),
  simulatedScene([3, 4, 256, 4096], 1, 0),
  simulatedScene([3, 12, 64, 4096], 4, 0),
  simulatedScene([3, 67, 1024, 1024], 1 / 16)
]
