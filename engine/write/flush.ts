/**
 * The flush: assigns dots to the pending entries, appends them to the log, and emits them as
 * deltas.
 *
 * The new entries of one record are never split across deltas. An entry holds only the fields that
 * later entries have left it, so a replacement by itself would look like a delete.
 */
import { groupedBy } from '../base/collections.js'
import { AS_OBJECT } from '../log/log.js'
import type { Entry } from '../record/entry.js'
import { sortRecord } from '../record/record.js'
import { type Run, encodeUpdate } from '../log/update.js'
import type { ShardState, Pending } from '../shard-state.js'

/** Logs what is buffered and emits it as deltas of at most limits.maxDeltaBytes. */
export function flush (state: ShardState): void {
  const { shard, incarnation, log, table, pending, onDelta } = state
  if (pending.size === 0) return
  const { entries: waiting, losers } = pending.waiting
  const [clock, entries]: [number, Entry[]] = [state.end(incarnation), []]
  pending.clear()
  for (const item of byRecord(waiting)) {
    const from = entries.length
    if (typeof item === 'number') {
      table.assignDots(item, incarnation, clock + from, entries)
      for (let i = from; i < entries.length; i++) log.push(entries[i] as Entry, item)
    } else {
      item.setDot(incarnation, clock + from)
      entries.push(item)
      log.push(item, AS_OBJECT)
    }
  }
  if (entries.length === 0) return
  const run: Run = { incarnation, clock, length: entries.length, entries }
  log.append([...state.retiredPart(incarnation), run])
  // Without a dot an entry loses every tie. With its dot it may win one, so restore the order.
  for (const entry of entries) {
    if (entry.next !== null && entry.isLaterThan(entry.next)) sortRecord(state.index, entry.key)
  }
  state.moved()
  const deltas = deltasOf(run, state.limits.maxDeltaBytes)
  // Apply each loser under its dot, as every other replica will. Among a write and its retries, the
  // greatest dot wins.
  for (const loser of losers) {
    loser.live = true
    state.admit(loser)
    state.onRecord?.(loser.key)
  }
  // Only now do the log and the index agree again.
  for (const delta of deltas) onDelta(shard, delta)
  state.settle()
}

/** Groups the entries by record, keeping their order otherwise. */
function byRecord (entries: readonly Pending[]): readonly Pending[] {
  if (!entries.some(isBeforeUnlogged)) return entries
  return [...groupedBy(entries, it => typeof it === 'number' ? it : it.key).values()].flat()
}

/**
 * Whether a later entry of the same record has no dot yet either, so that both belong to this
 * flush.
 */
function isBeforeUnlogged (entry: Pending): boolean {
  if (typeof entry === 'number') return false // The parts of a packed record are logged together.
  for (let { next } = entry; next !== null; next = next.next) {
    if (next.incarnation === 0) return true
  }
  return false
}

/** Encodes a run as deltas of at most `maxBytes`. Only a single larger record can exceed that. */
export function deltasOf (run: Run, maxBytes: number): Uint8Array[] {
  const delta = encodeUpdate([run])
  if (delta.length <= maxBytes || run.entries === null) return [delta]
  const half = middleOf(run.entries)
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

/**
 * The boundary between two records that is nearest to the middle, or 0 if there is only one record.
 */
function middleOf (entries: readonly Entry[]): number {
  const middle = entries.length >>> 1
  const isCut = (at: number): boolean =>
    at > 0 && at < entries.length && entries[at - 1]?.key !== entries[at]?.key
  for (let off = 0; off <= middle; off++) {
    if (isCut(middle - off)) return middle - off
    if (isCut(middle + off)) return middle + off
  }
  return 0
}
