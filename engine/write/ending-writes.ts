/**
 * Writes that a shard makes itself, to unset fields that have expired or that a purged tombstone
 * would have hidden. They are ordinary writes, so every replica and consumer sees them.
 */
import { bufferInChunks } from './buffered-operations.js'
import { versionOf } from '../record/reading.js'
import { flush } from './flushing.js'
import { bufferWrite } from './write-buffer.js'
import { unsetting, type Write } from './write.js'
import { isEndedBy, nextExpiryIn } from '../fields/claims.js'
import { purgedTimestampOf, purgedVersionOf, isPurged, type Horizon } from '../garbage/floor.js'
import { isTombstone, removesSequenced } from '../garbage/garbage.js'
import type { Entry, Extra } from '../record/entry.js'
import { fieldStatesOf, fieldsWithStates } from '../record/record.js'
import type { ShardState } from '../shard-state.js'

/** The next write time. It is capped because a faulty peer may send the largest possible one. */
function rightAfter (stamp: number): number {
  return Math.min(stamp + 1, Number.MAX_SAFE_INTEGER)
}

/**
 * Unsets expired fields, so that consumers see the change. Reads omit them on time regardless.
 *
 * Every replica that does this makes the same write. It is ordered right after the entry and before
 * anything later, including an event of equal time, because each event reserves two write times
 * (write-dispatcher.ts). Only the expiry time shows how old the tombstone is. A counter instead
 * gets a field state that ends its increments.
 * @returns how many entries it unset, at most limits.maxExpiredPerSweep
 */
export function unsetExpired (state: ShardState): number {
  if (!state.hasExpiring) return 0
  flush(state)
  // Build all writes before buffering the first, because buffering may flush, and a flush changes
  // entries.
  const now = state.now()
  const due = state.log.expired(now, state.limits.maxExpiredPerSweep)
  const unsets = due.filter(({ hasFieldStates }) => !hasFieldStates).map(unsetOf)
  const counters = [...Map.groupBy(due.filter(({ hasFieldStates }) => hasFieldStates), ({ key }) => key)]
    .map(([key, entries]) => {
      const expired = entries.flatMap(fieldStatesOf).filter(fieldState => nextExpiryIn([fieldState]) <= now)
      return { key, fields: new Set(expired.map(({ field }) => field)) }
    })
  for (const unset of unsets) bufferWrite(state, unset)
  for (const { key, fields } of counters) {
    const head = state.index.get(key)
    if (head === undefined) continue
    const fieldStates = Array.from(fields, field => ({ kind: 'expiry', field, epoch: now } as const))
    bufferInChunks(state, { key, version: versionOf(head), stamp: now }, fieldStates, false)
    if (state.pending.needsFlush()) flush(state)
    state.onRecord?.(key)
  }
  return due.length
}

function unsetOf ({ key, version, stamp, shape, extra }: Entry): Write {
  const { expires, late, written } = extra as Extra
  const unset = { key, version, stamp: rightAfter(stamp), row: unsetting(shape.names), expires }
  return { ...unset, ...late > 0 && { late }, ...written !== undefined && { written } }
}

/** Whether the entry would need an unset if a purged tombstone turns out to cover it. */
export function mayNeedUnset (entry: Entry): boolean {
  return entry.live && (!isTombstone(entry) || removesSequenced(entry))
}

/**
 * Unsets the fields of an entry that have a compacted tombstone in `horizon`, as the purged
 * tombstones would have done. The sender of the entry had not seen these tombstones, and other
 * replicas may still have the entry.
 * @param spared fields whose compacted tombstone really belongs to another name
 */
export function reapplyPurged (
  state: ShardState,
  entry: Entry,
  horizon: Horizon,
  spared: ReadonlySet<string> = new Set()
): void {
  const { key, version, stamp } = entry
  const ended = entry.shape.names.filter(name => isPurged(horizon, entry, name))
  const withStates = fieldsWithStates(entry).filter(field => {
    const purgedVersion = spared.has(field) ? -1 : purgedVersionOf(horizon, key, field)
    return fieldStatesOf(entry).some(fieldState => fieldState.field === field && isEndedBy(fieldState, purgedVersion))
  })
  for (const name of [...ended, ...withStates]) {
    const { version: purgedVersion, stamp: written } = purgedTimestampOf(horizon, key, name)
    const row = unsetting([name])
    // Unset just above the entry, because a value with the tombstone's version may have been
    // written after the tombstone.
    const date = withStates.includes(name)
      ? { version: purgedVersion, stamp: Math.min(purgedVersion, written) }
      : { version: Math.max(version, purgedVersion - 1), stamp: rightAfter(stamp) }
    bufferWrite(state, { key, ...date, row })
  }
}
