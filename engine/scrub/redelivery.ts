/**
 * Deltas that change no record, and give some records to every consumer again (SPEC R38). They
 * have copies of the entries, as a takeover makes them (blocks/takeover.ts). A record without
 * entries gets a delete of version 0, which hides nothing.
 */
import { mostBytesOf } from '../blocks/block.js'
import { copyOf, premiseOf } from '../blocks/takeover.js'
import { packed } from '../base/pieces.js'
import { endBelow } from '../garbage/floor.js'
import { withPremise } from '../log/premise.js'
import { encodeUpdate } from '../log/update.js'
import { Entry } from '../record/entry.js'
import { entriesOf, fieldsClaimed } from '../record/record.js'
import { NO_ROW } from '../row/row.js'
import type { Shard } from '../shard.js'

/**
 * They have to be merged in their order, and in this turn.
 * @param heir a new incarnation. There are no deltas where it was drawn before
 */
export function redeliveries (found: Shard, keys: readonly string[], heir: number): Uint8Array[] {
  const { log, index, floor, limits } = found
  if (heir === found.incarnation || log.end(heir) + endBelow(floor, heir) > 0) return []
  const room = { maxBytes: limits.maxBlockBytes, maxItems: limits.maxPendingEntries }
  const all = keys.flatMap(key =>
    index.has(key) ? namingAll(index.get(key)) : [new Entry(key, 0, found.now, NO_ROW, true)]
  )
  const isLogged = ({ incarnation }: Entry): boolean => incarnation !== 0
  let clock = 0
  return packed(all, entry => mostBytesOf(entry, new Set()), room).map(({ items }) => {
    const entries = items.map(entry => isLogged(entry) ? copyOf(entry) : entry)
    const update = encodeUpdate([{ incarnation: heir, clock, length: items.length, entries }])
    clock += items.length
    const premise = premiseOf(items.filter(isLogged))
    return premise.size === 0 ? update : withPremise({ premise, update })
  })
}

/** Enough entries to name each field. Every replica merges the copies, and a set may be huge. */
function namingAll (head: Entry | undefined): Entry[] {
  const named = new Set<string>()
  return entriesOf(head).filter(entry => {
    const { size } = named
    for (const field of fieldsClaimed(entry)) named.add(field)
    return !entry.hasClaims || named.size > size
  })
}
