/**
 * Redelivery after a scrub: deltas that change no record, but make every consumer receive some
 * records again (SPEC R38). They hold copies of the entries, like those of a writer compaction. A
 * record without entries gets a delete of version 0, which hides nothing.
 */
import { mostBytesOf } from '../blocks/block.js'
import { copyOf, dependencyOf } from '../blocks/takeover.js'
import { packIntoBatches } from '../base/pieces.js'
import { endBelow } from '../garbage/floor.js'
import { withDependency } from '../log/premise.js'
import { encodeUpdate } from '../log/update.js'
import { Entry } from '../record/entry.js'
import { entriesOf, fieldsWithStates } from '../record/record.js'
import { NO_ROW } from '../row/row.js'
import type { Shard } from '../shard.js'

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
