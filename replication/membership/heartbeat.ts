/**
 * The two messages of membership. A heartbeat says that a node is there, by which timing it beats,
 * what its wall clock shows, and what it holds: per cache its settings, and per placement group a
 * sequence, digests and a phase. Repair and routing need no more than that. A heartbeat takes
 * O(groups) bytes, however many records there are. A hello asks every node to send a heartbeat now.
 * These are the decoded forms; beats/compact-beat.ts has the encoding of a heartbeat.
 */
import { hash53 } from '../../engine/base/hash.js'
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { boundedPace, type Pace } from '../../engine/timing.js'
import { PHASES, type Phase } from './phase-names.js'
import { historyWithin } from '../../engine/topology/generations.js'

const HeldTuple = v.tuple([v.number(), v.number(), v.string(), v.string(), v.picklist(PHASES)])

/** A time that a wall clock can show, in milliseconds since 1970. */
const ValidTime = v.pipe(v.number(), v.minValue(0), v.maxValue(8.64e15))
const ClockTime = v.fallback(v.optional(ValidTime), undefined)

const Rate = v.pipe(v.number(), v.minValue(0), v.maxValue(Number.MAX_SAFE_INTEGER))

/**
 * Stats for dashboards only, so that they can keep the history and the events of the cluster
 * without polling. The values mean the same as in the status of a cache.
 */
export type CacheStats = [
  writesPerSecond: number,
  readsPerSecond: number,
  parentsLeft: number,
  isStoreFailing: boolean,
  isMemoryPressed: boolean
]
const CacheStats = v.tuple([Rate, Rate, v.count, v.boolean(), v.boolean()])

/** The schema of a heartbeat, for the given limits. */
export function heartbeatSchema (limits: Limits) {
  const CacheState = v.object({
    shards: v.number(),
    groups: v.number(),
    replicas: v.number(),
    /** See CacheShape. */
    revision: ClockTime,
    /** See TopologyShape. Absent if there was no split. */
    history: v.optional(historyWithin(limits)),
    /**
     * Whether its store will start no split after that history (merge-consent.ts). Absent means no.
     */
    mayMerge: v.optional(v.boolean()),
    /**
     * Whether its last commit has failed or hangs. Sent only for a cache that regions share
     * (regions/election.ts).
     */
    isStoreFailing: v.optional(v.boolean()),
    stats: v.fallback(v.optional(CacheStats), undefined),
    /** The node's store for this cache, and when the node opened it. */
    store: v.object({ id: v.string(), durable: v.boolean(), openedMs: ClockTime }),
    /** Whether the store has everything that this heartbeat reports. */
    isStored: v.boolean(),
    /**
     * Whether the store has committed what the node has fetched. Until then it replaces no other
     * store.
     */
    keepsFetched: v.boolean(),
    /** How often consumers should send a keep-alive. Absent if it is intervals.maxAliveMs. */
    aliveMs: v.optional(v.pipe(v.count, v.minValue(1))),
    /**
     * Set while the node has entries from its previous incarnation in groups that are not in sync.
     * It lists the short ids of the stores that were out of view when that incarnation ended, and
     * that may lack many of these entries. Absent if there is no such store.
     */
    broughtWithout: v.optional(v.pipe(v.bytes, v.maxLength(INCARNATION_BYTES * limits.maxRosterStores))),
    /**
     * [placement group, last published sequence, digest of the shards, digest of the committed
     * cursors, phase]
     */
    held: v.pipe(v.array(HeldTuple), v.maxLength(limits.maxGroups))
  })
  return v.object({
    incarnation: v.number(),
    /**
     * When this incarnation started, by its wall clock, or just after the previous incarnation if
     * that is later. Of two processes with one name, the one that started later keeps the name.
     */
    beganMs: v.number(),
    /**
     * For each node that is about to join, when the previous process with its name started. The new
     * one must announce a later start. Absent if no node is joining, or if a time is invalid.
     */
    began: v.fallback(v.optional(v.record(v.string(), ValidTime)), undefined),
    /**
     * The sequence number within this incarnation, so that a delayed heartbeat cannot replace a
     * newer one.
     */
    count: v.count,
    leaving: v.boolean(),
    /** The short ids of the incarnations whose heartbeats this node receives. */
    hears: v.pipe(v.bytes, v.maxLength(INCARNATION_BYTES * limits.maxMembers)),
    zone: v.optional(v.string()),
    host: v.optional(v.string()),
    weight: v.number(),
    /** Values out of range are clamped. */
    timing: v.pipe(
      v.object({ heartbeatMs: v.number(), failureTimeoutMs: v.number() }),
      v.transform((reported): Pace => boundedPace(reported))
    ),
    /**
     * The node's wall clock, in milliseconds since 1970. An impossible time is read as undefined,
     * so that a broken clock does not make its node appear silent.
     */
    wallMs: ClockTime,
    /** Cluster time, as this node knows it. An impossible time is read as undefined. */
    timeMs: ClockTime,
    caches: v.record(v.string(), CacheState),
    /**
     * The caches that the node does not run but has an offline store of, each with the id of that
     * store. Absent if the program opens the stores itself, because the node does not know them
     * then.
     */
    shelved: v.fallback(
      v.optional(
        v.pipe(v.array(v.tuple([v.string(), v.string()])), v.maxLength(limits.maxShelvedCaches))
      ),
      undefined
    )
  })
}
export type Heartbeat = v.InferOutput<ReturnType<typeof heartbeatSchema>>
export type CacheState = Heartbeat['caches'][string]

/**
 * A node sends its name, so that another process with that name notices the conflict. A client has
 * none.
 */
export const Hello = v.object({
  id: v.optional(v.string()),
  incarnation: v.optional(v.number()),
  /** The nodes that should reply. Absent for all nodes. */
  of: v.optional(v.array(v.string()))
})

export interface HeldGroup {
  readonly sequence: number
  readonly root: string
  readonly cursorRoot: string
  readonly phase: Phase
}

/** One incarnation of a node. Under one name there may be two for a while. */
export interface NodeIncarnation {
  readonly id: string
  readonly incarnation: number
}

/** The start of a process, which orders it among processes with the same name. */
export interface NodeStart {
  readonly incarnation: number
  /** By its wall clock, or just after the process before it if that is later. */
  readonly beganMs: number
}

/** Whether `a` started after `b`, for two processes with the same name (SPEC R17). */
export function beganLater (a: NodeStart, b: NodeStart): boolean {
  const laterMs = a.beganMs - b.beganMs
  return laterMs === 0 ? a.incarnation > b.incarnation : laterMs > 0
}

/** A node as its last heartbeat described it. */
export interface Member extends NodeIncarnation, NodeStart {
  readonly zone?: string | undefined
  readonly host?: string | undefined
  readonly weight: number
  /** When its last heartbeat arrived, in local elapsed time (elapsedWithSuspendMs). */
  readonly lastHeardMs: number
  /** When it joined or returned (elapsedWithSuspendMs). */
  readonly cameMs?: number
  /**
   * Whether it has just appeared and does not yet see all members of this view. It may come from
   * the other side of a partition, and report itself ready only for that reason. This lasts for one
   * heartbeat interval at most: a node that it has not seen by then is one that it cannot reach.
   */
  readonly isApart?: boolean
  /** Whether it reports that it receives no heartbeats from this node. */
  readonly isDeaf?: boolean
  /** The number of nodes whose heartbeats it reports receiving. */
  readonly visibleNodes: number
  /** The sequence number of its last heartbeat. */
  readonly count: number
  /** The timing it is configured with. */
  readonly pace: Pace
  /**
   * The caches that it has an offline store of, each with the id of that store, if it reports them.
   */
  readonly shelved?: ReadonlyArray<readonly [cache: string, store: string]> | undefined
  readonly caches: Readonly<
    Record<string, Omit<CacheState, 'held'> & { readonly held: ReadonlyMap<number, HeldGroup> }>
  >
}

/** The names of the caches that these nodes run. */
export function cachesRunBy (nodes: Iterable<{ readonly caches: object }>): string[] {
  return [...new Set([...nodes].flatMap(({ caches }) => Object.keys(caches)))].sort()
}

/** @param nowMs when the heartbeat arrived (elapsedWithSuspendMs) */
export function memberOf (id: string, heartbeat: Heartbeat, nowMs: number): Member {
  return {
    id,
    incarnation: heartbeat.incarnation,
    beganMs: heartbeat.beganMs,
    zone: heartbeat.zone,
    host: heartbeat.host,
    weight: heartbeat.weight,
    lastHeardMs: nowMs,
    visibleNodes: heartbeat.hears.length / INCARNATION_BYTES,
    count: heartbeat.count,
    pace: heartbeat.timing,
    shelved: heartbeat.shelved,
    caches: cachesOf(heartbeat.caches)
  }
}

/** The caches of a heartbeat, with their placement groups by number. */
export function cachesOf (states: Heartbeat['caches']): Member['caches'] {
  // No prototype: clients ask for a cache by any name, `constructor` too.
  const caches = Object.create(null) as Record<string, Member['caches'][string]>
  for (const [cache, { held, ...state }] of Object.entries(states)) {
    const groups = held.map(([group, sequence, root, cursorRoot, phase]) =>
      [group, { sequence, root, cursorRoot, phase }] as const
    )
    caches[cache] = { ...state, held: new Map(groups) }
  }
  return caches
}

/** The size of the short id that stands for an incarnation in a heartbeat. */
const INCARNATION_BYTES = 2

/**
 * The short id of an incarnation. One pair in 65,536 collides, and a node from the other side of a
 * partition may then be asked too early.
 */
export function shortIdOf (incarnation: number): number {
  return incarnation % 2 ** (8 * INCARNATION_BYTES)
}

export function bytesOfIncarnations (incarnations: Iterable<number>): Uint8Array {
  return new Uint8Array([...incarnations].flatMap(incarnation => {
    const name = shortIdOf(incarnation)
    return [name >> 8, name & 0xff]
  }))
}

export function decodeShortIds (bytes: Uint8Array): number[] {
  const names: number[] = []
  for (let at = 0; at + INCARNATION_BYTES <= bytes.length; at += INCARNATION_BYTES) {
    names.push((bytes[at] as number) << 8 | bytes[at + 1] as number)
  }
  return names
}

/**
 * Stores get short ids as incarnations do. After a collision, a node waits for a needless exchange.
 */
export function bytesOfStores (ids: Iterable<string>): Uint8Array {
  return bytesOfIncarnations([...ids].map(hash53))
}

/**
 * Whether a node has recovered entries from an incarnation that ended out of contact with this
 * store.
 */
export function wentOnWithout (
  { broughtWithout }: Pick<CacheState, 'broughtWithout'>,
  store: string
): boolean {
  return decodeShortIds(broughtWithout ?? new Uint8Array()).includes(shortIdOf(hash53(store)))
}
