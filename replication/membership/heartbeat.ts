/**
 * The two messages of membership, and their encoding.
 *
 * A heartbeat announces that a node is alive, its timing, its wall clock, and what it holds: the
 * config of each cache, and a sequence, digests and a phase for each placement group. Repair and
 * routing need no more than that. A heartbeat takes O(groups) bytes, however many records there
 * are. On the wire, most heartbeats are partial, and include only recent changes.
 *
 * A hello asks every node to send a heartbeat now.
 */
import { bufferOf, ByteReader, ByteWriter } from '../../engine/base/bytes.js'
import { encodeCbor } from '../../engine/base/cbor.js'
import { hash53 } from '../../engine/base/hash.js'
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { boundedPace, type Pace } from '../../engine/timing.js'
import { historyWithin } from '../../engine/topology/topology.js'
import { CatalogEntries } from './catalog.js'
import { PHASES, type Phase } from './phases.js'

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
    /** See catalog.ts. Absent for a cache in the settings of the node. */
    generation: v.optional(v.count),
    /** See TopologyShape. Absent if there was no split. */
    history: v.optional(historyWithin(limits)),
    /**
     * Whether its store will start no split after that history (replication/maintenance/splits.ts).
     * Absent means no.
     */
    mayMerge: v.optional(v.boolean()),
    /**
     * Whether its last commit has failed or hangs. Sent only for a cache that regions share
     * (replication/regions/region-server.ts).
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
    broughtWithout: v.optional(
      v.pipe(v.bytes, v.maxLength(INCARNATION_BYTES * limits.maxRosterStores))
    ),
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
    /** Absent while it is empty. */
    catalog: v.optional(CatalogEntries),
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

/*
 * The placement groups of a compact heartbeat, as consecutive bytes. A group that receives writes
 * takes about 13 bytes.
 *
 *   count   the placement group
 *   byte    bits 0 to 2: its phase, as an index into PHASES
 *           bits 3 and 4: the form of its root digest. Bits 5 and 6: that of its cursor digest
 *   count   the last published sequence
 *   ...     the root digest and the cursor digest, if the byte announces them
 */

/** A placement group in a compact heartbeat. A digest that is left out is undefined. */
type CompactGroup = readonly [
  group: number,
  sequence: number,
  root: string | undefined,
  cursorRoot: string | undefined,
  phase: Phase
]

/**
 * The encodings of a digest. A group that is about to be dropped has an empty string as its digest.
 */
const [OMITTED, BINARY, TEXT] = [0, 1, 2]
const ROOT_BYTES = 8
const HEX_ROOT = /^[0-9a-f]{16}$/
const PHASE_MASK = 7
const [ROOT_BIT, CURSOR_ROOT_BIT] = [3, 5]

/** A buffer for converting one digest from hex to bytes. */
const scratch = Buffer.alloc(ROOT_BYTES)

export function encodeHeld (groups: readonly CompactGroup[]): Uint8Array {
  const writer = ByteWriter.begin()
  for (const [group, sequence, root, cursorRoot, phase] of groups) {
    const [ofRoot, ofCursors] = [formOf(root), formOf(cursorRoot)]
    writer.count(group)
    writer.byte(PHASES.indexOf(phase) | ofRoot << ROOT_BIT | ofCursors << CURSOR_ROOT_BIT)
    writer.count(sequence)
    writeRoot(writer, ofRoot, root)
    writeRoot(writer, ofCursors, cursorRoot)
  }
  return writer.end()
}

function formOf (root: string | undefined): number {
  if (root === undefined) return OMITTED
  return HEX_ROOT.test(root) ? BINARY : TEXT
}

function writeRoot (writer: ByteWriter, form: number, root = ''): void {
  if (form === TEXT) writer.text(root)
  if (form !== BINARY) return
  scratch.write(root, 'hex')
  writer.bare(scratch)
}

/** @throws RangeError if the bytes are malformed, or hold more than `maxGroups` groups */
export function decodeHeld (bytes: Uint8Array, maxGroups: number): CompactGroup[] {
  const buffer = bufferOf(bytes)
  const reader = new ByteReader(buffer)
  const groups: CompactGroup[] = []
  while (reader.left > 0) {
    if (groups.length === maxGroups) throw new RangeError(`more than ${maxGroups} placement groups`)
    const group = reader.count()
    const flags = reader.byte()
    const phase = PHASES[flags & PHASE_MASK]
    if (phase === undefined) throw new RangeError(`placement group ${group} has no phase`)
    const sequence = reader.count()
    const root = readRoot(reader, buffer, flags >> ROOT_BIT & 3)
    const cursorRoot = readRoot(reader, buffer, flags >> CURSOR_ROOT_BIT)
    groups.push([group, sequence, root, cursorRoot, phase])
  }
  return groups
}

function readRoot (reader: ByteReader, buffer: Buffer, form: number): string | undefined {
  if (form === OMITTED) return undefined
  if (form === TEXT) return reader.text()
  if (form !== BINARY) throw new RangeError(`a digest has the unknown format ${form}`)
  const from = buffer.length - reader.left
  for (let at = 0; at < ROOT_BYTES; at++) reader.byte()
  return buffer.toString('hex', from, from + ROOT_BYTES)
}

/*
 * The wire form of a heartbeat. It numbers the fields instead of naming them, and may include only
 * what changed after an earlier heartbeat (SPEC R35). It is one CBOR array:
 *
 *   [incarnation, count, since, wallMs, timeMs, fields, caches]
 *
 *   since    it includes all changes after the heartbeat with this count. 0 means that it is full
 *   fields   [number, value] for each included field
 *   caches   [name, fields, placement groups (see encodeHeld)] for each cache with a change
 *
 * A partial heartbeat only changes values. Adding or removing a field, cache or placement group
 * takes a full one.
 */

type InEveryHeartbeat = 'incarnation' | 'count' | 'wallMs' | 'timeMs'

/** A reader ignores a field whose number it does not know. */
const NODE_FIELDS = {
  beganMs: 0,
  began: 1,
  leaving: 2,
  hears: 3,
  zone: 4,
  host: 5,
  weight: 6,
  timing: 7,
  shelved: 8,
  catalog: 9
} as const satisfies Record<Exclude<keyof Heartbeat, InEveryHeartbeat | 'caches'>, number>

const CACHE_FIELDS = {
  shards: 0,
  groups: 1,
  replicas: 2,
  store: 3,
  isStored: 4,
  keepsFetched: 5,
  aliveMs: 6,
  broughtWithout: 7,
  revision: 8,
  history: 9,
  mayMerge: 10,
  isStoreFailing: 11,
  stats: 12,
  generation: 13
} as const satisfies Record<Exclude<keyof CacheState, 'held'>, number>

/** Field values by name. After decoding, they are not validated yet. */
type CompactFields = Readonly<Record<string, unknown>>

interface CompactCache {
  readonly name: string
  readonly fields: CompactFields
  readonly groups: readonly CompactGroup[]
}

interface CompactHeartbeat {
  readonly incarnation: number
  readonly count: number
  readonly since: number
  readonly wallMs: unknown
  readonly timeMs: unknown
  readonly fields: CompactFields
  readonly caches: readonly CompactCache[]
}

type FieldNumbers = Readonly<Record<string, number>>

export function encodeHeartbeat (heartbeat: CompactHeartbeat): unknown[] {
  const { incarnation, count, since, wallMs = null, timeMs = null } = heartbeat
  const caches = heartbeat.caches.map((
    { name, fields, groups }
  ) => [name, numbered(fields, CACHE_FIELDS), encodeHeld(groups)])
  return [incarnation, count, since, wallMs, timeMs, numbered(heartbeat.fields, NODE_FIELDS),
    caches]
}

function numbered (fields: CompactFields, numbers: FieldNumbers): unknown[] {
  return Object.entries(fields).map(([name, value]) => [numbers[name], value])
}

const NumberedFields = v.array(v.tuple([v.count, v.unknown()]))
const HeartbeatArray = v.tuple([v.number(), v.count, v.count, v.unknown(), v.unknown(),
  NumberedFields, v.array(v.tuple([v.string(), NumberedFields, v.bytes]))])

const namesOf = (numbers: FieldNumbers): ReadonlyMap<number, string> =>
  new Map(Object.entries(numbers).map(([name, number]) => [number, name]))
const [NODE_NAMES, CACHE_NAMES] = [namesOf(NODE_FIELDS), namesOf(CACHE_FIELDS)]

/** @returns undefined if the value is not a valid compact heartbeat */
export function decodeHeartbeat (value: unknown, limits: Limits): CompactHeartbeat | undefined {
  const parsed = v.safeParse(HeartbeatArray, value)
  if (!parsed.success) return undefined
  const [incarnation, count, since, wallMs, timeMs, fields, encodedCaches] = parsed.output
  if (since >= count || encodedCaches.length > limits.maxCaches) return undefined
  try {
    const caches = encodedCaches.map(([name, ofCache, held]) => ({
      name,
      fields: named(ofCache, CACHE_NAMES),
      groups: decodeHeld(held, limits.maxGroups)
    }))
    return { incarnation, count, since, wallMs, timeMs, fields: named(fields, NODE_NAMES), caches }
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}

function named (
  fields: v.InferOutput<typeof NumberedFields>,
  names: ReadonlyMap<number, string>
): CompactFields {
  const known: Record<string, unknown> = {}
  for (const [number, value] of fields) {
    const name = names.get(number)
    if (name !== undefined) known[name] = value
  }
  return known
}

/*
 * Builds partial heartbeats, by tracking in which heartbeat each value last changed (SPEC R35).
 *
 * A partial heartbeat includes everything that changed after the heartbeat `since`, even a value
 * that has changed back. So it applies to that heartbeat and to every later one, full or partial.
 *
 * Invariants:
 * - `since` was sent at least spanMs ago. So a receiver that cannot apply a partial heartbeat has
 *   received nothing from this node for that long.
 * - No field, cache or placement group was added or removed after `since`.
 * - Only the values of the last heartbeat are tracked.
 */

/**
 * Tracks a sequence of values: the last state of each, and the count of the heartbeat that changed
 * it.
 */
class ChangeTracker {
  readonly #values: unknown[] = []
  readonly #counts: number[] = []
  #at = 0

  /** Starts the next heartbeat. Its values must be passed in the same order as before. */
  rewind (): void {
    this.#at = 0
  }

  /** @returns the count of the heartbeat in which the next value of the sequence last changed */
  next (value: unknown, count: number): number {
    const at = this.#at++
    const now = typeof value === 'object' ? bufferOf(encodeCbor(value)).toString('latin1') : value
    if (at === this.#values.length || this.#values[at] !== now) {
      this.#values[at] = now
      this.#counts[at] = count
    }
    return this.#counts[at] as number
  }
}

interface SentHeartbeat {
  readonly count: number
  readonly atMs: number
}

export class HeartbeatWriter {
  #changes = new ChangeTracker()
  /** The names of all fields, caches and placement groups of the last heartbeat. */
  #layout = ''
  /** The first heartbeat with that layout. */
  #layoutCount = 0
  /** The latest heartbeat that is known to be spanMs old; 0 while none is. */
  #since = 0
  /** This becomes `#since` once it is old enough. So a change is repeated for one to two spans. */
  #nextSince: SentHeartbeat | undefined

  /**
   * Call this for every heartbeat of the node, full or partial.
   * @param nowMs on the monotonic clock
   */
  write (heartbeat: Heartbeat, isFull: boolean, nowMs: number, spanMs: number): CompactHeartbeat {
    const { incarnation, count, wallMs, timeMs } = heartbeat
    this.#noteLayout(heartbeat)
    if (this.#nextSince === undefined || nowMs - this.#nextSince.atMs >= spanMs) {
      this.#since = this.#nextSince?.count ?? 0
      this.#nextSince = { count, atMs: nowMs }
    }
    const since = isFull || this.#since < this.#layoutCount ? 0 : this.#since
    this.#changes.rewind()
    const isIncluded = (value: unknown): boolean => this.#changes.next(value, count) > since
    const fields = includedFields(heartbeat, NODE_FIELDS, isIncluded)
    const caches = Object.entries(heartbeat.caches).map(([name, state]) => ({
      name,
      fields: includedFields(state, CACHE_FIELDS, isIncluded),
      groups: includedGroups(state, isIncluded)
    })).filter(included => included.groups.length > 0 || Object.keys(included.fields).length > 0)
    return { incarnation, count, since, wallMs, timeMs, fields, caches }
  }

  #noteLayout (heartbeat: Heartbeat): void {
    const layout = JSON.stringify([
      fieldsOf(heartbeat, NODE_FIELDS),
      Object.entries(heartbeat.caches).map((
        [name, state]
      ) => [name, fieldsOf(state, CACHE_FIELDS), state.held.map(([group]) => group)])
    ])
    if (layout === this.#layout) return
    this.#layout = layout
    this.#layoutCount = heartbeat.count
    this.#changes = new ChangeTracker()
  }
}

type IsIncluded = (value: unknown) => boolean

function fieldsOf (state: CompactFields, numbers: object): string[] {
  return Object.keys(numbers).filter(name => state[name] !== undefined)
}

function includedFields (
  state: CompactFields,
  numbers: object,
  isIncluded: IsIncluded
): CompactFields {
  return Object.fromEntries(
    fieldsOf(state, numbers).filter(name => isIncluded(state[name])).map(
      name => [name, state[name]]
    )
  )
}

function includedGroups ({ held }: CacheState, isIncluded: IsIncluded): CompactGroup[] {
  const groups: CompactGroup[] = []
  for (const [group, sequence, root, cursorRoot, phase] of held) {
    // Do not short-circuit: each value has a fixed position in the tracked sequence.
    const included = [root, cursorRoot, sequence, phase].map(isIncluded)
    if (!included.includes(true)) continue
    groups.push([group, sequence, included[0] ? root : undefined,
      included[1] ? cursorRoot : undefined, phase])
  }
  return groups
}

/*
 * Rebuilds a full heartbeat from each full or partial one that arrives. The last heartbeat of each
 * incarnation is kept as the base for its next partial one (SPEC R35).
 *
 * Invariants:
 * - A returned heartbeat equals the one that its node had under that count.
 * - A partial heartbeat is applied only to a base with the same name and incarnation, and with a
 *   count of at least its `since`.
 * - At most limits.maxHeartbeatBases bases are kept.
 */

export type HeartbeatReading =
  | { readonly is: 'read', readonly heartbeat: Heartbeat }
  /** A partial heartbeat whose base is missing. It shows only that this incarnation is alive. */
  | { readonly is: 'unread', readonly incarnation: number }
  /** A partial heartbeat that is not newer than its base. */
  | { readonly is: 'late' }
  | { readonly is: 'refused' }

interface HeartbeatBase {
  readonly id: string
  readonly heartbeat: Heartbeat
  readonly count: number
  readonly heardMs: number
}

type FieldSchemas = Readonly<Record<string, v.GenericSchema>>

export class HeartbeatReader {
  readonly #limits: Limits
  readonly #schema: ReturnType<typeof heartbeatSchema>
  readonly #bases = new Map<string, HeartbeatBase>()

  constructor (limits: Limits) {
    this.#limits = limits
    this.#schema = heartbeatSchema(limits)
  }

  /** @param value the content of a message on the subject of the node `id` */
  read (id: string, value: unknown, nowMs: number): HeartbeatReading {
    const compact = decodeHeartbeat(value, this.#limits)
    if (compact === undefined) return { is: 'refused' }
    if (compact.since === 0) return this.#keep(id, this.#checked(withFieldNames(compact)), nowMs)
    const base = this.#bases.get(keyOf(id, compact))
    if (base !== undefined && compact.count <= base.count) return { is: 'late' }
    if (base === undefined || !this.fits(compact, base.count)) {
      return { is: 'unread', incarnation: compact.incarnation }
    }
    return this.#keep(id, this.#applyPartial(base.heartbeat, compact), nowMs)
  }

  /** Whether a partial heartbeat includes all changes after the heartbeat with this count. */
  fits ({ since }: CompactHeartbeat, baseCount: number): boolean {
    return since <= baseCount
  }

  /** Forgets the bases that arrived before `beforeMs`, except those of members. */
  forget (beforeMs: number, members: ReadonlyMap<string, NodeIncarnation>): void {
    for (const [key, { id, heartbeat, heardMs }] of this.#bases) {
      const isMember = members.get(id)?.incarnation === heartbeat.incarnation
      if (heardMs < beforeMs && !isMember) this.#bases.delete(key)
    }
  }

  #checked (value: unknown): Heartbeat | undefined {
    const parsed = v.safeParse(this.#schema, value)
    return parsed.success ? parsed.output : undefined
  }

  #keep (id: string, heartbeat: Heartbeat | undefined, heardMs: number): HeartbeatReading {
    if (heartbeat === undefined) return { is: 'refused' }
    const { count } = heartbeat
    const key = keyOf(id, heartbeat)
    const known = this.#bases.get(key)
    if (
      known === undefined
        ? this.#bases.size < this.#limits.maxHeartbeatBases
        : known.count < count
    ) {
      this.#bases.set(key, { id, heartbeat, count, heardMs })
    }
    return { is: 'read', heartbeat }
  }

  /** Applies a partial heartbeat. Only its own values are validated, since the base already was. */
  #applyPartial (base: Heartbeat, compact: CompactHeartbeat): Heartbeat | undefined {
    const { entries } = this.#schema
    const { count, wallMs, timeMs } = compact
    const caches = { ...base.caches }
    for (const cache of compact.caches) {
      const before = Object.hasOwn(caches, cache.name) ? caches[cache.name] : undefined
      const state = before && applyToCache(before, cache, entries.caches.value.entries)
      if (state === undefined) return undefined
      caches[cache.name] = state
    }
    const fields = checkedFields({ ...compact.fields, wallMs, timeMs }, entries)
    return fields && { ...base, ...fields, count, caches }
  }
}

function keyOf (id: string, { incarnation }: Pick<NodeIncarnation, 'incarnation'>): string {
  return `${id} ${incarnation}`
}

/** Converts a full heartbeat to an object with named fields, which the schema can validate. */
function withFieldNames (
  { fields, caches, incarnation, count, wallMs, timeMs }: CompactHeartbeat
): unknown {
  const states = caches.map(cache => [cache.name, { ...cache.fields, held: cache.groups }] as const)
  return { ...fields, incarnation, count, wallMs, timeMs, caches: Object.fromEntries(states) }
}

function checkedFields (fields: CompactFields, schemas: FieldSchemas): CompactFields | undefined {
  const checked: Record<string, unknown> = {}
  for (const [name, value] of Object.entries(fields)) {
    const parsed = v.safeParse(schemas[name] as v.GenericSchema, value)
    if (!parsed.success) return undefined
    checked[name] = parsed.output
  }
  return checked
}

/** @returns undefined unless the changed groups all exist in the base, in the same order */
function applyToCache (
  base: CacheState,
  { fields, groups }: CompactCache,
  schemas: FieldSchemas
): CacheState | undefined {
  let next = 0
  const held = base.held.map((before): CacheState['held'][number] => {
    const compact = groups[next]
    if (compact?.[0] !== before[0]) return before
    next++
    const [group, sequence, root = before[2], cursorRoot = before[3], phase] = compact
    return [group, sequence, root, cursorRoot, phase]
  })
  const checked = checkedFields(fields, schemas)
  return checked === undefined || next < groups.length ? undefined : { ...base, ...checked, held }
}
