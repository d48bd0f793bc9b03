/**
 * Answers the requests of peers about one cache (peer-protocol.ts). A request changes no data
 * here. Two of them tell this node what it lacks: it fetches that itself, after `takes` at once.
 */
import * as v from '../../engine/checks/schema.js'
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { asManyAsFit } from '../messages/shard-lists.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { Outbox } from '../deltas/outbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../roster/roster.js'
import { isInSync } from '../membership/phase-names.js'
import type { OfferedShards } from './named-shards.js'
import type { ScrubRequest } from './scrub-protocol.js'
import { NO_ANSWER } from '../messages/request-reply.js'
import { peerRequestWithin, type PeerAnswer, type PeerOp,
  type PeerRequest } from './peer-protocol.js'
import { bytesOfBatches } from './answer-bytes.js'
import { blocksOfDiff, decodePosition, needOfBlocks } from './shard-diffs.js'
import { answerDiffs } from './diffs-answer.js'
import { packDiffs, unpackVectors } from './packed-diffs.js'
import { answerRound } from './round-answer.js'
import { decodeRoundRequest, encodeRoundAnswer, decodeOrRefuse } from '../sketch/round-bytes.js'
import { assertHistory, isAboutShards } from './same-shards.js'
import { tombstoneChunk } from './tombstone-transfer.js'

export interface PeerServerParts {
  readonly shards: ShardSet
  readonly outbox: Outbox
  readonly consumerGroups: () => string[] | Promise<string[]>
  readonly held: HeldGroups
  readonly roster: Roster
  readonly persister: Pick<Persister, 'synced'>
  readonly named: Pick<OfferedShards, 'add'>
  /** Resolves once the current roster is saved, or saving it has failed. */
  readonly written: () => Promise<void>
  /** Whether this node is salvaging the shard now. */
  readonly salvages: (shard: number) => boolean
  readonly scrub: (request: ScrubRequest) => Promise<PeerAnswer<ScrubRequest['op']>>
  /** Starts a repair of a placement group from a peer. */
  readonly fetch: (peer: string, group: number) => void
  /** See Exchange.isTakingFrom. */
  readonly isFetching: (peer: string) => boolean
}

export class PeerServer {
  readonly #context: CacheContext
  readonly #parts: PeerServerParts
  readonly #request: ReturnType<typeof peerRequestWithin>

  constructor (context: CacheContext, parts: PeerServerParts) {
    this.#context = context
    this.#parts = parts
    this.#request = peerRequestWithin(context.limits)
  }

  /**
   * Validates and answers a peer's request. A request for another incarnation of this name gets no
   * reply.
   * @throws EnvelopeError if the request is malformed; StoreError
   */
  async answer (value: unknown): Promise<unknown> {
    const parsed = v.safeParse(this.#request, value)
    if (!parsed.success) {
      throw new EnvelopeError('shape', 'the request is malformed')
    }
    if (parsed.output.to !== this.#context.self.incarnation) return NO_ANSWER
    const { history = '' } = value as { readonly history?: unknown }
    if (isAboutShards(parsed.output.op)) assertHistory(this.#context.topology, history)
    const answer = await this.#answer(parsed.output)
    if (isAboutShards(parsed.output.op)) assertHistory(this.#context.topology, history)
    // The peer is about to delete its replica from disk, so the copy here must be durable first.
    if (parsed.output.op === 'covers') await this.#parts.persister.synced()
    if (parsed.output.op === 'knows') await this.#parts.written()
    return answer
  }

  #answer (request: PeerRequest): PeerAnswer<PeerOp> | Promise<PeerAnswer<PeerOp>> {
    const { shards } = this.#parts
    switch (request.op) {
      case 'resend':
        return this.#resend(request.groups, this.#limitsFor(request))
      case 'round':
        return this.#round(request)
      case 'pull':
        return this.#pull(request)
      case 'blocks':
        return this.#blocks(request)
      case 'tombstones':
        return this.#parts.held.has(shards.topology.groupOf(request.shard))
          ? tombstoneChunk(shards, request, this.#limitsFor(request))
          : null
      case 'covers':
        return shards.withCursors(
          request.cursors.map(([shard]) => shards.topology.groupOf(shard)),
          () => this.#lacking(request)
        )
      case 'takes':
        return { lacking: this.#takes(request), isFetching: this.#parts.isFetching(request.from) }
      case 'vectors':
        return request.shards.map(shard => [shard, encodeStateVector(shards.known(shard))])
      case 'sums':
      case 'outvoted':
        return this.#parts.scrub(request)
      case 'salvages':
        return this.#parts.salvages(request.shard)
      case 'consumerGroups':
        return this.#parts.consumerGroups()
      case 'roster':
        return this.#parts.roster.text()
      case 'knows': {
        const { from, incarnation } = request
        const known = this.#context.membership.members.get(from)
        return { isKnown: known?.incarnation === incarnation }
      }
      case 'cursors':
        return shards.withCursors(request.groups, () => this.#cursors(request))
    }
  }

  /** This node's limits, with the reply size lowered to what the requester wants. */
  #limitsFor ({ maxBytes = Infinity }: { readonly maxBytes?: number | undefined }): Limits {
    const { limits } = this.#context
    const wanted = Math.max(limits.minAnswerBytes, maxBytes)
    return wanted < limits.maxDiffReplyBytes ? { ...limits, maxDiffReplyBytes: wanted } : limits
  }

  async #round (
    { q: packed }: Extract<PeerRequest, { op: 'round' }>
  ): Promise<PeerAnswer<'round'>> {
    const request = decodeOrRefuse('the request', () => decodeRoundRequest(packed, this.#context.limits))
    return encodeRoundAnswer(await answerRound(this.#context, this.#parts, request))
  }

  async #pull (request: Extract<PeerRequest, { op: 'pull' }>): Promise<PeerAnswer<'pull'>> {
    const limits = this.#limitsFor(request)
    const asked = decodeOrRefuse('the request', () => unpackVectors(request.packed, limits))
    return packDiffs(await answerDiffs(this.#context, this.#parts, asked, limits), asked, limits)
  }

  #cursors (request: Extract<PeerRequest, { op: 'cursors' }>): PeerAnswer<'cursors'> {
    const { groups, from } = request
    const { topology, limits } = this.#context
    const { cursors } = this.#parts.shards
    const shards = request.shards.filter(shard => groups.includes(topology.groupOf(shard)))
    return asManyAsFit(cursors.each(shards, from), limits)
  }

  #resend (
    groups: ReadonlyArray<readonly [number, number]>,
    { maxDiffReplyBytes }: Limits
  ): PeerAnswer<'resend'> {
    const answer: PeerAnswer<'resend'> = []
    let bytes = 0
    for (const [group, from] of groups) {
      const batches = this.#parts.outbox.batchesFrom(group, from)
      const size = bytesOfBatches(batches)
      if (size > maxDiffReplyBytes) {
        answer.push([group, null]) // the requester falls back to diffs, which can span replies
        continue
      }
      if (bytes + size > maxDiffReplyBytes) break
      bytes += size
      answer.push([group, batches])
    }
    return answer
  }

  #blocks (
    request: Extract<PeerRequest, { op: 'blocks' }>
  ): PeerAnswer<'blocks'> | Promise<PeerAnswer<'blocks'>> {
    const { shards, held } = this.#parts
    const limits = this.#limitsFor(request)
    const group = this.#context.topology.groupOf(request.shard)
    const position = decodePosition(request, limits)
    return shards.withShard(request.shard, needOfBlocks(shards, request.shard, position), upTo => {
      const shard = held.has(group) ? shards.withRecords(request.shard) : undefined
      if (shard === undefined) return null
      return {
        ...blocksOfDiff(shard, position, limits, upTo),
        isProven: isInSync(held.phase(group))
      }
    })
  }

  async #lacking (
    { from, shards, cursors }: Extract<PeerRequest, { op: 'covers' }>
  ): Promise<PeerAnswer<'covers'>> {
    const committed = this.#parts.shards.cursors
    const turns = timeSlicerOf(this.#context.ports)
    const lacking = new Set(
      shards.filter(([shard, sv]) => !this.#covers(shard, sv)).map(([shard]) => shard)
    )
    this.#recordOffered(from, [...lacking])
    for (const [shard, consumerGroup, cursor] of cursors) {
      if (turns.isOverSampled()) await turns.next()
      if (!committed.covers(shard, consumerGroup, cursor)) lacking.add(shard)
    }
    return { lacking: [...lacking] }
  }

  #takes ({ from, shards: offered }: Extract<PeerRequest, { op: 'takes' }>): number[] {
    const { limits } = this.#context
    const { shards, fetch } = this.#parts
    const lacking = offered.filter(([shard, sv]) =>
      !shards.hasSeen(shard, decodeStateVector(sv, limits))
    ).map(([shard]) => shard)
    for (const group of this.#recordOffered(from, lacking)) fetch(from, group)
    return lacking
  }

  /**
   * Records that the requester has more of these shards than this node.
   * @returns the placement groups in which they can be fetched from it
   */
  #recordOffered (from: string, lacking: readonly number[]): Set<number> {
    const { topology, membership } = this.#context
    const { held, named } = this.#parts
    const here = membership.members.has(from)
      ? lacking.filter(shard => held.has(topology.groupOf(shard)))
      : []
    named.add(from, here)
    return new Set(here.map(shard => topology.groupOf(shard)))
  }

  /** Only a ready replica counts, because only then does this node intend to keep the group. */
  #covers (shard: number, sv: Uint8Array): boolean {
    const { topology, limits } = this.#context
    const { shards, held } = this.#parts
    const group = topology.groupOf(shard)
    return held.phase(group) === 'ready' && !held.isParting(group) &&
      shards.hasSeen(shard, decodeStateVector(sv, limits))
  }
}
