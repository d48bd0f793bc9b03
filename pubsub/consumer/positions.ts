/**
 * The position of one consumer: a cursor for each shard, and the dirty shards, which may have
 * unread changes.
 *
 *   unknown --the committed cursors of its placement group arrive--> dirty
 *   clean --hint, or differing digest--> dirty --polled to its end--> clean
 *
 * Dirty shards are read in the order in which they became dirty, so a busy shard cannot starve the
 * others. A shard that a poll has asked for counts as clean, but keeps its place in the queue until
 * it is answered, because a reply may leave out all but the first shard.
 *
 * A consumer can have 65,536 cursors. Each is stored as a string, and all digests share one buffer,
 * because a separate byte array would take 200 bytes.
 */
import { digestOf, join } from '../../engine/base/state-vector.js'
import { LazySet } from '../../engine/collections.js'
import { decodeCursor, encodeCursor, followStart, inGeneration, isStart,
  startOf } from '../../engine/cursor.js'
import type { Limits } from '../../engine/limits.js'
import { inheritEncodedCursors } from '../../engine/split.js'
import type { Topology } from '../../engine/topology/topology.js'
import { rootOf } from '../../storage/group-digests.js'
import { textOfCursors, type CursorHome } from '../cursors.js'
import type { MemberShare } from './share.js'

/** A bit set of shards, for sets that may hold all of them. A Set takes 20 bytes per shard. */
export class ShardBits {
  readonly #words: number[] = []
  #size = 0

  get size (): number {
    return this.#size
  }

  has (shard: number): boolean {
    return ((this.#words[shard >>> 5] ?? 0) & 1 << shard % 32) !== 0
  }

  add (shard: number): void {
    if (!this.has(shard)) this.#flip(shard, 1)
  }

  delete (shard: number): void {
    if (this.has(shard)) this.#flip(shard, -1)
  }

  /** Empties the set, and returns its shards in ascending order. */
  takeAll (): number[] {
    const shards: number[] = []
    this.#words.forEach((word, i) => {
      for (let left = word; left !== 0; left &= left - 1) {
        shards.push(i * 32 + 31 - Math.clz32(left & -left))
      }
    })
    this.#words.length = this.#size = 0
    return shards
  }

  #flip (shard: number, change: number): void {
    this.#words[shard >>> 5] = (this.#words[shard >>> 5] ?? 0) ^ 1 << shard % 32
    this.#size += change
  }
}

/*
 * Snapshots of a consumer's cursors at each batch, for a program that asks for them later (SPEC
 * C22). With 30,000 shards, copying the cursors would cost more than a small batch does. So the
 * moves since the batch are logged, and undone on demand.
 *
 * A batch that the program keeps forever retains at most one copy of the cursors.
 */

/** The cursors are copied once the undo log has one entry per this many shards. */
const SHARDS_PER_MOVE = 32

/** The undo log that all batches between two copies share. */
interface Span<T> {
  /** The consumer's live array while the span is open, and the copy afterwards. */
  cursors: readonly T[]
  readonly before: Array<readonly [shard: number, cursor: T]>
}

export class PositionHistory<T> {
  readonly #cursors: readonly T[]
  readonly #moved = new ShardBits()
  #span: Span<T> | undefined

  /** @param cursors the cursors by shard. The caller keeps changing this array */
  constructor (cursors: readonly T[]) {
    this.#cursors = cursors
  }

  /** Call it before a cursor changes. */
  moving (shard: number): void {
    this.#moved.add(shard)
    const [span, cursors] = [this.#span, this.#cursors]
    if (span === undefined) return
    if (span.before.push([shard, cursors[shard] as T]) * SHARDS_PER_MOVE < cursors.length) return
    span.cursors = cursors.slice()
    this.#span = undefined
  }

  /** The shards that have moved since the last call. */
  takeMoved (): number[] {
    return this.#moved.takeAll()
  }

  /** Takes a snapshot of all cursors, which the returned function materializes. */
  now (): () => T[] {
    const span = this.#span ??= { cursors: this.#cursors, before: [] }
    const { length } = span.before
    return () => {
      const cursors = span.cursors.slice()
      for (const [shard, cursor] of span.before.slice(length).reverse()) cursors[shard] = cursor
      return cursors
    }
  }
}

/**
 * Digests are computed lazily, because a busy shard moves many times between two checks. At most
 * this many are left stale, which bounds the work of one check.
 */
const MAX_STALE_DIGESTS = 256
/**
 * The maximum size of a start cursor of generation 0. Only its shard and checksum vary in length.
 */
const MAX_START_BYTES = encodeCursor(startOf(Number.MAX_SAFE_INTEGER)).length + 5
const NO_GROUPS: ReadonlySet<number> = new Set()
const UNREAD = digestOf(new Map())
const DIGEST_BYTES = UNREAD.length / 2

/** A cursor as a string with one character per byte. Equal cursors are equal strings. */
export type CursorText = string

export type ShardPosition = readonly [shard: number, at: CursorText]

export function cursorsAt (all: readonly ShardPosition[]): Array<[number, Uint8Array]> {
  return all.map(([shard, text]) => [shard, bytesOfCursor(text)])
}

export function textOfCursor (cursor: Uint8Array): CursorText {
  return Buffer.from(cursor).toString('latin1')
}

export function bytesOfCursor (text: CursorText): Uint8Array {
  const bytes = new Uint8Array(text.length) // a stored Buffer would pin Node's buffer pool
  for (let i = 0; i < text.length; i++) bytes[i] = text.charCodeAt(i)
  return bytes
}

/** By shard, the cursor that any consumer reached last. Idle consumers share these strings. */
const lastTexts = new WeakMap<Topology, Map<number, CursorText | null>>()

export class Positions {
  history: PositionHistory<CursorText | null>
  #topology: Topology
  readonly #limits: Limits
  /** This and the digests are indexed by shard. */
  #cursors: Array<CursorText | null>
  #digests: Buffer
  /** Shards that have moved since their digest was computed. */
  readonly #staleDigests = new LazySet<number>()
  /** The combined digest of each placement group, cached until one of its shards moves. */
  readonly #roots: Array<string | undefined>
  readonly #dirty = new LazySet<number>()
  /** The dirty shards that a poll has asked for. They count as clean. */
  readonly #asked = new LazySet<number>()
  #recordedDirty: Set<number> | undefined
  #unknownGroups = NO_GROUPS
  #share: Pick<MemberShare, 'keeps'> | undefined
  #moves = 0

  /** @param isOneOfMany whether to share equal cursors with the other consumers of this process */
  constructor (topology: Topology, limits: Limits, isOneOfMany = false) {
    if (isOneOfMany && !lastTexts.has(topology)) lastTexts.set(topology, new Map())
    this.#topology = topology
    this.#limits = limits
    const { numbers: shards, shape: { groups } } = topology
    this.#cursors = new Array<CursorText | null>(shards).fill(null)
    this.history = new PositionHistory(this.#cursors)
    this.#digests = Buffer.alloc(shards * DIGEST_BYTES)
    this.#roots = new Array<string | undefined>(groups)
  }

  /** The topology by which the shards here are numbered. */
  get topology (): Topology {
    return this.#topology
  }

  /**
   * Follows a split or merge. Each child shard inherits its parents' position, and is dirty (SPEC
   * R67).
   */
  follow (topology: Topology): void {
    const before = cursorsAt(this.at([...this.#topology.allShards()]))
    if (lastTexts.has(this.#topology) && !lastTexts.has(topology)) {
      lastTexts.set(topology, new Map())
    }
    const waiting = [...this.#dirty]
    this.#topology = topology
    // These are new objects, because delivered batches still refer to the old ones.
    this.#cursors = new Array<CursorText | null>(topology.numbers).fill(null)
    this.history = new PositionHistory(this.#cursors)
    this.#digests = Buffer.alloc(topology.numbers * DIGEST_BYTES)
    this.#roots.fill(undefined)
    for (const shards of [this.#staleDigests, this.#dirty, this.#asked]) shards.clear()
    for (const child of inheritEncodedCursors(before, topology, this.#limits)) this.moveTo(...child)
    for (const shard of waiting.flatMap(it => topology.childrenOf(it))) this.markDirty(shard)
    for (const shard of topology.allShards()) this.markDirty(shard)
  }

  cursor (shard: number): Uint8Array | null {
    const text = this.text(shard)
    return text === null ? null : bytesOfCursor(text)
  }

  text (shard: number): CursorText | null {
    return this.#cursors[shard] ?? null
  }

  /** The positions of the given shards. Shards without a cursor are left out. */
  at (shards: readonly number[]): ShardPosition[] {
    return shards.map(shard => [shard, this.text(shard)] as const)
      .filter((pair): pair is ShardPosition => pair[1] !== null)
  }

  /** How often a cursor has changed. */
  get moves (): number {
    return this.#moves
  }

  /** How many shards have a cursor. */
  get cursorCount (): number {
    let count = 0
    for (const cursor of this.#cursors) if (cursor !== null) count++
    return count
  }

  /**
   * Records how far a shard was read.
   * @param cursor null if nothing was read. It is copied, because it may be a view into a reply of
   *   several megabytes
   */
  moveTo (shard: number, cursor: Uint8Array | null): void {
    if (!this.#topology.includes(shard)) return
    const text = cursor && textOfCursor(cursor)
    if (text === this.#cursors[shard]) return
    const shared = lastTexts.get(this.#topology)
    if (shared?.get(shard) !== text) shared?.set(shard, text)
    this.history.moving(shard)
    this.#cursors[shard] = shared?.get(shard) ?? text
    this.#moves++
    this.#roots[this.#topology.groupOf(shard)] = undefined
    if (this.#staleDigests.add(shard).size > MAX_STALE_DIGESTS) this.#digestOf(shard)
  }

  /** The digest that the shard would have if it held nothing new for this cursor. */
  #digestAt (cursor: Uint8Array, shard: number): string {
    const { seen, retired } = decodeCursor(cursor, shard, this.#limits)
    return digestOf(join(seen, retired))
  }

  /**
   * Puts a shard back to its start, in a new generation: a cursor of a new generation replaces the
   * committed one instead of being joined with it.
   * @param generation default: the next one
   */
  startOver (shard: number, generation = this.generation(shard) + 1): void {
    this.moveTo(shard, encodeCursor(startOf(shard, generation)))
  }

  /**
   * Resumes at a committed cursor.
   * @returns false if it is the marker of a forgotten group. The shard then starts over
   */
  resume (shard: number, committed: Uint8Array): boolean {
    const { isForgotten = false, generation } = decodeCursor(committed, shard, this.#limits)
    if (isForgotten) this.startOver(shard, generation)
    else this.moveTo(shard, committed)
    return !isForgotten
  }

  /**
   * Moves to a generation that another consumer of the group began.
   * @param staysThere whether to keep the position. Otherwise the shard is read from its start
   */
  followStart (shard: number, generation: number, staysThere = false): void {
    const cursor = this.cursor(shard)
    if (cursor === null) return
    const reader = decodeCursor(cursor, shard, this.#limits)
    this.moveTo(shard, encodeCursor((staysThere ? inGeneration : followStart)(reader, generation)))
  }

  /** The generation of the shard's cursor, or -1 if it has none. */
  generation (shard: number): number {
    const cursor = this.cursor(shard)
    return cursor === null ? -1 : decodeCursor(cursor, shard, this.#limits).generation
  }

  /** Whether the shard has started over, and nothing has been read since. */
  isRestarted (shard: number): boolean {
    const cursor = this.cursor(shard)
    if (cursor === null) return false
    const decoded = decodeCursor(cursor, shard, this.#limits)
    return decoded.generation > 0 && isStart(decoded)
  }

  /** Whether the shard is in its first generation, and nothing has been read. */
  isUnread (shard: number, text = this.text(shard)): boolean {
    if (text === null) return true
    // This runs for every page, and the length check avoids nearly all decoding.
    if (text.length > MAX_START_BYTES) return false
    const decoded = decodeCursor(bytesOfCursor(text), shard, this.#limits)
    return decoded.generation === 0 && isStart(decoded)
  }

  /** Whether the shard is at a start that an operator asked for. */
  isReplay (shard: number): boolean {
    const cursor = this.cursor(shard)
    return cursor !== null && decodeCursor(cursor, shard, this.#limits).isReplay === true
  }

  get isClean (): boolean {
    return this.dirtyCount === 0
  }

  get dirtyCount (): number {
    return this.#dirty.size - this.#asked.size
  }

  /** From now on, only shards that this share keeps can become dirty. */
  readOnly (share: Pick<MemberShare, 'keeps'>): void {
    this.#share = share
  }

  markDirty (shard: number): void {
    if (this.#share?.keeps(shard) === false) return
    const topology = this.#topology
    if (!topology.includes(shard) || this.#unknownGroups.has(topology.groupOf(shard))) return
    this.#dirty.add(shard)
    this.#asked.delete(shard)
    this.#recordedDirty?.add(shard)
  }

  /** Starts recording the shards passed to `markDirty`, including those that are already dirty. */
  recordDirty (): void {
    this.#recordedDirty = new Set()
  }

  /** Stops that recording, and returns its shards. */
  takeRecordedDirty (): ReadonlySet<number> | undefined {
    const recordedDirty = this.#recordedDirty
    this.#recordedDirty = undefined
    return recordedDirty
  }

  /**
   * Placement groups whose committed cursors are still being fetched. Their shards cannot become
   * dirty.
   */
  get unknownGroups (): ReadonlySet<number> {
    return this.#unknownGroups
  }

  /** Makes these placement groups unknown. Default: all. */
  awaitCursors (groups: Iterable<number> = this.#topology.allGroups()): void {
    this.#unknownGroups = new Set([...this.#unknownGroups, ...groups])
  }

  /**
   * Marks all placement groups as known, except these. The shards of the newly known groups become
   * dirty.
   * @param offset any whole number. It selects the shard that is read first
   */
  markKnownExcept (groups: readonly number[], offset = 0): void {
    const before = this.#unknownGroups
    this.#unknownGroups = groups.length === 0 ? NO_GROUPS : new Set(groups)
    const known = [...this.#topology.allShards()].filter(it =>
      before.has(this.#topology.groupOf(it))
    )
    for (const i of known.keys()) this.markDirty(known[(offset + i) % known.length] as number)
  }

  markAsked (shard: number): void {
    if (this.#dirty.has(shard)) this.#asked.add(shard)
  }

  /** If the shard becomes dirty again, it goes to the end of the queue. */
  markClean (shard: number): void {
    this.#dirty.delete(shard)
    this.#asked.delete(shard)
  }

  isDirty (shard: number): boolean {
    return this.#dirty.has(shard) && !this.#asked.has(shard)
  }

  /** Dirty shards, the longest waiting first. */
  *dirty (): IterableIterator<number> {
    for (const shard of this.#dirty) if (!this.#asked.has(shard)) yield shard
  }

  shardsOf (group: number): readonly number[] {
    return this.#topology.shardsOf(group)
  }

  /**
   * The digest that a replica of the placement group would have if this consumer had read all of
   * it.
   */
  root (group: number): string {
    return this.#roots[group] ??= rootOf(this.shardsOf(group).map(shard => this.#digestOf(shard)))
  }

  hasRoot (group: number, root: string): boolean {
    if (root !== this.root(group)) return false
    this.#roots[group] = root // all consumers then share one string
    return true
  }

  /**
   * The shards of a placement group that differ from what was read, and are not already dirty.
   * @param digests the concatenated digests of the group's shards at a replica
   */
  differing (group: number, digests: string): number[] {
    return this.shardsOf(group).filter((shard, i) =>
      !this.isDirty(shard) && !digests.startsWith(this.#digestOf(shard), i * UNREAD.length)
    )
  }

  #digestOf (shard: number): string {
    const [text, at] = [this.text(shard), shard * DIGEST_BYTES]
    if (text !== null && this.#staleDigests.has(shard)) {
      this.#digests.write(this.#digestAt(bytesOfCursor(text), shard), at, 'hex')
    }
    this.#staleDigests.delete(shard)
    return text === null ? UNREAD : this.#digests.toString('hex', at, at + DIGEST_BYTES)
  }
}

/*
 * The cursors that a batch exposes. Most programs never read them, so the strings are built lazily.
 */

/** By batch, for consumers that are not members. It retains less than the batch does. */
export const cursorsOfBatch = new WeakMap<object, BatchCursors>()

export class BatchCursors {
  readonly #home: CursorHome
  readonly #all: () => ReadonlyArray<string | null>
  readonly #moved: readonly ShardPosition[]
  #whole: string | undefined
  #byShard: ReadonlyMap<number, string> | undefined

  /** Create one for each batch, synchronously with the batch. */
  constructor (positions: Positions, home: CursorHome) {
    this.#home = home
    this.#all = positions.history.now()
    this.#moved = positions.at(positions.history.takeMoved())
  }

  get whole (): string {
    return this.#whole ??= this.#textOf(
      this.#all().flatMap((at, shard) => at === null ? [] : [[shard, at] as const])
    )
  }

  get byShard (): ReadonlyMap<number, string> {
    return this.#byShard ??= new Map(this.#moved.map(moved => [moved[0], this.#textOf([moved])]))
  }

  /** The position in each placement group that has advanced, as one cursor of all its shards. */
  get byGroup (): Map<number, string> {
    const [{ topology }, all] = [this.#home, this.#all()]
    const groups = new Set(this.#moved.map(([shard]) => topology.groupOf(shard)))
    const positionsOf = (group: number): ShardPosition[] =>
      topology.shardsOf(group).flatMap(shard => {
        const at = all[shard] ?? null
        return at === null ? [] : [[shard, at] as const]
      })
    return new Map([...groups].map(group => [group, this.#textOf(positionsOf(group))]))
  }

  #textOf (positions: readonly ShardPosition[]): string {
    return textOfCursors(this.#home, cursorsAt(positions))
  }
}
