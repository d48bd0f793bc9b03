/**
 * The cursors that consumer groups have committed, per shard. Each is the join of all cursors ever
 * committed, so replicas converge in whatever order they exchange them, and a late or repeated
 * commit never moves one back. If two cursors have diverged, the one further ahead wins
 * (engine/cursor.ts), and changes that only the other one had seen are delivered again.
 *
 * A forgotten consumer group leaves a marker in place of its cursor, for replicas that missed the
 * removal. A marker is replicated and stored like any cursor, but holds back no tombstone.
 */
import { groupedBy } from '../engine/base/collections.js'
import { hash32, hash64, hexOf } from '../engine/base/hash.js'
import { withShortReadDependency } from '../engine/changes.js'
import { LazyMap, LazySet } from '../engine/collections.js'
import { decodeCursor, encodeCursor, forgottenAt, joinCursors, reconcile,
  type Cursor } from '../engine/cursor.js'
import { LimitError, MillpondError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { inheritCursors } from '../engine/split.js'
import type { Steps } from '../engine/time-slices.js'
import { NO_HORIZON, type HorizonBounds } from '../engine/tombstones/horizon.js'
import type { Topology } from '../engine/topology/topology.js'
import type { ShardSetEvent } from './shard-set-context.js'

/*
 * Tracks which consumer groups have cursors in each placement group, and when they were last used.
 * It is updated with each cursor change, so it never scans all cursors.
 */

interface GroupUse {
  /** The number of shards in which the group has a cursor. */
  shards: number
  /** The latest time of use among these cursors, as a version-time; 0 if none has one. */
  usedAt: number
}

const NO_USES: ReadonlyMap<string, GroupUse> = new Map()

class GroupUses {
  readonly #byGroup = new Map<number, Map<string, GroupUse>>()

  of (group: number): ReadonlyMap<string, Readonly<GroupUse>> {
    return this.#byGroup.get(group) ?? NO_USES
  }

  /** The placement groups in which the consumer group's last use is known and at most `version`. */
  lastUsedUpTo (consumerGroup: string, version: number): number[] {
    const groups: number[] = []
    for (const [group, uses] of this.#byGroup) {
      const usedAt = uses.get(consumerGroup)?.usedAt ?? 0
      if (usedAt > 0 && usedAt <= version) groups.push(group)
    }
    return groups
  }

  /**
   * Notes that a cursor with this `usedAt` was replaced by one without. The last use is then
   * unknown.
   */
  clearUsedAt (group: number, consumerGroup: string, usedAt: number): void {
    const use = this.#byGroup.get(group)?.get(consumerGroup)
    if (use !== undefined && use.usedAt <= usedAt) use.usedAt = 0
  }

  /** @param more the change in the number of cursors that the consumer group has */
  note (group: number, consumerGroup: string, more: number, usedAt = 0): void {
    let uses = this.#byGroup.get(group)
    if (uses === undefined) this.#byGroup.set(group, uses = new Map<string, GroupUse>())
    let use = uses.get(consumerGroup)
    if (use === undefined) uses.set(consumerGroup, use = { shards: 0, usedAt })
    use.shards += more
    use.usedAt = Math.max(use.usedAt, usedAt)
    if (use.shards === 0) uses.delete(consumerGroup)
  }
}

/*
 * The committed cursors of one shard by consumer group, and the markers of forgotten groups. A
 * cache may have millions of both. So the digest is updated with each change, and nothing scans
 * them all. A marker is kept as little more than its generation, which takes a tenth of the memory
 * of a cursor.
 */

export interface Committed {
  readonly cursor: Cursor
  readonly bytes: Uint8Array
}

type ForgottenMarker = readonly [consumerGroup: string, generation: number]

class ShardCursors {
  readonly #shard: number
  readonly #cursors = new Map<string, Committed>()
  /** The generation of each marker. */
  readonly #forgotten = new Map<string, number>()
  /** The other fields of the markers. A whole cursor for each would take many times the memory. */
  readonly #expired = new LazySet<string>()
  readonly #latestTerms = new LazyMap<string, number>()
  /** The oldest markers, with the very oldest last. Some of them may have been removed since. */
  #oldest: ForgottenMarker[] = []
  #digest = 0n

  constructor (shard: number) {
    this.#shard = shard
  }

  /** The XOR of the hashes of all cursors and markers. */
  get digest (): bigint {
    return this.#digest
  }

  /** How many consumer groups have a cursor. */
  get live (): number {
    return this.#cursors.size
  }

  /** How many consumer groups have a marker. */
  get forgotten (): number {
    return this.#forgotten.size
  }

  get (consumerGroup: string): Committed | undefined {
    const generation = this.#forgotten.get(consumerGroup)
    if (generation === undefined) return this.#cursors.get(consumerGroup)
    return this.#markerOf(consumerGroup, generation)
  }

  #markerOf (consumerGroup: string, generation: number): Committed {
    const latestTerm = this.#latestTerms.get(consumerGroup)
    const cursor: Cursor = {
      ...forgottenAt(this.#shard, generation),
      ...this.#expired.has(consumerGroup) && { isExpired: true },
      ...latestTerm !== undefined && { latestTerm }
    }
    return { cursor, bytes: encodeCursor(cursor) }
  }

  *entries (): Generator<[consumerGroup: string, committed: Committed], void, undefined> {
    yield* this.#cursors
    for (const [name, generation] of this.#forgotten) yield [name, this.#markerOf(name, generation)]
  }

  set (consumerGroup: string, committed: Committed): void {
    const { cursor: { isForgotten, isExpired, generation, latestTerm } } = committed
    this.#retract(consumerGroup)
    if (isForgotten === true) {
      this.#cursors.delete(consumerGroup)
      this.#forgotten.set(consumerGroup, generation)
      if (isExpired === true) this.#expired.add(consumerGroup)
      if (latestTerm !== undefined) this.#latestTerms.set(consumerGroup, latestTerm)
      if (generation <= (this.#oldest[0]?.[1] ?? -1)) this.#oldest = []
    } else {
      this.#forgotten.delete(consumerGroup)
      this.#cursors.set(consumerGroup, committed)
    }
    this.#digest ^= this.#hashOf(consumerGroup)
  }

  /** Hashes the group's cursor or marker together with its name and shard; 0 if it has neither. */
  #hashOf (consumerGroup: string): bigint {
    const committed = this.get(consumerGroup)
    return committed === undefined
      ? 0n
      : hash64(Buffer.concat([Buffer.from(`${this.#shard} ${consumerGroup}\n`), committed.bytes]))
  }

  /** The group that was forgotten first, and when. All replicas agree on it. */
  get firstForgotten (): ForgottenMarker | undefined {
    for (;;) {
      if (this.#oldest.length === 0) this.#oldest = [...this.#forgotten].sort(laterFirst)
      const first = this.#oldest.at(-1)
      if (first === undefined || this.#forgotten.get(first[0]) === first[1]) return first
      this.#oldest.pop()
    }
  }

  dropMarker (consumerGroup: string): void {
    this.#retract(consumerGroup)
    this.#forgotten.delete(consumerGroup)
  }

  /** Takes a group out of the digest. Its map entry stays, and so keeps its position for paging. */
  #retract (consumerGroup: string): void {
    this.#digest ^= this.#hashOf(consumerGroup)
    this.#expired.delete(consumerGroup)
    this.#latestTerms.delete(consumerGroup)
  }
}

function laterFirst ([nameA, a]: ForgottenMarker, [nameB, b]: ForgottenMarker): number {
  return b - a || (nameA < nameB ? 1 : -1)
}

export type NamedCursor = [shard: number, consumerGroup: string, cursor: Uint8Array]

export interface CommittedCursorsOptions {
  readonly limits: Limits
  /** Default: all shards are in placement group 0, and none was split. */
  readonly topology?: Topology
  /**
   * Called once the child shards have the cursors of a parent, so the store can drop the parent's.
   */
  readonly onInherited?: (parent: number) => void
  /** The GC horizon of a shard. Default: none. */
  readonly horizonOf?: (shard: number) => HorizonBounds
  /**
   * Called when a committed cursor moves. `cursor` is its new encoding, or null if it was removed.
   */
  readonly onMoved: (shard: number, consumerGroup: string, cursor: Uint8Array | null) => void
  /** Whether `onMoved` may no longer be called. Default: never. */
  readonly isClosed?: () => boolean
  readonly onEvent: (event: ShardSetEvent) => void
}

export class CommittedCursors {
  /** Placement groups whose cursors were not read from the store yet (see UnreadCursors). */
  readonly unread = new Set<number>()
  readonly #options: CommittedCursorsOptions
  readonly #byShard = new Map<number, ShardCursors>()
  /** For each consumer group, the number of shards in which it has a cursor. */
  readonly #shardsOf = new Map<string, number>()
  readonly #uses = new GroupUses()
  /**
   * For each placement group, the split history at which all its parents had passed on their
   * cursors.
   */
  readonly #inheritedAt = new Map<number, string>()
  #starts = 0
  /**
   * The value of `starts` at the last start, by startSlotOf. Group names themselves are unbounded.
   */
  readonly #lastStarts = new Map<number, number>()

  constructor (options: CommittedCursorsOptions) {
    this.#options = options
  }

  /**
   * Cursors of an unread placement group must not be read or changed. See ShardSet.withCursors.
   */
  isRead (group: number): boolean {
    return !this.unread.has(group)
  }

  /** Increases whenever any cursor gets a later generation, switch or latest term. */
  get starts (): number {
    return this.#starts
  }

  /** Like `starts`, for one consumer group. Rarely, it also increases because of another group. */
  startsOf (consumerGroup: string): number {
    return this.#lastStarts.get(this.#startSlotOf(consumerGroup)) ?? 0
  }

  #startSlotOf (consumerGroup: string): number {
    return hash32(consumerGroup) % this.#options.limits.maxConsumerGroups
  }

  /**
   * Passes the cursors of a parent on to each of its child shards (SPEC R64). This happens when a
   * child's cursors are first needed, or during the parent sweep.
   * @returns how many cursors the parent had
   */
  passToChildren (parent: number): number {
    const { topology } = this.#options
    if (topology === undefined || !this.#byShard.has(parent)) return 0
    // The cursors of merged siblings are joined into one.
    const related = topology.generations.isMergedSince(parent)
      ? [...new Set(topology.childrenOf(parent).flatMap(child => topology.ancestorsOf(child)))]
      : [parent]
    const parents = related.filter(it => this.#byShard.has(it))
    const count = this.#passOn(parents, topology)
    for (const each of parents) this.#options.onInherited?.(each)
    return count
  }

  /**
   * Passes on the cursors of all parents in a placement group that was read, one parent per step.
   */
  *inheriting (group: number): Steps {
    const { topology } = this.#options
    if (topology === undefined || topology.history === (this.#inheritedAt.get(group) ?? '')) return
    const { history } = topology
    for (const it of topology.parentsOf(group).toReversed()) if (this.passToChildren(it) > 0) yield
    this.#inheritedAt.set(group, history)
  }

  #passOn (parents: readonly number[], topology: Topology): number {
    const all = parents.flatMap(parent => [...this.#byShard.get(parent)?.entries() ?? []])
    for (const parent of parents) this.drop(parent)
    for (const [consumerGroup, its] of groupedBy(all, ([name]) => name)) {
      for (const cursor of inheritCursors(its.map(([, it]) => it.cursor), topology, joinCursors)) {
        const moved = this.#join(consumerGroup, cursor, false)
        // Even a read passes cursors on, also after close. The store then keeps the parent.
        if (this.#options.isClosed?.() === true) continue
        if (moved !== null) this.#moved(cursor.shard, consumerGroup, moved)
      }
    }
    return all.length
  }

  /** The cursors of a shard, with those that it inherits. */
  #of (shard: number): ShardCursors | undefined {
    const { topology } = this.#options
    if (topology !== undefined && topology.history !== '' && topology.includes(shard)) {
      for (const parent of topology.ancestorsOf(shard)) this.passToChildren(parent)
    }
    return this.#byShard.get(shard)
  }

  /**
   * Joins a cursor with the committed one.
   * @returns the encoding of the joined cursor if it moved, and otherwise null
   * @throws LimitError if the shard already has the maximum number of consumer groups
   */
  commit (consumerGroup: string, cursor: Cursor): Uint8Array | null {
    // A restart of the group replaces the whole cursor, but must keep the time of its last use.
    const current = this.standing(cursor.shard, consumerGroup)
    const usedAt = cursor.usedAt ?? current?.usedAt
    const withUsedAt = usedAt === undefined || !isLive(cursor) ? cursor : { ...cursor, usedAt }
    const moved = this.#join(consumerGroup, withUsedAt, true)
    if (moved !== null) this.#moved(cursor.shard, consumerGroup, moved)
    return moved
  }

  /**
   * @param isBounded whether to enforce the limit on consumer groups. A cursor from a peer is
   *   always accepted, because replicas that have accepted different groups must converge
   */
  #join (consumerGroup: string, cursor: Cursor, isBounded: boolean): Uint8Array | null {
    let ofShard = this.#byShard.get(cursor.shard)
    if (ofShard === undefined) {
      this.#byShard.set(cursor.shard, ofShard = new ShardCursors(cursor.shard))
    }
    const before = ofShard.get(consumerGroup)
    if (before === undefined && this.#isLongForgotten(cursor)) return null
    const joined = before === undefined ? cursor : this.#joined(before.cursor, cursor)
    const isNew = isLive(joined) && !isLive(before?.cursor)
    if (isNew && isBounded) this.assertCapacity(cursor.shard, consumerGroup)
    const bytes = encodeCursor(joined)
    if (before !== undefined && Buffer.compare(before.bytes, bytes) === 0) return null
    ofShard.set(consumerGroup, { cursor: joined, bytes })
    const { generation = 0, switchedAt, latestTerm } = before?.cursor ?? {}
    if (joined.generation > generation || joined.switchedAt !== switchedAt) {
      this.#lastStarts.set(this.#startSlotOf(consumerGroup), ++this.#starts)
    } else if (joined.latestTerm !== latestTerm) this.#starts++
    const { usedAt = 0 } = before?.cursor ?? {}
    if (usedAt > (joined.usedAt ?? 0)) {
      this.#uses.clearUsedAt(this.#groupOf(joined), consumerGroup, usedAt)
    }
    const more = Number(isLive(joined)) - Number(isLive(before?.cursor))
    if (more !== 0 || joined.usedAt !== undefined) this.#count(joined, consumerGroup, more)
    return bytes
  }

  #joined (a: Cursor, b: Cursor): Cursor {
    const joined = reconcile(a, b)
    const haveSameIncarnations =
      joined.readDependency.size === Math.min(a.readDependency.size, b.readDependency.size)
    // This is nearly always true, and checking the writer summaries is slow.
    if (haveSameIncarnations) return joined
    return withShortReadDependency(joined, this.#options.horizonOf?.(a.shard) ?? NO_HORIZON)
  }

  /** @throws LimitError if the shard has no cursor of the group, and no capacity for another */
  assertCapacity (shard: number, consumerGroup: string): void {
    const { maxConsumerGroups } = this.#options.limits
    const ofShard = this.#byShard.get(shard)
    if (ofShard === undefined || ofShard.live < maxConsumerGroups) return
    if (isLive(ofShard.get(consumerGroup)?.cursor)) return
    throw new LimitError(
      `cannot add consumer group ${JSON.stringify(consumerGroup)}: shard ${shard} already ` +
        `has ${ofShard.live} groups, and at most ${maxConsumerGroups} are allowed. List them ` +
        'with millpond groups, and remove an unused one with millpond forget-group or ' +
        'cache.forgetGroup'
    )
  }

  #groupOf ({ shard }: Cursor): number {
    return this.#options.topology?.groupOf(shard) ?? 0
  }

  #count (cursor: Cursor, consumerGroup: string, more: number): void {
    this.#uses.note(this.#groupOf(cursor), consumerGroup, more, cursor.usedAt)
    const shards = (this.#shardsOf.get(consumerGroup) ?? 0) + more
    if (shards > 0) this.#shardsOf.set(consumerGroup, shards)
    else this.#shardsOf.delete(consumerGroup)
  }

  #moved (shard: number, consumerGroup: string, cursor: Uint8Array): void {
    const { limits: { maxForgottenGroups }, onMoved } = this.#options
    onMoved(shard, consumerGroup, cursor)
    const ofShard = this.#byShard.get(shard)
    if (ofShard === undefined || ofShard.forgotten <= maxForgottenGroups) return
    const [first] = ofShard.firstForgotten ?? []
    if (first === undefined) return
    ofShard.dropMarker(first)
    onMoved(shard, first, null)
  }

  /** Whether the cursor is a marker older than all kept markers, and their limit is reached. */
  #isLongForgotten ({ shard, isForgotten, generation }: Cursor): boolean {
    if (isForgotten !== true) return false
    const ofShard = this.#byShard.get(shard)
    return ofShard !== undefined && ofShard.forgotten >= this.#options.limits.maxForgottenGroups &&
      generation < (ofShard.firstForgotten?.[1] ?? 0)
  }

  /** Joins a cursor from a peer. An invalid cursor is reported and ignored. */
  merge (shard: number, consumerGroup: string, bytes: Uint8Array): void {
    const { topology } = this.#options
    const isLate = topology?.isParent(shard) === true
    if (isLate) { for (const child of topology.childrenOf(shard)) this.#of(child) }
    const moved = this.#joinBytes(shard, consumerGroup, bytes)
    if (isLate) this.#passOn([shard], topology) // no store has it under the parent's number
    else if (moved !== null) this.#moved(shard, consumerGroup, moved)
  }

  /** Like `merge`, for a cursor read from the store. It does not call `onMoved`. */
  restore (shard: number, consumerGroup: string, bytes: Uint8Array): void {
    this.#inheritedAt.clear()
    this.#joinBytes(shard, consumerGroup, bytes)
  }

  #joinBytes (shard: number, consumerGroup: string, bytes: Uint8Array): Uint8Array | null {
    if (this.#has(shard, consumerGroup, bytes)) return null
    try {
      return this.#join(consumerGroup, decodeCursor(bytes, shard, this.#options.limits), false)
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      const { code: reason, message: detail } = error
      this.#options.onEvent({ type: 'update-refused', shard, reason, detail })
      return null
    }
  }

  /**
   * Whether exactly this cursor is committed. That is true of most cursors that replicas exchange.
   */
  #has (shard: number, consumerGroup: string, bytes: Uint8Array): boolean {
    const committed = this.#byShard.get(shard)?.get(consumerGroup)?.bytes
    return committed !== undefined && Buffer.compare(committed, bytes) === 0
  }

  /** The committed cursor, decoded. */
  standing (shard: number, consumerGroup: string): Cursor | undefined {
    return this.#of(shard)?.get(consumerGroup)?.cursor
  }

  get (shard: number, consumerGroup: string): Uint8Array | undefined {
    return this.#of(shard)?.get(consumerGroup)?.bytes
  }

  /** Whether everything in this cursor is committed. @throws CursorError if it is damaged */
  covers (shard: number, consumerGroup: string, bytes: Uint8Array): boolean {
    if (this.#has(shard, consumerGroup, bytes)) return true
    const cursor = decodeCursor(bytes, shard, this.#options.limits)
    const committed = this.#of(shard)?.get(consumerGroup)
    return committed === undefined
      ? this.#isLongForgotten(cursor)
      : Buffer.compare(encodeCursor(this.#joined(committed.cursor, cursor)), committed.bytes) === 0
  }

  /** Every committed cursor of these shards. */
  of (shards: readonly number[]): NamedCursor[] {
    return [...this.each(shards)]
  }

  /**
   * Iterates over the committed cursors of these shards.
   * @param from how many to skip
   */
  *each (shards: readonly number[], from = 0): Generator<NamedCursor, void, undefined> {
    let left = from
    for (const shard of shards) {
      const ofShard = this.#of(shard)
      if (ofShard === undefined) continue
      const size = ofShard.live + ofShard.forgotten
      if (size <= left) {
        left -= size
        continue
      }
      for (const [consumerGroup, { bytes }] of ofShard.entries()) {
        if (left > 0) left--
        else yield [shard, consumerGroup, bytes]
      }
    }
  }

  /**
   * Equal digests mean equal committed cursors in these shards, apart from those not yet inherited.
   */
  digest (shards: readonly number[]): string {
    return hexOf(shards.reduce((all, shard) => all ^ (this.#byShard.get(shard)?.digest ?? 0n), 0n))
  }

  /** The consumer groups that have committed cursors, by name, each with its number of shards. */
  consumerGroups (): Map<string, number> {
    return new Map([...this.#shardsOf].sort(([a], [b]) => a < b ? -1 : 1))
  }

  /** A live view of the consumer groups that have cursors in a placement group. */
  usesOf (group: number): ReadonlyMap<string, Readonly<GroupUse>> {
    return this.#uses.of(group)
  }

  /** See GroupUses.lastUsedUpTo. */
  lastUsedUpTo (consumerGroup: string, version: number): number[] {
    return this.#uses.lastUsedUpTo(consumerGroup, version)
  }

  drop (shard: number): void {
    for (const [name, { cursor }] of this.#byShard.get(shard)?.entries() ?? []) {
      if (isLive(cursor)) this.#count(cursor, name, -1)
    }
    this.#byShard.delete(shard)
  }
}

function isLive (cursor: Cursor | undefined): boolean {
  return cursor !== undefined && cursor.isForgotten !== true
}
