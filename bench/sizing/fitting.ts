/**
 * From observations to unit costs. The simulated clusters say what other nodes, regions and
 * placement groups cost a node. The real ones say all the rest, once that part is taken off.
 */
import { amountsOf, costOf, type CostsByUnit, type CostUnit,
  type UnitCosts } from '../../cli/commands/size.js'
import { leastSquares } from './least-squares.js'
import type { Observation } from './scenes.js'

export interface Observations {
  readonly simulated: readonly Observation[]
  readonly real: readonly Observation[]
}

type FittedFigure = Exclude<keyof UnitCosts, 'process'>

const OF_CLUSTER: Readonly<Record<FittedFigure, readonly CostUnit[]>> = {
  heapBytes: ['peer', 'groupCopy', 'nodeAndGroup', 'farNode'],
  diskBytes: [],
  cpuUs: ['peer', 'peerPair', 'groupCopy', 'changedCopy', 'offer', 'offerAndGroup', 'offerAndNode',
    'offeredShard'],
  networkBytes: ['peer', 'groupCopy', 'changedCopy', 'offer', 'offerBit', 'offeredShard']
}
/** A simulated node has these too, but without a process, a store and a socket of its own. */
const LEFT_TO_REAL: readonly CostUnit[] = ['node', 'write', 'question']
const OF_NODE: Readonly<Record<FittedFigure, readonly CostUnit[]>> = {
  heapBytes: ['node', 'shard', 'record', 'recordByte', 'shardIndex', 'indexEntry'],
  diskBytes: ['node', 'storedShard', 'storedRecord', 'storedByte'],
  cpuUs: ['node', 'flush', 'sharedFlush', 'batch', 'delta', 'write', 'indexWrite', 'get', 'poll',
    'polledShard', 'carriedByte', 'question', 'crossing'],
  networkBytes: ['batch', 'sharedDelta', 'get', 'poll', 'polledShard', 'carried', 'carriedByte',
    'question', 'crossing']
}

/** No measurement here has more than three digits. */
const rounded = (cost = 0): number => Number(cost.toPrecision(3))

function fit (
  observations: readonly Observation[],
  figure: FittedFigure,
  units: readonly CostUnit[],
  known: CostsByUnit = {}
): CostsByUnit {
  const costs = leastSquares(observations.flatMap(({ situation, [figure]: observed }) => {
    if (observed === undefined) return []
    const all = amountsOf(situation)
    return { amounts: units.map(unit => all[unit]), observed, explained: costOf(all, known) }
  }))
  return Object.fromEntries(units.map((unit, i) => [unit, rounded(costs[i])]))
}

export function fitCosts ({ simulated, real }: Observations): UnitCosts {
  const costsOf = (figure: FittedFigure): CostsByUnit => {
    const all = fit(simulated, figure, [...OF_CLUSTER[figure], ...LEFT_TO_REAL])
    const ofCluster = Object.fromEntries(OF_CLUSTER[figure].map(unit => [unit, all[unit]]))
    return { ...fit(real, figure, OF_NODE[figure], ofCluster), ...ofCluster }
  }
  const [baseBytes, perHeapByte] = leastSquares(
    real.flatMap(({ heapBytes = 0, processBytes: observed }) =>
      observed === undefined ? [] : { amounts: [1, heapBytes], observed }
    )
  )
  return {
    heapBytes: costsOf('heapBytes'),
    diskBytes: costsOf('diskBytes'),
    cpuUs: costsOf('cpuUs'),
    networkBytes: costsOf('networkBytes'),
    process: { baseBytes: rounded(baseBytes), perHeapByte: rounded(perHeapByte) }
  }
}
