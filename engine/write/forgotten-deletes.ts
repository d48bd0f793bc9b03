/**
 * Events that may be older than a delete of which only the sketch is left (SPEC E28). The shard
 * cannot tell whether such an event would count. So it refuses the event, unless the caller has
 * said that no such delete is to be expected.
 *
 * Two kinds of events are in doubt. One sets a field that has no value: it could bring back what
 * was deleted. The other resets a sequenced field that may have begun later.
 *
 *   invariants   a refused write has changed nothing
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { groupedBy } from '../base/grouped.js'
import { piecesOf } from '../base/pieces.js'
import { EventTooOldError } from '../errors.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { graveOf, lastDropped } from '../garbage/floor.js'
import type { Entry } from '../record/entry.js'
import { claimsOf, entriesTouchedBy, plainEntriesOf } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { eventTimeOf, mayRevive } from './late-writes.js'
import { latestReset } from './operations.js'
import { isClearing, unsetting, type Write } from './write.js'

/**
 * @returns the unsets that give the write its whole effect: they are to be taken before it
 * @throws EventTooOldError
 */
export function pastForgotten (state: ShardState, write: Write): Write[] {
  const { index, floor, limits } = state
  if (floor.sketch.cells.length === 0 || write.version > floor.forgotten) return []
  const { key, version, stamp } = write
  const head = index.get(key)
  const spared = sparedClaims(state, head, write)
  if (write.takesForgotten !== true) {
    const field = mayRevive(head, write, floor) ?? spared[0]?.field
    if (field !== undefined) throw new EventTooOldError(key, field, version / VERSION_UNITS_PER_MS)
  }
  // The stamp before its own is reserved for an event (node/cache/write-dispatcher.ts).
  const dated = { key, stamp: Math.max(0, stamp - 1), late: Math.max(1, version) }
  return [...groupedBy(spared, ({ epoch }) => epoch)].flatMap(([epoch, alike]) =>
    piecesOf(alike.map(({ field }) => field), limits.maxFieldsPerWrite).map(names => (
      { ...dated, version: epoch + 1, row: unsetting(names) }
    ))
  )
}

/** The fields with claims that the write would leave only for a reset which may not have been. */
function sparedClaims (
  { floor }: ShardState,
  head: Entry | undefined,
  write: Write
): Array<{ readonly field: string, readonly epoch: number }> {
  const { key, version, row: { shape } } = write
  const clears = isClearing(write)
  const fields = new Set<string>()
  for (const entry of entriesTouchedBy(head, shape, clears)) {
    for (const claim of claimsOf(entry)) {
      if ((clears || shape.has(claim.field)) && isUndated(claim)) {
        fields.add(claim.field)
      }
    }
  }
  return [...fields]
    .filter(field => version > Math.max(graveOf(floor, key, field), knownReset(head, field)))
    .map(field => ({
      field,
      epoch: latestReset(head, field, lastDropped(floor, key, field)).epoch
    }))
    .filter(({ epoch }) => version <= epoch)
}

function isUndated (claim: Claim): boolean {
  return !kindOf(claim).isDated && !kindOf(claim).isMute(claim)
}

/** The event time of the latest reset of the field that the record still has; -1 for none. */
function knownReset (head: Entry | undefined, field: string): number {
  let latest = -1
  for (const entry of plainEntriesOf(head, [field])) {
    if (entry.clears || entry.shape.has(field)) latest = Math.max(latest, eventTimeOf(entry))
  }
  return latest
}
