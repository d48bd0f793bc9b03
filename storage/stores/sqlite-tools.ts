/**
 * The `millpond store` commands: verify, inspect, compact and backup. Unlike a node, they never
 * create, repair or migrate a store, and they leave unknown tables alone. So they open files
 * themselves, and have their own statements.
 */
import { accessSync, chmodSync, closeSync, constants, existsSync, fdatasyncSync, mkdtempSync,
  openSync, readdirSync, readFileSync, readSync, renameSync, rmSync, statSync, truncateSync,
  writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join, relative, resolve } from 'node:path'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { describe, isBytes } from '../../engine/checks/arguments.js'
import { StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { BACKUP } from '../store.js'
import { blobChecksum, blockChecksum, cursorChecksum, settingChecksum, snapshotChecksum,
  snapshotRowChecksum, type BlobRow } from './checksums.js'
import { makePrivateFolder, PageTrail, privateFile, readLogFrames, readLogHead, removeTrail,
  STORE_FOLDER_MODE, syncFile, syncFolder, tightenModes, type LogHead } from './files.js'
import { NO_SNAPSHOT, splitIds } from './sqlite-contents.js'
import { countDescriptors, deltaAt, descriptorsIn, encodeCommit, forEachDescriptor,
  intactDescriptors, type CommitRow, type DeltaDescriptor } from './sqlite-deltas.js'
import { assertNoLink, bytesOfLog, connectTo, MIGRATE_FIRST, spareRosterIn,
  type SqliteFile } from './sqlite-file.js'
import { REBUILT } from './sqlite-recovery.js'
import { APPLICATION_ID, SCHEMA, SCHEMA_VERSION } from './sqlite-schema.js'
import { COMMIT_COUNT, missingCommits, type SettingRow } from './sqlite-store.js'

/*
 * Copies the files of a store while its node may write them. The copy looks as if the node had been
 * killed at one moment. Never call this in the process of that node.
 *
 *   all pages --> the log --> still the same lap? --yes--> done
 *                    ^               | no
 *                    +--- the pages of the laps that have ended, from the page trail
 *
 * Within one lap of its log, SQLite changes only those database pages that are committed in the
 * log. So a page that was copied too early, or torn, is in the log that was copied after it.
 */

/**
 * Begins a step of a `store` command, and ends the previous one.
 * @param total undefined if it is unknown, as for a single SQL statement
 * @returns a function that takes the number of items done so far
 */
export type BeginStep = (step: string, total?: number) => (done: number) => void

type FileRange = [from: number, end: number]

interface FileState {
  readonly head: LogHead | undefined
  /** Stays the same for as long as the log has all changes of the database. */
  readonly mark: string
}

/**
 * @param onPages called in each pass, between the pages and the log. Tests write to the store there
 * @param begin called for each pass over all pages
 * @throws StoreError if no pass succeeded; errors of the file system
 */
export function copyStoreFiles (
  from: string,
  to: string,
  limits: Limits,
  onPages = (): void => {},
  begin?: BeginStep
): void {
  const copyBeside = (ending: string, bytes: number): void => {
    rmSync(to + ending, { force: true })
    try {
      copyRanges(from + ending, to + ending, [[0, bytes]], limits)
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error
    }
  }
  copyBeside('-count', Infinity) // first, so that the copy has every commit that it counts
  const trail = existsSync(`${from}-wal`) ? new PageTrail(from) : undefined
  try {
    let began = fileStateOf(from)
    let changed: FileRange[] | undefined
    for (let passes = 0, whole = 0; passes < limits.maxCopyPasses; passes++) {
      if (changed === undefined && ++whole > limits.maxWholeCopies) break
      const { size } = statSync(from)
      const report = changed === undefined ? begin?.('copying bytes', size) : undefined
      copyRanges(from, to, changed ?? [[0, size]], limits, report)
      truncateSync(to, size)
      onPages()
      copyBeside('-wal', readLogFrames(from)?.bytes ?? 0)
      const ended = fileStateOf(from)
      if (ended.mark === began.mark) return copyBeside('-roster', Infinity)
      changed = trail && changesBetween(began.head, ended.head, trail)
      began = ended
    }
  } finally {
    trail?.end()
  }
  throw new StoreError(
    `cannot copy the store ${from}: its node changes it faster than it can be copied. Run ` +
      'only one store command at a time, as the same user and with the same release as the ' +
      'node. Otherwise copy to a faster disk, or stop the node',
    undefined,
    { changed: 'no' }
  )
}

function fileStateOf (path: string): FileState {
  const head = readLogHead(path)
  const { ino, size, ctimeNs } = statSync(path, { bigint: true })
  return { head, mark: `${ino} ${head?.salts ?? `${size} ${ctimeNs}`}` }
}

function changesBetween (
  began: LogHead | undefined,
  ended: LogHead | undefined,
  trail: PageTrail
): FileRange[] | undefined {
  if (began === undefined || ended === undefined || began.lap === ended.lap) return undefined
  const pages = trail.take(began.lap, ended.lap)
  if (pages === undefined) return undefined
  const ranges: FileRange[] = []
  for (const page of Uint32Array.from(pages).sort()) {
    const [last, end] = [ranges.at(-1), page * began.pageBytes]
    if (last?.[1] === end - began.pageBytes) last[1] = end
    else ranges.push([end - began.pageBytes, end])
  }
  return ranges
}

/**
 * Bytes that a backup copies between two fsyncs. One fsync of 1 GB blocked the node's commits for
 * 0.7 s.
 */
const MAX_UNSYNCED_COPY_BYTES = 32 * 1024 * 1024

/** A range is cut off at the end of the file. */
function copyRanges (
  from: string,
  to: string,
  ranges: readonly FileRange[],
  limits: Limits,
  onPosition?: (bytes: number) => void
): void {
  const buffer = Buffer.allocUnsafeSlow(limits.maxCommitBytes)
  let unsynced = 0
  const source = openSync(from, 'r')
  let target: number | undefined
  try {
    target = openSync(privateFile(to), 'r+')
    for (const [start, end] of ranges) {
      for (let at = start; at < end;) {
        const bytes = readSync(source, buffer, 0, Math.min(buffer.length, end - at), at)
        if (bytes === 0) break
        at += writeSync(target, buffer, 0, bytes, at)
        onPosition?.(at)
        unsynced += bytes
        if (unsynced < MAX_UNSYNCED_COPY_BYTES) continue
        fdatasyncSync(target)
        unsynced = 0
      }
    }
  } finally {
    closeSync(source)
    if (target !== undefined) closeSync(target)
  }
}

type ToolFile = Pick<SqliteFile, 'db' | 'path'>

/** From this version on, the tables that the commands read are the same. */
const OLDEST_VERSION = 9

/** Damage that keeps a file from being opened. */
class NoStoreError extends Error {}

function isDamageError (error: unknown): boolean {
  return error instanceof NoStoreError ||
    /^SQLITE_(?:CORRUPT|NOTADB|ERROR|TOOBIG|IOERR_SHORT_READ)/.test(errorCodeOf(error))
}

function pragmaNumber (db: ToolFile['db'], name: string): number {
  return Number(db.pragma(name, { simple: true }))
}

/** SQLite would remove the log of a missing or empty file. */
function assertStoreIsThere (path: string): void {
  assertNoLink(path)
  const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0
  if (bytes <= 1) throw new NoStoreError('the file is missing or empty')
}

/** Holds the lock of the file during `work`. The log is checkpointed at the end. */
function withLockedStore<T> (path: string, work: (file: ToolFile) => T): T {
  assertStoreIsThere(path)
  const db = connectTo(path)
  try {
    db.pragma('locking_mode = EXCLUSIVE')
    if (pragmaNumber(db, 'application_id') !== APPLICATION_ID) {
      throw new Error('it is a SQLite file of another program. Name a store with --cache')
    }
    const version = pragmaNumber(db, 'user_version')
    if (version === 1) {
      throw new Error(`it has schema version 1. ${MIGRATE_FIRST}`)
    }
    if (version < OLDEST_VERSION || version > SCHEMA_VERSION) {
      throw new Error(`it has schema version ${version}. Run the version of Millpond that wrote it`)
    }
    return work({ db, path })
  } finally {
    db.close()
  }
}

/**
 * Reads a store without changing any byte of it. A store with a log is read from a temporary copy,
 * because its node may be running, and otherwise closing it would checkpoint that log.
 */
function withUnchangedStore<T> (
  path: string,
  limits: Limits,
  read: (file: ToolFile) => T,
  begin?: BeginStep
): T {
  assertStoreIsThere(path)
  if (!existsSync(`${path}-wal`) && canBeLocked(path)) return withLockedStore(path, read)
  return withScratchFolder(join(tmpdir(), 'millpond-store-'), folder => {
    const copy = join(folder, 'copy')
    copyStoreFiles(path, copy, limits, undefined, begin)
    return withLockedStore(copy, read)
  })
}

function canBeLocked (path: string): boolean {
  try {
    for (const each of [path, dirname(path)]) accessSync(each, constants.W_OK)
    return true
  } catch {
    return false
  }
}

function withScratchFolder<T> (prefix: string, work: (folder: string) => T): T {
  const folder = mkdtempSync(prefix)
  try {
    chmodSync(folder, STORE_FOLDER_MODE)
    return work(folder)
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

/**
 * Adds advice for a user of the commands. That of sqlite-file.ts is for a node.
 * @throws StoreError
 */
function withAdvice<T> (doing: string, work: () => T): T {
  try {
    return work()
  } catch (cause) {
    if (cause instanceof StoreError) throw cause
    throw new StoreError(`cannot ${doing}: ${messageOf(cause)}${adviceOn(cause)}`, cause)
  }
}

function adviceOn (cause: unknown): string {
  const code = errorCodeOf(cause)
  if (isDamageError(cause)) return '. It is damaged. Run millpond store verify for details'
  if (code === 'SQLITE_BUSY') return '. Another process has it open. Stop its node first'
  if (/^(?:SQLITE_FULL|SQLITE_IOERR_WRITE|ENOSPC|EDQUOT)$/.test(code)) {
    return '. Nothing is lost. Free or add disk space, also in TMPDIR, which holds the temporary ' +
      'files'
  }
  return code === '' ? '' : '. Check the paths, and that this user may read and write there'
}

/*
 * Progress reporting. The commands block the event loop, so they use callbacks instead of a timer.
 */

/** @returns a function to call for each row. Without a listener the table is not counted */
function countingRows (
  file: ToolFile,
  table: 'blocks' | 'commits' | 'cursors',
  step: string,
  begin: BeginStep | undefined
): () => void {
  const report = begin?.(step, rowsIn(file, table))
  let done = 0
  return () => report?.(++done)
}

/** Ignores damage, so that the findings are the same with and without progress reporting. */
function rowsIn ({ db }: ToolFile, table: string): number | undefined {
  try {
    return db.prepare<[], number>(`SELECT COUNT(*) FROM ${table}`).pluck().get()
  } catch (error) {
    if (isDamageError(error)) return undefined
    throw error
  }
}

/*
 * Iterates over the rows that a node would need, one at a time. This keeps only a few numbers per
 * shard in memory, while LiveDeltas and BlockLists keep some for each delta and block.
 */

/** By shard, the sequence number of its snapshot or drop. Deltas up to that number are dead. */
export type SnapshotSeqs = ReadonlyMap<number, number>

/** A flipped bit may turn a blob into a text. */
function bytesOrNone (column: unknown): Uint8Array {
  return isBytes(column) ? column : NO_SNAPSHOT
}

function rowsOfQuery<Row extends unknown[]> ({ db }: ToolFile, sql: string): Iterable<Row> {
  return db.prepare<[], Row>(sql).raw().iterate()
}

function readSnapshotSeqs (file: ToolFile): SnapshotSeqs {
  return new Map(rowsOfQuery<[number, number]>(file, 'SELECT shard, folded FROM snapshots'))
}

/** Yields the block ids of each snapshot, or undefined if its row is damaged. */
function* namedBlocks (
  file: ToolFile
): Iterable<[shard: number, ids: number[] | undefined]> {
  const rows = rowsOfQuery<[number, number, number, number, unknown]>(
    file,
    'SELECT shard, folded, checksum, row_checksum, data FROM snapshots'
  )
  for (const [shard, folded, checksum, ofRow, data] of rows) {
    const isWhole = ofRow === snapshotRowChecksum(shard, folded, checksum) &&
      checksum === snapshotChecksum(bytesOrNone(data), shard, folded)
    if (!isWhole) yield [shard, undefined]
    else if (isBytes(data)) yield [shard, splitIds(data).ids]
  }
}

/** The descriptors of a commit that are intact, and belong to the delta log of their shard. */
function liveDescriptors (places: unknown, folded: SnapshotSeqs): DeltaDescriptor[] {
  return descriptorsIn(intactDescriptors(bytesOrNone(places)))
    .filter(({ shard, seq }) => seq > (folded.get(shard) ?? 0))
}

/*
 * Verify: finds the damage that a node would find in a store, and repairs nothing (SPEC S22).
 *
 * Dead blocks, dead deltas and the quarantine are not checked. No node needs them, and a damaged
 * delta that a node has quarantined stays in its row as a dead one.
 */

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
function orUnreadable (find: () => StoreDamage): StoreDamage {
  try {
    return find()
  } catch (error) {
    if (!isDamageError(error)) throw error
    return { damaged: 1, findings: [`file: ${messageOf(error)}`] }
  }
}

function findDamage (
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

/* Inspect: reports what takes the space in a store, without reading blocks or deltas. */

export interface StoredAmount {
  count: number
  bytes: number
}

export const STORE_PARTS = ['snapshots', 'blocks', 'tails', 'cursors', 'quarantine', 'deadBlocks',
  'deadDeltas', 'freePages'] as const

/** docs/backup.md explains each value. */
export interface StoreSizes extends Record<typeof STORE_PARTS[number], StoredAmount> {
  readonly schemaVersion: number
  readonly fileBytes: number
  readonly walBytes: number
  readonly longestTails: ReadonlyArray<StoredAmount & { readonly shard: number }>
}

/** @throws StoreError */
export function inspectStore (path: string, limits: Limits, begin?: BeginStep): StoreSizes {
  const sizesOf = (file: ToolFile): StoreSizes => {
    begin?.('weighing')
    const free = pragmaNumber(file.db, 'freelist_count')
    return {
      schemaVersion: pragmaNumber(file.db, 'user_version'),
      fileBytes: statSync(path).size,
      walBytes: bytesOfLog(path),
      freePages: { count: free, bytes: free * pragmaNumber(file.db, 'page_size') },
      snapshots: amountIn(file, 'snapshots WHERE data IS NOT NULL'),
      cursors: amountIn(file, 'cursors'),
      quarantine: amountIn(file, 'quarantine'),
      ...measureBlocks(file),
      ...measureDeltas(file, limits)
    }
  }
  return withAdvice(
    `inspect the store ${path}`,
    () => withUnchangedStore(path, limits, sizesOf, begin)
  )
}

function amountIn ({ db }: ToolFile, rows: string): StoredAmount {
  const sql = `SELECT COUNT(*) AS count, TOTAL(LENGTH(data)) AS bytes FROM ${rows}`
  return db.prepare(sql).get() as StoredAmount
}

function addOne (amount: StoredAmount, bytes: number): void {
  amount.count++
  amount.bytes += bytes
}

function measureBlocks (file: ToolFile): Pick<StoreSizes, 'blocks' | 'deadBlocks'> {
  const length = file.db.prepare<[number], number>('SELECT LENGTH(data) FROM blocks WHERE id = ?')
    .pluck()
  const blocks = { count: 0, bytes: 0 }
  for (const [, ids = []] of namedBlocks(file)) {
    for (const id of ids) {
      const bytes = length.get(id)
      if (bytes !== undefined) addOne(blocks, bytes)
    }
  }
  const { count, bytes } = amountIn(file, 'blocks')
  return { blocks, deadBlocks: { count: count - blocks.count, bytes: bytes - blocks.bytes } }
}

function measureDeltas (
  file: ToolFile,
  { maxStoreReportItems }: Limits
): Pick<StoreSizes, 'tails' | 'deadDeltas' | 'longestTails'> {
  const folded = readSnapshotSeqs(file)
  const [tails, deadDeltas] = [{ count: 0, bytes: 0 }, { count: 0, bytes: 0 }]
  const byShard = new Map<number, StoreSizes['longestTails'][number]>()
  for (const [places] of rowsOfQuery(file, 'SELECT places FROM commits')) {
    forEachDescriptor(intactDescriptors(bytesOrNone(places)), (shard, seq, bytes) => {
      if (seq <= (folded.get(shard) ?? 0)) return addOne(deadDeltas, bytes)
      const deltaLog = byShard.get(shard) ?? { shard, count: 0, bytes: 0 }
      byShard.set(shard, deltaLog)
      addOne(deltaLog, bytes)
      addOne(tails, bytes)
    })
  }
  const longest = [...byShard.values()].sort((a, b) => b.bytes - a.bytes || a.shard - b.shard)
  return { tails, deadDeltas, longestTails: longest.slice(0, maxStoreReportItems) }
}

/*
 * Compact: returns the dead rows and free pages of a closed store to the file system (SPEC S22).
 *
 *   verify --> delete dead blocks --> remove dead deltas from their rows --> VACUUM
 *
 * Each step consists of transactions in the file itself, and none changes what a node reads. So a
 * kill or a full disk may safely end the work at any point. Writing and renaming a new file would
 * need less space, but a node that waits for the lock meanwhile would get that of the old file.
 */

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

/*
 * Backup: copies stores into a new data directory, whether their node runs or not (SPEC S22).
 *
 *   copy into `.partial-*` --> verify and mark the copy --> checkpoint it --> fsync --> rename
 *
 * Invariant: the target is either complete or absent.
 */

/** The copy of a damaged store is kept, because a salvage may need it. */
export interface BackedUpStore extends StoreDamage {
  readonly fileBytes: number
}

/**
 * @param to a directory that does not exist yet
 * @param from the directory whose subdirectories are kept in the backup. Default: none are kept
 * @returns the result for each store, by its path
 * @throws StoreError. The target does not exist then
 */
export function backUpStores (
  paths: readonly string[],
  to: string,
  limits: Limits,
  begin?: BeginStep,
  from?: string
): Map<string, BackedUpStore> {
  const target = resolve(to)
  return withAdvice(`create the backup ${target}`, () => {
    if (existsSync(target)) throw new Error('it already exists. Name a new directory with --to')
    makePrivateFolder(dirname(target))
    return withScratchFolder(`${target}.partial-`, folder => {
      const folderOf = (path: string): string =>
        from === undefined ? folder : join(folder, relative(from, dirname(path)))
      const folders = new Set([folder, ...paths.map(folderOf)])
      for (const each of folders) makePrivateFolder(each)
      const copies = new Map(paths.map(path => [path, backUp(path, folderOf(path), limits, begin)]))
      begin?.('writing to the disk')
      for (const each of folders) {
        for (const entry of readdirSync(each, { withFileTypes: true })) {
          if (entry.isFile()) syncFile(join(each, entry.name))
        }
        syncFolder(each)
      }
      renameSync(folder, target)
      syncFolder(dirname(target))
      return copies
    })
  })
}

function backUp (path: string, folder: string, limits: Limits, begin?: BeginStep): BackedUpStore {
  return withAdvice(`copy the store ${path} to ${dirname(folder)}`, () => {
    const copy = join(folder, basename(path))
    assertStoreIsThere(path)
    copyStoreFiles(path, copy, limits, undefined, begin)
    const damage = orUnreadable(() =>
      withLockedStore(copy, file => {
        const found = findDamage(file, limits, begin)
        if (found.damaged > 0) return found
        file.db.prepare('REPLACE INTO meta (name, value, checksum) VALUES (?, ?, ?)')
          .run(BACKUP, 'true', settingChecksum(BACKUP, 'true'))
        file.db.pragma('wal_checkpoint(TRUNCATE)') // a close hides errors
        return found
      })
    )
    return { ...damage, fileBytes: statSync(copy).size }
  })
}
