/**
 * Reads dirty shards: polls one holder for those that wait longest, moves their positions on, and
 * goes to another holder where one cannot answer.
 *
 * A shard is started over in three cases. A replica has dropped tombstones that the cursor had not
 * come to: then at once. A commit shows that the group has begun twice, and may have missed such
 * tombstones: then with the next reading. No replica has seen as much as the cursor, because the
 * node that had was lost: then after a while, once no replica waits for others.
 *
 * A group is registered in a shard before it is given the first records of it. Its program may
 * store them and end before it commits, and their deletes have to wait for the next consumer.
 *
 * The program is told that a shard starts over, and forgets what it has of it. So the start is
 * committed first: a consumer that follows this one would go on from the cursor before it, and the
 * program would not be given again what it forgot.
 */
import type { Change } from '../../engine/changes.js'
import { decodeCursor, encodeCursor, followStart, isStart } from '../../engine/cursor.js'
import { noHolder } from '../../replication/membership/router.js'
import { decodeChanges } from '../requests/change-bytes.js'
import { GivenTraces } from '../requests/change-traces.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import type { PollPage } from '../requests/request-protocol.js'
import type { Commits, Standing } from './commits.js'
import { OtherStarts } from './other-starts.js'
import type { ShardCursor } from '../cursors/cursor-text.js'
import { Polls, type PollWishes } from './polls.js'
import { endsOf, type ShardEnds } from '../consumer-state/caught-up.js'
import { cursorsAt, textOfCursor, type ShardPosition } from '../consumer-state/positions.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { LazyMap, LazySet } from '../../engine/lazy-collections.js'
import { passToHeirs } from '../../engine/topology/heirs.js'
import type { Topology } from '../../engine/topology/topology.js'

export interface Reading {
  readonly changes: readonly Change[]
  /** Shards that are being read again from the start, each named once. */
  readonly resets: readonly number[]
  readonly ends: ShardEnds
  /** For a member: the positions before this reading, of the shards that have changes in it. */
  readonly before?: readonly ShardPosition[]
  /** Whether a filter has left out changes. */
  readonly hasPassed: boolean
  /** Nothing new came, and something is left that no replica could answer: try again in a while. */
  readonly isStalled: boolean
}

export const NOTHING_READ: Reading = {
  changes: [],
  resets: [],
  ends: endsOf([]),
  hasPassed: false,
  isStalled: true
}

export class ShardReader {
  readonly #scope: ConsumerScope
  readonly #polls: Polls
  /**
   * By placement group: the shards that the holder in use has answered for since one of them was
   * behind there.
   */
  readonly #answered = new LazyMap<number, Set<number>>()
  /** Shards whose cursor moved since it was last committed. */
  readonly #uncommitted = new LazySet<number>()
  /** Their cursors, and all that followed. It is only added to, and lacks nothing up to `moves`. */
  #trail: { readonly cursors: ShardPosition[], moves: number } | undefined
  readonly #commits: Pick<Commits, 'write'>
  /** Shards that were started over, and whose start is not committed yet. */
  readonly #unsavedResets = new LazySet<number>()
  /** Shards that were started over and that no reading has named yet: their first page does. */
  readonly #unreportedResets = new LazySet<number>()
  /** Shards of which the group's cursor was forgotten, and of which nothing was read since. */
  readonly #forgotten = new LazySet<number>()
  /** Shards whose latest start was asked for, and so is no sign of missed deletes. */
  readonly #replays = new LazySet<number>()
  readonly #others: OtherStarts
  readonly #traces: GivenTraces | undefined

  constructor (scope: ConsumerScope, commits: Pick<Commits, 'write'>, wishes?: PollWishes) {
    this.#scope = scope
    this.#polls = new Polls(scope, wishes)
    this.#others = new OtherStarts(scope)
    this.#commits = commits
    this.#traces = scope.context.tracing && new GivenTraces(scope.context.limits)
  }

  /**
   * Polls the longest waiting dirty shards that share a holder.
   * @param isEager whether the next page may be fetched ahead
   * @throws errors that are not mended by trying again
   */
  async read (limit: number, isEager = false): Promise<Reading> {
    const { context: { router, requests, limits }, positions, behindShards, report, ending } =
      this.#scope
    this.#followOthers()
    const [holder, shards] = this.#polls.due()
    if (holder === undefined) {
      const dirty = [...positions.dirty()]
      const groups = new Set(dirty.map(shard => router.topology.groupOf(shard)))
      report.goesOnAfter(noHolder(router, [...groups]), dirty)
      return NOTHING_READ
    }
    this.#startOver(behindShards.takeOutOfPatience(shards))
    if (!await this.#saveResets()) return NOTHING_READ
    let pages: PollPage[]
    let changes: Change[]
    let first: ShardCursor[]
    try {
      pages = await this.#polls.ask(holder, shards, limit)
      const all = pages.map(page => page.decoded ?? decodeChanges(page.changes, page.shard, limits))
      changes = ([] as Change[]).concat(...all) // flat() goes item by item
      first = this.#registrationsOf(pages)
      if (first.length > 0) await this.#commits.write(first, requests.begin({ signal: ending }))
    } catch (error) {
      if (ending.aborted || !mayBeAnswered(error)) throw error
      report.goesOnAfter(error, shards)
      for (const shard of shards) positions.markClean(shard) // those of other holders go first
      for (const shard of shards) this.#avoid(holder, shard)
      // A reply may have nothing but the first shard, which may be what fails.
      positions.markClean(shards[0] as number)
      positions.markDirty(shards[0] as number)
      return NOTHING_READ
    }
    const before = this.#scope.share && this.#positionsBefore(changes, first)
    this.#take(pages, shards, holder)
    changes = this.#traces?.attach(changes, pages) ?? changes
    // Named without a page, a reset would be all that short-lived consumers ever get.
    const resets = pages.filter(({ behind, reset }) => !behind && !reset).map(({ shard }) => shard)
      .filter(shard => this.#unreportedResets.delete(shard))
    await this.#saveResets()
    const hasPassed = pages.some(({ passed = 0 }) => passed > 0)
    if (isEager && changes.length >= limit) this.#polls.prefetch(limit)
    // Two holders that both lack something of one shard would have us go from one to the other, and
    // read its whole group there each time, for as long as patience lasts. So an answer
    // in which some are behind, and nothing has changed, is no progress.
    return {
      changes,
      resets,
      ends: endsOf(pages),
      ...before && { before },
      hasPassed,
      isStalled: changes.length === 0 && !hasPassed &&
        (pages.length === 0 || pages.some(page => page.behind))
    }
  }

  /**
   * For each first page of a shard, a cursor that covers no record, but has the state that the page
   * was read from. Later tombstones wait for it, and it is reset if one is dropped all the same. A
   * later generation needs none: its start is committed, and is told as a reset again.
   */
  #registrationsOf (pages: readonly PollPage[]): ShardCursor[] {
    const { context: { limits }, positions, isWatch } = this.#scope
    if (isWatch) return []
    return pages.flatMap(({ shard, cursor, behind, reset }): ShardCursor[] => {
      if (behind || reset || cursor === null || !positions.isUnread(shard)) return []
      const read = decodeCursor(cursor, shard, limits)
      if (isStart(read)) return []
      const { origin } = read
      return [[shard, encodeCursor({ ...followStart(read, 0), ...origin && { origin } })]]
    })
  }

  #positionsBefore (
    changes: readonly Change[],
    registrations: readonly ShardCursor[]
  ): ShardPosition[] {
    const shards = new Set<number>()
    for (const { shard } of changes) shards.add(shard)
    const first = registrations.filter(([shard]) => shards.has(shard))
      .map(([shard, cursor]): ShardPosition => [shard, textOfCursor(cursor)])
    return [...new Map([...this.#scope.positions.at([...shards]), ...first])]
  }

  /** Whether a reset of the shard was asked for, so that no program has to handle it. */
  isReplay (shard: number): boolean {
    return this.#replays.has(shard)
  }

  /** Moves positions on as the pages say. Shards asked for that have no page stay dirty. */
  #take (pages: readonly PollPage[], asked: readonly number[], holder: string): void {
    const { positions, behindShards, report } = this.#scope
    const answered = new Set(pages.map(({ shard }) => shard))
    for (const shard of asked) {
      const isLeft = !answered.has(shard) || positions.isDirty(shard) // by a hint meanwhile
      // One that was left out keeps its place, unless all were: other holders have their turn then.
      if (answered.has(shard) || pages.length === 0) positions.markClean(shard)
      if (isLeft) positions.markDirty(shard)
    }
    const reset: number[] = []
    for (const page of pages) {
      this.#noteAnswer(page)
      if (page.behind) {
        behindShards.add(page.shard, holder, page.unproven === true)
        positions.markDirty(page.shard)
        continue
      }
      behindShards.delete(page.shard)
      if (page.reset) {
        reset.push(page.shard)
        positions.markDirty(page.shard)
        continue
      }
      const before = positions.text(page.shard)
      positions.moveTo(page.shard, page.cursor)
      if (positions.text(page.shard) !== before) this.#moved(page.shard)
      if (page.more) positions.markDirty(page.shard)
      // Its program may have a copy from before, and lack deletes. Of an empty shard it has none.
      if (this.#forgotten.has(page.shard) && !positions.isAnew(page.shard)) {
        this.#forgotten.delete(page.shard)
        this.#unreportedResets.add(page.shard)
      }
    }
    for (const page of pages) if (page.behind) this.#avoidInTurn(holder, page.shard)
    if (behindShards.size === 0) this.#answered.clear()
    behindShards.tell()
    this.#startOver(reset)
    report.reset(reset, 'floor')
  }

  #startOver (shards: readonly number[]): void {
    for (const shard of shards) {
      this.#scope.positions.startOver(shard)
      this.#unsavedResets.add(shard)
      this.#replays.delete(shard)
    }
  }

  /** Goes back to the starts of others: before that, no commit of this consumer counts there. */
  #followOthers (): void {
    const { positions, report, hasOwnCursors } = this.#scope
    const lacking = this.#others.takeLacking()
    this.#startOver(lacking)
    report.reset(lacking, 'floor')
    for (const [shard, generation] of this.#others.takeStarted()) {
      if (this.#unsavedResets.has(shard)) continue
      positions.followStart(shard, generation, hasOwnCursors)
      if (hasOwnCursors) this.#uncommitted.add(shard)
      else this.#uncommitted.delete(shard) // nothing was read from there yet
    }
  }

  /** Commits the starts of shards that start over. @returns whether none is left */
  async #saveResets (): Promise<boolean> {
    const { context: { requests }, positions, report, ending } = this.#scope
    const shards = [...this.#unsavedResets]
    if (shards.length === 0) return true
    let others: readonly Standing[]
    try {
      const call = requests.begin({ signal: ending })
      others = await this.#commits.write(cursorsAt(positions.at(shards)), call)
    } catch (error) {
      if (ending.aborted || !mayBeAnswered(error)) throw error
      report.goesOnAfter(error, shards)
      return false
    }
    // Another consumer of the group has started over too. This start has to count, or a consumer
    // that follows would go on from where the other one was.
    for (const [shard, generation] of others) positions.startOver(shard, generation + 1)
    this.#unsavedResets.clear()
    for (const [shard] of others) this.#unsavedResets.add(shard)
    for (const shard of shards) {
      if (!this.#unsavedResets.has(shard)) this.#unreportedResets.add(shard)
    }
    return others.length === 0
  }

  /**
   * Goes on where the consumer group had come to when it ended.
   * @returns whether it had come anywhere: it may have been forgotten since
   */
  resume (shard: number, cursor: Uint8Array): boolean {
    const { positions, hasOwnCursors } = this.#scope
    const isKnown = positions.resume(shard, cursor)
    // A program whose own cursor is at the start has no copy of the shard, or has handled that.
    if (hasOwnCursors ? positions.isAnew(shard) : positions.isReplay(shard)) {
      this.#replays.add(shard)
    }
    if (!isKnown) {
      this.#forgotten.add(shard)
      return false
    }
    // The consumer before this one may have ended before its program was told.
    if (positions.isAnew(shard)) this.#unreportedResets.add(shard)
    return true
  }

  /**
   * The starts of other consumers are told again with the next commit.
   * @param anew merged shards that have to start over
   */
  follow (topology: Topology, parents: readonly number[], anew: ReadonlySet<number>): void {
    const resets = [this.#unsavedResets, this.#unreportedResets, this.#forgotten]
    passToHeirs(topology, this.#uncommitted, this.#replays, ...resets)
    for (const parent of parents) {
      if (this.#others.has(parent)) {
        for (const it of topology.heirsOf(parent)) this.#uncommitted.add(it)
      }
      this.forget(parent)
    }
    // One sibling at its start takes the other one there, whose program has to be told.
    const merged = parents.filter(it => topology.generations.isMergedSince(it))
    this.#startOver(
      [...new Set(merged.flatMap(it => topology.heirsOf(it)))]
        .filter(it =>
          anew.has(it) || (this.#scope.positions.isAnew(it) && !this.#forgotten.has(it))
        )
    )
    this.#answered.clear()
  }

  /** Another member reads the shard from now on, from the committed cursor. */
  forget (shard: number): void {
    const { positions, behindShards } = this.#scope
    positions.moveTo(shard, null)
    positions.markClean(shard)
    this.#others.forget(shard)
    this.#trail = undefined
    const resets = [this.#unsavedResets, this.#unreportedResets, this.#forgotten]
    for (const shards of [behindShards, this.#uncommitted, this.#replays, ...resets]) {
      shards.delete(shard)
    }
  }

  #noteAnswer ({ shard, behind }: PollPage): void {
    const group = this.#scope.context.router.topology.groupOf(shard)
    const answered = this.#answered.get(group)
    if (answered !== undefined) answered.add(shard)
    else if (behind) this.#answered.set(group, new Set([shard]))
  }

  /**
   * Goes on to the next holder once this one was asked for all that waits in the placement group. A
   * poll has a bound: two holders that are both behind would each be asked for one half of the
   * shards for ever, and no shard would have been asked of both.
   */
  #avoidInTurn (holder: string, shard: number): void {
    const { context: { router: { topology } }, positions } = this.#scope
    const group = topology.groupOf(shard)
    const answered = this.#answered.get(group)
    const waits = positions.shardsOf(group).some(sibling =>
      positions.isDirty(sibling) && answered?.has(sibling) === false
    )
    if (!waits) this.#avoid(holder, shard)
  }

  /** Moves a shard's placement group on to the next holder, and keeps the shard dirty. */
  #avoid (holder: string, shard: number): void {
    const { context: { router: { topology } }, positions, holders } = this.#scope
    const group = topology.groupOf(shard)
    if (holders.moveOn(group, holder)) {
      this.#answered.delete(group)
      // the hints of the new holder were not listened to
      for (const sibling of positions.shardsOf(group)) positions.markDirty(sibling)
    }
    positions.markDirty(shard)
  }

  /** The cursors that moved since they were last committed. */
  uncommitted (): ShardPosition[] {
    return this.#scope.positions.at([...this.#uncommitted])
  }

  /** As they are now, for later: a copy for each batch is quadratic where commits are rare. */
  uncommittedNow (): () => ShardPosition[] {
    const { moves } = this.#scope.positions
    if (this.#trail?.moves !== moves) this.#trail = { cursors: this.uncommitted(), moves }
    const { cursors, cursors: { length } } = this.#trail
    return () => [...new Map(cursors.slice(0, length))]
  }

  #moved (shard: number): void {
    const { size } = this.#uncommitted.add(shard)
    const trail = this.#trail
    if (trail === undefined || trail.cursors.length > size * 2) return
    trail.cursors.push(...this.#scope.positions.at([shard]))
    trail.moves++
  }

  /**
   * Notes that these cursors were committed. Some shards may have moved on meanwhile.
   * @param others shards where the commit did not count
   */
  committed (cursors: readonly ShardPosition[], others: readonly Standing[]): void {
    const { positions } = this.#scope
    this.#trail = undefined
    const ofHeirs = others.flatMap(([shard, ...facts]) =>
      positions.topology.heirsOf(shard).map((heir): Standing => [heir, ...facts])
    )
    this.#others.note(ofHeirs)
    for (const [shard, cursor] of cursors) {
      if (positions.text(shard) === cursor) this.#uncommitted.delete(shard)
    }
  }
}
