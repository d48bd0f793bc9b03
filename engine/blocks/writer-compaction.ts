/**
 * Writer compaction copies the live entries of ended incarnations into one new incarnation, the
 * target. The ended ones then have no live entries, and can be retired (SPEC E29).
 *
 * A copy has the timestamps of its original, and names the original's dot (engine/record/entry.ts).
 * So it replaces the original, and compares with every other write as the original did.
 *
 * Merging a copy never changes a record. To ensure that, its causal dependency includes the
 * original and, if that clears fields, the entries that have won fields from it.
 */
import { packIntoBatches } from '../base/collections.js'
import type { StateVector } from '../base/state-vector.js'
import type { Limits } from '../limits.js'
import { encodeUpdate, withDependency } from '../log/update.js'
import { cloneEntry, Entry } from '../record/entry.js'
import { entriesConflictingWith, entriesOf, fieldsWithStates } from '../record/record.js'
import { NO_ROW } from '../row/row.js'
import type { Shape } from '../row/shape.js'
import type { Shard } from '../shard.js'
import { endBelow } from '../tombstones/horizon.js'
import { mostBytesOf } from './snapshot.js'

/**
 * The target is at least this many times as large as each incarnation that it takes, so an entry is
 * copied about log4 n times.
 */
const GROWTH = 4

export interface WriterCompactionOptions {
  readonly drawIncarnation: () => number
  readonly limits: Limits
}

/**
 * Yields the deltas of a writer compaction, each at most one block, with the number of its entries.
 * A shard with few incarnations yields none. Each delta must be merged at once, without yielding to
 * the event loop. The shard may change between deltas, and the caller may stop early.
 * @param ended the incarnations that may be compacted, with their ends. A wrong one only costs
 *   needless copies
 */
export function* compactWriters (
  shard: Shard,
  ended: StateVector,
  { drawIncarnation, limits }: WriterCompactionOptions
): Generator<{ readonly delta: Uint8Array, readonly entries: number }, void, undefined> {
  const incarnations = smallestEnded(shard, ended, limits)
  if (incarnations.size === 0) return
  const target = drawIncarnation()
  if (target === shard.incarnation || shard.log.end(target) + endBelow(shard.horizon, target) > 0) {
    return
  }
  for (let clock = 0;;) {
    const originals = nextOriginals(shard, incarnations, limits)
    const { length } = originals
    if (length === 0) return
    const run = { incarnation: target, clock, length, entries: originals.map(copyOf) }
    const delta = withDependency({
      dependency: dependencyOf(originals),
      update: encodeUpdate([run])
    })
    clock += length
    yield { delta, entries: length }
  }
}

/** By incarnation, the clocks that are yet to be copied. */
type UncopiedRanges = Map<number, { from: number, readonly end: number }>

/**
 * Picks the smallest incarnations, and no more than needed, because consumers receive each copy as
 * a change. This is the size-tiered compaction of LSM trees.
 */
function smallestEnded ({ log }: Shard, ended: StateVector, limits: Limits): UncopiedRanges {
  const owning = [...ended].filter(([incarnation, end]) =>
    log.hasLive(incarnation) && end === log.end(incarnation)
  )
  if (owning.length <= limits.maxEndedIncarnations) return new Map()
  const bySize = owning.map(([incarnation, end]) => ({
    incarnation,
    end,
    size: log.countLive(incarnation)
  }))
    .sort((a, b) => a.size - b.size)
  const enough = owning.length - (limits.maxEndedIncarnations >> 1)
  let [sum, taken] = [0, 2]
  for (const [at, { size }] of bySize.entries()) {
    sum += size
    if (taken < enough && size * GROWTH <= sum) taken = at + 1
  }
  return new Map(
    bySize.slice(0, taken).map(({ incarnation, end }) => [incarnation, { from: 0, end }])
  )
}

/**
 * Entries that the rewritten entries of one delta are compared with. A set element may have one
 * per incarnation.
 */
const MAX_COMPACTION_COMPARISONS = 4096

/** Takes from `incarnations` as many entries as a replica can merge in a short time slice. */
function nextOriginals (
  { log, index }: Shard,
  incarnations: UncopiedRanges,
  limits: Limits
): Entry[] {
  const originals: Entry[] = []
  const shapes = new Set<Shape>()
  let [bytes, comparisons, isFull] = [0, 0, false]
  for (const [incarnation, left] of incarnations) {
    log.eachLive(incarnation, left.from, entry => {
      if (entry.clock >= left.end) return false
      bytes += mostBytesOf(entry, shapes)
      comparisons += entriesConflictingWith(index, entry).length
      isFull = originals.length > 0 &&
        (bytes > limits.maxBlockBytes || comparisons > MAX_COMPACTION_COMPARISONS)
      if (isFull) left.from = entry.clock
      else originals.push(entry)
      return !isFull
    })
    if (isFull) break
    incarnations.delete(incarnation)
  }
  return originals
}

function dependencyOf (originals: readonly Entry[]): Map<number, number> {
  const dependency = new Map<number, number>()
  const later = originals.flatMap(entry => mayHaveLost(entry) ? entriesOf(entry) : [])
  for (const { incarnation, clock } of originals.concat(later.filter(it => !it.hasFieldStates))) {
    dependency.set(incarnation, Math.max(clock + 1, dependency.get(incarnation) ?? 0))
  }
  return dependency
}

/** Whether it may be a tombstone only because later entries have won its values. */
function mayHaveLost ({ clears, shape }: Entry): boolean {
  return clears || shape.set < shape.names.length
}

function copyOf (original: Entry): Entry {
  const { of, clock, copies } = original.lineage
  const copy = cloneEntry(original)
  copy.copied = { of, clock, copies: Math.min(copies + 1, Number.MAX_SAFE_INTEGER) }
  return copy
}

/*
 * Redelivery after a scrub: deltas that change no record, but make every consumer receive some
 * records again (SPEC R38). They hold copies of the entries, like those of a writer compaction. A
 * record without entries gets a delete of version 0, which hides nothing.
 */

/**
 * The deltas must be merged in order, without yielding to the event loop.
 * @param target a new incarnation. If it is already in use, no deltas are returned
 */
export function redeliveries (shard: Shard, keys: readonly string[], target: number): Uint8Array[] {
  const { log, index, horizon, limits } = shard
  if (target === shard.incarnation || log.end(target) + endBelow(horizon, target) > 0) return []
  const capacity = { maxBytes: limits.maxBlockBytes, maxItems: limits.maxPendingEntries }
  const all = keys.flatMap(key =>
    index.has(key) ? namingAll(index.get(key)) : [new Entry(key, 0, shard.now, NO_ROW, true)]
  )
  const isLogged = ({ incarnation }: Entry): boolean => incarnation !== 0
  let clock = 0
  return packIntoBatches(all, entry => mostBytesOf(entry, new Set()), capacity).map(({ items }) => {
    const entries = items.map(entry => isLogged(entry) ? copyOf(entry) : entry)
    const update = encodeUpdate([{ incarnation: target, clock, length: items.length, entries }])
    clock += items.length
    const dependency = dependencyOf(items.filter(isLogged))
    return dependency.size === 0 ? update : withDependency({ dependency, update })
  })
}

/**
 * Just enough entries to name each field, because every replica merges the copies and a set may be
 * huge.
 */
function namingAll (head: Entry | undefined): Entry[] {
  const named = new Set<string>()
  return entriesOf(head).filter(entry => {
    const { size } = named
    for (const field of fieldsWithStates(entry)) named.add(field)
    return !entry.hasFieldStates || named.size > size
  })
}
