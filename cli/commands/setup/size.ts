/** `millpond size`: how many nodes a cache takes, by the model of docs/sizing.md (SPEC I15). */
import { heapOfStored } from '../../../engine/cold/heap-bytes.js'
import { ConfigError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { EXIT } from '../../failure.js'
import { writeNdjson, writeText } from '../../output.js'
import { amountsOf } from '../../sizing/amounts.js'
import { beyondLimits, beyondMeasured, formatNumber } from '../../sizing/caveats.js'
import { planCluster, SIZED_RESOURCES, type ClusterPlan } from '../../sizing/cluster-plan.js'
import { UNIT_COSTS } from '../../sizing/unit-costs.js'
import { table } from '../../table.js'

export interface SizeFlags {
  readonly records: number
  readonly recordBytes: number
  readonly indexes: number
  readonly replicas: number
  readonly regions: number
  readonly writes: number
  readonly increments: number
  readonly replayWindowDays: number
  readonly gets: number
  readonly consumerGroups: number
  readonly residentPercent: number
  readonly ramGib: number
  readonly diskGib: number
  readonly networkMbit: number
  readonly shards?: number
  readonly groups?: number
  readonly json?: boolean
}

export type SizeAnswer = ReturnType<typeof sizeAnswer>

const MIB = 2 ** 20
const GIB = 2 ** 30
const SECONDS_PER_DAY = 86_400
const BYTES_PER_MBIT = 1_000_000 / 8

/** A node starts to spill at nine tenths of its budget, and it counts each key a second time. */
const BUDGET_HEADROOM = 1.25

/**
 * A node spills according to its own estimate of its records, which for small records exceeds their
 * real heap use.
 * @returns the budget with which the fullest node keeps all its records in memory
 */
function budgetForAll ({ fullest, figures }: ClusterPlan): number {
  const { record, recordByte, shardIndex, indexEntry } = amountsOf(fullest)
  const costs = UNIT_COSTS.heapBytes
  const ofIndexes = shardIndex * (costs.shardIndex ?? 0) + indexEntry * (costs.indexEntry ?? 0)
  return Math.max(figures.heapBytes, (heapOfStored(record, recordByte) + ofIndexes) * BUDGET_HEADROOM)
}

/** @throws ConfigError if there are more placement groups than shards */
export function sizeAnswer (flags: SizeFlags) {
  const { records, recordBytes, indexes, replicas, regions, consumerGroups, shards, groups } = flags
  if (groups !== undefined && shards !== undefined && groups > shards) {
    throw new ConfigError(`--groups ${groups}: give at least as many --shards, or fewer groups`)
  }
  const plan = planCluster({
    ...{ records, recordBytes, indexes, replicas, regions, consumerGroups, shards, groups },
    writesPerSecond: flags.writes + flags.increments,
    rememberedIncrements: flags.increments * flags.replayWindowDays * SECONDS_PER_DAY,
    getsPerSecond: flags.gets,
    residentShare: flags.residentPercent / 100,
    memoryBytes: flags.ramGib * GIB,
    diskBytes: flags.diskGib * GIB,
    networkBytesPerSecond: flags.networkMbit * BYTES_PER_MBIT
  }, limits)
  const { fits, nodes, decidedBy, figures, used, fullest: { heldGroups } } = plan
  // A node's default budget is half of the memory. If shards are meant to stay on disk, they would
  // fill that budget instead.
  const budgetBytes = flags.residentPercent < 100
    ? figures.heapBytes
    : Math.max(flags.ramGib * GIB / 2, budgetForAll(plan))
  const memoryMib = Math.ceil(budgetBytes / MIB)
  return {
    fits,
    regions,
    /** Per region. */
    nodes,
    decidedBy,
    settings: { shards: plan.shards, groups: plan.groups, replicas, memoryMib },
    /** For an existing cache, the setting `shards` must keep its value from before any split. */
    isNew: shards === undefined,
    maxOldSpaceMib: Math.ceil(flags.ramGib * GIB / MIB),
    fullest: {
      groups: heldGroups,
      evenGroups: plan.groups * replicas / (nodes - 1),
      ...figures,
      used
    },
    beyondLimits: beyondLimits(plan, limits),
    beyondMeasured: beyondMeasured(plan)
  }
}

export function sizeText (answer: SizeAnswer): string {
  const { fits, regions, nodes, decidedBy, fullest } = answer
  const { shards, groups, replicas, memoryMib } = answer.settings
  const needs = {
    memory: `${(fullest.processBytes / GIB).toFixed(1)} GiB`,
    processor: `${(fullest.cpuUs / 1_000_000).toFixed(2)} cores`,
    disk: `${(fullest.diskBytes / GIB).toFixed(1)} GiB`,
    network: `${(fullest.networkBytes / BYTES_PER_MBIT).toFixed(1)} Mbit/s`
  }
  const reason = decidedBy === 'replicas'
    ? 'one for each replica, and one spare'
    : `${decidedBy} is the limiting resource`
  const shape = answer.isNew ? `--shards ${shards} --groups ${groups} --replicas ${replicas} ` : ''
  const ofRecords = (held: number): string => `${(held / groups * 100).toFixed(1)} %`
  const size = regions === 1
    ? `${nodes} nodes`
    : `${nodes} nodes in each of ${regions} regions, ${formatNumber(nodes * regions)} in all`
  const list = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : ['', title, ...lines.map(line => `  ${line}`)]
  return [
    fits ? `${size}: ${reason}.` : `No number of nodes is enough. With ${size}, ${reason}.`,
    ...list(
      'Start each node with:',
      !fits ? [] : [
        `${shape}--memory-mib ${memoryMib}`,
        `NODE_OPTIONS=--max-old-space-size=${answer.maxOldSpaceMib}`
      ]
    ),
    '',
    `With one of ${nodes} nodes down, the fullest node has ${ofRecords(fullest.groups)} of ` +
    `the records; an even share would be ${ofRecords(fullest.evenGroups)}.`,
    table(
      ['resource', 'needs', '% used'],
      SIZED_RESOURCES.map(name => [name, needs[name], formatNumber(fullest.used[name] * 100)])
    ).trimEnd(),
    ...list('Exceeds a limit of Millpond:', answer.beyondLimits),
    ...list('Outside the measured range, so less certain:', answer.beyondMeasured),
    ''
  ].join('\n')
}

export async function runSize (flags: SizeFlags): Promise<number> {
  const answer = sizeAnswer(flags)
  await (flags.json === true ? writeNdjson([answer]) : writeText(sizeText(answer)))
  return answer.fits ? EXIT.ok : EXIT.no
}
