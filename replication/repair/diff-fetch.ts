/**
 * The second trip of an exchange: asks a peer for the diffs above our state vectors, and merges
 * them. It asks again while some did not fit into the answer. Those that are too large for any
 * answer come last, in blocks (transfers.ts): no large shard holds up the small ones.
 */
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { EnvelopeError, TimeoutError } from '../../engine/errors.js'
import { headLengthOf } from '../../engine/log/update-heads.js'
import type { Steps } from '../../engine/steps.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import { StorePace } from '../../storage/write-behind/store-pace.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { asManyAsFit, questionsOf } from '../messages/shard-lists.js'
import { BYTES_OF } from '../peers/answer-bytes.js'
import type { NamedShards } from '../peers/named-shards.js'
import type { AskedVectors } from '../peers/packed-diffs.js'
import { isOutOfReach, type PeerClient } from '../peers/peer-client.js'
import type { DiffsAnswer, ShardBlocks } from '../peers/peer-protocol.js'
import type { SketchTrips } from '../rounds/sketch-trips.js'
import type { RepairTally } from '../rounds/repair-tally.js'
import { applyDiff, applyInPieces, retireAsSender, type FetchedDiff } from './apply-diff.js'
import { AskedShards, takesTurns } from './asked-shards.js'
import type { ShardsLeft } from './fetch-progress.js'
import { LargeDiffs } from './large-diffs.js'
import type { RepairRest } from './repair-rest.js'
import type { Transfers } from './transfers.js'

export interface DiffFetchParts {
  readonly client: PeerClient
  readonly trips: Pick<SketchTrips, 'compare' | 'diffs'>
  readonly tally: Pick<RepairTally, 'spent' | 'round'>
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly rest: RepairRest
  readonly named: NamedShards
  /** Hears of each shard that has taken entries from a peer, for the votes of the scrub. */
  readonly sources?: { add(shard: number, peer: string): void }
  readonly transfers: Transfers
  readonly persister: Pick<Persister, 'unstoredBytes' | 'synced'>
}

/** A fetch keeps them up to date, so they are known also where it fails. */
export interface FetchGains {
  /** The shards that were given something new. */
  readonly merged: number[]
  /** Of the entries that were new. */
  entryBytes: number
}

interface DiffOrder {
  readonly peer: NodeLife
  readonly wanted: readonly number[]
  /** The answer to the first question, where it came with the round. */
  readonly came: DiffsAnswer | undefined
  readonly left: ShardsLeft
  readonly gains: FetchGains
  /** As Exchange.exchange has it. */
  readonly putOff: Set<number> | undefined
}

/** A shard that did not fit is asked for again, with its vector: so few more are asked for. */
const PAGE_GROWTH = 4
const LEAST_PAGE_SHARDS = 64

interface Fetched {
  readonly bytes: number
  readonly failed: Set<number>
  readonly refused: Set<number>
  /** Groups that were left out, in whole or in part: they went back to their owners. */
  readonly givenBack: Set<number>
  /** Groups in which the peer was not proven when it answered. */
  readonly unproven: Set<number>
  /**
   * Groups in which the peer may still have what was deleted: it is told to fetch from here first.
   */
  readonly below: Set<number>
  /** Of the first transfer that failed for a reason of its own shard. */
  readonly failure: Error | undefined
}

/** Whether no write of these shards was ever seen here. */
export function hasNothingOf (
  shards: Pick<ShardSet, 'stateVector'>,
  those: readonly number[]
): boolean {
  return those.every(shard => shards.stateVector(shard).size === 0)
}

/**
 * Another shard would be opened and stored, also one that the cache does not have. Another rest
 * would be asked for without end.
 * @throws EnvelopeError where the answer names a shard that was not asked for, or a rest twice
 */
function assertAsked (
  peer: NodeLife,
  page: AskedVectors,
  { diffs, rest, tooLarge }: DiffsAnswer
): void {
  const asked = new Set(page.map(([shard]) => shard))
  const named = [...diffs.map(({ shard }) => shard), ...tooLarge.map(([shard]) => shard)]
  const other = named.find(shard => !asked.has(shard)) ?? rest.find(shard => !asked.delete(shard))
  if (other === undefined) return
  throw new EnvelopeError(
    'shape',
    `the reply of ${peer.id} contains shard ${other}, which was not requested`
  )
}

export class DiffFetch {
  readonly #context: CacheContext
  readonly #parts: DiffFetchParts
  readonly #asked: AskedShards
  #closed = false

  constructor (context: CacheContext, parts: DiffFetchParts) {
    this.#context = context
    this.#parts = parts
    this.#asked = new AskedShards(context)
  }

  /**
   * Merges diffs of these shards, in as many requests as that takes.
   * @returns also the groups where one was not merged, or which the peer has given up; in those of
   *   `refused` it was refused, now or a short while ago
   */
  async fetch ({ peer, wanted, came, left, gains, putOff }: DiffOrder): Promise<Fetched> {
    const { client, trips, tally, shards, held, rest, transfers, persister } = this.#parts
    const { topology, limits } = this.#context
    const failed = new Set<number>()
    const unproven = new Set<number>()
    const below: number[] = []
    const isAwake = (shard: number): boolean => !rest.shardRests(peer.id, shard)
    const refused = new Set(
      wanted.filter(shard => !isAwake(shard)).map(shard => topology.groupOf(shard))
    )
    const pace = new StorePace(this.#context, persister)
    const large = new LargeDiffs()
    let failure: Error | undefined
    const givenBack = new Set<number>()
    const isWanted = (shard: number): boolean => {
      const group = topology.groupOf(shard)
      if (!givenBack.has(group) && this.#isGivenBack(peer.id, group)) givenBack.add(group)
      return !givenBack.has(group)
    }
    const { sources } = this.#parts
    let [bytes, blockBytes, pageShards] = [0, 0, Infinity]
    const isClosed = (): boolean => this.#closed
    const unmerged = new Set<number>()
    const merge = function* (diff: FetchedDiff): Steps {
      yield* shards.longMerges.settle(diff.shard)
      if (isClosed() || !isWanted(diff.shard)) return
      const group = topology.groupOf(diff.shard)
      const outcome = yield* applyDiff(shards, diff, held.phase(group), limits)
      if (outcome === 'merged') sources?.add(diff.shard, peer.id)
      unmerged.delete(diff.shard)
      if (outcome !== 'below' && !isClosed()) yield* retireAsSender(shards, diff)
      if (outcome === 'merged') {
        const { shard, update } = diff
        gains.merged.push(shard)
        gains.entryBytes += Array.isArray(update)
          ? blockBytes
          : update.length - headLengthOf(update)
      } else if (outcome === 'below') below.push(diff.shard)
      else if (outcome === 'refused') {
        rest.refused(peer.id, diff.shard)
        refused.add(group)
      } else if (outcome !== 'known') failed.add(group)
    }
    let answered: unknown
    /** @returns the shards that did not fit into the answer */
    const mergePage = async (page: Array<[shard: number, known: Uint8Array]>) => {
      const roomBytes = client.roomAt(peer)
      const { diffs, rest: unsent, ...now } = answered === undefined && came !== undefined
        ? came
        : await trips.diffs(peer, page)
      assertAsked(peer, page, { diffs, rest: unsent, ...now })
      answered = page
      for (const group of now.gone) failed.add(group)
      for (const [shard, size] of now.tooLarge) {
        shards.births.fallBehind(shard)
        if (putOff && size > client.promptBytesAt(peer)) putOff.add(topology.groupOf(shard))
        else large.add(shard, Math.max(size, roomBytes))
      }
      for (const group of now.unproven) unproven.add(group)
      for (const { update } of diffs) bytes += update.length
      for (const { shard } of diffs) {
        unmerged.add(shard)
        shards.births.fallBehind(shard)
      }
      await applyInPieces({ ...this.#context, shards, isClosed }, diffs, merge)
      for (const shard of isClosed() ? unmerged : []) failed.add(topology.groupOf(shard))
      return unsent
    }
    const transfer = async (shard: number): Promise<void> => {
      const group = topology.groupOf(shard)
      blockBytes = 0
      const onAnswer = async (answer: ShardBlocks): Promise<void> => {
        if (!answer.isProven) unproven.add(group)
        const size = BYTES_OF.blocks(answer)
        bytes += size
        blockBytes += size
        tally.spent('diffs', size)
        if (pace.isAhead && answer.end === null) await pace.wait()
      }
      const order = { peer, shard, isWanted: () => isWanted(shard), onAnswer, merge }
      const fetch = () => transfers.fetch(order)
      const outcome = await (shards.isOversize(shard) ? fetch() : shards.during(shard, fetch))
        .catch(
          (error: unknown) => {
            if (isOutOfReach(error) || error instanceof TimeoutError) throw error // each would wait
            failure ??= asError(error)
          }
        )
      if (outcome === 'waited') waiting.push(shard)
      else if (outcome !== 'fetched') failed.add(group)
    }
    let waiting = wanted.filter(isAwake)
    while ((waiting = waiting.filter(isWanted)).length + large.size > 0 && !this.#closed) {
      left.shards = waiting.length + large.size
      if (pace.isAhead) await pace.wait()
      if (waiting.length === 0) waiting = large.takeFitting(client.roomAt(peer))
      if (waiting.length === 0) {
        await transfer(large.takeFirst())
        continue
      }
      const free = waiting.filter(shard => !this.#asked.isTaken(shard))
      const taken = waiting.filter(shard => this.#asked.isTaken(shard))
      if (free.length === 0) {
        await this.#asked.freed(taken)
        continue
      }
      const page = asManyAsFit(this.#vectors(free.slice(0, pageShards)), limits)
      const merging = mergePage(page)
      const isInTurn = (shard: number): boolean =>
        takesTurns(held.phase(topology.groupOf(shard)), this.#context.self)
      this.#asked.take(
        free.slice(0, page.length).filter(isInTurn),
        merging,
        () => answered === page
      )
      const unsent = await merging
      if (unsent.length === page.length) {
        throw new Error(`${peer.id} sent none of the ${unsent.length} requested shards`)
      }
      pageShards = Math.max(LEAST_PAGE_SHARDS, PAGE_GROWTH * (page.length - unsent.length))
      waiting = unsent.concat(free.slice(page.length), taken)
    }
    for (const shard of [...waiting, ...large.all]) failed.add(topology.groupOf(shard)) // closed
    await this.#offer(peer, below)
    const groupsBelow = new Set(below.map(shard => topology.groupOf(shard)))
    return { bytes, failed, refused, givenBack, unproven, below: groupsBelow, failure }
  }

  /**
   * A short cut gives a node more groups, and takes them back before they are fetched. To go on
   * would take seconds from the reunion, and leave a copy that has to be handed over. A stray that
   * has something goes on: below the floor of its owners it could not give them that.
   */
  #isGivenBack (peer: string, group: number): boolean {
    const { held, named, shards } = this.#parts
    const phase = held.phase(group)
    if (phase === undefined) return true
    if (phase === 'stale') return named.of(peer, group).length === 0 && held.passesOver(group)
    return phase === 'stray' && named.of(peer, group).length === 0 &&
      hasNothingOf(shards, this.#context.topology.shardsOf(group))
  }

  /**
   * Asks the peer to fetch these shards from here. Where that fails, the next exchange asks
   * again.
   */
  async #offer (peer: NodeLife, offered: readonly number[]): Promise<void> {
    const { self, limits } = this.#context
    for (const shards of questionsOf([...this.#vectors(offered)], limits)) {
      await this.#parts.client.ask(peer, 'takes', { from: self.id, shards }).catch(() => {})
    }
  }

  /** All that was seen here of these shards. */
  *#vectors (shards: readonly number[]): Generator<[shard: number, known: Uint8Array]> {
    for (const shard of shards) yield [shard, encodeStateVector(this.#parts.shards.known(shard))]
  }

  close (): void {
    this.#closed = true
  }
}
