/**
 * The asker's side of a round (SPEC R32): one question about all placement groups that may differ
 * from a peer's. The answer tells the shards that differ (peers/round-answer.ts).
 *
 *   ask --> decoded? --yes--> committed cursors of the shards in which those differ --> diffs
 *    ^         | no
 *    +---------+  for more symbols; after limits.maxSymbolTrips for the values, which always tell
 *
 *   invariants   the peer's symbols are held against the sketch of the moment at which they came
 *                symbols that do not account for each other tell nothing
 */
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { EnvelopeError } from '../../engine/errors.js'
import { itemOf, ITEMS_PER_SHARD, kindOfItem, shardOfItem, VALUE_BYTES,
  type ItemKind } from '../../engine/sketch/group-sketch.js'
import { peel } from '../../engine/sketch/peeling.js'
import { PROBE_BYTES } from '../../engine/sketch/probes.js'
import { countOf, differenceOf, isBlank, noSymbols, SUMS_PER_SYMBOL,
  type Symbols } from '../../engine/sketch/symbols.js'
import { turnsOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { isProven } from '../membership/phase-names.js'
import { packVectors, unpackDiffs, type AskedVectors } from '../peers/packed-diffs.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { DiffsAnswer } from '../peers/peer-protocol.js'
import { itemsUnlike, type UnlikeItems } from '../sketch/filled-items.js'
import { decodeRoundAnswer, encodeRoundQuestion, shaped, type FilledItems, type Finding,
  type GroupFacts, type RoundAnswer } from '../sketch/round-bytes.js'
import { eachSketch, isItemOf, sumOfSketches } from '../sketch/sketch-sum.js'
import { CursorFetch } from './cursor-fetch.js'
import type { RepairTally } from './repair-tally.js'

/** The outcome of one round. The committed cursors of its groups are merged already. */
export interface Comparison {
  /** The placement groups that were compared, and that the peer holds. */
  readonly facts: ReadonlyMap<number, GroupFacts>
  /** With the diffs of these shards, this node has all that the peer had of those groups. */
  readonly shards: readonly number[]
  /** All shards whose entries differ, on whichever side. */
  readonly unlike: readonly number[]
  /** The diffs of all `shards`, if these came with the round. */
  readonly diffs?: DiffsAnswer
  /** The placement groups that are left for the next round. */
  readonly left: readonly number[]
}

export interface TripParts {
  readonly client: PeerClient
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly tally: Pick<RepairTally, 'spent'>
}

/** The two trips of an exchange. Both throw as PeerClient.ask does, and StoreError. */
export class SketchTrips {
  readonly #context: CacheContext
  readonly #parts: TripParts
  readonly #cursors: CursorFetch

  constructor (context: CacheContext, parts: TripParts) {
    this.#context = context
    this.#parts = parts
    this.#cursors = new CursorFetch(context, parts)
  }

  /** Compares the first of these placement groups, one at least. */
  async compare (peer: NodeLife, all: readonly number[]): Promise<Comparison> {
    const { limits } = this.#context
    let [groups, theirs] = [all, noSymbols(0)]
    for (let trip = 0; trip <= limits.maxSymbolTrips; trip++) {
      const { first, facts: told, finding } = await this.#ask(peer, groups, theirs, trip)
      groups = groups.slice(0, told.length)
      const facts = new Map(
        groups.flatMap((group, i) => told[i] ? [[group, told[i]] as const] : [])
      )
      if (finding.kind === 'symbols') theirs = joined(peer, theirs, finding)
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

  async diffs (peer: NodeLife, asked: AskedVectors): Promise<DiffsAnswer> {
    const packed = packVectors(asked)
    const answer = await this.#parts.client.ask(peer, 'pull', { packed })
    this.#parts.tally.spent('vectors', packed.length)
    this.#parts.tally.spent('diffs', answer.length)
    return shaped(answerOf(peer), () => unpackDiffs(answer, asked, this.#context.limits))
  }

  close (): void {
    this.#cursors.close()
  }

  async #ask (
    peer: NodeLife,
    groups: readonly number[],
    theirs: Symbols,
    trip: number
  ): Promise<RoundAnswer & { readonly first: Symbols }> {
    const { client, tally } = this.#parts
    const { symbols: first, probes, places } = await this.#sum(groups, 1)
    const isFew = places * VALUE_BYTES <= PROBE_BYTES
    const wantsValues = trip === this.#context.limits.maxSymbolTrips
    const hasProbes = !wantsValues && !isFew && !isBlank(first) && (groups.length > 1 || trip > 0)
    const packed = encodeRoundQuestion({
      groups,
      first,
      probes: hasProbes ? probes : null,
      had: theirs.length === 0
        ? null
        : { count: countOf(theirs), first: theirs.subarray(0, SUMS_PER_SYMBOL) },
      wantsValues
    })
    const bytes = await client.ask(peer, 'round', { q: packed })
    const answer = shaped(answerOf(peer), () => decodeRoundAnswer(bytes))
    const diffBytes = answer.finding.kind === 'one' ? answer.finding.update.length : 0
    tally.spent('sketches', packed.length + bytes.length - diffBytes)
    tally.spent('diffs', diffBytes)
    client.countFetched(diffBytes)
    if (answer.facts.length === 0) throw refusal(peer, 'it compares no placement group')
    return { ...answer, first }
  }

  #sum (groups: readonly number[], symbols: number) {
    return sumOfSketches(this.#context, this.#parts, groups, symbols)
  }

  /**
   * The peer has compared with the sketch in the question. A proven replica has only gained since.
   * Another one may have been dropped or damaged meanwhile.
   * @returns null where that may be so
   */
  async #fromFirstSymbol (
    groups: readonly number[],
    asked: Symbols,
    finding: Extract<Finding, { kind: 'same' | 'one' }>
  ): Promise<Omit<Comparison, 'facts' | 'left'> | null> {
    const { held, shards } = this.#parts
    const those = finding.kind === 'one' ? [finding.shard] : []
    const isItem = isItemOf(this.#context, groups)
    if (!those.every(shard => isItem(itemOf(shard, 'entries')))) return null
    const vectors = those.map(shard => encodeStateVector(shards.known(shard)))
    const isUnchanged = isBlank(differenceOf(asked, (await this.#sum(groups, 1)).symbols))
    const hasAll = isUnchanged || isBlank(asked) || groups.every(at => isProven(held.phase(at)))
    if (!hasAll) return null
    if (finding.kind === 'same' || !isUnchanged) return { shards: those, unlike: those }
    // The peer has seen the vector that it has guessed, and that is still the one here.
    const diff = { ...finding, known: vectors[0] as Uint8Array, floor: null, retired: [] }
    const diffs = { diffs: [diff], rest: [], gone: [], unproven: [], tooLarge: [] }
    return { shards: those, unlike: those, diffs }
  }

  /** @param groups those that the peer holds. @returns null where the symbols are too few */
  async #decode (
    peer: NodeLife,
    groups: readonly number[],
    finding: Exclude<Finding, { kind: 'same' | 'one' }>,
    theirs: Symbols
  ): Promise<UnlikeItems | null> {
    if (finding.kind === 'symbols') {
      const { topology, ports } = this.#context
      // The work of a pass grows with the symbols, and values are shorter than so many.
      if (countOf(theirs) > topology.shape.shards * ITEMS_PER_SHARD) {
        throw refusal(peer, 'it has more symbols than there are items')
      }
      const { symbols: ours } = await this.#sum(groups, countOf(theirs))
      const isItem = isItemOf(this.#context, groups)
      const wanted = await turnsOf(ports).runAhead(() => peel(differenceOf(theirs, ours), isItem))
      return wanted && { wanted, onlyHere: [] }
    }
    if (finding.groups.length !== groups.length) {
      throw refusal(peer, 'it leaves out a placement group')
    }
    const items: UnlikeItems[] = []
    await eachSketch(this.#context, this.#parts, groups, (sketch, _, place) => {
      items.push(
        shaped(answerOf(peer), () => itemsUnlike(sketch, finding.groups[place] as FilledItems))
      )
    })
    return { wanted: items.flatMap(of => of.wanted), onlyHere: items.flatMap(of => of.onlyHere) }
  }

  /** Merges the cursors among these items. @returns the shards whose diffs are to be fetched */
  async #withCursors (
    peer: NodeLife,
    items: readonly number[],
    facts: ReadonlyMap<number, GroupFacts>
  ): Promise<number[]> {
    const { topology } = this.#context
    const { held } = this.#parts
    const withCursors = shardsWith('cursors', items)
    await this.#cursors.fetchOf(peer, withCursors)
    // A proof needs the word that the peer still held the group: an answer with diffs has that.
    const witnesses = new Map(withCursors.map(shard => [topology.groupOf(shard), shard]))
    for (const group of facts.keys()) if (isProven(held.phase(group))) witnesses.delete(group)
    return [...new Set([...shardsWith('entries', items), ...witnesses.values()])]
      .sort((a, b) => topology.groupOf(a) - topology.groupOf(b) || a - b)
  }
}

function shardsWith (kind: ItemKind, items: readonly number[]): number[] {
  return items.filter(item => kindOfItem(item) === kind).map(shardOfItem)
}

function joined (
  peer: NodeLife,
  had: Symbols,
  { from, symbols }: Extract<Finding, { kind: 'symbols' }>
): Symbols {
  if (symbols.length === 0 || (from !== 0 && from !== countOf(had))) {
    throw refusal(peer, 'its symbols do not continue those received before')
  }
  const all = noSymbols(from + countOf(symbols))
  all.set(had.subarray(0, from * SUMS_PER_SYMBOL))
  all.set(symbols, from * SUMS_PER_SYMBOL)
  return all
}

function refusal (peer: NodeLife, why: string): EnvelopeError {
  return new EnvelopeError('shape', `${answerOf(peer)} cannot be used: ${why}`)
}

function answerOf (peer: NodeLife): string {
  return `the reply of ${peer.id}`
}
