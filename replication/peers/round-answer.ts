/**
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
import { covers, decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { kindOfItem, shardOfItem, VALUE_BYTES,
  type GroupSketch } from '../../engine/sketch/group-sketch.js'
import { onlyItemOf } from '../../engine/sketch/peeling.js'
import { estimateDifferences } from '../../engine/sketch/probes.js'
import { differenceOf, isBlank, subtractMod, SUMS_PER_SYMBOL, SYMBOL_BYTES, valueOfItem,
  type Symbols } from '../../engine/sketch/symbols.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { Outbox } from '../deltas/outbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isInSync } from '../membership/phase-names.js'
import { earlierVectorOf } from '../sketch/earlier-vector.js'
import { filledItemsOf } from '../sketch/filled-items.js'
import type { FilledItems, RoundResult, GroupFacts, RoundAnswer,
  RoundRequest } from '../sketch/round-bytes.js'
import { eachSketch, isItemOf, SketchSum } from '../sketch/sketch-sum.js'
import { answerDiffs } from './diffs-answer.js'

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
export async function answerRound (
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
    const onSketch = (sketch: GroupSketch): void => void filled.push(filledItemsOf(sketch, !isEmpty))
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
    facts[place] = { sequence, isProven: isInSync(parts.held.phase(group)) }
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
