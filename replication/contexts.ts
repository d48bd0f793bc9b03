/**
 * The contexts that parts of a node or client share: of its cluster, of one cache, and of a cache
 * that it holds replicas of. Each is built once and handed to a part whole, beside the few other
 * parts that this part works with.
 */
import type { SharedTime } from '../engine/base/hlc.js'
import type { Metering } from '../engine/calls/meters.js'
import type { Limits } from '../engine/limits.js'
import type { Ports } from '../engine/ports.js'
import type { Pace, Timing } from '../engine/timing.js'
import type { Topology } from '../engine/topology/topology.js'
import type { MigratedStore } from '../storage/store.js'
import type { OnEvent } from './events.js'
import type { OwnStore } from './roster/node-stores.js'
import type { CacheShape } from './membership/cache-shape.js'
import type { Member, NodeLife } from './membership/heartbeat.js'
import type { LeftFor } from './membership/members.js'
import type { Place } from './membership/placement.js'
import type { Messenger } from './messages/messenger.js'
import type { Subjects } from './messages/subjects.js'
import type { RepairRates } from './peers/rates/repair-rates.js'
import type { Tracing } from './tracing/tracing.js'

/** The things that all parts of a node or client share: built once when it is opened. */
export interface ClusterContext {
  readonly limits: Limits
  readonly timing: Timing
  readonly ports: Ports
  readonly messenger: Messenger
  readonly subjects: Subjects
  readonly onEvent: OnEvent
  /** Undefined where tracing is off. */
  readonly tracing?: Tracing | undefined
  /** Absent where no program has asked for metrics. */
  readonly metering?: Metering
}

/** A cache as a node and a client alike reach it. */
export interface CacheAccess extends ClusterContext {
  readonly cache: string
}

/**
 * Hears every heartbeat of another node: whether it is new here, and whether it had been silent for
 * longer than the failure timeout, as one that is new has been.
 */
export type BeatListener = (
  member: Member,
  contact: { readonly joined: boolean, readonly wasAway: boolean }
) => void

/** Hears of each node that is not there any more. */
export type LeftListener = (member: Member, why: LeftFor) => void

/**
 * Hears of the nodes that were lost sight of because the network was away, and have not been heard
 * since: `back` when it is back, `gone` when each has had its time to be heard, `alone` when the
 * network is away again before that.
 */
export type BackListener = (members: readonly Member[], how: 'back' | 'gone' | 'alone') => void

/** The nodes in view, as Membership knows them. */
export interface View {
  /** Other nodes that are alive as far as is known here, by name. */
  readonly members: ReadonlyMap<string, Member>
  readonly pace: Pace
  /** The time that the nodes agree on. */
  readonly time: Pick<SharedTime, 'nowMs' | 'isShared'>
  /**
   * Grows whenever a node joined, left, changed its place, had heard all others, entered another
   * phase of a placement group, this one included, or published its first writes in one. Anything
   * computed from these may be kept until then.
   */
  readonly viewVersion: number
  /** For how long in all this node could hear nobody, or not read a node that it heard. */
  readonly deafMs: number
  /** When the last heartbeat arrived, this node's own included (goneByMs). */
  readonly heardMs: number
  /** Something that this node holds changed: tell the others soon. */
  selfChanged(): void
  /** The others have to know it before whatever is sent next. */
  beatNow(): void
  onBeat(listener: BeatListener): void
  onLeft(listener: LeftListener): void
  onBack(listener: BackListener): void
  /**
   * Whether a node that was lost sight of still has time to be heard (BackListener).
   * @param id default: any node
   */
  isAwaited(id?: string): boolean
}

/** This cluster and those that it shares a cache with, by their names. */
export interface RegionNames {
  readonly cluster: string
  readonly others: readonly string[]
}

/** A cache of which this node holds replicas. */
export interface CacheContext extends CacheAccess {
  readonly shape: CacheShape
  readonly topology: Topology
  /**
   * This node, in this process life. Its name changes when it gives way, and its place at any time
   * (node/life/node-self.ts): read them at each use.
   */
  readonly self: Place & NodeLife
  /** Where this node keeps the cache. */
  readonly store: OwnStore
  /** Nodes in view, this one included, without which no placement group begins anew. */
  readonly expectNodes: number
  /** Set if the store was migrated from a release that kept no roster. */
  readonly migrated?: MigratedStore | undefined
  readonly membership: View
  /** The limits of repair and bootstrap, for all caches of the node. Default: none. */
  readonly rates?: RepairRates | undefined
  /** Default: the cache is of this cluster alone. */
  readonly regions?: RegionNames | undefined
}
