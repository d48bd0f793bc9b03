/**
 * A takeover copies the live entries of ended incarnations into one new incarnation, the heir. The
 * ended ones own nothing then, and can be retired (SPEC E29, ADR 44).
 *
 * A copy has the version and the stamp of its original, so it stands to every other write as the
 * original did. Of the two the greater incarnation wins (SPEC E3), so an heir takes over from
 * smaller ids only. Few are left by that: of n random ids about ln n exceed all that follow them.
 *
 *   invariants   a copy changes no record where it is merged: its premise is the original, and of
 *                one that clears also the entries that have taken fields from it
 */
import { covers, type StateVector } from '../base/state-vector.js'
import { inherited } from '../fields/counter.js'
import { isOfCounter } from '../fields/lookup.js'
import { endBelow } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import { withPremise } from '../log/premise.js'
import { entriesIn } from '../log/run.js'
import { encodeUpdate } from '../log/update.js'
import { twinOf, type Entry } from '../record/entry.js'
import { entriesOf } from '../record/record.js'
import type { Shard } from '../shard.js'
import { cutBlock } from './block.js'

export interface TakeoverOptions {
  readonly drawIncarnation: () => number
  readonly limits: Limits
}

/**
 * The deltas of a takeover, each of about a block, with the number of its entries. There are none
 * for a shard of few incarnations. Each has to be merged in the turn in which it is made. The shard
 * may change between them, and the rest may be left out.
 * @param ended the incarnations that may be taken over, with their ends. A mistake costs copies
 * @throws LogError
 */
export function* takeOver (
  shard: Shard,
  ended: StateVector,
  options: TakeoverOptions
): Generator<{ readonly delta: Uint8Array, readonly entries: number }, void, undefined> {
  const smallest = smallestEnded(shard, ended, options.limits)
  // As many draws as lives: great ids get no denser than a second set of lives would make them.
  const heir = smallest.reduce(greatest => Math.max(greatest, options.drawIncarnation()), 0)
  const until = new Map(smallest.filter(([incarnation]) => incarnation < heir))
  if (until.size < 2 || isTaken(shard, heir)) return
  const from = new Map<number, number>()
  for (let clock = 0; !covers(from, until);) {
    const runs = cutBlock(shard.log, from, until, options.limits)
    for (const run of runs) from.set(run.incarnation, run.clock + run.length)
    const originals = entriesIn(runs).filter(entry => !wouldHideMore(entry))
    const { length } = originals
    if (length === 0) continue
    const run = { incarnation: heir, clock, length, entries: originals.map(copyOf) }
    const delta = withPremise({ premise: premiseOf(originals), update: encodeUpdate([run]) })
    clock += length
    yield { delta, entries: length }
  }
}

/** The largest are left alone: consumers are given each copy as a change. */
function smallestEnded (
  { log }: Shard,
  ended: StateVector,
  { maxEndedIncarnations }: Limits
): Array<[incarnation: number, end: number]> {
  const owning = [...ended].filter(([life, end]) => log.hasLive(life) && end === log.end(life))
  if (owning.length <= maxEndedIncarnations) return []
  return owning.map(life => ({ life, size: log.countLive(life[0]) }))
    .sort((a, b) => b.size - a.size).slice(maxEndedIncarnations >> 1).map(({ life }) => life)
}

function isTaken ({ incarnation, stateVector, floor }: Shard, id: number): boolean {
  return id === incarnation || stateVector.has(id) || endBelow(floor, id) > 0
}

/** The registers that an entry would hide, were it not for their later place. */
function sparedBy ({ clears, next }: Entry): Entry[] {
  return clears ? entriesOf(next ?? undefined).filter(({ hasClaims }) => !hasClaims) : []
}

/** Whether only the dots put it before another write: its copy could come behind that one. */
function wouldHideMore (entry: Entry): boolean {
  return sparedBy(entry).some(({ version, stamp }) => !entry.isOlderThan(version, stamp))
}

function premiseOf (originals: readonly Entry[]): Map<number, number> {
  const premise = new Map<number, number>()
  for (const { incarnation, clock } of originals.concat(originals.flatMap(sparedBy))) {
    premise.set(incarnation, Math.max(clock + 1, premise.get(incarnation) ?? 0))
  }
  return premise
}

function copyOf (original: Entry): Entry {
  const copy = twinOf(original)
  const { extra } = copy
  if (extra !== null) extra.claims = extra.claims.map(it => isOfCounter(it) ? inherited(it) : it)
  return copy
}
