/**
 * The requester's side of a sketch round (SPEC R32). One request covers all placement groups that
 * may differ from a peer's, and the reply reveals the shards that differ
 * (replication/peers/peer-server.ts).
 *
 *   request --> decoded? --yes--> fetch the committed cursors that differ --> fetch the diffs
 *      ^           | no
 *      +-----------+  more symbols; after limits.maxSymbolTrips the values, which always decode
 *
 * Invariants:
 * - The peer's symbols are compared with the local sketch as of the moment when they arrived.
 * - Nothing is concluded from symbols that do not decode completely.
 */
import { chunksOf } from '../../engine/base/collections.js'
import { countOf, differenceOf, emptySymbols, isBlank, itemOf, ITEMS_PER_SHARD, kindOfItem, peel,
  PROBE_BYTES, shardOfItem, SUMS_PER_SYMBOL, VALUE_BYTES, type ItemKind,
  type Symbols } from '../../engine/base/rateless-sketch.js'
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { EnvelopeError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import type { NamedCursor } from '../../storage/committed-cursors.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { decodeOrRefuse, decodeRoundAnswer, differingItems, eachSketch, encodeRoundRequest,
  isItemOf, sumOfSketches, type DifferingItems, type FilledItems, type GroupFacts, type RoundAnswer,
  type RoundResult } from '../groups/sketches.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phases.js'
import type { PeerClient } from '../peers/peer-client.js'
import { packVectors, unpackDiffs, type DiffsAnswer,
  type RequestedVectors } from '../peers/peer-protocol.js'
import { mayHaveMore } from '../transport/envelope.js'

/*
 * Fetches the committed cursors that differ in a round. They are merged in chunks, because a cache
 * may have hundreds of thousands.
 */

export interface CursorFetchParts {
  readonly client: PeerClient
  readonly shards: Pick<ShardSet, 'cursors'>
  readonly held: Pick<HeldGroups, 'has'>
}

export class CursorFetch {
  readonly #context: CacheContext
  readonly #parts: CursorFetchParts
  #closed = false

  constructor (context: CacheContext, parts: CursorFetchParts) {
    this.#context = context
    this.#parts = parts
  }

  async fetchOf (peer: NodeIncarnation, shards: readonly number[]): Promise<void> {
    const { topology, limits } = this.#context
    for (const some of chunksOf(shards, limits.maxItemsPerRequest)) {
      await this.#fetch(peer, [...new Set(some.map(shard => topology.groupOf(shard)))], some)
    }
  }

  /** Pages through the cursors, up to the largest number that can exist. */
  async #fetch (peer: NodeIncarnation, groups: number[], shards: number[]): Promise<void> {
    const { client } = this.#parts
    const { topology, limits } = this.#context
    const most = groups.flatMap(group => topology.shardsOf(group)).length *
      (limits.maxConsumerGroups + limits.maxForgottenGroups)
    for (let from = 0; from < most;) {
      const cursors = await client.ask(peer, 'cursors', { groups, shards, from })
      await this.#take(cursors)
      if (this.#closed || !mayHaveMore(cursors, limits)) return
      from += cursors.length
    }
  }

  async #take (cursors: readonly NamedCursor[]): Promise<void> {
    const { limits, ports } = this.#context
    for (const some of chunksOf(cursors, limits.maxMergedAtOnce)) {
      await timeSlicerOf(ports).runWithPriority(() => this.#merge(some))
    }
  }

  #merge (cursors: readonly NamedCursor[]): void {
    if (this.#closed) return
    const { shards, held } = this.#parts
    const { topology } = this.#context
    for (const [shard, consumerGroup, cursor] of cursors) {
      if (!topology.includes(shard) || !held.has(topology.groupOf(shard))) continue
      shards.cursors.merge(shard, consumerGroup, cursor)
    }
  }

  close (): void {
    this.#closed = true
  }
}

/** The outcome of one round. The committed cursors of its groups are merged already. */
export interface RoundComparison {
  /** The placement groups that were compared, and that the peer holds. */
  readonly facts: ReadonlyMap<number, GroupFacts>
  /** Once it has the diffs of these shards, this node has all that the peer had of those groups. */
  readonly shards: readonly number[]
  /** All shards whose entries differ, whichever side lacks something. */
  readonly unlike: readonly number[]
  /** The diffs of all `shards`, if these came with the round. */
  readonly diffs?: DiffsAnswer
  /** The placement groups that are left for the next round. */
  readonly left: readonly number[]
}

export interface RoundTripParts {
  readonly client: PeerClient
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly counters: Pick<RepairCounters, 'spent'>
}

/**
 * The two round trips of an exchange. Both throw StoreError, and whatever PeerClient.ask throws.
 */
export class SketchRoundTrips {
  readonly #context: CacheContext
  readonly #parts: RoundTripParts
  readonly #cursors: CursorFetch

  constructor (context: CacheContext, parts: RoundTripParts) {
    this.#context = context
    this.#parts = parts
    this.#cursors = new CursorFetch(context, parts)
  }

  /** Compares a prefix of these placement groups, at least one. */
  async compare (peer: NodeIncarnation, all: readonly number[]): Promise<RoundComparison> {
    const { limits } = this.#context
    let [groups, theirs] = [all, emptySymbols(0)]
    for (let roundTrip = 0; roundTrip <= limits.maxSymbolTrips; roundTrip++) {
      const { first, facts: replyFacts, finding } = await this.#ask(peer, groups, theirs, roundTrip)
      groups = groups.slice(0, replyFacts.length)
      const facts = new Map(
        groups.flatMap((group, i) => replyFacts[i] ? [[group, replyFacts[i]] as const] : [])
      )
      if (finding.kind === 'symbols') theirs = appendSymbols(peer, theirs, finding)
      if (finding.kind === 'same' || finding.kind === 'one') {
        const found = await this.#fromFirstSymbol([...facts.keys()], first, finding)
        if (found !== null) return { ...found, facts, left: all.slice(groups.length) }
        continue
      }
      const items = await this.#decode(peer, [...facts.keys()], finding, theirs)
      if (items === null) continue
      return {
        facts,
        shards: await this.#withCursors(peer, items.wanted, facts),
        unlike: shardsWith('entries', items.wanted.concat(items.onlyHere)),
        left: all.slice(groups.length)
      }
    }
    throw new EnvelopeError('shape', `the replies of ${peer.id} do not show which shards differ`)
  }

  async diffs (peer: NodeIncarnation, asked: RequestedVectors): Promise<DiffsAnswer> {
    const packed = packVectors(asked)
    const answer = await this.#parts.client.ask(peer, 'pull', { packed })
    this.#parts.counters.spent('vectors', packed.length)
    this.#parts.counters.spent('diffs', answer.length)
    return decodeOrRefuse(replyLabel(peer), () => unpackDiffs(answer, asked, this.#context.limits))
  }

  close (): void {
    this.#cursors.close()
  }

  async #ask (
    peer: NodeIncarnation,
    groups: readonly number[],
    theirs: Symbols,
    roundTrip: number
  ): Promise<RoundAnswer & { readonly first: Symbols }> {
    const { client, counters } = this.#parts
    const { symbols: first, probes, places } = await this.#sum(groups, 1)
    const isFew = places * VALUE_BYTES <= PROBE_BYTES
    const wantsValues = roundTrip === this.#context.limits.maxSymbolTrips
    const hasProbes = !wantsValues && !isFew && !isBlank(first) &&
      (groups.length > 1 || roundTrip > 0)
    const packed = encodeRoundRequest({
      groups,
      first,
      probes: hasProbes ? probes : null,
      had: theirs.length === 0
        ? null
        : { count: countOf(theirs), first: theirs.subarray(0, SUMS_PER_SYMBOL) },
      wantsValues
    })
    const bytes = await client.ask(peer, 'round', { q: packed })
    const answer = decodeOrRefuse(replyLabel(peer), () => decodeRoundAnswer(bytes))
    const diffBytes = answer.finding.kind === 'one' ? answer.finding.update.length : 0
    counters.spent('sketches', packed.length + bytes.length - diffBytes)
    counters.spent('diffs', diffBytes)
    client.countFetched(diffBytes)
    if (answer.facts.length === 0) throw invalidReply(peer, 'it compares no placement group')
    return { ...answer, first }
  }

  #sum (groups: readonly number[], symbols: number) {
    return sumOfSketches(this.#context, this.#parts, groups, symbols)
  }

  /**
   * Handles a reply that the peer derived from the sketch in the request. A replica that is in sync
   * can only have gained entries since it made that sketch. Any other may have been dropped or
   * damaged meanwhile.
   * @returns null if that may have happened
   */
  async #fromFirstSymbol (
    groups: readonly number[],
    asked: Symbols,
    finding: Extract<RoundResult, { kind: 'same' | 'one' }>
  ): Promise<Omit<RoundComparison, 'facts' | 'left'> | null> {
    const { held, shards } = this.#parts
    const those = finding.kind === 'one' ? [finding.shard] : []
    const isItem = isItemOf(this.#context, groups)
    if (!those.every(shard => isItem(itemOf(shard, 'entries')))) return null
    const vectors = those.map(shard => encodeStateVector(shards.known(shard)))
    const isUnchanged = isBlank(differenceOf(asked, (await this.#sum(groups, 1)).symbols))
    const hasAll = isUnchanged || isBlank(asked) || groups.every(at => isInSync(held.phase(at)))
    if (!hasAll) return null
    if (finding.kind === 'same' || !isUnchanged) return { shards: those, unlike: those }
    // The peer has seen the vector that it guessed, and that is still the local vector.
    const diff = { ...finding, known: vectors[0] as Uint8Array, floor: null, retired: [] }
    const diffs = { diffs: [diff], rest: [], gone: [], unproven: [], tooLarge: [] }
    return { shards: those, unlike: those, diffs }
  }

  /**
   * @param groups the groups that the peer holds
   * @returns null if there are too few symbols
   */
  async #decode (
    peer: NodeIncarnation,
    groups: readonly number[],
    finding: Exclude<RoundResult, { kind: 'same' | 'one' }>,
    theirs: Symbols
  ): Promise<DifferingItems | null> {
    if (finding.kind === 'symbols') {
      const { topology, ports } = this.#context
      // Decoding takes longer with more symbols, and beyond this number the values would be
      // shorter.
      if (countOf(theirs) > topology.shape.shards * ITEMS_PER_SHARD) {
        throw invalidReply(peer, 'it has more symbols than there are items')
      }
      const { symbols: ours } = await this.#sum(groups, countOf(theirs))
      const isItem = isItemOf(this.#context, groups)
      const wanted = await timeSlicerOf(ports).runWithPriority(() =>
        peel(differenceOf(theirs, ours), isItem)
      )
      return wanted && { wanted, onlyHere: [] }
    }
    if (finding.groups.length !== groups.length) {
      throw invalidReply(peer, 'it leaves out a placement group')
    }
    const items: DifferingItems[] = []
    await eachSketch(this.#context, this.#parts, groups, (sketch, _, place) => {
      items.push(
        decodeOrRefuse(
          replyLabel(peer),
          () => differingItems(sketch, finding.groups[place] as FilledItems)
        )
      )
    })
    return { wanted: items.flatMap(of => of.wanted), onlyHere: items.flatMap(of => of.onlyHere) }
  }

  /** Fetches and merges the cursors among these items. @returns the shards whose diffs to fetch */
  async #withCursors (
    peer: NodeIncarnation,
    items: readonly number[],
    facts: ReadonlyMap<number, GroupFacts>
  ): Promise<number[]> {
    const { topology } = this.#context
    const { held } = this.#parts
    const withCursors = shardsWith('cursors', items)
    await this.#cursors.fetchOf(peer, withCursors)
    // A group becomes in sync only if the peer confirms that it still held the group. A reply with
    // diffs does that, so request the diff of one shard.
    const witnesses = new Map(withCursors.map(shard => [topology.groupOf(shard), shard]))
    for (const group of facts.keys()) if (isInSync(held.phase(group))) witnesses.delete(group)
    return [...new Set([...shardsWith('entries', items), ...witnesses.values()])]
      .sort((a, b) => topology.groupOf(a) - topology.groupOf(b) || a - b)
  }
}

function shardsWith (kind: ItemKind, items: readonly number[]): number[] {
  return items.filter(item => kindOfItem(item) === kind).map(shardOfItem)
}

function appendSymbols (
  peer: NodeIncarnation,
  had: Symbols,
  { from, symbols }: Extract<RoundResult, { kind: 'symbols' }>
): Symbols {
  if (symbols.length === 0 || (from !== 0 && from !== countOf(had))) {
    throw invalidReply(peer, 'its symbols do not continue those received before')
  }
  const all = emptySymbols(from + countOf(symbols))
  all.set(had.subarray(0, from * SUMS_PER_SYMBOL))
  all.set(symbols, from * SUMS_PER_SYMBOL)
  return all
}

function invalidReply (peer: NodeIncarnation, why: string): EnvelopeError {
  return new EnvelopeError('shape', `${replyLabel(peer)} cannot be used: ${why}`)
}

function replyLabel (peer: NodeIncarnation): string {
  return `the reply of ${peer.id}`
}

/*
 * Anti-entropy statistics of one cache, for the status, metrics and dashboard (SPEC R34): the
 * rounds, their bytes, and the latest repairs with their causes.
 *
 * `boundBytes` is the least that any method would need: log2 C(shards, k) bits to identify the k
 * shards that lacked something, plus their missing entries.
 */

/** Why a shard lacked something. */
export const REPAIR_CAUSES = ['lost-batches', 'no-gap', 'offered', 'cut-off', 'syncing'] as const
export type RepairCause = typeof REPAIR_CAUSES[number]

/** The kinds of payload that are counted, in requests and replies. Envelopes are not counted. */
export const REPAIR_PARTS = ['sketches', 'vectors', 'diffs'] as const
export type RepairPart = typeof REPAIR_PARTS[number]

/** The shards that one round has repaired for one cause. */
export interface RepairNote {
  /** Cluster time, in milliseconds since 1970. */
  readonly atMs: number
  readonly peer: string
  readonly cause: RepairCause
  readonly shards: number
  /** The first few of those shards. */
  readonly examples: number[]
}

export interface RepairStats {
  readonly rounds: number
  readonly bytes: Record<RepairPart, number>
  readonly boundBytes: number
  readonly repairedShards: Record<RepairCause, number>
  /** The newest first. */
  readonly recent: RepairNote[]
}

const EXAMPLES = 3

/** The number of bits needed to identify k of n things. */
export function bitsToName (k: number, n: number): number {
  let bits = 0
  for (let i = 1; i <= Math.min(k, n - k); i++) bits += Math.log2((n + 1 - i) / i)
  return bits
}

function zeroFor<Name extends string> (names: readonly Name[]): Record<Name, number> {
  return Object.fromEntries(names.map(name => [name, 0])) as Record<Name, number>
}

/** The last repairs that the status of a cache lists. */
const MAX_REPAIR_NOTES = 16

export class RepairCounters {
  readonly #context: Pick<CacheContext, 'limits' | 'topology' | 'membership'>
  readonly #bytes = zeroFor(REPAIR_PARTS)
  readonly #repairedShards = zeroFor(REPAIR_CAUSES)
  #recent: RepairNote[] = []
  #rounds = 0
  #boundBytes = 0

  constructor (context: Pick<CacheContext, 'limits' | 'topology' | 'membership'>) {
    this.#context = context
  }

  spent (part: RepairPart, bytes: number): void {
    this.#bytes[part] += bytes
  }

  /**
   * Records a finished round.
   * @param repaired the shards that lacked something, by cause
   * @param entryBytes the size of the entries that they received
   */
  round (peer: string, repaired: ReadonlyMap<RepairCause, number[]>, entryBytes: number): void {
    const { topology, membership } = this.#context
    this.#rounds++
    let count = 0
    for (const [cause, those] of repaired) {
      const { length: shards } = those
      const atMs = Math.round(membership.time.nowMs())
      const note = { atMs, peer, cause, shards, examples: those.slice(0, EXAMPLES) }
      this.#recent = [note, ...this.#recent].slice(0, MAX_REPAIR_NOTES)
      this.#repairedShards[cause] += shards
      count += shards
    }
    this.#boundBytes += Math.ceil(bitsToName(count, topology.shape.shards) / 8) + entryBytes
  }

  get stats (): RepairStats {
    return {
      rounds: this.#rounds,
      bytes: { ...this.#bytes },
      boundBytes: this.#boundBytes,
      repairedShards: { ...this.#repairedShards },
      recent: this.#recent
    }
  }
}
