/**
 * The context objects that the components of a node or client share. There is one for the cluster,
 * one for a cache, and one for a cache of which the node holds replicas. Each is built once and
 * passed whole to a component, together with the few other components that it uses.
 */
import type { SharedTime } from '../engine/base/hlc.js'
import type { Metering } from '../engine/base/meters.js'
import type { Limits } from '../engine/limits.js'
import type { Ports } from '../engine/ports.js'
import type { Pace, Timing } from '../engine/timing.js'
import type { Topology } from '../engine/topology/topology.js'
import type { MigratedStore } from '../storage/store.js'
import type { OnEvent } from './events.js'
import type { OwnStore } from './groups/roster-state.js'
import type { CacheShape } from './membership/cache-config.js'
import type { Member, NodeIncarnation } from './membership/heartbeat.js'
import type { LeaveReason } from './membership/failure-detector.js'
import type { Place } from './membership/placement.js'
import type { Messenger } from './transport/messenger.js'
import type { Subjects } from './transport/subjects.js'
import type { RepairRateLimiter } from './peers/repair-rate-limiter.js'
import type { Tracing } from './transport/tracing.js'

/** What all components of a node or client share. It is built once, when the process connects. */
export interface ClusterContext {
  readonly limits: Limits
  readonly timing: Timing
  readonly ports: Ports
  readonly messenger: Messenger
  readonly subjects: Subjects
  readonly onEvent: OnEvent
  /** Undefined if tracing is off. */
  readonly tracing?: Tracing | undefined
  /** Absent unless the program has asked for metrics. */
  readonly metering?: Metering
}

/** The context of one cache, for both nodes and clients. */
export interface CacheAccess extends ClusterContext {
  readonly cache: string
  /** See replication/membership/catalog.ts. Default: 0. */
  readonly generation?: number | undefined
}

/**
 * Called for every heartbeat of another node. `joined` is true if the node is new to this process.
 * `wasAway` is true if it is new, or was silent for longer than the failure timeout.
 */
export type HeartbeatListener = (
  member: Member,
  contact: { readonly joined: boolean, readonly wasAway: boolean }
) => void

/** Called for each node that has left the view. */
export type LeftListener = (member: Member, why: LeaveReason) => void

/**
 * Called for the nodes that left the view during a network outage and have sent no heartbeat since:
 * - `back`: the network has returned.
 * - `gone`: each node has had enough time to send a heartbeat.
 * - `alone`: the network failed again before that time was over.
 */
export type BackListener = (members: readonly Member[], how: 'back' | 'gone' | 'alone') => void

/** This process's view of the cluster. Membership implements it. */
export interface View {
  /** The other nodes that this process considers alive, by name. */
  readonly members: ReadonlyMap<string, Member>
  readonly pace: Pace
  /** The time that the nodes agree on. */
  readonly time: Pick<SharedTime, 'nowMs' | 'isShared'>
  /**
   * Increases whenever a node joins, leaves, changes its placement settings, has discovered all
   * other nodes, enters another phase of a placement group (this node included), or publishes its
   * first writes in one. Anything derived from these facts can be cached until the version changes.
   */
  readonly viewVersion: number
  /**
   * Total time in which this node could receive no heartbeats, or could not decode those of a peer.
   */
  readonly deafMs: number
  /** When the last heartbeat arrived, this node's own included (elapsedWithSuspendMs). */
  readonly heardMs: number
  /** Schedules an early heartbeat, because something that this node holds has changed. */
  selfChanged(): void
  /** Sends a heartbeat at once, so that peers receive it before any later message. */
  heartbeatNow(): void
  onHeartbeat(listener: HeartbeatListener): void
  onLeft(listener: LeftListener): void
  onBack(listener: BackListener): void
  /**
   * Whether a node that left the view during an outage still has time to reappear. See
   * BackListener.
   * @param id default: any node
   */
  isAwaited(id?: string): boolean
}

/** The names of this cluster and of the clusters that it shares a cache with. */
export interface RegionNames {
  readonly cluster: string
  readonly others: readonly string[]
}

/** A cache of which this node holds replicas. */
export interface CacheContext extends CacheAccess {
  readonly shape: CacheShape
  readonly topology: Topology
  /**
   * This incarnation of the node. Read its fields at each use: the name changes if another process
   * takes it, and the placement settings can change at any time (node/lifecycle/node-state.ts).
   */
  readonly self: Place & NodeIncarnation
  /** Where this node keeps the cache. */
  readonly store: OwnStore
  /** How many nodes must be in view, this one included, before a placement group starts afresh. */
  readonly expectNodes: number
  /** Set if the store was migrated from a release that kept no roster. */
  readonly migrated?: MigratedStore | undefined
  readonly membership: View
  /** The rate limits of repair and bootstrap, shared by all caches of the node. Default: none. */
  readonly rates?: RepairRateLimiter | undefined
  /** Default: the cache is not shared with other clusters. */
  readonly regions?: RegionNames | undefined
}
