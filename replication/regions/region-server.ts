/**
 * The sending side of replication between regions. The node that represents a placement group
 * announces its changes in offers, and answers the requests of the other region
 * (region-protocol.ts).
 *
 * No reply depends on an earlier one, so any in-sync replica can take over. No request changes a
 * record.
 */
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { BusyError, EnvelopeError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { encodeUpdate } from '../../engine/log/update.js'
import type { Timer } from '../../engine/ports.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { intervals, regionHeartbeatMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../groups/sketches.js'
import { isFirstOwner, Stability, type FirstOwnerParts, type StabilityParts,
  type TombstonePins } from '../maintenance/stability.js'
import { isInSync } from '../membership/phases.js'
import { vectorIn } from '../peers/block-fetch.js'
import { tombstoneChunk } from '../peers/peer-protocol.js'
import { answerDiffs, blocksOfDiff, decodePosition, needOfBlocks } from '../peers/shard-diffs.js'
import { encodeChangedShards, readForeignVector, regionShapeOf, shortDigest, type ChangedShard,
  type RegionAnswer, type RegionRequest } from './region-protocol.js'

export interface RegionServerParts extends Omit<StabilityParts, 'regions'> {
  readonly offers: Offers
  readonly pins: Pick<TombstonePins, 'askedFor'>
  /** The incarnations of the other regions, except the requester's. */
  readonly fartherLives: () => number[]
  /** Called when the requester is about to receive all that the shard has now. */
  readonly onServed: (shard: number) => void
}

type AskedFor<Op> = Extract<RegionRequest, { op: Op }>

const EMPTY_UPDATE_BYTES = encodeUpdate([]).length
/**
 * Requests from one other region that a node handles at a time. Each node there sends up to four.
 */
const MAX_REGION_REQUESTS = 1024

export class RegionServer {
  readonly #parts: RegionServerParts
  /** Considers only this region. */
  readonly #stability: Stability
  #waiting = 0

  constructor (readonly context: CacheContext, parts: RegionServerParts) {
    this.#parts = parts
    this.#stability = new Stability(context, parts)
  }

  /** @throws BusyError, EnvelopeError, UnavailableError; StoreError for a cold shard */
  async answer (request: RegionRequest): Promise<unknown> {
    const { ports } = this.context
    if (this.#waiting >= MAX_REGION_REQUESTS) {
      throw new BusyError(`${this.#waiting} requests from this region are already waiting`)
    }
    this.#waiting++
    try {
      return await timeSlicerOf(ports).run((): unknown => {
        switch (request.op) {
          case 'changes':
            return this.#changes(request)
          case 'diffs':
            return this.#diffs(request)
          case 'blocks':
            return this.#blocks(request)
          case 'tombstones':
            return this.#tombstones(request)
          case 'seen':
            return this.#seen(request)
        }
      })
    } finally {
      this.#waiting--
    }
  }

  #assertInSync (group: number): void {
    const { cache, self } = this.context
    if (isInSync(this.#parts.held.phase(group))) return
    throw new UnavailableError(
      `${self.id} has no in-sync replica of placement group ${group} of ${cache}`
    )
  }

  #assertShards (shards: readonly number[], most: number): void {
    const { topology } = this.context
    if (shards.length > most || !shards.every(shard => topology.includes(shard))) {
      throw new EnvelopeError(
        'shape',
        'the request names too many shards, or a shard that does not exist'
      )
    }
    for (const shard of shards) this.#assertInSync(topology.groupOf(shard))
  }

  #limitsFor (maxBytes: number): Limits {
    const { limits } = this.context
    const wanted = Math.max(limits.minAnswerBytes, maxBytes)
    const most = Math.min(limits.maxDiffReplyBytes, limits.maxRegionAnswerBytes)
    return { ...limits, maxDiffReplyBytes: Math.min(wanted, most) }
  }

  #changes ({ since }: AskedFor<'changes'>): RegionAnswer<'changes'> {
    const { offers } = this.#parts
    const changes = [...new Map(since)].flatMap(([group, number]) => {
      this.#assertInSync(group)
      return offers.since(group, number)
    })
    return { number: offers.number, changes: encodeChangedShards(changes) }
  }

  async #diffs ({ wanted, spelled, maxBytes }: AskedFor<'diffs'>): Promise<RegionAnswer<'diffs'>> {
    const { shards, onServed } = this.#parts
    const limits = this.#limitsFor(maxBytes)
    this.#assertShards(wanted.map(([shard]) => shard), limits.maxShardsPerPoll)
    const unclear: number[] = []
    const read = wanted.flatMap(([shard, bytes]) => {
      const { since, lacking, isUnclear } = readForeignVector(
        { known: shards.known(shard), horizon: shards.horizon(shard) },
        vectorIn(bytes, limits)
      )
      if (!isUnclear || spelled.includes(shard)) {
        return [{ shard, since: encodeStateVector(since), lacking }]
      }
      unclear.push(shard)
      return []
    })
    const asked = read.map(({ shard, since }) => [shard, since] as const)
    const unread: number[] = []
    const { diffs, rest, tooLarge, gone, unproven } = await answerDiffs(
      this.context,
      this.#parts,
      asked,
      limits,
      shard => unread.push(shard)
    )
    for (const group of [...gone, ...unproven ?? []]) {
      throw new UnavailableError(`placement group ${group} moved during the request`)
    }
    const [large, left] = [new Map(tooLarge), new Set([...rest, ...unread])]
    const sent = diffs.filter(({ update, floor: horizon }) =>
      horizon || update.length > EMPTY_UPDATE_BYTES
    )
    for (const { shard } of sent) onServed(shard)
    return {
      nowMs: Math.round(this.context.membership.time.nowMs()),
      diffs: sent.map((
        { shard, update, known, floor: horizon }
      ) => [shard, update, known, horizon]),
      eras: read.filter(({ shard }) => !left.has(shard)).flatMap(({ shard, lacking }) =>
        lacking.map((members): [number, Uint8Array] => [shard, encodeStateVector(members)])
      ),
      large: read.filter(({ shard }) => large.has(shard)).map(({ shard, since }) => [shard, since]),
      unclear,
      // After a read that hangs, the remaining shards were skipped untried, so report only the
      // first.
      unread: unread[0] ?? null,
      rest: [...rest, ...unread.slice(1)]
    }
  }

  async #blocks (request: AskedFor<'blocks'>): Promise<RegionAnswer<'blocks'>> {
    const [{ shards }, { shard }] = [this.#parts, request]
    const limits = this.#limitsFor(request.maxBytes)
    this.#assertShards([shard], 1)
    // The last part of a transfer is cut into blocks too. As one reply it would fill a narrow link.
    const position = decodeOrRefuse(
      'a position',
      () => decodePosition({ ...request, cutsRest: true }, limits)
    )
    this.#parts.pins.askedFor(shard)
    return await shards.withShard(shard, needOfBlocks(shards, shard, position), upTo => {
      this.#assertShards([shard], 1)
      const found = shards.withRecords(shard)
      if (found === undefined) throw new UnavailableError(`shard ${shard} is empty on this node`)
      const sent = { ...blocksOfDiff(found, position, limits, upTo), isProven: true }
      return { nowMs: Math.round(this.context.membership.time.nowMs()), sent }
    })
  }

  async #tombstones (request: AskedFor<'tombstones'>): Promise<RegionAnswer<'tombstones'>> {
    this.#assertShards([request.shard], 1)
    this.#parts.pins.askedFor(request.shard)
    const limits = this.#limitsFor(request.maxBytes)
    const sent = await tombstoneChunk(this.#parts.shards, request, limits)
    return { nowMs: Math.round(this.context.membership.time.nowMs()), sent }
  }

  async #seen ({ group, shards: page }: AskedFor<'seen'>): Promise<RegionAnswer<'seen'>> {
    const { limits, topology, membership, self } = this.context
    const { shards, fartherLives } = this.#parts
    this.#assertShards(page, limits.maxShardsPerCollection)
    const ofGroup = page.filter(shard => topology.groupOf(shard) === group)
    const seen = await this.#stability.seenByReplicas(group, ofGroup)
    const vectors = await shards.withCursors(
      [group],
      () =>
        [...seen].map((
          [shard, stable]
        ): [number, Uint8Array, Uint8Array] => [shard, encodeStateVector(stable),
          encodeStateVector(this.#stability.retirable(shard, stable))]
        )
    )
    const incarnations = new Set([
      ...[self, ...membership.members.values()].map(({ incarnation }) => incarnation),
      ...ofGroup.map(shard => shards.incarnationOf(shard))
    ])
    return { vectors, lives: [...incarnations], fartherLives: fartherLives() }
  }
}

/*
 * Offers notify other regions of the shards that have changed here. An offer carries no records:
 * the other side requests what it lacks. Offers are numbered, and each shard remembers the first
 * offer after its last change. So a region that has missed offers can get exactly the shards that
 * changed meanwhile.
 *
 * Invariants:
 * - A shard that changes after offer n is in offer n + 1, or no offer has that number.
 * - The state is one number for each held shard, however long a link is down.
 */

export class Offers {
  /** The number of the last offer that was sent. */
  number = 0
  readonly #context: CacheContext
  readonly #shards: ShardSet
  readonly #election: ForwarderElection
  readonly #send: (offer: unknown) => void
  readonly #changedBefore = new Map<number, number>()
  readonly #fresh = new Set<number>()
  #hadGroups = false
  #timer: Timer | undefined
  #closed = false

  constructor (
    context: CacheContext,
    { shards, election }: { readonly shards: ShardSet, readonly election: ForwarderElection },
    send: (offer: unknown) => void
  ) {
    this.#context = context
    this.#shards = shards
    this.#election = election
    this.#send = send
  }

  /** Called in the middle of each write and merge. */
  changed (shard: number): void {
    this.#fresh.add(shard)
    this.soon()
  }

  soon (): void {
    if (this.#timer !== undefined || this.#closed) return
    this.#timer = this.#context.ports.timers.after(intervals.regionBatchMs, () => this.send())
  }

  send (): void {
    const { topology, limits, timing, self, membership } = this.#context
    this.#timer?.cancel()
    this.#timer = undefined
    const groups = new Set(this.#election.groups)
    const fresh = [...this.#fresh]
    this.#fresh.clear()
    this.number++
    for (const shard of fresh) this.#changedBefore.set(shard, this.number)
    // After losing its last group, this node sends one more offer to say so.
    if (groups.size === 0 && !this.#hadGroups) return
    this.#hadGroups = groups.size > 0
    let named = fresh.filter(shard => groups.has(topology.groupOf(shard)))
    if (named.length > limits.maxShardsPerHint) {
      named = []
      this.number++ // looks like a lost offer, so the changes are requested in pages
    }
    const bits = new Uint8Array(Math.ceil(topology.shape.groups / 8))
    for (const group of groups) bits[group >> 3] = (bits[group >> 3] ?? 0) | 1 << (group & 7)
    this.#send([self.incarnation, this.number, regionShapeOf(topology.shape),
      Math.round(membership.time.nowMs()), Math.ceil(regionHeartbeatMs(timing)), bits,
      encodeChangedShards(this.#withDigests(named))])
  }

  /** Earlier offers become invalid, and the other region requests all digests again. */
  followSplit (): void {
    this.#fresh.clear()
    this.#changedBefore.clear()
    this.soon()
  }

  /**
   * The shards that changed after an offer. A child shard that is not materialized yet is cold, and
   * already has its future digest (SPEC R61).
   * @param number the number of the offer, or null for all shards that have data
   */
  since (group: number, number: number | null): ChangedShard[] {
    return this.#withDigests(
      this.#context.topology.shardsOf(group).filter(shard =>
        number === null
          ? this.#shards.at(shard).state !== 'absent'
          : (this.#changedBefore.get(shard) ?? 0) > number
      )
    )
  }

  #withDigests (shards: readonly number[]): ChangedShard[] {
    return shards.map(shard => [shard, shortDigest(this.#shards.digest(shard))])
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}

/*
 * Chooses the node that represents a placement group to other regions, in both directions: its
 * first ready owner (SPEC R51). There is no vote and no lease. While views differ there may be two,
 * which costs bytes, or none, which costs time.
 *
 * An owner whose store fails or hangs comes last. It accepts no entries once its memory is full, so
 * it would cut the healthy replicas off from the other regions.
 *
 * All owners may be new, as after a drain or when a cluster grows, and may fetch for hours. A
 * leaving replica stands in until one of them is ready.
 */

export interface ElectionParts extends FirstOwnerParts {
  readonly persister: Pick<Persister, 'isFailing' | 'lastCommit' | 'isDurable'>
}

export class ForwarderElection {
  /** The commit that was the latest at an earlier heartbeat, and when it becomes overdue. */
  #awaited = { commit: 0, dueMs: 0 }
  #isOverdue = false

  constructor (readonly context: CacheContext, readonly parts: ElectionParts) {}

  /**
   * Call it at each region heartbeat, to detect a hanging store. SQLite stops its node if it hangs
   * (SPEC S8), but another store may not.
   */
  check (): void {
    const [{ ports, timing }, { persister }] = [this.context, this.parts]
    const nowMs = ports.clock.monotonicMs()
    if (persister.isDurable(this.#awaited.commit)) {
      const dueMs = nowMs + timing.storeIntervalMs + intervals.storeStallMs
      this.#awaited = { commit: persister.lastCommit, dueMs }
    }
    this.#isOverdue = nowMs > this.#awaited.dueMs
  }

  get isStoreFailing (): boolean {
    return this.parts.persister.isFailing || this.#isOverdue
  }

  forwards (group: number): boolean {
    const isChosen = isFirstOwner(this.context, this.parts, group, this.#canStore) ||
      this.#standsIn(group)
    return isChosen && !this.parts.held.isAboutToDrop(group)
  }

  /**
   * The first leaving replica by name stands in, preferring healthy stores. A draining node does
   * not.
   */
  #standsIn (group: number): boolean {
    const [{ self }, { held, peers }] = [this.context, this.parts]
    if (held.phase(group) !== 'leaving' || self.weight === 0) return false
    const inSync = peers.inSyncAt(group)
    if (inSync.some(peer => peers.groupAt(peer, group)?.phase === 'ready')) return false
    const leaving = [self, ...inSync].filter(it => it.weight !== 0).map(({ id }) => id).sort()
    return (leaving.find(this.#canStore) ?? leaving[0]) === self.id
  }

  readonly #canStore = (owner: string): boolean => {
    const { self, membership: { members } } = this.context
    return owner === self.id
      ? !this.isStoreFailing
      : this.parts.peers.cacheOf(members.get(owner))?.isStoreFailing !== true
  }

  get groups (): number[] {
    return this.parts.held.all.filter(group => this.forwards(group))
  }
}
