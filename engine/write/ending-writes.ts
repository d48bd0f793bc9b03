/**
 * Writes that a shard makes itself, to end fields: of entries that have expired, and of entries
 * that a dropped tombstone would have hidden. They are writes like any other, so every replica and
 * every consumer hears of the end.
 */
import { bufferInPieces } from './buffered-operations.js'
import { versionOf } from '../record/reading.js'
import { flush } from './flushing.js'
import { bufferWrite } from './write-buffer.js'
import { unsetting, type Write } from './write.js'
import { isEndedBy, nextExpiryIn } from '../fields/claims.js'
import { purgedDateOf, graveOf, isBuried, type Floor } from '../garbage/floor.js'
import { isMute, removesSequenced } from '../garbage/garbage.js'
import type { Entry, Extra } from '../record/entry.js'
import { claimsOf, fieldsClaimed } from '../record/record.js'
import type { ShardState } from '../shard-state.js'

/** A broken peer may send the last stamp that there is. */
function rightAfter (stamp: number): number {
  return Math.min(stamp + 1, Number.MAX_SAFE_INTEGER)
}

/**
 * Unsets fields that have expired, so that consumers hear of it; readers leave them out on time
 * without that. Every replica that does so makes the same write: right after the entry, and before
 * anything later, an event of equal time included: each event has two stamps (write-dispatcher.ts).
 * Only its expiry tells how old the tombstone is. A counter gets a claim that ends its increments.
 * @returns how many entries it unset, at most limits.maxExpiredPerSweep
 */
export function unsetExpired (state: ShardState): number {
  if (!state.hasExpiring) return 0
  flush(state)
  // All are made before the first is buffered: that may flush, and a flush changes entries.
  const now = state.now()
  const due = state.log.expired(now, state.limits.maxExpiredPerSweep)
  const unsets = due.filter(({ hasClaims }) => !hasClaims).map(unsetOf)
  const counters = [...Map.groupBy(due.filter(({ hasClaims }) => hasClaims), ({ key }) => key)]
    .map(([key, entries]) => {
      const expired = entries.flatMap(claimsOf).filter(claim => nextExpiryIn([claim]) <= now)
      return { key, fields: new Set(expired.map(({ field }) => field)) }
    })
  for (const unset of unsets) bufferWrite(state, unset)
  for (const { key, fields } of counters) {
    const head = state.index.get(key)
    if (head === undefined) continue
    const claims = Array.from(fields, field => ({ kind: 'expiry', field, epoch: now } as const))
    bufferInPieces(state, { key, version: versionOf(head), stamp: now }, claims, false)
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

/** Whether it makes a difference that a dropped tombstone would have hidden the entry. */
export function mayBeBuried (entry: Entry): boolean {
  return entry.live && (!isMute(entry) || removesSequenced(entry))
}

/**
 * Unsets those fields of an entry that have a grave in `floor`, as the dropped tombstones would
 * have done. The replica that sent the entry had not seen these tombstones, and other replicas may
 * still have it.
 * @param spared fields whose grave is that of another name
 */
export function buryAgain (
  state: ShardState,
  entry: Entry,
  floor: Floor,
  spared: ReadonlySet<string> = new Set()
): void {
  const { key, version, stamp } = entry
  const ended = entry.shape.names.filter(name => isBuried(floor, entry, name))
  const claimed = fieldsClaimed(entry).filter(field => {
    const grave = spared.has(field) ? -1 : graveOf(floor, key, field)
    return claimsOf(entry).some(claim => claim.field === field && isEndedBy(claim, grave))
  })
  for (const name of [...ended, ...claimed]) {
    const { version: grave, stamp: written } = purgedDateOf(floor, key, name)
    const row = unsetting([name])
    // Just above the entry: a value of the tombstone's version may have come after the tombstone.
    const date = claimed.includes(name)
      ? { version: grave, stamp: Math.min(grave, written) }
      : { version: Math.max(version, grave - 1), stamp: rightAfter(stamp) }
    bufferWrite(state, { key, ...date, row })
  }
}
