/**
 * The peer's side of a round (SPEC R32): tells the asker which items differ, in the fewest bytes
 * that are likely to do. The peer keeps nothing of a round.
 *
 *   symbol 0 is the asker's        same
 *   it differs in one shard        the diff, where the asker's state vector can be guessed
 *   the asker has nothing          a filter
 *   a third of the items differ    their values
 *   else                           symbols, by the estimate of the probes
 *
 * An answer is about limits.maxItemsPerRequest differences at most, or one placement group. It
 * leaves the other groups to the next round.
 */
import { covers, decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { kindOfItem, shardOfItem, VALUE_BYTES,
  type GroupSketch } from '../../engine/sketch/group-sketch.js'
import { onlyItemOf } from '../../engine/sketch/peeling.js'
import { estimateOf } from '../../engine/sketch/probes.js'
import { differenceOf, isBlank, minus, SUMS_PER_SYMBOL, SYMBOL_BYTES, valueOfItem,
  type Symbols } from '../../engine/sketch/symbols.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { Outbox } from '../deltas/outbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isProven } from '../membership/phase-names.js'
import { earlierVectorOf } from '../sketch/earlier-vector.js'
import { filledItemsOf } from '../sketch/filled-items.js'
import type { FilledItems, Finding, GroupFacts, RoundAnswer,
  RoundQuestion } from '../sketch/round-bytes.js'
import { eachSketch, isItemOf, SketchSum } from '../sketch/sketch-sum.js'
import { answerDiffs } from './diffs-answer.js'

interface RoundParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly outbox: Pick<Outbox, 'sequence'>
}

/** 1.4 are needed, and the estimate may be too low. One round in fifty needs more. */
const SYMBOLS_PER_DIFFERENCE = 1.9
const SPARE_SYMBOLS = 10
/** Of the symbols that were too few. */
const GROWTH = 1.5

/** @throws StoreError */
export async function answerRound (
  context: CacheContext,
  parts: RoundParts,
  question: RoundQuestion
): Promise<RoundAnswer> {
  const { groups, probes, had } = question
  const all = new SketchSum(1)
  const facts = await factsOf(context, parts, groups, sketch => all.add(sketch))
  const difference = differenceOf(all.symbols, question.first)
  if (!question.wantsValues) {
    if (isBlank(difference)) return { facts, finding: { kind: 'same' } }
    const heldGroups = groups.filter((_, place) => facts[place] !== null)
    const one = await onlyDiff(context, parts, heldGroups, difference)
    if (one !== null) return { facts, finding: one }
  }

  const isEmpty = isBlank(question.first)
  const differing = isEmpty || question.wantsValues
    ? all.filled
    : probes === null
    ? groups.length
    : estimateOf(probes, all.probes, all.places)
  const told = Math.max(1, Math.min(differing, all.filled))
  const fitting = Math.floor(groups.length * context.limits.maxItemsPerRequest / told)
  const served = groups.slice(0, Math.max(1, fitting))
  const share = served.length / groups.length
  const count = Math.ceil(
    Math.max(differing * share * SYMBOLS_PER_DIFFERENCE + SPARE_SYMBOLS, (had?.count ?? 0) * GROWTH)
  )
  const valueBytes = (all.filled * VALUE_BYTES + all.places / 8) * share
  if (isEmpty || question.wantsValues || count * SYMBOL_BYTES >= valueBytes) {
    const filled: FilledItems[] = []
    const look = (sketch: GroupSketch): void => void filled.push(filledItemsOf(sketch, !isEmpty))
    return {
      facts: await factsOf(context, parts, served, look),
      finding: { kind: isEmpty ? 'filter' : 'values', groups: filled }
    }
  }
  const sum = new SketchSum(count)
  return {
    facts: await factsOf(context, parts, served, sketch => sum.add(sketch)),
    finding: newSymbols(sum.symbols, had)
  }
}

/** The facts of a group are of the moment of its sketch: that has all batches up to the last. */
async function factsOf (
  context: CacheContext,
  parts: RoundParts,
  groups: readonly number[],
  look: (sketch: GroupSketch) => void
): Promise<RoundAnswer['facts']> {
  const facts = groups.map((): GroupFacts | null => null)
  await eachSketch(context, parts, groups, (sketch, group, place) => {
    look(sketch)
    const sequence = parts.outbox.sequence(group)
    facts[place] = { sequence, isProven: isProven(parts.held.phase(group)) }
  })
  return facts
}

/** The asker's symbols still count where nothing has changed here since. */
function newSymbols (symbols: Symbols, had: RoundQuestion['had']): Finding {
  const from = had !== null && isBlank(differenceOf(had.first, symbols)) ? had.count : 0
  return { kind: 'symbols', from, symbols: symbols.subarray(from * SUMS_PER_SYMBOL) }
}

/** A guess that fits both halves of the value proves that no other item differs. */
async function onlyDiff (
  context: CacheContext,
  parts: RoundParts,
  groups: readonly number[],
  difference: Symbols
): Promise<Finding | null> {
  const item = onlyItemOf(difference, 0, isItemOf(context, groups))
  if (item === null || kindOfItem(item) !== 'entries') return null
  const shard = shardOfItem(item)
  const known = new Map(parts.shards.known(shard))
  if (known.size === 0) return null
  const [low, high] = valueOfItem(item, parts.shards.digest(shard))
  const theirs = [minus(low, difference[0] as number),
    minus(high, difference[1] as number)] as const
  const since = earlierVectorOf(item, theirs, known, context.limits)
  if (since === null) return null
  const limits = { ...context.limits, maxDiffReplyBytes: context.limits.minAnswerBytes }
  const asked = [[shard, encodeStateVector(since)]] as const
  const { diffs: [diff] } = await answerDiffs(context, parts, asked, limits)
  if (diff?.floor !== null || diff.retired.length > 0) return null
  // The read of a cold shard may have found damage. The facts of before vouch for all that it had.
  const isWhole = covers(decodeStateVector(diff.known, limits), known)
  return isWhole ? { kind: 'one', shard, update: diff.update } : null
}
