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
const ShownTime = v.pipe(v.number(), v.minValue(0), v.maxValue(8.64e15))
const ClockTime = v.fallback(v.optional(ShownTime), undefined)

const Rate = v.pipe(v.number(), v.minValue(0), v.maxValue(Number.MAX_SAFE_INTEGER))

/**
 * For dashboards only, which keep the history and the events of the cluster without asking for
 * them. The meanings are those of the status of a cache.
 */
export type CacheStats = [
  writesPerSecond: number,
  readsPerSecond: number,
  parentsLeft: number,
  isStoreFailing: boolean,
  isMemoryPressed: boolean
]
const CacheStats = v.tuple([Rate, Rate, v.count, v.boolean(), v.boolean()])

/** The schema of a heartbeat under these bounds. */
export function heartbeatSchema (limits: Limits) {
  const CacheState = v.object({
    shards: v.number(),
    groups: v.number(),
    replicas: v.number(),
    /** As in CacheShape. */
    revision: ClockTime,
    /** As in TopologyShape. Left out for none. */
    history: v.optional(historyWithin(limits)),
    /** Its store begins no split after that history (merge-consent.ts). Left out for no. */
    mayMerge: v.optional(v.boolean()),
    /** Its last commit has failed, or hangs. Told of a shared cache only (regions/election.ts). */
    isStoreFailing: v.optional(v.boolean()),
    stats: v.fallback(v.optional(CacheStats), undefined),
    /** Where the node keeps the cache, and when it opened that. */
    store: v.object({ id: v.string(), durable: v.boolean(), openedMs: ClockTime }),
    /** Whether the store has everything that this heartbeat reports. */
    isStored: v.boolean(),
    /** Whether the store has what the node has fetched: before that it replaces no other store. */
    keepsFetched: v.boolean(),
    /** How often consumers are to say that they run. Left out where it is intervals.maxAliveMs. */
    aliveMs: v.optional(v.pipe(v.count, v.minValue(1))),
    /**
     * While the node has entries of its last life in groups that are not proven: the names of the
     * stores that were out of view when that life ended, and may lack much of it. Left out where
     * there is none.
     */
    broughtWithout: v.optional(v.pipe(v.bytes, v.maxLength(LIFE_BYTES * limits.maxRosterStores))),
    /**
     * [placement group, last published sequence, digest of the shards, digest of the committed
     * cursors, phase]
     */
    held: v.pipe(v.array(HeldTuple), v.maxLength(limits.maxGroups))
  })
  return v.object({
    incarnation: v.number(),
    /**
     * When this life of the node began, by its wall clock, or just after the life before it where
     * that is later: of two processes under one name the later one has it.
     */
    beganMs: v.number(),
    /**
     * When the last process of each name began that is about to join: it has to begin later. Left
     * out if none is. Times that no clock shows count as left out.
     */
    began: v.fallback(v.optional(v.record(v.string(), ShownTime)), undefined),
    /**
     * How many this life of the node has sent: one that comes late does not take the place of a
     * later one.
     */
    count: v.count,
    leaving: v.boolean(),
    /** The names of the process lives that the node hears. */
    hears: v.pipe(v.bytes, v.maxLength(LIFE_BYTES * limits.maxMembers)),
    zone: v.optional(v.string()),
    host: v.optional(v.string()),
    weight: v.number(),
    /** Values out of range are brought into it. */
    timing: v.pipe(
      v.object({ heartbeatMs: v.number(), failureTimeoutMs: v.number() }),
      v.transform((said): Pace => boundedPace(said))
    ),
    /**
     * The time on the wall clock of the node, in milliseconds since 1970. A time that no clock
     * shows is read as undefined, so that a broken clock does not make its node look silent.
     */
    wallMs: ClockTime,
    /** The time that all nodes agree on, as this one knows it. Read as wallMs is. */
    timeMs: ClockTime,
    caches: v.record(v.string(), CacheState),
    /**
     * The caches that the node runs without, and of which it has a store that nobody uses, each
     * with the id of that store. Left out by nodes whose program opens the stores: they do not
     * know.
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

/** A node says its name, so that another process of that name hears of it; a client has none. */
export const Hello = v.object({
  id: v.optional(v.string()),
  incarnation: v.optional(v.number()),
  /** The nodes that are asked. Left out where all are. */
  of: v.optional(v.array(v.string()))
})

export interface HeldGroup {
  readonly sequence: number
  readonly root: string
  readonly cursorRoot: string
  readonly phase: Phase
}

/** One process life of a node. Under one name there may be two for a while. */
export interface NodeLife {
  readonly id: string
  readonly incarnation: number
}

/** When a process began, among others of the same name. */
export interface NodeStart {
  readonly incarnation: number
  /** By its wall clock, or just after the process before it if that is later. */
  readonly beganMs: number
}

/** Whether `a` began after `b`, of two processes under one name (SPEC R17). */
export function beganLater (a: NodeStart, b: NodeStart): boolean {
  const laterMs = a.beganMs - b.beganMs
  return laterMs === 0 ? a.incarnation > b.incarnation : laterMs > 0
}

/** A node as its last heartbeat described it. */
export interface Member extends NodeLife, NodeStart {
  readonly zone?: string | undefined
  readonly host?: string | undefined
  readonly weight: number
  /** By the time that has gone by here (goneByMs). */
  readonly lastHeardMs: number
  /** When it came, or came back, as lastHeardMs. */
  readonly cameMs?: number
  /**
   * Whether it has come just now and does not hear all others that are in view: it may come from
   * the other side of a cut, and say that it is ready because of that. Those that it does not hear
   * after a heartbeat it does not hear at all.
   */
  readonly isApart?: boolean
  /** Whether it says that it does not hear the node which keeps this view. */
  readonly isDeaf?: boolean
  /** How many nodes it says that it hears. */
  readonly heardNodes: number
  /** Of its heartbeats. */
  readonly count: number
  /** The timing it is configured with. */
  readonly pace: Pace
  /** The caches that it has a store of and runs without, if it says so; each with that store. */
  readonly shelved?: ReadonlyArray<readonly [cache: string, store: string]> | undefined
  readonly caches: Readonly<
    Record<string, Omit<CacheState, 'held'> & { readonly held: ReadonlyMap<number, HeldGroup> }>
  >
}

/** The names of the caches that these nodes run. */
export function cachesRunBy (nodes: Iterable<{ readonly caches: object }>): string[] {
  return [...new Set([...nodes].flatMap(({ caches }) => Object.keys(caches)))].sort()
}

/** @param nowMs when the heartbeat arrived (goneByMs) */
export function memberOf (id: string, beat: Heartbeat, nowMs: number): Member {
  return {
    id,
    incarnation: beat.incarnation,
    beganMs: beat.beganMs,
    zone: beat.zone,
    host: beat.host,
    weight: beat.weight,
    lastHeardMs: nowMs,
    heardNodes: beat.hears.length / LIFE_BYTES,
    count: beat.count,
    pace: beat.timing,
    shelved: beat.shelved,
    caches: cachesOf(beat.caches)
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

/** Of a process life that a node hears, as its heartbeats say it. */
const LIFE_BYTES = 2

/** Of 65,536 pairs of lives two have one name: then a node from the other side is asked early. */
export function nameOfLife (incarnation: number): number {
  return incarnation % 2 ** (8 * LIFE_BYTES)
}

export function bytesOfLives (incarnations: Iterable<number>): Uint8Array {
  return new Uint8Array([...incarnations].flatMap(life => {
    const name = nameOfLife(life)
    return [name >> 8, name & 0xff]
  }))
}

export function namesOfLives (bytes: Uint8Array): number[] {
  const names: number[] = []
  for (let at = 0; at + LIFE_BYTES <= bytes.length; at += LIFE_BYTES) {
    names.push((bytes[at] as number) << 8 | bytes[at + 1] as number)
  }
  return names
}

/** Stores are named as lives are: where two have one name, a node waits for an exchange in vain. */
export function bytesOfStores (ids: Iterable<string>): Uint8Array {
  return bytesOfLives([...ids].map(hash53))
}

/** Whether a node brings entries of a life that had ended out of touch with this store. */
export function wentOnWithout (
  { broughtWithout }: Pick<CacheState, 'broughtWithout'>,
  store: string
): boolean {
  return namesOfLives(broughtWithout ?? new Uint8Array()).includes(nameOfLife(hash53(store)))
}
