/**
 * The plan of one run: its clusters, timing, limits, workloads and faults. The plan is derived from
 * the seed alone before the run begins, so that parts of it can be removed to shrink a failure.
 */
import { limits, limitsWith, type Limits } from '../../engine/limits.js'
import type { IndexDeclaration } from '../../engine/query/query.js'
import type { Pace, Timing } from '../../engine/timing.js'
import type { PlaceChange } from '../../pubsub/protocol/requests.js'
import type { WriteConcern } from '../../replication/deltas/write-concern.js'
import type { Locality } from '../../replication/membership/placement.js'
import type { ConsumerPlan } from './workload-consumers.js'
import type { WritesPlan } from './workload-writes.js'
import type { LinkFaults } from './world-network.js'

export interface ClusterPlan {
  readonly name: string
  readonly nodes: readonly string[]
  /** Machines that join for a while. */
  readonly spares: readonly string[]
  readonly clients: readonly string[]
  /** Nodes without a disk, which run like `openNode` without a data directory. */
  readonly inMemory?: readonly string[]
  /** The clusters that it shares its caches with. Default: none. */
  readonly regions?: readonly string[]
  readonly caches: Readonly<
    Record<
      string,
      {
        readonly shards: number,
        readonly groups: number,
        readonly replicas: number,
        readonly indexes?: IndexDeclaration
      }
    >
  >
}

const NEVER_COLLECTS = {
  collectIntervalMs: 60_000,
  tombstoneMinAgeMs: 600_000,
  tombstoneMaxAgeMs: 604_800_000
} as const

/**
 * The timing profiles of a world.
 *
 * - `fast` scales the defaults down, so that a run of seconds sees many heartbeats.
 * - `slow` is for worlds without faults in which thousands of consumers wait, each with its own
 *   timers.
 * - `collecting` is like `fast`, but purges tombstones after seconds.
 * - `forgetting` purges tombstones even if a replica or a consumer group has not seen them.
 *
 * With `fast` and `slow`, a run ends before any tombstone is old enough to be purged.
 */
export const PACES = {
  fast: {
    flushIntervalMs: 5,
    hintIntervalMs: 10,
    storeIntervalMs: 20,
    heartbeatMs: 100,
    failureTimeoutMs: 500,
    joinWaitMs: 150,
    settleMs: 200,
    memoryLostAfterMs: 8000,
    diskLostAfterMs: 8000,
    drainTimeoutMs: 2000,
    requestTimeoutMs: 400,
    ...NEVER_COLLECTS
  },
  collecting: {
    flushIntervalMs: 5,
    hintIntervalMs: 10,
    storeIntervalMs: 20,
    heartbeatMs: 100,
    failureTimeoutMs: 500,
    joinWaitMs: 150,
    settleMs: 200,
    memoryLostAfterMs: 8000,
    diskLostAfterMs: 8000,
    drainTimeoutMs: 2000,
    requestTimeoutMs: 400,
    collectIntervalMs: 400,
    tombstoneMinAgeMs: 3000,
    tombstoneMaxAgeMs: 600_000
  },
  forgetting: {
    flushIntervalMs: 5,
    hintIntervalMs: 10,
    storeIntervalMs: 20,
    heartbeatMs: 100,
    failureTimeoutMs: 500,
    joinWaitMs: 150,
    settleMs: 200,
    memoryLostAfterMs: 8000,
    diskLostAfterMs: 8000,
    drainTimeoutMs: 2000,
    requestTimeoutMs: 400,
    collectIntervalMs: 200,
    tombstoneMinAgeMs: 1000,
    tombstoneMaxAgeMs: 3000
  },
  slow: {
    flushIntervalMs: 5,
    hintIntervalMs: 10,
    storeIntervalMs: 20,
    heartbeatMs: 1000,
    failureTimeoutMs: 5000,
    joinWaitMs: 150,
    settleMs: 200,
    memoryLostAfterMs: 8000,
    diskLostAfterMs: 8000,
    drainTimeoutMs: 2000,
    requestTimeoutMs: 400,
    ...NEVER_COLLECTS
  }
} as const

/** The timing of a slow node during a rolling change of the heartbeat interval. */
const SLOW_HEARTBEATS = { heartbeatMs: 2000, failureTimeoutMs: 6000 } as const

/**
 * Returns the timing of one machine. If some nodes have slow heartbeats, the other nodes learn that
 * only from the heartbeats, and a client adopts the timing that it observes.
 */
export function timingOf (
  { pace, slowBeats }: Pick<Plan, 'pace' | 'slowBeats'>,
  machine: string,
  isClient: boolean
): Partial<Timing> {
  if (slowBeats.length === 0) return PACES[pace]
  if (slowBeats.includes(machine)) return { ...PACES[pace], ...SLOW_HEARTBEATS }
  const { heartbeatMs: _, failureTimeoutMs: __, ...rest } = PACES[pace]
  return isClient ? rest : PACES[pace]
}

/** The pace of the node with the longest time between two heartbeats. */
export function slowestPace ({ pace, slowBeats }: Pick<Plan, 'pace' | 'slowBeats'>): Pace {
  return slowBeats.length === 0 ? PACES[pace] : SLOW_HEARTBEATS
}

export interface Plan {
  readonly seed: number
  readonly pace: keyof typeof PACES
  /** How long faults are injected. Only safety invariants are checked during this time. */
  readonly safetyMs: number
  /** How long it may take afterwards until all replicas and consumers agree. */
  readonly settleMs: number
  readonly limits: 'usual' | 'small'
  /**
   * Whether small thresholds trigger writer compactions, writer summaries and deferred diffs early.
   * Default: false.
   */
  readonly hasShortVectors?: boolean
  /** The repair rate limits of every node. Default: no limit. */
  readonly repair?: { readonly peerBytesPerSecond?: number, readonly zoneBytesPerSecond?: number }
  /** The spill settings of nodes with a disk. Default: no shard is ever cold. */
  readonly spilling?: { readonly budgetBytes: number, readonly idleMs: number }
  /** The zone and host of each node or client. Default: none has any. */
  readonly places?: Readonly<Record<string, Locality>>
  /** The scrub period of all nodes. Default: no round begins within the run. */
  readonly scrubPeriodMs?: number
  readonly maxMessageBytes: number
  readonly clusters: readonly ClusterPlan[]
  readonly writes: ReadonlyArray<WritesPlan & { readonly cluster: string }>
  readonly concerns: readonly WriteConcern[]
  readonly consumers: readonly ConsumerPlan[]
  readonly faults: readonly Fault[]
  /** Machines that pause briefly several times whenever they start. */
  readonly slowStarts: readonly string[]
  /** Nodes whose heartbeats are far apart. */
  readonly slowBeats: readonly string[]
  /** Whether hints are lost at the end (checks-at-rest.ts). */
  readonly losesHints: boolean
}

/** A fault begins at `atMs` and lasts for `forMs`. */
export type Fault =
  & { readonly atMs: number, readonly forMs: number }
  & (
    | { readonly kind: 'links', readonly links: LinkFaults }
    | {
      readonly kind: 'partition',
      readonly from: readonly string[],
      readonly to: readonly string[],
      readonly oneWay: boolean
    }
    | { readonly kind: 'clog', readonly from: string, readonly to: string }
    /** With `keepsArrived`, the socket keeps the messages that had arrived for a paused process. */
    | {
      readonly kind: 'break',
      readonly machine: string,
      readonly silentMs: number,
      readonly keepsArrived?: boolean
    }
    | {
      readonly kind: 'crash',
      readonly machine: string,
      readonly disk: 'kept' | 'bit-flip' | 'old-copy' | 'wiped',
      /** Whether the crash of a client waits until the client is open. */
      readonly onceUp?: boolean
    }
    | { readonly kind: 'crash-all', readonly cluster: string }
    /**
     * Crashes all nodes as soon as a write is acknowledged as durable. One node may lose its disk.
     */
    | { readonly kind: 'crash-at-ack', readonly cluster: string, readonly wiped?: string }
    /** A suspension also stops the monotonic clock and the timers of the machine. */
    | { readonly kind: 'pause', readonly machine: string, readonly isSuspension?: boolean }
    | { readonly kind: 'stall', readonly machine: string }
    /** Makes work take time: each read of the clock advances it by `clockReadMs`. */
    | { readonly kind: 'busy', readonly machine: string, readonly clockReadMs: number }
    | { readonly kind: 'flap', readonly machine: string }
    | { readonly kind: 'slow-disk', readonly machine: string }
    | { readonly kind: 'full-disk' | 'unreadable-disk' | 'rotting-disk', readonly machine: string }
    | { readonly kind: 'copy-disk', readonly machine: string }
    | { readonly kind: 'clock-jump', readonly machine: string, readonly byMs: number }
    | { readonly kind: 'clock-skew', readonly machine: string, readonly rate: number }
    | { readonly kind: 'clock-freeze', readonly machine: string }
    | { readonly kind: 'leave', readonly machine: string }
    | { readonly kind: 'join', readonly machine: string }
    | {
      readonly kind: 'place',
      readonly machine: string,
      readonly change: PlaceChange,
      readonly isTakenBack: boolean
    }
    /** Each cache gets one replica more than configured, if there are enough nodes. */
    | {
      readonly kind: 'replicas',
      readonly machine: string,
      readonly caches: ClusterPlan['caches'],
      readonly isTakenBack: boolean
    }
    /**
     * If the node is up, it doubles the shards of each cache. With `history`, it instead makes the
     * last split or merge of that history, provided that it has made the earlier ones.
     */
    | { readonly kind: 'split', readonly machine: string, readonly history?: string }
    /** Another process runs under the name of a node for a while. */
    | { readonly kind: 'twin', readonly machine: string }
    /** Like `twin`, but permanent. The first process is paused or cut off, and then resumes. */
    | {
      readonly kind: 'replace',
      readonly machine: string,
      readonly isCut: boolean,
      readonly clockByMs: number
    }
    /** A rolling restart: each node is closed gracefully once the one before is ready again. */
    | { readonly kind: 'roll', readonly machines: readonly string[], readonly downMs: number }
    | { readonly kind: 'hostile', readonly messages: number }
  )

/** Faults that neither lose messages nor keep a process from answering. */
export const CALM: ReadonlyArray<Fault['kind']> = ['slow-disk', 'full-disk', 'copy-disk',
  'clock-jump', 'clock-skew', 'clock-freeze', 'join', 'leave', 'roll']

/** The kinds from which a seed picks; others belong to a mix (plan-mixes.ts). */
export const FAULT_KINDS = [
  'links',
  'partition',
  'clog',
  'break',
  'crash',
  'crash-all',
  'pause',
  'stall',
  'flap',
  'slow-disk',
  'full-disk',
  'copy-disk',
  'clock-jump',
  'clock-skew',
  'clock-freeze',
  'leave',
  'join',
  'twin',
  'hostile'
] as const satisfies ReadonlyArray<Fault['kind']>

export function describeFault (fault: Fault): string {
  const { kind, atMs, forMs, ...rest } = fault
  const details = Object.entries(rest).map(([name, value]) =>
    `${name} ${typeof value === 'object' ? JSON.stringify(value) : String(value)}`
  ).join(', ')
  return `at ${atMs.toFixed(0)} ms for ${forMs.toFixed(0)} ms: ${kind}${
    details === '' ? '' : ` (${details})`
  }`
}

/*
 * Limits that are small enough to be reached within seconds, which gives full buffers, compacted
 * stores, multi-part diffs and dropped resend batches. The relations between the limits are
 * validated as for the real ones.
 */

const KIB = 1024
const SMALL: Limits = limitsWith({
  maxPendingEntries: 48,
  maxElementLength: 32,
  maxClaimsPerEntry: 8,
  maxSequencedBytes: KIB,
  maxDocumentBytes: 64 * KIB,
  retryMarginMs: 4000,
  minClaimsToCompact: 2,
  maxRowsPerSummary: 12,
  maxEntryBytes: 4 * KIB,
  maxDeltaBytes: 8 * KIB,
  maxBatchOverheadBytes: 2 * KIB,
  maxPartBytes: 16 * KIB,
  minMessageBytes: 8 * KIB,
  maxUpdateBytes: 512 * KIB,
  maxRecordBytes: 512 * KIB,
  maxWholeMessageBytes: 1536 * KIB,
  maxDiffReplyBytes: 4 * KIB,
  firstAnswerBytes: KIB,
  minAnswerBytes: 512,
  maxGapBufferBytes: 8 * KIB,
  maxItemsPerRequest: 3,
  maxShardsPerCollection: 3,
  maxCursorsPerCommit: 2,
  maxResendBatches: 4,
  maxResendBytes: 32 * KIB,
  maxWritesPerBatch: 8,
  maxTombstonesPerPage: 4,
  maxTombstonePagesPerStep: 2,
  maxCachedTombstonePages: 2,
  maxTombstonesPerReply: 6,
  maxAckWaiters: 64,
  maxSlotsPerChunk: 8,
  minHolesToPack: 2,
  maxStoredDeltas: 12,
  minStoredDeltaBytes: 2 * KIB,
  minGrowingTailBytes: 4 * KIB,
  maxSnapshotsPerFlush: 1,
  maxBlockBytes: 320,
  maxColdBlockBytes: 200,
  maxItemsPerStep: 1,
  maxKeysPerPage: 3,
  maxAskingConsumers: 1,
  maxStepsPerTurn: 16,
  maxCompactAheadBytes: 512,
  maxCommitBytes: KIB,
  maxShardsPerPoll: 3,
  maxShardsPerHint: 2,
  maxPollReplyBytes: 8 * KIB,
  largeRecordBytes: 200,
  maxKeysPerTable: 2,
  maxQueryBytes: 8 * KIB,
  maxKeysPerGet: 3,
  maxExpiredPerSweep: 4,
  maxExcerptItems: 12,
  maxBlockReadsPerPage: 8,
  minGuestBytes: 4 * KIB,
  maxColdDeltas: 8,
  maxCalmDeltas: 16,
  maxHydrations: 2,
  maxCheckedStoreBytes: KIB,
  minPressureBytes: 64 * KIB
})

const SHORT_VECTORS = { maxEndedIncarnations: 1, membersPerEra: 2, maxPromptDiffBytes: 8 * KIB }

/** Returns the limits that a plan asks for. */
export function limitsOf (which: 'usual' | 'small', hasShortVectors = false): Limits {
  const chosen = which === 'small' ? SMALL : limits
  return hasShortVectors ? limitsWith({ ...chosen, ...SHORT_VECTORS }) : chosen
}
