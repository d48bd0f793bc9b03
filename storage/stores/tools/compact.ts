/**
 * Compact: returns the dead rows and free pages of a closed store to the file system (SPEC S22).
 *
 *   verify --> delete dead blocks --> remove dead deltas from their rows --> VACUUM
 *
 * Each step consists of transactions in the file itself, and none changes what a node reads. So a
 * kill or a full disk may safely end the work at any point. Writing and renaming a new file would
 * need less space, but a node that waits for the lock meanwhile would get that of the old file.
 */
import { statSync } from 'node:fs'
import type { Limits } from '../../../engine/limits.js'
import { splitIds } from '../blocks/block-lists.js'
import { countDescriptors, deltaAt, encodeCommit, type CommitRow } from '../commits/commit-row.js'
import { tightenModes } from '../files/modes.js'
import { removeTrail } from '../files/page-trail.js'
import { bytesOfLog } from '../sqlite-file.js'
import type { BeginStep } from './copy-files.js'
import { countingRows } from './counted-rows.js'
import { liveDescriptors, readSnapshotSeqs } from './stored-rows.js'
import { withAdvice, withLockedStore, type ToolFile } from './tool-file.js'
import { findDamage, orUnreadable, type StoreDamage } from './verify.js'

/** A damaged store keeps all its rows. The sizes include the file and its log. */
export interface CompactedStore extends StoreDamage {
  readonly bytesBefore: number
  readonly bytesAfter: number
}

/** @throws StoreError while its node runs, or for lack of space. No live row has changed then */
export function compactStore (path: string, limits: Limits, begin?: BeginStep): CompactedStore {
  const bytes = (): number =>
    (statSync(path, { throwIfNoEntry: false })?.size ?? 0) + bytesOfLog(path)
  return withAdvice(`compact the store ${path}`, () => {
    const bytesBefore = bytes()
    const damage = orUnreadable(() =>
      withLockedStore(path, file => compactIfSound(file, limits, begin))
    )
    return { ...damage, bytesBefore, bytesAfter: bytes() }
  })
}

function compactIfSound (file: ToolFile, limits: Limits, begin?: BeginStep): StoreDamage {
  const { db, path } = file
  const damage = findDamage(file, limits, begin)
  if (damage.damaged > 0) return damage
  removeTrail(path)
  tightenModes(path)
  db.pragma('synchronous = NORMAL') // each checkpoint still does its fsyncs
  db.pragma('temp_store = FILE')
  begin?.('removing unused blocks')
  dropDeadBlocks(file)
  dropDeadDeltas(file, countingRows(file, 'commits', 'removing obsolete writes', begin))
  begin?.('rewriting the file')
  db.pragma('wal_checkpoint(TRUNCATE)')
  db.exec('VACUUM')
  db.pragma('wal_checkpoint(TRUNCATE)')
  return damage
}

/** If the list of live blocks is long, SQLite keeps it in a temporary file. */
function dropDeadBlocks ({ db }: ToolFile): void {
  db.function(
    'block_ids',
    { deterministic: true },
    (snapshot: Uint8Array) => JSON.stringify(splitIds(snapshot).ids)
  )
  db.exec(`
    DELETE FROM blocks WHERE id NOT IN (
      SELECT value FROM snapshots, JSON_EACH(IIF(data IS NULL, '[]', block_ids(data)))
    )`)
}

/** A live delta keeps its sequence number, its checksum and the id of its row. */
function dropDeadDeltas (file: ToolFile, count: () => void): void {
  const { db } = file
  const folded = readSnapshotSeqs(file)
  const next = db.prepare<[number], CommitRow>(
    'SELECT id, places, data FROM commits WHERE id > ? ORDER BY id LIMIT 1'
  )
  const drop = db.prepare('DELETE FROM commits WHERE id = ?')
  const replace = db.prepare('UPDATE commits SET places = ?, data = ? WHERE id = ?')
  for (let row = next.get(-1); row !== undefined; row = next.get(row.id)) {
    count()
    const { id, places, data } = row
    const live = liveDescriptors(places, folded)
    if (live.length === 0) drop.run(id)
    else if (live.length < countDescriptors(places)) {
      const rest = encodeCommit(live.map(place => ({ ...place, data: deltaAt(data, place) })))
      replace.run(rest.places, rest.data, id)
    }
  }
}
