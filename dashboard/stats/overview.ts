/** The reply to `/api/overview`: all that the page shows to a viewer who may not read records. */
import type { IndexDeclaration } from '../../engine/query/query.js'
import type { CacheTotals } from '../../pubsub/admin/cluster-totals.js'
import type { CacheStatus, DepartedNode } from '../../pubsub/requests/status-protocol.js'
import type { Phase } from '../../replication/membership/phase-names.js'
import type { Spread } from '../../replication/places/spread.js'
import type { ListedGroups } from './group-lags.js'
import type { Polled } from './shared-poll.js'

/** The status of one cache on one node, without long lists, keys and error messages. */
export type ReplicaStats =
  & Pick<CacheStatus, 'records' | 'writesPerSecond' | 'readsPerSecond' | 'lag' | 'unstoredBytes'>
  & Pick<CacheStatus, 'shardsToFetch' | 'fetchedBytes' | 'transfers' | 'repair' | 'scrub'>
  & Pick<CacheStatus, 'residency' | 'waitsFor' | 'damage'>
  & {
    readonly lostGroups: number,
    readonly unreadableShards: number,
    /** Whether the node is drained, and placement still gives it placement groups. */
    readonly isDrainBlocked: boolean,
    /** Whether the last step of a split or merge has failed. */
    readonly isSplitStuck: boolean
  }

export interface PresentNode {
  readonly name: string
  readonly state: 'ready' | 'syncing' | 'draining' | 'drained' | 'stopping'
  readonly incarnation: number
  readonly zone: string | undefined
  readonly host: string | undefined
  /** Its placement groups of all caches, by phase. */
  readonly phases: Partial<Record<Phase, number>>
  readonly groups: number
  /** The caches whose store it cannot write to. */
  readonly failingStores: readonly string[]
  readonly isMemoryPressed: boolean
  /** The caches that miss a store which it had before its restart. */
  readonly missingStores: readonly string[]
  /** By cache. */
  readonly status: Polled<Readonly<Record<string, ReplicaStats>>>
}

export interface AbsentNode {
  readonly name: string
  readonly state: DepartedNode['state']
  /** When it left, by the wall clock. Undefined if no node that is up has seen it leave. */
  readonly sinceMs: number | undefined
  readonly hasDisk: boolean
  readonly caches: readonly string[]
  /** The caches in which the cluster has yet to replace some of its replicas. */
  readonly neededFor: readonly string[]
}

export interface CacheView {
  readonly name: string
  /** `unknown` while this node cannot tell whether the nodes of the cache are up. */
  readonly state: 'ok' | 'under-replicated' | 'partly-unavailable' | 'unreachable' | 'unknown'
  readonly shards: number
  readonly groups: number
  readonly replicas: number
  /** The nodes that are up and run it. */
  readonly nodes: readonly string[]
  /** Placement groups without an in-sync replica, and with some but fewer than `replicas`. */
  readonly unavailable: number
  readonly underReplicated: number
  /** `isPartial` if nodes or placement groups are missing, so that the true totals are higher. */
  readonly totals?: CacheTotals & { readonly isPartial: boolean }
  readonly indexes?: IndexDeclaration
  /** Absent if no node of the cache has a zone or host. */
  readonly spread?: Spread
  /** Absent while the lag cannot be read, or if the node is configured not to measure it. */
  readonly consumers?: Polled<ListedGroups>
}

export interface ClusterView {
  /** Whether this node is cut off from NATS. All other nodes are `unknown` then. */
  readonly isCutOff: boolean
  /** This node first, then by name. */
  readonly nodes: readonly PresentNode[]
  readonly absent: readonly AbsentNode[]
  readonly caches: readonly CacheView[]
}

export type Severity = 'critical' | 'warning'

/** One cause, its effects, and one action. Commands are enclosed in backticks. */
export interface Alert {
  readonly severity: Severity
  readonly title: string
  readonly details: readonly string[]
  readonly action: string
  /** What to do only if the action is impossible. */
  readonly lastResort?: string
  /** The rule of docs/monitoring/alerts.yml that fires if it lasts. */
  readonly rule?: string
}

/** A drain, a split, a merge, or a node that fetches data. */
export interface Operation {
  readonly title: string
  readonly state: 'running' | 'stuck' | 'done'
  readonly progress: string
  /** From 0 to 1. */
  readonly share: number
  /** By the wall clock. */
  readonly endedMs?: number
}

export interface Overview extends ClusterView {
  readonly cluster: string
  readonly node: string
  readonly version: string
  /** By the wall clock of the node. */
  readonly atMs: number
  readonly readsLag: boolean
  /** The critical ones first. */
  readonly alerts: readonly Alert[]
  readonly operations: readonly Operation[]
  /**
   * Whether answers are still missing. If so, the absence of alerts does not mean that all is well.
   */
  readonly isPartial: boolean
}
