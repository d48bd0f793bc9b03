/**
 * The cursors consumer groups have committed, per shard. Each is the join of all that were ever
 * committed, so replicas that exchange them end up the same in any order, and a late or repeated
 * commit never moves one back. Of cursors that went different ways the one further on stands
 * (engine/cursor.ts): changes that only the other one had seen are delivered again.
 *
 * Of a consumer group that is forgotten a mark stays in the place of its cursor, for replicas that
 * missed it. It travels and rests as any cursor does, and holds back no tombstone.
 */
import { hash32 } from '../engine/base/hash.js'
import { decodeCursor, encodeCursor, joinCursors, reconcile,
  type Cursor } from '../engine/cursor.js'
import { withShortReadDependency } from '../engine/cursor-floors.js'
import { NO_HORIZON, type HorizonBounds } from '../engine/garbage/floor.js'
import { LimitError, MillpondError } from '../engine/errors.js'
import { hexOf } from '../engine/base/hash.js'
import type { Limits } from '../engine/limits.js'
import type { Steps } from '../engine/steps.js'
import { GroupUses, type GroupUse } from './group-uses.js'
import { ShardCursors } from './shard-cursors.js'
import type { ShardSetEvent } from './shard-set-context.js'
import type { Topology } from '../engine/topology/topology.js'
import { groupedBy } from '../engine/base/grouped.js'
import { inheritCursors } from '../engine/split/inherited-cursors.js'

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
   * Cursors of an unread placement group must not be read or changed. See ShardAccess.withCursors.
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
  bequeath (parent: number): number {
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
    for (const it of topology.parentsOf(group).toReversed()) if (this.bequeath(it) > 0) yield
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
      for (const parent of topology.ancestorsOf(shard)) this.bequeath(parent)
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
    const haveSameIncarnations = joined.readDependency.size === Math.min(a.readDependency.size, b.readDependency.size)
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
