/**
 * Verify: finds the damage that a node would find in a store, and repairs nothing (SPEC S22).
 *
 * Dead blocks, dead deltas and the quarantine are not checked. No node needs them, and a damaged
 * delta that a node has quarantined stays in its row as a dead one.
 */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { messageOf } from '../../../engine/base/thrown.js'
import { describe, isBytes } from '../../../engine/checks/plain.js'
import type { Limits } from '../../../engine/limits.js'
import { COMMIT_COUNT, missingCommits, type SettingRow } from '../commit-count.js'
import { deltaAt, intactDescriptors } from '../commits/commit-row.js'
import { REBUILT } from '../reading/rebuild.js'
import { spareRosterIn } from '../spare-roster.js'
import { bytesOfLog } from '../sqlite-file.js'
import { SCHEMA } from '../sqlite-schema.js'
import { blobChecksum, blockChecksum, cursorChecksum, settingChecksum,
  type BlobRow } from '../stored-blobs.js'
import type { BeginStep } from './copy-files.js'
import { countingRows } from './counted-rows.js'
import { bytesOrNone, liveDescriptors, namedBlocks, readSnapshotSeqs,
  rowsOfQuery } from './stored-rows.js'
import { withAdvice, isDamageError, pragmaNumber, withUnchangedStore,
  type ToolFile } from './tool-file.js'

export interface StoreDamage {
  /** The number of findings; 0 for an intact store. */
  readonly damaged: number
  /** The first findings, as text. */
  readonly findings: readonly string[]
}

const CHECKS = {
  pages: checkPages,
  tables: checkTables,
  settings: checkSettings,
  log: checkLog,
  snapshots: checkSnapshots,
  tails: checkDeltaLogs,
  cursors: checkCursors
}

/** @throws StoreError if the store cannot be examined */
export function verifyStore (path: string, limits: Limits, begin?: BeginStep): StoreDamage {
  return withAdvice(
    `verify the store ${path}`,
    () =>
      orUnreadable(() =>
        withUnchangedStore(path, limits, file => findDamage(file, limits, begin), begin)
      )
  )
}

/** A file that is too damaged to be opened has one finding. */
export function orUnreadable (find: () => StoreDamage): StoreDamage {
  try {
    return find()
  } catch (error) {
    if (!isDamageError(error)) throw error
    return { damaged: 1, findings: [`file: ${messageOf(error)}`] }
  }
}

export function findDamage (
  file: ToolFile,
  { maxStoreReportItems }: Limits,
  begin?: BeginStep
): StoreDamage {
  const findings: string[] = []
  let damaged = 0
  for (const [name, check] of Object.entries(CHECKS)) {
    const note = (finding: string): void => {
      if (++damaged <= maxStoreReportItems) findings.push(`${name}: ${finding}`)
    }
    try {
      for (const finding of check(file, begin)) note(finding)
    } catch (error) {
      if (!isDamageError(error)) throw error
      note(messageOf(error))
    }
  }
  return { damaged, findings }
}

/** SQLite's check covers the order of the rows and the types of their columns, in every table. */
function* checkPages (file: ToolFile, begin?: BeginStep): Iterable<string> {
  begin?.('checking pages')
  const rest = statSync(file.path).size % pragmaNumber(file.db, 'page_size')
  if (rest !== 0 && bytesOfLog(file.path) === 0) {
    yield 'the file is truncated in the middle of a page'
  }
  for (const [lines] of rowsOfQuery<[string]>(file, 'PRAGMA integrity_check')) {
    yield* lines.split('\n').filter(line => line !== 'ok' && !line.startsWith('***'))
  }
}

/** No checksum covers the names and types of the columns. */
function* checkTables ({ db }: ToolFile): Iterable<string> {
  const bare = (sql: string): string => sql.replaceAll(/[\s"]/g, '')
  const made = db.prepare<[string], string>('SELECT sql FROM sqlite_schema WHERE name = ?').pluck()
  for (const name of ['meta', 'snapshots', 'blocks', 'commits', 'cursors', 'quarantine']) {
    const sql = made.get(name)
    if (typeof sql === 'string' && bare(SCHEMA).includes(bare(sql))) continue
    yield `${name} has an unexpected definition`
  }
}

function* checkSettings (file: ToolFile): Iterable<string> {
  const rows = rowsOfQuery<[string, string, number]>(file, 'SELECT name, value, checksum FROM meta')
  for (const [name, value, checksum] of rows) {
    if (checksum !== settingChecksum(name, value)) yield `${describe(name)} is damaged`
    // Blocks that lost their snapshot look dead until a node has moved them into the quarantine.
    else if (name === REBUILT) {
      yield 'the file was rebuilt after damage, and no node has loaded all of it since'
    }
  }
  const spare = `${file.path}-roster`
  if (existsSync(spare) && spareRosterIn(readFileSync(spare)) === '') {
    yield 'the -roster file (the list of known stores) is damaged'
  }
}

function* checkLog ({ db, path }: ToolFile): Iterable<string> {
  const setting = db.prepare<[string], SettingRow>(
    'SELECT value, checksum FROM meta WHERE name = ?'
  )
  const missing = missingCommits(path, setting.get(COMMIT_COUNT))
  if (missing === 0) return
  yield `${missing === 1 ? '1 commit is' : `${missing} commits are`} missing at the end`
}

function* checkSnapshots (file: ToolFile, begin?: BeginStep): Iterable<string> {
  const count = countingRows(file, 'blocks', 'checking blocks', begin)
  const block = file.db.prepare<[number], BlobRow>('SELECT data, checksum FROM blocks WHERE id = ?')
  for (const [shard, ids] of namedBlocks(file)) {
    if (ids === undefined) yield `the snapshot of shard ${shard} is damaged`
    for (const [index, id] of ids?.entries() ?? []) {
      count()
      const { data, checksum } = block.get(id) ?? {}
      if (isBytes(data) && checksum === blockChecksum(data, shard, id)) continue
      yield `block ${index} of shard ${shard} is ${data === undefined ? 'missing' : 'damaged'}`
    }
  }
}

/**
 * Copied deltas lie after later ones, so a delta log is checked only at the end: the numbers of its
 * n deltas must have the same maximum and sum as 1 to n.
 */
function* checkDeltaLogs (file: ToolFile, begin?: BeginStep): Iterable<string> {
  const countRow = countingRows(file, 'commits', 'checking commits', begin)
  const folded = readSnapshotSeqs(file)
  const deltaLogs = new Map<number, { count: number, last: number, sum: number }>()
  const rows = rowsOfQuery<[number, unknown, unknown]>(file, 'SELECT id, places, data FROM commits')
  for (const [id, places, data] of rows) {
    countRow()
    if (id < 0 || intactDescriptors(bytesOrNone(places)) !== places) yield `commit ${id} is damaged`
    for (const place of liveDescriptors(places, folded)) {
      const { shard, seq, checksum } = place
      if (checksum !== blobChecksum(deltaAt(bytesOrNone(data), place), shard, seq)) {
        yield `delta ${seq} of shard ${shard} is damaged`
      }
      const nth = seq - (folded.get(shard) ?? 0)
      const { count = 0, last = 0, sum = 0 } = deltaLogs.get(shard) ?? {}
      deltaLogs.set(shard, { count: count + 1, last: Math.max(last, nth), sum: sum + nth })
    }
  }
  for (const [shard, { count, last, sum }] of deltaLogs) {
    if (last === count && sum === count * (count + 1) / 2) continue
    yield `the log of shard ${shard} has a missing or duplicate delta`
  }
}

function* checkCursors (file: ToolFile, begin?: BeginStep): Iterable<string> {
  const count = countingRows(file, 'cursors', 'checking cursors', begin)
  const rows = rowsOfQuery<[number, string, unknown, number]>(
    file,
    'SELECT shard, consumer_group, data, checksum FROM cursors'
  )
  for (const [shard, consumerGroup, data, checksum] of rows) {
    count()
    if (checksum === cursorChecksum(bytesOrNone(data), shard, consumerGroup)) continue
    yield `the cursor of ${describe(consumerGroup)} in shard ${shard} is damaged`
  }
}
