/**
 * A takeover copies the live entries of ended incarnations into one new incarnation, the heir. The
 * ended ones own nothing then, and can be retired (SPEC E29).
 *
 * A copy has the dates of its original, and names its dot (record/entry.ts). So it takes the place
 * of the original, and stands to every other write as that did.
 *
 *   invariants   a copy changes no record where it is merged: its premise is the original, and of
 *                one that clears also the entries that have taken fields from it
 */
import type { StateVector } from '../base/state-vector.js'
import { endBelow } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import { withPremise } from '../log/premise.js'
import { encodeUpdate } from '../log/update.js'
import { twinOf, type Entry } from '../record/entry.js'
import { entriesMeeting, entriesOf } from '../record/record.js'
import type { Shape } from '../row/shape.js'
import type { Shard } from '../shard.js'
import { mostBytesOf } from './block.js'

/** An heir is so many times each life that it takes: an entry is copied about log4 n times. */
const GROWTH = 4

export interface TakeoverOptions {
  readonly drawIncarnation: () => number
  readonly limits: Limits
}

/**
 * The deltas of a takeover, each of a block at most, with the number of its entries. There are none
 * for a shard of few incarnations. Each has to be merged in the turn in which it is made. The shard
 * may change between them, and the rest may be left out.
 * @param ended the incarnations that may be taken over, with their ends. A mistake costs copies
 */
export function* takeOver (
  shard: Shard,
  ended: StateVector,
  { drawIncarnation, limits }: TakeoverOptions
): Generator<{ readonly delta: Uint8Array, readonly entries: number }, void, undefined> {
  const lives = smallestEnded(shard, ended, limits)
  if (lives.size === 0) return
  const heir = drawIncarnation()
  if (heir === shard.incarnation || shard.log.end(heir) + endBelow(shard.floor, heir) > 0) return
  for (let clock = 0;;) {
    const originals = nextOriginals(shard, lives, limits)
    const { length } = originals
    if (length === 0) return
    const run = { incarnation: heir, clock, length, entries: originals.map(copyOf) }
    const delta = withPremise({ premise: premiseOf(originals), update: encodeUpdate([run]) })
    clock += length
    yield { delta, entries: length }
  }
}

/** By incarnation, the clocks that are yet to be copied. */
type Left = Map<number, { from: number, readonly end: number }>

/**
 * The smallest first, and no more than needed: consumers are given each copy as a change. This is
 * the size-tiered compaction of log-structured merge trees.
 */
function smallestEnded ({ log }: Shard, ended: StateVector, limits: Limits): Left {
  const owning = [...ended].filter(([life, end]) => log.hasLive(life) && end === log.end(life))
  if (owning.length <= limits.maxEndedIncarnations) return new Map()
  const bySize = owning.map(([life, end]) => ({ life, end, size: log.countLive(life) }))
    .sort((a, b) => a.size - b.size)
  const enough = owning.length - (limits.maxEndedIncarnations >> 1)
  let [sum, taken] = [0, 2]
  for (const [at, { size }] of bySize.entries()) {
    sum += size
    if (taken < enough && size * GROWTH <= sum) taken = at + 1
  }
  return new Map(bySize.slice(0, taken).map(({ life, end }) => [life, { from: 0, end }]))
}

/** Takes as many out of `lives` as a replica merges in a short turn. */
function nextOriginals ({ log, index }: Shard, lives: Left, limits: Limits): Entry[] {
  const originals: Entry[] = []
  const shapes = new Set<Shape>()
  let [bytes, meetings, isFull] = [0, 0, false]
  for (const [life, left] of lives) {
    log.eachLive(life, left.from, entry => {
      if (entry.clock >= left.end) return false
      bytes += mostBytesOf(entry, shapes)
      meetings += entriesMeeting(index, entry).length
      isFull = originals.length > 0 &&
        (bytes > limits.maxBlockBytes || meetings > limits.maxTakeoverMeetings)
      if (isFull) left.from = entry.clock
      else originals.push(entry)
      return !isFull
    })
    if (isFull) break
    lives.delete(life)
  }
  return originals
}

export function premiseOf (originals: readonly Entry[]): Map<number, number> {
  const premise = new Map<number, number>()
  const later = originals.flatMap(entry => mayHaveLost(entry) ? entriesOf(entry) : [])
  for (const { incarnation, clock } of originals.concat(later.filter(it => !it.hasClaims))) {
    premise.set(incarnation, Math.max(clock + 1, premise.get(incarnation) ?? 0))
  }
  return premise
}

/** Whether it may be a tombstone only because later entries have won its values. */
function mayHaveLost ({ clears, shape }: Entry): boolean {
  return clears || shape.set < shape.names.length
}

export function copyOf (original: Entry): Entry {
  const { of, clock, copies } = original.lineage
  const copy = twinOf(original)
  copy.copied = { of, clock, copies: Math.min(copies + 1, Number.MAX_SAFE_INTEGER) }
  return copy
}
