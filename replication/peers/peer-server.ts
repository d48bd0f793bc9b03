/**
 * Answers the questions of peers about one cache (peer-protocol.ts). A question changes no data
 * here. Two of them tell this node what it lacks: it fetches that itself, after `takes` at once.
 */
import * as v from '../../engine/checks/schema.js'
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { turnsOf } from '../../engine/turns.js'
import { asManyAsFit } from '../messages/shard-lists.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { Outbox } from '../deltas/outbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../roster/roster.js'
import { isProven } from '../membership/phase-names.js'
import type { NamedShards } from './named-shards.js'
import type { ScrubQuestion } from './scrub-protocol.js'
import { NO_ANSWER } from '../messages/request-reply.js'
import { peerQuestionWithin, type PeerAnswer, type PeerOp,
  type PeerQuestion } from './peer-protocol.js'
import { bytesOfBatches } from './answer-bytes.js'
import { blocksOfDiff, decodePosition, needOfBlocks } from './shard-diffs.js'
import { answerDiffs } from './diffs-answer.js'
import { packDiffs, unpackVectors } from './packed-diffs.js'
import { answerRound } from './round-answer.js'
import { decodeRoundQuestion, encodeRoundAnswer, shaped } from '../sketch/round-bytes.js'
import { assertHistory, isAboutShards } from './same-shards.js'
import { tombstonePiece } from './tombstone-transfer.js'

export interface PeerServerParts {
  readonly shards: ShardSet
  readonly outbox: Outbox
  readonly consumerGroups: () => string[] | Promise<string[]>
  readonly held: HeldGroups
  readonly roster: Roster
  readonly persister: Pick<Persister, 'synced'>
  readonly named: Pick<NamedShards, 'add'>
  /** Resolves once the roster is written down as it is now, or could not be. */
  readonly written: () => Promise<void>
  /** Whether this node is salvaging the shard now. */
  readonly salvages: (shard: number) => boolean
  readonly scrub: (question: ScrubQuestion) => Promise<PeerAnswer<ScrubQuestion['op']>>
  /** Fetches what a peer has of a placement group and is lacking here. */
  readonly fetch: (peer: string, group: number) => void
  /** As Exchange.isTakingFrom. */
  readonly isFetching: (peer: string) => boolean
}

export class PeerServer {
  readonly #context: CacheContext
  readonly #parts: PeerServerParts
  readonly #question: ReturnType<typeof peerQuestionWithin>

  constructor (context: CacheContext, parts: PeerServerParts) {
    this.#context = context
    this.#parts = parts
    this.#question = peerQuestionWithin(context.limits)
  }

  /**
   * Answers a peer's question as it came off the wire, unless it is for another process life of
   * this name.
   * @throws EnvelopeError when it is not shaped as a question; StoreError
   */
  async answer (value: unknown): Promise<unknown> {
    const parsed = v.safeParse(this.#question, value)
    if (!parsed.success) {
      throw new EnvelopeError('shape', 'the request is malformed')
    }
    if (parsed.output.to !== this.#context.self.incarnation) return NO_ANSWER
    const { history = '' } = value as { readonly history?: unknown }
    if (isAboutShards(parsed.output.op)) assertHistory(this.#context.topology, history)
    const answer = await this.#answer(parsed.output)
    if (isAboutShards(parsed.output.op)) assertHistory(this.#context.topology, history)
    // The peer is about to forget its replica, on disk as well: only a durable replica replaces it.
    if (parsed.output.op === 'covers') await this.#parts.persister.synced()
    if (parsed.output.op === 'knows') await this.#parts.written()
    return answer
  }

  #answer (question: PeerQuestion): PeerAnswer<PeerOp> | Promise<PeerAnswer<PeerOp>> {
    const { shards } = this.#parts
    switch (question.op) {
      case 'resend':
        return this.#resend(question.groups, this.#limitsFor(question))
      case 'round':
        return this.#round(question)
      case 'pull':
        return this.#pull(question)
      case 'blocks':
        return this.#blocks(question)
      case 'tombstones':
        return this.#parts.held.has(shards.topology.groupOf(question.shard))
          ? tombstonePiece(shards, question, this.#limitsFor(question))
          : null
      case 'covers':
        return shards.withCursors(
          question.cursors.map(([shard]) => shards.topology.groupOf(shard)),
          () => this.#lacking(question)
        )
      case 'takes':
        return { lacking: this.#takes(question), isFetching: this.#parts.isFetching(question.from) }
      case 'vectors':
        return question.shards.map(shard => [shard, encodeStateVector(shards.known(shard))])
      case 'sums':
      case 'outvoted':
        return this.#parts.scrub(question)
      case 'salvages':
        return this.#parts.salvages(question.shard)
      case 'consumerGroups':
        return this.#parts.consumerGroups()
      case 'roster':
        return this.#parts.roster.text()
      case 'knows': {
        const { from, incarnation } = question
        const known = this.#context.membership.members.get(from)
        return { isKnown: known?.incarnation === incarnation }
      }
      case 'cursors':
        return shards.withCursors(question.groups, () => this.#cursors(question))
    }
  }

  /** The bounds of this node, with answers as small as the one who asks wants them. */
  #limitsFor ({ maxBytes = Infinity }: { readonly maxBytes?: number | undefined }): Limits {
    const { limits } = this.#context
    const wanted = Math.max(limits.minAnswerBytes, maxBytes)
    return wanted < limits.maxDiffReplyBytes ? { ...limits, maxDiffReplyBytes: wanted } : limits
  }

  async #round (
    { q: packed }: Extract<PeerQuestion, { op: 'round' }>
  ): Promise<PeerAnswer<'round'>> {
    const question = shaped('the request', () => decodeRoundQuestion(packed, this.#context.limits))
    return encodeRoundAnswer(await answerRound(this.#context, this.#parts, question))
  }

  async #pull (question: Extract<PeerQuestion, { op: 'pull' }>): Promise<PeerAnswer<'pull'>> {
    const limits = this.#limitsFor(question)
    const asked = shaped('the request', () => unpackVectors(question.packed, limits))
    return packDiffs(await answerDiffs(this.#context, this.#parts, asked, limits), asked, limits)
  }

  #cursors (question: Extract<PeerQuestion, { op: 'cursors' }>): PeerAnswer<'cursors'> {
    const { groups, from } = question
    const { topology, limits } = this.#context
    const { cursors } = this.#parts.shards
    const shards = question.shards.filter(shard => groups.includes(topology.groupOf(shard)))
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
        answer.push([group, null]) // the asker fetches what it lacks, in as many answers as needed
        continue
      }
      if (bytes + size > maxDiffReplyBytes) break
      bytes += size
      answer.push([group, batches])
    }
    return answer
  }

  #blocks (
    question: Extract<PeerQuestion, { op: 'blocks' }>
  ): PeerAnswer<'blocks'> | Promise<PeerAnswer<'blocks'>> {
    const { shards, held } = this.#parts
    const limits = this.#limitsFor(question)
    const group = this.#context.topology.groupOf(question.shard)
    const position = decodePosition(question, limits)
    return shards.visit(question.shard, needOfBlocks(shards, question.shard, position), upTo => {
      const shard = held.has(group) ? shards.withRecords(question.shard) : undefined
      if (shard === undefined) return null
      return {
        ...blocksOfDiff(shard, position, limits, upTo),
        isProven: isProven(held.phase(group))
      }
    })
  }

  async #lacking (
    { from, shards, cursors }: Extract<PeerQuestion, { op: 'covers' }>
  ): Promise<PeerAnswer<'covers'>> {
    const committed = this.#parts.shards.cursors
    const turns = turnsOf(this.#context.ports)
    const lacking = new Set(
      shards.filter(([shard, sv]) => !this.#covers(shard, sv)).map(([shard]) => shard)
    )
    this.#note(from, [...lacking])
    for (const [shard, consumerGroup, cursor] of cursors) {
      if (turns.isOverAtLast()) await turns.next()
      if (!committed.covers(shard, consumerGroup, cursor)) lacking.add(shard)
    }
    return { lacking: [...lacking] }
  }

  #takes ({ from, shards: offered }: Extract<PeerQuestion, { op: 'takes' }>): number[] {
    const { limits } = this.#context
    const { shards, fetch } = this.#parts
    const lacking = offered.filter(([shard, sv]) =>
      !shards.hasSeen(shard, decodeStateVector(sv, limits))
    ).map(([shard]) => shard)
    for (const group of this.#note(from, lacking)) fetch(from, group)
    return lacking
  }

  /** @returns the placement groups in which the node that asked can be asked for these shards */
  #note (from: string, lacking: readonly number[]): Set<number> {
    const { topology, membership } = this.#context
    const { held, named } = this.#parts
    const here = membership.members.has(from)
      ? lacking.filter(shard => held.has(topology.groupOf(shard)))
      : []
    named.add(from, here)
    return new Set(here.map(shard => topology.groupOf(shard)))
  }

  /** A replica counts only where it is ready: there this node means to keep the group. */
  #covers (shard: number, sv: Uint8Array): boolean {
    const { topology, limits } = this.#context
    const { shards, held } = this.#parts
    const group = topology.groupOf(shard)
    return held.phase(group) === 'ready' && !held.isParting(group) &&
      shards.hasSeen(shard, decodeStateVector(sv, limits))
  }
}
