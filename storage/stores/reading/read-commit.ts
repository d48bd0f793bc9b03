/**
 * Reads commit rows. Damaged descriptors are quarantined and removed from their row, because a
 * corrupt sequence number would be mistaken for one that a shard has reached.
 */
import { isBytes } from '../../../engine/checks/plain.js'
import { ANY_SHARD } from '../../store.js'
import { countDescriptors, intactDescriptors, type CommitRow } from '../commits/commit-row.js'
import type { SqliteFile } from '../sqlite-file.js'
import { markDamaged, type Quarantining } from './quarantine.js'

const NOTHING = new Uint8Array(0)

/** @returns the first row after the id `after`, with its number of damaged descriptors */
export function readCommit (
  { sql }: SqliteFile,
  after: number,
  inQuarantine: Quarantining
): CommitRow & { readonly damaged: number } | undefined {
  const row = sql.readCommit.get(after)
  if (row === undefined) return undefined
  // A flipped bit may have turned the blob into a text.
  const found = isBytes(row.places) ? row.places : Buffer.from(String(row.places))
  const data = isBytes(row.data) ? row.data : NOTHING
  const places = intactDescriptors(found)
  const damaged = countDescriptors(found) - countDescriptors(places)
  if (damaged > 0) {
    inQuarantine(() => {
      markDamaged(sql, ANY_SHARD)
      sql.keepPlaces.run(found)
      sql.setPlaces.run(places, row.id)
    })
  }
  return { id: row.id, places, data, damaged }
}
