/**
 * Reads the rows of commits out of a SQLite file. Places in them that are damaged are set aside and
 * taken out of the file: a number that rotted would pass for one that a shard has come to.
 */
import { isBytes } from '../../../engine/checks/plain.js'
import { ANY_SHARD } from '../../store.js'
import { countPlaces, wholePlaces, type CommitRow } from '../commits/commit-row.js'
import type { SqliteFile } from '../sqlite-file.js'
import { markDamaged, type Quarantining } from './quarantine.js'

const NOTHING = new Uint8Array(0)

/** @returns the first row behind this one, with how many places were damaged */
export function readCommit (
  { sql }: SqliteFile,
  after: number,
  aside: Quarantining
): CommitRow & { readonly damaged: number } | undefined {
  const row = sql.readCommit.get(after)
  if (row === undefined) return undefined
  // A bit may have made a text of the blob.
  const found = isBytes(row.places) ? row.places : Buffer.from(String(row.places))
  const data = isBytes(row.data) ? row.data : NOTHING
  const places = wholePlaces(found)
  const damaged = countPlaces(found) - countPlaces(places)
  if (damaged > 0) {
    aside(() => {
      markDamaged(sql, ANY_SHARD)
      sql.keepPlaces.run(found)
      sql.setPlaces.run(places, row.id)
    })
  }
  return { id: row.id, places, data, damaged }
}
