/**
 * The second round trip of an exchange: requests the diffs above the local state vectors and merges
 * them. It asks again for shards that did not fit into the reply. Diffs that are too large for any
 * reply are fetched last, in blocks (transfers.ts), so that no large shard delays the small ones.
 */
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { EnvelopeError, TimeoutError } from '../../engine/errors.js'
import { headLengthOf } from '../../engine/log/update-heads.js'
import type { Steps } from '../../engine/steps.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import { StoreBackpressure } from '../../storage/write-behind/store-pace.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { asManyAsFit, splitIntoRequests } from '../messages/shard-lists.js'
import { BYTES_OF } from '../peers/answer-bytes.js'
import type { OfferedShards } from '../peers/named-shards.js'
import type { RequestedVectors } from '../peers/packed-diffs.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import type { DiffsAnswer, ShardBlocks } from '../peers/peer-protocol.js'
import type { SketchRoundTrips } from '../rounds/sketch-trips.js'
import type { RepairCounters } from '../rounds/repair-tally.js'
import { applyDiff, applyInChunks, retireAsSender, type FetchedDiff } from './apply-diff.js'
import { ShardFetchLocks, locksShards } from './asked-shards.js'
import type { ShardsLeft } from './fetch-progress.js'
import { LargeDiffs } from './large-diffs.js'
import type { RepairBackoff } from './repair-rest.js'
import type { Transfers } from './transfers.js'

export interface DiffFetchParts {
  readonly client: PeerClient
  readonly roundTrips: Pick<SketchRoundTrips, 'compare' | 'diffs'>
  readonly tally: Pick<RepairCounters, 'spent' | 'round'>
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly rest: RepairBackoff
  readonly named: OfferedShards
  /** Records each shard that has merged entries from a peer, for the scrub's vote. */
  readonly sources?: { add(shard: number, peer: string): void }
  readonly transfers: Transfers
  readonly persister: Pick<Persister, 'unstoredBytes' | 'synced'>
}

/** Updated while a fetch runs, so that the results are known even if it fails. */
export interface FetchTotals {
  /** The shards that received something new. */
  readonly merged: number[]
  /** The size of the new entries. */
  entryBytes: number
}

interface DiffRequest {
  readonly peer: NodeIncarnation
  readonly wanted: readonly number[]
  /** The reply to the first request, if it came with the round. */
  readonly came: DiffsAnswer | undefined
  readonly left: ShardsLeft
  readonly gains: FetchTotals
  /** See Exchange.exchange. */
  readonly postponed: Set<number> | undefined
}

/**
 * A shard that did not fit must be requested again with its vector, so a request names only a few
 * times as many shards as fitted into the last reply.
 */
const PAGE_GROWTH = 4
const MIN_PAGE_SHARDS = 64

interface FetchResult {
  readonly bytes: number
  readonly failed: Set<number>
  readonly refused: Set<number>
  /** Groups that were skipped, in whole or in part, because they went back to their owners. */
  readonly givenBack: Set<number>
  /** Groups in which the peer was not in sync when it replied. */
  readonly unproven: Set<number>
  /**
   * Groups in which the peer may still have deleted records. It is asked to fetch from here first.
   */
  readonly below: Set<number>
  /** The error of the first transfer that failed because of its own shard. */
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
 * Rejects a reply about shards that were not requested. Such a shard would be opened and stored
 * even if the cache does not have it, and a wrong entry in `rest` would be requested for ever.
 * @throws EnvelopeError if the reply names a shard that was not requested, or one twice in `rest`
 */
function assertAsked (
  peer: NodeIncarnation,
  page: RequestedVectors,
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
  readonly #asked: ShardFetchLocks
  #closed = false

  constructor (context: CacheContext, parts: DiffFetchParts) {
    this.#context = context
    this.#parts = parts
    this.#asked = new ShardFetchLocks(context)
  }

  /**
   * Fetches and merges the diffs of these shards, in as many requests as needed.
   * @returns among other things, `failed`: the groups with a diff that was not merged, or that the
   *   peer has dropped; and `refused`: the groups with a diff that was rejected, now or recently
   */
  async fetch ({ peer, wanted, came, left, gains, postponed }: DiffRequest): Promise<FetchResult> {
    const { client, roundTrips, tally, shards, held, rest, transfers, persister } = this.#parts
    const { topology, limits } = this.#context
    const failed = new Set<number>()
    const unproven = new Set<number>()
    const below: number[] = []
    const isDue = (shard: number): boolean => !rest.isShardInBackoff(peer.id, shard)
    const refused = new Set(
      wanted.filter(shard => !isDue(shard)).map(shard => topology.groupOf(shard))
    )
    const pace = new StoreBackpressure(this.#context, persister)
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
      const capacityBytes = client.replyBytesFor(peer)
      const { diffs, rest: unsent, ...now } = answered === undefined && came !== undefined
        ? came
        : await roundTrips.diffs(peer, page)
      assertAsked(peer, page, { diffs, rest: unsent, ...now })
      answered = page
      for (const group of now.gone) failed.add(group)
      for (const [shard, size] of now.tooLarge) {
        shards.materializer.fallBehind(shard)
        if (postponed && size > client.promptBytesAt(peer)) postponed.add(topology.groupOf(shard))
        else large.add(shard, Math.max(size, capacityBytes))
      }
      for (const group of now.unproven) unproven.add(group)
      for (const { update } of diffs) bytes += update.length
      for (const { shard } of diffs) {
        unmerged.add(shard)
        shards.materializer.fallBehind(shard)
      }
      await applyInChunks({ ...this.#context, shards, isClosed }, diffs, merge)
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
            // every other shard would time out too
            if (isUnreachable(error) || error instanceof TimeoutError) throw error
            failure ??= asError(error)
          }
        )
      if (outcome === 'waited') waiting.push(shard)
      else if (outcome !== 'fetched') failed.add(group)
    }
    let waiting = wanted.filter(isDue)
    while ((waiting = waiting.filter(isWanted)).length + large.size > 0 && !this.#closed) {
      left.shards = waiting.length + large.size
      if (pace.isAhead) await pace.wait()
      if (waiting.length === 0) waiting = large.takeFitting(client.replyBytesFor(peer))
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
      const needsLock = (shard: number): boolean =>
        locksShards(held.phase(topology.groupOf(shard)), this.#context.self)
      this.#asked.take(
        free.slice(0, page.length).filter(needsLock),
        merging,
        () => answered === page
      )
      const unsent = await merging
      if (unsent.length === page.length) {
        throw new Error(`${peer.id} sent none of the ${unsent.length} requested shards`)
      }
      pageShards = Math.max(MIN_PAGE_SHARDS, PAGE_GROWTH * (page.length - unsent.length))
      waiting = unsent.concat(free.slice(page.length), taken)
    }
    // left over only after close
    for (const shard of [...waiting, ...large.all]) failed.add(topology.groupOf(shard))
    await this.#offer(peer, below)
    const groupsBelow = new Set(below.map(shard => topology.groupOf(shard)))
    return { bytes, failed, refused, givenBack, unproven, below: groupsBelow, failure }
  }

  /**
   * Whether to stop fetching a group that has gone back to its owners. A short partition assigns a
   * node more groups, and takes them back before they are fetched. Continuing would delay the
   * resync by seconds, and leave a copy that must be handed over. A stray replica that has data
   * does continue: while it is below the GC horizon of the owners, it cannot give them that data.
   */
  #isGivenBack (peer: string, group: number): boolean {
    const { held, named, shards } = this.#parts
    const phase = held.phase(group)
    if (phase === undefined) return true
    if (phase === 'stale') return named.of(peer, group).length === 0 && held.skipsResync(group)
    return phase === 'stray' && named.of(peer, group).length === 0 &&
      hasNothingOf(shards, this.#context.topology.shardsOf(group))
  }

  /** Asks the peer to fetch these shards from here. If that fails, the next exchange asks again. */
  async #offer (peer: NodeIncarnation, offered: readonly number[]): Promise<void> {
    const { self, limits } = this.#context
    for (const shards of splitIntoRequests([...this.#vectors(offered)], limits)) {
      await this.#parts.client.ask(peer, 'takes', { from: self.id, shards }).catch(() => {})
    }
  }

  /** The local state vectors of these shards. */
  *#vectors (shards: readonly number[]): Generator<[shard: number, known: Uint8Array]> {
    for (const shard of shards) yield [shard, encodeStateVector(this.#parts.shards.known(shard))]
  }

  close (): void {
    this.#closed = true
  }
}
