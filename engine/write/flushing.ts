/**
 * How buffered writes come into the log and leave as deltas.
 *
 * The append comes first and everything else after it. If the log does not take the entries, they
 * have no dots, no delta was emitted, and they wait in the buffer as if nothing had happened.
 *
 *   invariants   no delta has a part of a record's new entries only: an entry holds what later ones
 *                have left it, so that a replacement alone would pass for a delete
 */
import { groupedBy } from '../base/grouped.js'
import { LogError } from '../errors.js'
import type { Entry } from '../record/entry.js'
import { sort } from '../record/record.js'
import type { Run } from '../log/run.js'
import type { ShardState } from '../shard-state.js'
import { encodeUpdate } from '../log/update.js'

/**
 * Logs what is buffered and emits it as deltas of at most limits.maxDeltaBytes.
 * @throws LogError: nothing was emitted, and the entries wait for the next flush
 */
export function flush (state: ShardState): void {
  const { shard, incarnation, log, pending, onDelta } = state
  if (pending.size === 0) return
  const { entries: waiting, losers } = pending.waiting
  const entries = byRecord(waiting)
  const clock = state.end(incarnation)
  const run: Run = { incarnation, clock, length: entries.length, entries }
  if (entries.length > 0) log.append([...state.retiredPart(incarnation), run])
  pending.clear()
  if (entries.length === 0) return
  entries.forEach((entry, i) => {
    entry.setDot(incarnation, clock + i)
  })
  // Without a dot an entry loses every tie; with its dot it may win one.
  for (const entry of entries) {
    if (entry.next !== null && entry.isLaterThan(entry.next)) sort(state.index, entry.key)
  }
  state.moved()
  const deltas = deltasOf(run, state.limits.maxDeltaBytes)
  // A loser is admitted under its dot, as on every other replica: of a write and its retries the
  // one with the greatest dot wins.
  for (const loser of losers) {
    loser.live = true
    state.admit(loser)
    state.onRecord?.(loser.key)
  }
  for (const delta of deltas) onDelta(shard, delta) // log and index agree again by now
  state.settle()
}

/** @returns false when the log of the shard failed, which is tried again with the next flush */
export function unlessLogFails (run: () => void): boolean {
  try {
    run()
    return true
  } catch (error) {
    if (error instanceof LogError) return false
    throw error
  }
}

/** The entries of each record beside each other, in the order in which they were. */
function byRecord (entries: readonly Entry[]): readonly Entry[] {
  if (!entries.some(isBeforeUnlogged)) return entries
  return [...groupedBy(entries, ({ key }) => key).values()].flat()
}

/** Whether a later entry of its record's list has no dot yet either: both are of this flush. */
function isBeforeUnlogged (entry: Entry): boolean {
  for (let { next } = entry; next !== null; next = next.next) {
    if (next.incarnation === 0) return true
  }
  return false
}

/** A run as deltas of at most so many bytes, but for a record that takes more by itself. */
function deltasOf (run: Run, maxBytes: number): Uint8Array[] {
  const delta = encodeUpdate([run])
  if (delta.length <= maxBytes || run.entries === null) return [delta]
  const half = cutOf(run.entries)
  if (half === 0) return [delta]
  return [
    ...deltasOf({ ...run, length: half, entries: run.entries.slice(0, half) }, maxBytes),
    ...deltasOf({
      ...run,
      clock: run.clock + half,
      length: run.length - half,
      entries: run.entries.slice(half)
    }, maxBytes)
  ]
}

/** The place between two records that is nearest to the middle; 0 where there is one record. */
function cutOf (entries: readonly Entry[]): number {
  const middle = entries.length >>> 1
  const isCut = (at: number): boolean =>
    at > 0 && at < entries.length && entries[at - 1]?.key !== entries[at]?.key
  for (let off = 0; off <= middle; off++) {
    if (isCut(middle - off)) return middle - off
    if (isCut(middle + off)) return middle + off
  }
  return 0
}
