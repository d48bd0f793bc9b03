/**
 * Reads a SQLite store back, and recovers from damage on the way. A file with a malformed page is
 * rebuilt, a table whose rows are out of order is rewritten, and blobs that fail their checksum are
 * quarantined.
 */
import { closeSync, existsSync, ftruncateSync, linkSync, openSync, readdirSync, renameSync, rmSync,
  statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { isBytes } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import type { Limits } from '../../engine/limits.js'
import { ANY_SHARD, DAMAGED, type QuarantinedBlob, type QuarantinePage,
  type StoredShard } from '../store.js'
import { blobChecksum, blockChecksum, inspectShard, settingChecksum, snapshotChecksum,
  type DeltaRow, type Inspection } from './checksums.js'
import { decompress } from './compression.js'
import { syncFolder } from './files.js'
import { NO_SNAPSHOT, putSnapshot, readBlockLists, readBlockRow, splitIds, type BlockLists,
  type FileContents } from './sqlite-contents.js'
import { countDescriptors, intactDescriptors, LiveDeltas, type CommitRow } from './sqlite-deltas.js'
import { bytesOfLog, bytesOfPages, openingError, openSqliteFile, type QuarantineRow,
  type SnapshotSeqRow, type SqliteFile, type SqliteStoreOptions,
  type Statements } from './sqlite-file.js'
import { ROWS_PER_STEP, SQL } from './sqlite-schema.js'

/*
 * The table `quarantine` holds damaged blobs, and intact ones that cannot be merged without them.
 * These may be the only copy of their records (SPEC S11), so a store never trims a blob that it has
 * quarantined since it was opened. Nor do such blobs count toward the limit on older ones, because
 * they may be thousands of outdated blocks of one shard.
 */

/** Runs a transaction that moves blobs into the quarantine. */
type Quarantining = (work: () => void) => void

/** For each open file, the id of the last blob that was quarantined before the store was opened. */
const lastOfEarlier = new WeakMap<Statements, number>()

/** Carries that id over to a file that was rebuilt while the store was open. */
function inheritQuarantine (from: Statements, to: Statements): void {
  const earlier = lastOfEarlier.get(from)
  if (earlier !== undefined) lastOfEarlier.set(to, earlier)
}

export function quarantining (sql: Statements, { maxQuarantinedBlobs }: Limits): Quarantining {
  return work =>
    sql.atomically(() => {
      const earlier = lastOfEarlier.get(sql) ?? sql.lastQuarantined.get() ?? 0
      lastOfEarlier.set(sql, earlier)
      work()
      sql.trimQuarantine.run(earlier - maxQuarantinedBlobs)
    })
}

/** Adds a shard to the setting DAMAGED. Call it in the transaction that removes the evidence. */
export function markDamaged (sql: Statements, shard: number | typeof ANY_SHARD): void {
  const marked = new Set(sql.getMeta.get(DAMAGED)?.value.split(',')).add(String(shard))
  marked.delete('')
  const text = marked.has(ANY_SHARD) ? ANY_SHARD : [...marked].join()
  sql.setMeta.run(DAMAGED, text, settingChecksum(DAMAGED, text))
}

/**
 * Implements Store.quarantined, and throws the driver's errors. A page is about the size of a
 * commit.
 */
export function readQuarantine (sql: Statements, after: number, limits: Limits): QuarantinePage {
  const blobs: QuarantinedBlob[] = []
  let bytes = 0
  for (const row of sql.quarantined.iterate(after)) {
    const blob = blobOf(row)
    if (blob === undefined) continue
    blobs.push(blob)
    if (blob.kind !== 'snapshot') bytes += blob.bytes.length
    const isFull = bytes >= limits.maxCommitBytes || blobs.length >= limits.maxCommitBlobs
    if (isFull && row.id > after) return { blobs, next: row.id } // an id may be corrupt
  }
  return { blobs, next: null }
}

function blobOf ({ kind, shard, seq, data, checksum }: QuarantineRow): QuarantinedBlob | undefined {
  if (!isCount(shard)) return undefined
  if (kind === 'snapshot') return { shard, kind }
  if (!isCount(seq) || !isBytes(data)) return undefined
  if (kind === 'block' && checksum === blockChecksum(data, shard, seq)) {
    const bytes = decompress(data)
    return bytes && { shard, kind, bytes }
  }
  return kind === 'delta' && checksum === blobChecksum(data, shard, seq)
    ? { shard, kind, bytes: data }
    : undefined
}

/*
 * SQLite finds a row by the order of the ids. If a bit flips in an id or in the B-tree above it,
 * rows are out of order, and none of our checksums detects that. A reader that goes from row to row
 * would skip some, or never end. So the order is checked before a file is read, and a table that is
 * out of order is rewritten from a scan of its rows. The snapshots are also rewritten if one has
 * the number of another shard, because until it is read it would pass for that shard's.
 */

/** A table, and the ids by which SQLite finds its rows. */
interface TableInOrder<Id> {
  readonly ids: () => Iterable<Id>
  readonly isAfter: (id: Id, last: Id) => boolean
  readonly isFound: (id: Id) => boolean
  readonly count: () => number
  /** The SQL that rewrites the table. */
  readonly rewrite: string
  /** Whether a lost row means lost records, which nothing else would reveal. */
  readonly hasRecords?: boolean
}

/** Whether the rows lie in the order of their ids, and each is found by its id. */
function* isInOrder<Id> (
  { ids, isAfter, isFound }: TableInOrder<Id>
): Generator<null, boolean, undefined> {
  let last: Id | undefined
  let rows = 0
  for (const id of ids()) {
    if ((last !== undefined && !isAfter(id, last)) || !isFound(id)) return false
    last = id
    if (++rows % ROWS_PER_STEP === 0) yield null
  }
  return true
}

/** Describes a table whose ids are non-negative integers. */
function numbered (
  ids: Statements['commitIds'],
  found: Statements['hasCommit'],
  rewrite: string
): TableInOrder<number> {
  return {
    ids: () => ids.iterate(),
    isAfter: (id, last) => id > last,
    isFound: id => id >= 0 && found.get(id) !== undefined,
    count: () => ids.all().length,
    rewrite
  }
}

type CursorId = { readonly shard: number, readonly consumerGroup: string }

function cursorsOf ({ cursorIds, hasCursor }: Statements): TableInOrder<CursorId> {
  return {
    ids: () => cursorIds.iterate(),
    isAfter: (id, last) =>
      id.shard > last.shard || (id.shard === last.shard &&
        Buffer.compare(Buffer.from(id.consumerGroup), Buffer.from(last.consumerGroup)) > 0),
    isFound: ({ shard, consumerGroup }) =>
      shard >= 0 && hasCursor.get(shard, consumerGroup) !== undefined,
    count: () => cursorIds.all().length,
    rewrite: SQL.rewriteCursors
  }
}

/**
 * Rewrites the tables that are out of order. Snapshots and cursors keep their ids, which contain
 * their shard numbers. Rows whose checksums contradict their ids are quarantined. Nothing may be
 * written between the steps.
 * @returns how many rows were quarantined. A block is counted later, with the snapshot that lacks
 *   it
 */
function* repairOrder (
  file: SqliteFile,
  inQuarantine: Quarantining
): Generator<null, number, undefined> {
  const { sql } = file
  const commits = numbered(sql.commitIds, sql.hasCommit, SQL.rewriteCommits)
  const snapshots = numbered(sql.snapshotIds, sql.hasSnapshot, SQL.rewriteSnapshots)
  yield* repaired(file, numbered(sql.blockIds, sql.blockBytes, SQL.rewriteBlocks), inQuarantine)
  return (yield* repaired(file, { ...commits, hasRecords: true }, inQuarantine)) +
    (yield* repaired(file, { ...snapshots, hasRecords: true }, inQuarantine)) +
    (yield* repaired(file, cursorsOf(sql), inQuarantine))
}

function* repaired<Id> (
  { db, sql }: SqliteFile,
  table: TableInOrder<Id>,
  inQuarantine: Quarantining
): Generator<null, number, undefined> {
  if (yield* isInOrder(table)) return 0
  const before = table.count()
  inQuarantine(() => {
    db.exec(table.rewrite)
    if (table.hasRecords === true && table.count() < before) markDamaged(sql, ANY_SHARD)
  })
  return before - table.count()
}

/*
 * Reads commit rows. Damaged descriptors are quarantined and removed from their row, because a
 * corrupt sequence number would be mistaken for one that a shard has reached.
 */

const NOTHING = new Uint8Array(0)

/** @returns the first row after the id `after`, with its number of damaged descriptors */
function readCommit (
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

/*
 * If SQLite finds a malformed page, the file is rebuilt from the rows that can still be read (SPEC
 * S12). Otherwise one page would cost every shard. The lost rows are then detected by readShards
 * like any other damage, and fetched from other nodes.
 *
 *   check the pages --> copy rows to `-anew` --> link the old file to `-damaged-N` --> rename
 *
 * Invariant: the path has either the old file or the complete new one. The old file is never
 * overwritten.
 */

/** The tables to copy, each with the integer column that orders its rows. */
const TABLES = {
  snapshots: 'shard',
  blocks: 'id',
  commits: 'id',
  cursors: 'shard',
  quarantine: 'id'
}
/**
 * A start trusts these tables to be complete. A page with too low a row count hides rows from every
 * query, and their blocks would be taken for dead. A hidden block is noticed when it is read.
 */
const START_TABLES = ['meta', 'snapshots', 'commits']
/** The write-ahead log grows by this many rows between two checkpoints. */
const ROWS_PER_COMMIT = 256

type TableRow = unknown[]

/**
 * The setting that marks a rebuilt file until it is read. It counts the places where rows were
 * lost.
 */
export const REBUILT = 'rebuilt'
const ORPHANS_KEPT = ', orphans kept'
/** After damage, this many keys are tried one by one. Then the stride grows with the distance. */
const KEYS_ONE_BY_ONE = 256

/**
 * Opens a file, and rebuilds it if it is malformed. In a large file only the pages of START_TABLES
 * are checked, because a full check reads the whole file.
 * @throws StoreError. No row of the file has changed then
 */
export function openCheckedFile (options: SqliteStoreOptions): SqliteFile {
  const wasKilled = existsSync(`${options.path}-wal`)
  const { file, isCutShort } = openEvenIfCutShort(options)
  try {
    const tables = isCheckedAtOpen(file, options.limits) ? [undefined] : START_TABLES
    const looksWhole = !isCutShort && !endsWithinPage(file) &&
      tables.every(table => isSound(file, table))
    if (looksWhole && (!wasKilled || fillsUp(file))) return file
    rebuild(file, options)
  } catch (cause) {
    file.db.close()
    throw openingError('repair the store', file.path, cause)
  }
  file.db.close()
  return openSqliteFile(options)
}

/** Rebuilds a file that is in use. @throws if that fails. The old file then stays open */
export function rebuilt (file: SqliteFile, options: SqliteStoreOptions): SqliteFile {
  rebuild(file, options)
  file.db.close()
  const fresh = openSqliteFile(options)
  inheritQuarantine(file.sql, fresh.sql)
  return fresh
}

/**
 * On the first read after a rebuild, quarantines the blocks whose snapshots were lost.
 * @returns in how many places the rebuild lost rows; 0 if there was no rebuild
 */
function finishRebuild ({ db, sql }: SqliteFile, inQuarantine: Quarantining): number {
  const lostPlaces = sql.getMeta.get(REBUILT)?.value
  if (lostPlaces === undefined) return 0
  if (!lostPlaces.endsWith(ORPHANS_KEPT)) {
    inQuarantine(() => {
      markDamaged(sql, ANY_SHARD)
      db.exec(SQL.keepOrphans)
      sql.setMeta.run(
        REBUILT,
        lostPlaces + ORPHANS_KEPT,
        settingChecksum(REBUILT, lostPlaces + ORPHANS_KEPT)
      )
    })
  }
  return Number.parseInt(lostPlaces) || 1
}

export function isCheckedAtOpen ({ db }: SqliteFile, { maxCheckedStoreBytes }: Limits): boolean {
  return bytesOfPages(db) <= maxCheckedStoreBytes
}

/** Whether the losses of a rebuild have yet to be found. */
export function wasRebuilt ({ sql }: SqliteFile): boolean {
  return sql.getMeta.get(REBUILT) !== undefined
}

/**
 * Call this only once every shard was read, so that an aborted start leaves the work to the next.
 */
function forgetRebuild ({ db }: SqliteFile): void {
  db.prepare(SQL.dropMeta).run(REBUILT)
}

function openEvenIfCutShort (options: SqliteStoreOptions) {
  try {
    return { file: openSqliteFile(options), isCutShort: false }
  } catch (error) {
    if (errorCodeOf((error as Error).cause) !== 'SQLITE_CORRUPT') throw error
    return { file: openSqliteFile(options, true), isCutShort: true }
  }
}

/** A checkpoint on a full disk may leave a partial page, but the log then has the whole page. */
function endsWithinPage ({ db, path }: SqliteFile): boolean {
  const pageBytes = Number(db.pragma('page_size', { simple: true }))
  return bytesOfLog(path) === 0 && statSync(path).size % pageBytes !== 0
}

/**
 * After a kill, the last pages may be only in the log. @returns false if they are missing there too
 */
function fillsUp ({ db, path }: SqliteFile): boolean {
  if (statSync(path).size >= bytesOfPages(db)) return true
  try {
    return unlessCorrupt(() => db.pragma('wal_checkpoint(PASSIVE)')) !== undefined
  } catch {
    return true // a node must start on a full disk too
  }
}

/**
 * Rows that are merely out of order pass the check, because repairOrder fixes them in place.
 * @param table default: the whole file
 */
export function isSound ({ db }: SqliteFile, table?: string): boolean {
  const check = `PRAGMA quick_check${table === undefined ? '' : `(${table})`}`
  const findings = unlessCorrupt(() => db.prepare<[], string>(check).pluck().all())
  const isHarmless = (line: string): boolean =>
    /^ok$|^\*\*\* in database|out of order$|KEY order for cursors$/.test(line)
  return findings?.every(finding => finding.split('\n').every(isHarmless)) === true
}

function rebuild (old: SqliteFile, options: SqliteStoreOptions): void {
  const path = `${old.path}-anew`
  const remove = (): void => {
    for (const end of ['', '-wal', '-roster']) rmSync(`${path}${end}`, { force: true })
  }
  remove()
  try {
    const fresh = openSqliteFile({ ...options, path })
    try {
      let damaged = 0
      // Without its settings the file cannot be identified, so an error here fails the start.
      for (const { name, value, checksum } of old.sql.allMeta.all()) {
        fresh.sql.setMeta.run(name, value, checksum)
      }
      for (const [table, key] of Object.entries(TABLES)) {
        damaged += copyTable(old, fresh, table, key)
      }
      const lostPlaces = String(Math.max(1, damaged))
      fresh.sql.setMeta.run(REBUILT, lostPlaces, settingChecksum(REBUILT, lostPlaces))
      fresh.db.pragma('wal_checkpoint(TRUNCATE)')
    } finally {
      fresh.db.close()
    }
    replaceFile(old, path)
  } finally {
    remove()
  }
}

/** @returns in how many places rows could not be read */
function copyTable (from: SqliteFile, to: SqliteFile, table: string, key: string): number {
  const rowsFrom = from.db.prepare<[number], TableRow>(`SELECT * FROM ${table} WHERE ${key} >= ?`)
    .raw()
  const marks = from.db.prepare(`PRAGMA table_info(${table})`).all().map(() => '?').join()
  const insert = to.db.prepare(`INSERT INTO ${table} VALUES (${marks})`)
  let [damaged, rows] = [0, 0]
  const keep = (row: TableRow): void => {
    try {
      insert.run(...row)
    } catch (error) {
      if (!/^SQLITE_(?:CONSTRAINT|MISMATCH)/.test(errorCodeOf(error))) throw error
      damaged++
    }
    if (++rows % ROWS_PER_COMMIT === 0) to.db.exec('COMMIT; BEGIN')
  }
  to.db.exec('BEGIN')
  for (let start: number | undefined = 0; start !== undefined;) {
    let last: number = start
    const isWhole = unlessCorrupt(() => {
      for (const row of rowsFrom.iterate(last)) {
        keep(row)
        if (Number.isSafeInteger(row[0]) && Number(row[0]) >= 0) last = Number(row[0])
      }
      return true
    })
    if (isWhole === true) break
    damaged++
    start = firstTrue(
      Math.max(start, last),
      at => unlessCorrupt(() => [rowsFrom.get(at)]) !== undefined
    )
  }
  to.db.exec('COMMIT')
  return damaged
}

/**
 * Finds the least number above `from` for which `holds` is true. More damage may follow after a few
 * rows, so the stride grows slowly, and only the last stride is bisected.
 */
function firstTrue (from: number, holds: (at: number) => boolean): number | undefined {
  let [low, high] = [from, from + 1]
  while (!holds(high)) {
    if (high > 2 ** 50) return undefined
    low = high
    high += Math.ceil((high - from) / KEYS_ONE_BY_ONE)
  }
  while (high - low > 1) {
    const middle = Math.floor((low + high) / 2)
    if (holds(middle)) high = middle
    else low = middle
  }
  return high
}

function replaceFile ({ db, path }: SqliteFile, by: string): void {
  const old = openSync(path, 'r+') // closing it releases the lock, so that comes last
  try {
    // Empty the old log, or it would be applied to the new file. SQLite does not checkpoint into a
    // truncated file.
    const checkpoint = (): unknown => db.pragma('wal_checkpoint(TRUNCATE)')
    if (unlessCorrupt(checkpoint) === undefined) {
      ftruncateSync(old, Math.max(statSync(path).size, bytesOfPages(db)))
      checkpoint()
    }
    let number = 1
    while (existsSync(`${path}-damaged-${number}`)) number++
    linkSync(path, `${path}-damaged-${number}`)
    renameSync(by, path)
  } finally {
    closeSync(old)
  }
  // After a power cut, the old file must not reappear beside the log of the new one.
  syncFolder(dirname(path))
}

/** Removes the malformed files that `replace` has kept. */
export function removeReplacedFiles (path: string): void {
  const folder = dirname(path)
  for (const name of readdirSync(folder)) {
    if (/^(.*)-damaged-\d+$/.exec(name)?.[1] === basename(path)) rmSync(join(folder, name))
  }
}

export function isCorruption (error: unknown): boolean {
  return /^SQLITE_(?:CORRUPT|IOERR_SHORT_READ)/.test(errorCodeOf(error))
}

export function unlessCorrupt<T> (read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if (isCorruption(error)) return undefined
    throw error
  }
}

/*
 * Quarantines the damaged blobs of a shard and the deltas after them. Left in place, those deltas
 * would be mistaken for a continuation of the intact ones. The deltas before the damage are stored
 * again with new sequence numbers.
 */

export function quarantineDamage (
  contents: FileContents,
  { stored, snapshotLost, deltasKept, consumerGroupsLost }: Inspection,
  deltas: readonly DeltaRow[],
  inQuarantine: Quarantining
): void {
  const { sql, live, lists } = contents
  const { shard, snapshot } = stored
  const isWhole = !snapshotLost && deltasKept === deltas.length
  const kept = isWhole || snapshotLost ? [] : stored.deltas.map(delta => ({ shard, delta }))
  const row = kept.length === 0 ? undefined : live.next(kept, [shard])
  const blocks = snapshotLost ? blocksOf(contents, shard) : []
  const plan = lists.plan({ drops: snapshotLost ? [shard] : [], blocks: [], snapshots: [] })
  const free = new Set(blocks.length === 0 ? [] : lists.deadWith(plan))
  const moved = blocks.filter(id => free.has(id)) // the shard number of a row may be corrupt
  let folded = 0
  inQuarantine(() => {
    if (!isWhole) markDamaged(sql, shard)
    if (snapshotLost) sql.keepSnapshot.run(shard)
    for (const id of moved) {
      sql.keepBlock.run(id)
      sql.dropBlock.run(id)
    }
    for (const { seq, data, checksum } of deltas.slice(deltasKept)) {
      sql.keepDelta.run(shard, seq, data, checksum)
    }
    for (const consumerGroup of consumerGroupsLost) {
      sql.keepCursor.run(shard, consumerGroup)
      sql.dropCursor.run(shard, consumerGroup)
    }
    if (!isWhole) folded = putSnapshot(contents, shard, snapshot)
    if (row !== undefined) sql.putCommit.run(row.id, row.places, row.data)
  })
  if (!isWhole) live.compacted(shard, folded)
  if (row !== undefined) live.found(row)
  lists.done(plan, moved)
}

/**
 * A damaged snapshot lists no blocks, so the whole table is searched. If the snapshot's row is
 * missing, its blocks were already quarantined with it.
 */
function blocksOf ({ sql, lists }: FileContents, shard: number): readonly number[] {
  const named = lists.currentOf(shard)
  return named.length > 0 || sql.hasSnapshot.get(shard) === undefined
    ? named
    : sql.blocksOfShard.all(shard)
}

/** Yields null between steps. */
type ReadSteps<Result> = Generator<null, Result, undefined>

/**
 * Implements Store.shards, and throws the driver's errors. It reads the deltas of all shards first,
 * row by row, because they lie in commit order. It then reads one shard after the other without an
 * open statement, so that damage can be quarantined.
 * @param known the block lists of a store that was already read or written, which may have pending
 *   blocks
 * @param onContents called before the first shard is yielded
 */
export function* readShards (
  file: SqliteFile,
  limits: Limits,
  known: BlockLists | undefined,
  onContents: (contents: FileContents) => void
): Generator<StoredShard | null, void, undefined> {
  const { db, sql } = file
  const inQuarantine = quarantining(sql, limits)
  /** Damaged blobs whose shard is unknown. They are counted with the first shard. */
  let unattributed = yield* repairOrder(file, inQuarantine)
  const lostByRebuild = finishRebuild(file, inQuarantine)
  unattributed += lostByRebuild
  // If a snapshot's row is lost, compacted deltas would be mistaken for the shard's delta log.
  const orphans = new Set(
    unattributed === 0 ? [] : db.prepare<[], number>(SQL.orphans).pluck().all()
  )
  const folded = yield* readSnapshotSeqs(file)
  const live = new LiveDeltas(folded)
  const deltaLogs = new Map<number, DeltaRow[]>()
  for (let after = -1;;) {
    const row = readCommit(file, after, inQuarantine)
    if (row === undefined) break
    unattributed += row.damaged
    live.found(row)
    for (const { shard, ...delta } of live.ofRow(row)) {
      const deltaLog = deltaLogs.get(shard)
      if (deltaLog === undefined) deltaLogs.set(shard, [delta])
      else deltaLog.push(delta)
    }
    after = row.id
    yield null
  }
  const contents = { db, sql, limits, live, lists: known ?? (yield* readBlockLists(sql, folded)) }
  onContents(contents)
  for (const { shard, folded: upTo, checksum, isGone } of folded) {
    if (isGone === 0 || checksum === snapshotChecksum(NO_SNAPSHOT, shard, upTo)) continue
    // This row once had a snapshot. The deltas after it are lost with it.
    markDamaged(sql, shard)
    live.compacted(shard, putSnapshot(contents, shard, null))
    deltaLogs.delete(shard)
    unattributed++
  }
  const shards = new Set([...deltaLogs.keys(), ...sql.shardsOfCursors.all()])
  for (const { shard, isGone } of folded) if (isGone === 0) shards.add(shard)
  if (unattributed > 0 && shards.size === 0) shards.add(0)
  for (const shard of [...shards].sort((a, b) => a - b)) {
    const deltas = (deltaLogs.get(shard) ?? []).sort((a, b) => a.seq - b.seq)
    deltaLogs.delete(shard)
    const stored = yield* readShard(contents, shard, deltas, inQuarantine, orphans.has(shard))
    yield { ...stored, damaged: stored.damaged + unattributed }
    unattributed = 0
  }
  if (lostByRebuild === 0) return
  yield null // lets a caller stop first, as before a shard is quarantined
  forgetRebuild(file)
}

/**
 * @param isOrphan whether the shard has lost its snapshot, and its blocks are already quarantined
 */
export function* readShard (
  contents: FileContents,
  shard: number,
  deltas: readonly DeltaRow[],
  inQuarantine: Quarantining,
  isOrphan: boolean
): ReadSteps<StoredShard> {
  const { sql, live, lists } = contents
  const blocks: Array<Uint8Array | undefined> = isOrphan ? [undefined] : []
  for (const id of lists.currentOf(shard)) {
    if (blocks.push(readBlockRow(sql, shard, id)) % ROWS_PER_STEP === 0) yield null
  }
  const inspection = inspectShard({
    shard,
    folded: live.snapshotSeqOf(shard),
    snapshot: sql.snapshot.get(shard),
    blocks,
    deltas,
    cursors: sql.cursors.all(shard)
  })
  const { stored } = inspection
  if (stored.damaged > 0) {
    yield null // a caller that reads ahead stops here, as it may never pass this shard on
    quarantineDamage(contents, inspection, deltas, inQuarantine)
  }
  return { ...stored, snapshot: stored.snapshot && splitIds(stored.snapshot).snapshot }
}

function* readSnapshotSeqs ({ sql }: SqliteFile): ReadSteps<SnapshotSeqRow[]> {
  const folded: SnapshotSeqRow[] = []
  for (;;) {
    const page = sql.folded.all(folded.at(-1)?.shard ?? -1)
    if (page.length === 0) return folded
    folded.push(...page)
    yield null
  }
}

/** Reads the contents of a store that is used before its shards were read. */
export function readContents (file: SqliteFile, limits: Limits): FileContents {
  const { db, sql } = file
  const folded = readAtOnce(readSnapshotSeqs(file))
  const live = new LiveDeltas(folded)
  for (const { id, places } of sql.places.iterate()) {
    live.found({ id, places: intactDescriptors(places) })
  }
  return { db, sql, limits, live, lists: readAtOnce(readBlockLists(sql, folded)) }
}

export function readAtOnce<Result> (steps: ReadSteps<Result>): Result {
  for (;;) {
    const { done, value } = steps.next()
    if (done === true) return value
  }
}
