/**
 * Answers the requests of peers about one cache (peer-protocol.ts). No request changes data here.
 * `covers` and `takes` reveal what this node lacks. It then fetches that itself, and after `takes`
 * it does so at once.
 */
import { differenceOf, estimateDifferences, isBlank, kindOfItem, onlyItemOf, shardOfItem,
  subtractMod, SUMS_PER_SYMBOL, SYMBOL_BYTES, VALUE_BYTES, valueOfItem, type GroupSketch,
  type Symbols } from '../../engine/base/rateless-sketch.js'
import { covers, decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { Outbox } from '../deltas/outbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../groups/roster.js'
import { decodeOrRefuse, decodeRoundRequest, eachSketch, earlierVectorOf, encodeRoundAnswer,
  filledItemsOf, isItemOf, SketchSum, type FilledItems, type GroupFacts, type RoundAnswer,
  type RoundRequest, type RoundResult } from '../groups/sketches.js'
import { isInSync } from '../membership/phases.js'
import { asManyAsFit } from '../transport/envelope.js'
import { NO_ANSWER } from '../transport/messenger.js'
import { assertHistory, bytesOfBatches, isAboutShards, packDiffs, peerRequestWithin, tombstoneChunk,
  unpackVectors, type PeerAnswer, type PeerOp, type PeerRequest,
  type ScrubRequest } from './peer-protocol.js'
import { answerDiffs, blocksOfDiff, decodePosition, needOfBlocks } from './shard-diffs.js'

/*
 * The server side of a sketch round (SPEC R32). It reports which items differ, in the smallest form
 * that is likely to suffice, and keeps no state between requests.
 *
 *   symbol 0 equals the requester's   `same`
 *   it differs in one shard           the diff, if the requester's state vector can be guessed
 *   the requester has nothing         a filter
 *   a third of the items differ       their values
 *   otherwise                         symbols, as many as the probes suggest
 *
 * A reply covers about limits.maxItemsPerRequest differences at most, but at least one placement
 * group. The other groups are left to the next round.
 */

interface RoundParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly outbox: Pick<Outbox, 'sequence'>
}

/** Decoding needs 1.4, and the estimate may be too low. One round in fifty still needs more. */
const SYMBOLS_PER_DIFFERENCE = 1.9
const SPARE_SYMBOLS = 10
/** The factor by which the number of symbols grows if they were too few. */
const GROWTH = 1.5

/** @throws StoreError */
async function answerRound (
  context: CacheContext,
  parts: RoundParts,
  request: RoundRequest
): Promise<RoundAnswer> {
  const { groups, probes, had } = request
  const all = new SketchSum(1)
  const facts = await factsOf(context, parts, groups, sketch => all.add(sketch))
  const difference = differenceOf(all.symbols, request.first)
  if (!request.wantsValues) {
    if (isBlank(difference)) return { facts, finding: { kind: 'same' } }
    const heldGroups = groups.filter((_, place) => facts[place] !== null)
    const one = await onlyDiff(context, parts, heldGroups, difference)
    if (one !== null) return { facts, finding: one }
  }

  const isEmpty = isBlank(request.first)
  const differing = isEmpty || request.wantsValues
    ? all.filled
    : probes === null
    ? groups.length
    : estimateDifferences(probes, all.probes, all.places)
  const reported = Math.max(1, Math.min(differing, all.filled))
  const fitting = Math.floor(groups.length * context.limits.maxItemsPerRequest / reported)
  const served = groups.slice(0, Math.max(1, fitting))
  const share = served.length / groups.length
  const count = Math.ceil(
    Math.max(differing * share * SYMBOLS_PER_DIFFERENCE + SPARE_SYMBOLS, (had?.count ?? 0) * GROWTH)
  )
  const valueBytes = (all.filled * VALUE_BYTES + all.places / 8) * share
  if (isEmpty || request.wantsValues || count * SYMBOL_BYTES >= valueBytes) {
    const filled: FilledItems[] = []
    const onSketch = (sketch: GroupSketch): void =>
      void filled.push(filledItemsOf(sketch, !isEmpty))
    return {
      facts: await factsOf(context, parts, served, onSketch),
      finding: { kind: isEmpty ? 'filter' : 'values', groups: filled }
    }
  }
  const sum = new SketchSum(count)
  return {
    facts: await factsOf(context, parts, served, sketch => sum.add(sketch)),
    finding: newSymbols(sum.symbols, had)
  }
}

/**
 * Reads the facts of a group together with its sketch, so that the sketch covers all batches up to
 * `sequence`.
 */
async function factsOf (
  context: CacheContext,
  parts: RoundParts,
  groups: readonly number[],
  onSketch: (sketch: GroupSketch) => void
): Promise<RoundAnswer['facts']> {
  const facts = groups.map((): GroupFacts | null => null)
  await eachSketch(context, parts, groups, (sketch, group, place) => {
    onSketch(sketch)
    const sequence = parts.outbox.sequence(group)
    facts[place] = { sequence, isInSync: isInSync(parts.held.phase(group)) }
  })
  return facts
}

/** Omits the symbols that the requester already has, if nothing has changed here since. */
function newSymbols (symbols: Symbols, had: RoundRequest['had']): RoundResult {
  const from = had !== null && isBlank(differenceOf(had.first, symbols)) ? had.count : 0
  return { kind: 'symbols', from, symbols: symbols.subarray(from * SUMS_PER_SYMBOL) }
}

/**
 * Returns the diff if just one shard differs. A guessed state vector that matches both halves of
 * the value proves that no other item differs.
 */
async function onlyDiff (
  context: CacheContext,
  parts: RoundParts,
  groups: readonly number[],
  difference: Symbols
): Promise<RoundResult | null> {
  const item = onlyItemOf(difference, 0, isItemOf(context, groups))
  if (item === null || kindOfItem(item) !== 'entries') return null
  const shard = shardOfItem(item)
  const known = new Map(parts.shards.known(shard))
  if (known.size === 0) return null
  const [low, high] = valueOfItem(item, parts.shards.digest(shard))
  const theirs = [subtractMod(low, difference[0] as number),
    subtractMod(high, difference[1] as number)] as const
  const since = earlierVectorOf(item, theirs, known, context.limits)
  if (since === null) return null
  const limits = { ...context.limits, maxDiffReplyBytes: context.limits.minAnswerBytes }
  const asked = [[shard, encodeStateVector(since)]] as const
  const { diffs: [diff] } = await answerDiffs(context, parts, asked, limits)
  if (diff?.floor !== null || diff.retired.length > 0) return null
  // Reading a cold shard may have revealed damage, but the facts still promise all it had before.
  const isWhole = covers(decodeStateVector(diff.known, limits), known)
  return isWhole ? { kind: 'one', shard, update: diff.update } : null
}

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
        const { cache, membership: { members } } = this.#context
        const known = members.get(from)
        // A cache from the catalog starts later than its process.
        return { isKnown: known?.incarnation === incarnation && cache in known.caches }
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
    const request = decodeOrRefuse(
      'the request',
      () => decodeRoundRequest(packed, this.#context.limits)
    )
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
    const slicer = timeSlicerOf(this.#context.ports)
    const lacking = new Set(
      shards.filter(([shard, sv]) => !this.#covers(shard, sv)).map(([shard]) => shard)
    )
    this.#recordOffered(from, [...lacking])
    for (const [shard, consumerGroup, cursor] of cursors) {
      if (slicer.isOverSampled()) await slicer.next()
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
    return held.phase(group) === 'ready' && !held.isAboutToDrop(group) &&
      shards.hasSeen(shard, decodeStateVector(sv, limits))
  }
}

/*
 * Shards in which a peer has reported data that this node lacks. They are fetched even if the
 * digests agree, because digests leave out GC horizons and so do not show old deletes.
 */

export class OfferedShards {
  readonly #topology: Topology
  readonly #byPeer = new Map<string, Set<number>>()

  constructor (topology: Topology) {
    this.#topology = topology
  }

  add (peer: string, shards: readonly number[]): void {
    if (shards.length === 0) return
    this.#byPeer.set(peer, new Set([...this.#offered(peer) ?? [], ...shards]))
  }

  /** Drops parent shards. If the peer still has more, it offers their child shards instead. */
  #offered (peer: string): Set<number> | undefined {
    const offered = this.#byPeer.get(peer)
    if (this.#topology.history === '') return offered
    for (const shard of offered ?? []) if (this.#topology.isParent(shard)) offered?.delete(shard)
    return offered
  }

  /** The offered shards of one placement group. */
  of (peer: string, group: number): number[] {
    const offered = this.#byPeer.get(peer)
    return offered === undefined
      ? []
      : this.#topology.shardsOf(group).filter(shard => offered.has(shard))
  }

  /** The placement groups in which the peer has offered shards. */
  groups (peer: string): number[] {
    const offered = [...this.#offered(peer) ?? []]
    return [...new Set(offered.map(shard => this.#topology.groupOf(shard)))]
  }

  /**
   * Removes shards that were requested. If a diff was rejected, the peer offers the shard again.
   */
  fetched (peer: string, shards: readonly number[]): void {
    const offered = this.#byPeer.get(peer)
    for (const shard of shards) offered?.delete(shard)
    if (offered?.size === 0) this.#byPeer.delete(peer)
  }

  forgetPeer (peer: string): void {
    this.#byPeer.delete(peer)
  }
}
