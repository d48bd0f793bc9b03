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
import { withShortWitness } from '../engine/cursor-floors.js'
import { NO_FLOOR, type FloorMarks } from '../engine/garbage/floor.js'
import { LimitError, MillpondError } from '../engine/errors.js'
import { hexOf } from '../engine/base/hash.js'
import type { Limits } from '../engine/limits.js'
import type { Steps } from '../engine/steps.js'
import { GroupUses, type GroupUse } from './group-uses.js'
import { ShardCursors } from './shard-cursors.js'
import type { ShardSetEvent } from './shard-set-context.js'
import type { Topology } from '../engine/topology/topology.js'
import { groupedBy } from '../engine/base/grouped.js'
import { passedOn } from '../engine/split/inherited-cursors.js'

export type NamedCursor = [shard: number, consumerGroup: string, cursor: Uint8Array]

export interface CommittedCursorsOptions {
  readonly limits: Limits
  /** Default: all shards are in placement group 0, and none was split. */
  readonly topology?: Topology
  /** The heirs of a parent have its cursors: the store needs them no longer under its number. */
  readonly onBequeathed?: (parent: number) => void
  /** The floor of a shard. Default: none. */
  readonly floorOf?: (shard: number) => FloorMarks
  /** A committed cursor moved; `cursor` is its encoding now, or null where nothing is kept. */
  readonly onMoved: (shard: number, consumerGroup: string, cursor: Uint8Array | null) => void
  /** Whether `onMoved` can hear nothing more. Default: it always can. */
  readonly isClosed?: () => boolean
  readonly onEvent: (event: ShardSetEvent) => void
}

export class CommittedCursors {
  /** Placement groups whose cursors the store has yet to give (spilling/unread-cursors.ts). */
  readonly unread = new Set<number>()
  readonly #options: CommittedCursorsOptions
  readonly #byShard = new Map<number, ShardCursors>()
  /** By consumer group, in how many shards it has a cursor. */
  readonly #shardsOf = new Map<string, number>()
  readonly #uses = new GroupUses()
  /** By placement group, the history as of which none of its parents has cursors. */
  readonly #inheritedAt = new Map<number, string>()
  #starts = 0
  /** The value of `starts` at the last one, by startSlotOf: names come and go without end. */
  readonly #lastStarts = new Map<number, number>()

  constructor (options: CommittedCursorsOptions) {
    this.#options = options
  }

  /** No cursor of another placement group may be told or changed: ShardAccess.withCursors. */
  isRead (group: number): boolean {
    return !this.unread.has(group)
  }

  /** Grows whenever a cursor gets a later generation, switch or latest term, in whichever way. */
  get starts (): number {
    return this.#starts
  }

  /** It grows with those of one consumer group, and seldom with those of another. */
  startsOf (consumerGroup: string): number {
    return this.#lastStarts.get(this.#startSlotOf(consumerGroup)) ?? 0
  }

  #startSlotOf (consumerGroup: string): number {
    return hash32(consumerGroup) % this.#options.limits.maxConsumerGroups
  }

  /**
   * Gives the cursors of a parent to each of its heirs (SPEC R64). That happens when one of them is
   * first asked for, or with the sweep.
   * @returns how many the parent had
   */
  bequeath (parent: number): number {
    const { topology } = this.#options
    if (topology === undefined || !this.#byShard.has(parent)) return 0
    // The cursors of merged siblings become one.
    const kin = topology.generations.isMergedSince(parent)
      ? [...new Set(topology.heirsOf(parent).flatMap(heir => topology.ancestorsOf(heir)))]
      : [parent]
    const parents = kin.filter(it => this.#byShard.has(it))
    const count = this.#passOn(parents, topology)
    for (const each of parents) this.#options.onBequeathed?.(each)
    return count
  }

  /** Bequeaths all parents of a placement group that is read, one in each step. */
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
      for (const cursor of passedOn(its.map(([, it]) => it.cursor), topology, joinCursors)) {
        const moved = this.#join(consumerGroup, cursor, false)
        // A mere look passes cursors on, also after the end. The store keeps the parent then.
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
   * @returns the encoding of the joined cursor when it moved, null when it stayed where it was
   * @throws LimitError when the shard remembers as many consumer groups as it may
   */
  commit (consumerGroup: string, cursor: Cursor): Uint8Array | null {
    // A new start takes the place of all that stands, and the group is no less in use for that.
    const standing = this.standing(cursor.shard, consumerGroup)
    const usedAt = cursor.usedAt ?? standing?.usedAt
    const dated = usedAt === undefined || !isLive(cursor) ? cursor : { ...cursor, usedAt }
    const moved = this.#join(consumerGroup, dated, true)
    if (moved !== null) this.#moved(cursor.shard, consumerGroup, moved)
    return moved
  }

  /**
   * @param isBounded whether the shard must have room for another group. Replicas that have taken
   *   different ones have to agree: what a peer has is taken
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
    if (isNew && isBounded) this.assertRoom(cursor.shard, consumerGroup)
    const bytes = encodeCursor(joined)
    if (before !== undefined && Buffer.compare(before.bytes, bytes) === 0) return null
    ofShard.set(consumerGroup, { cursor: joined, bytes })
    const { generation = 0, switchedAt, latestTerm } = before?.cursor ?? {}
    if (joined.generation > generation || joined.switchedAt !== switchedAt) {
      this.#lastStarts.set(this.#startSlotOf(consumerGroup), ++this.#starts)
    } else if (joined.latestTerm !== latestTerm) this.#starts++
    const { usedAt = 0 } = before?.cursor ?? {}
    if (usedAt > (joined.usedAt ?? 0)) {
      this.#uses.undate(this.#groupOf(joined), consumerGroup, usedAt)
    }
    const more = Number(isLive(joined)) - Number(isLive(before?.cursor))
    if (more !== 0 || joined.usedAt !== undefined) this.#count(joined, consumerGroup, more)
    return bytes
  }

  #joined (a: Cursor, b: Cursor): Cursor {
    const joined = reconcile(a, b)
    const haveSameLives = joined.witness.size === Math.min(a.witness.size, b.witness.size)
    if (haveSameLives) return joined // nearly always, and the look at the eras takes its time
    return withShortWitness(joined, this.#options.floorOf?.(a.shard) ?? NO_FLOOR)
  }

  /** @throws LimitError when the shard has no cursor of the group, and would take none */
  assertRoom (shard: number, consumerGroup: string): void {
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
    ofShard.dropMark(first)
    onMoved(shard, first, null)
  }

  /** Whether it is a mark older than all that are kept, of which there are as many as may be. */
  #isLongForgotten ({ shard, isForgotten, generation }: Cursor): boolean {
    if (isForgotten !== true) return false
    const ofShard = this.#byShard.get(shard)
    return ofShard !== undefined && ofShard.forgotten >= this.#options.limits.maxForgottenGroups &&
      generation < (ofShard.firstForgotten?.[1] ?? 0)
  }

  /** Joins a cursor from a peer. One that cannot be used is reported and left out. */
  merge (shard: number, consumerGroup: string, bytes: Uint8Array): void {
    const { topology } = this.#options
    const isLate = topology?.isParent(shard) === true
    if (isLate) { for (const heir of topology.heirsOf(shard)) this.#of(heir) }
    const moved = this.#joinBytes(shard, consumerGroup, bytes)
    if (isLate) this.#passOn([shard], topology) // no store has it under that number
    else if (moved !== null) this.#moved(shard, consumerGroup, moved)
  }

  /**
   * Takes a cursor that was read back, as merge does, and tells nobody that it moved: the store has
   * it already.
   */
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

  /** Whether a cursor stands here as it is: most of those that replicas exchange do. */
  #has (shard: number, consumerGroup: string, bytes: Uint8Array): boolean {
    const committed = this.#byShard.get(shard)?.get(consumerGroup)?.bytes
    return committed !== undefined && Buffer.compare(committed, bytes) === 0
  }

  /** The cursor as it stands, decoded. */
  standing (shard: number, consumerGroup: string): Cursor | undefined {
    return this.#of(shard)?.get(consumerGroup)?.cursor
  }

  get (shard: number, consumerGroup: string): Uint8Array | undefined {
    return this.#of(shard)?.get(consumerGroup)?.bytes
  }

  /** Whether everything in this cursor is committed. @throws CursorError when it is damaged */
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
   * The same one by one.
   * @param from how many to pass over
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

  /** Equal digests mean equal committed cursors in these shards, without those yet to inherit. */
  digest (shards: readonly number[]): string {
    return hexOf(shards.reduce((all, shard) => all ^ (this.#byShard.get(shard)?.digest ?? 0n), 0n))
  }

  /** The consumer groups that have committed cursors, by name, each with its number of shards. */
  consumerGroups (): Map<string, number> {
    return new Map([...this.#shardsOf].sort(([a], [b]) => a < b ? -1 : 1))
  }

  /** The consumer groups that have cursors in a placement group. It changes with them. */
  usesOf (group: number): ReadonlyMap<string, Readonly<GroupUse>> {
    return this.#uses.of(group)
  }

  /** As GroupUses.datedUpTo. */
  datedUpTo (consumerGroup: string, version: number): number[] {
    return this.#uses.datedUpTo(consumerGroup, version)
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
