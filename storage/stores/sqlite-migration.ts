/**
 * Migrates a SQLite store of schema 1, that of the first release, to the current schema (SPEC S23).
 *
 *   lock the file --> convert each shard into `-migrating` --> swap the tables --> remove the copy
 *
 * The old contents stay until the swap, which is one transaction in the original file. So after a
 * kill, a power cut or a full disk, the file has either all old tables or all new ones. Renaming
 * the copy over it would not be safe: a second process that waits for the lock would get that of
 * the old file, and take the log of the new file for its own. Windows also cannot rename over an
 * open file.
 *
 * Damaged blobs are migrated as damaged blobs. The start then treats them like any others: it
 * reports them, quarantines them, and fetches the shard from other replicas.
 */
import { rmSync } from 'node:fs'
import { ByteReader } from '../../engine/base/bytes.js'
import { decodePlain } from '../../engine/base/cbor.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { decodeStateVector } from '../../engine/base/state-vector.js'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { adoptValue, type Value } from '../../engine/base/values.js'
import { compactInSteps, type CompactedShard } from '../../engine/blocks/compaction.js'
import { isPlainObject } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { MillpondError, StoreError } from '../../engine/errors.js'
import type { Dot } from '../../engine/fields/kind.js'
import { NO_FIELD_STATES, type FieldState } from '../../engine/fields/registry.js'
import type { Limits } from '../../engine/limits.js'
import { encodeUpdate, type Run } from '../../engine/log/update.js'
import { readFieldStates } from '../../engine/record/entry-codec.js'
import { Entry } from '../../engine/record/entry.js'
import { rowOf } from '../../engine/row/row.js'
import { Shard } from '../../engine/shard.js'
import type { Steps } from '../../engine/time-slices.js'
import { archiveOf, tableOf } from '../../engine/tombstones/archive.js'
import { NO_HORIZON, NO_SKETCH, sketchOfUnknownNames,
  type Horizon } from '../../engine/tombstones/horizon.js'
import { Topology } from '../../engine/topology/topology.js'
import { whyRefused } from '../loading.js'
import { MIGRATED, type MigratedStore, type StoreBatch } from '../store.js'
import { blobChecksum, settingChecksum, type DeltaRow } from './checksums.js'
import { tightenModes } from './files.js'
import { writeBatch, type FileContents } from './sqlite-contents.js'
import { encodeCommit } from './sqlite-deltas.js'
import type { SqlConnection } from './sqlite-driver.js'
import { connectTo, openingError, openSqliteFile, START_OVER,
  type SqliteStoreOptions } from './sqlite-file.js'
import { readContents } from './sqlite-recovery.js'
import { SCHEMA, SCHEMA_VERSION } from './sqlite-schema.js'

/*
 * Decodes the snapshots and deltas of schema 1 into the types of the current engine.
 *
 *   snapshot     length of the GC horizon, GC horizon, update
 *   GC horizon   state vector, forgotten, newest, number of compacted tombstones, and the hash
 *                and version of each
 *   update       Yjs update format V1, with one run of consecutive clocks per incarnation
 *   entry        CBOR: [key, version, fields, stamp?, clears?, [expires, unset, states, late?]?]
 *
 * Each replica migrates its own store, and replicas may have stopped in different states. So an
 * entry is translated from its own bytes and its dot alone, and wins and loses against other
 * entries as it did before. Equal state vectors then still mean equal records: replicas exchange
 * only what they lack, a counter is counted once, and committed cursors stay valid as they are.
 *
 * Every decoder throws a RangeError if the bytes are not of this format.
 */

/** The limits of that release were fixed. Those of the node apply when the result is merged. */
const OLD_LIMITS = {
  maxFieldNameBytes: 128,
  maxValueDepth: 16,
  maxElementLength: 256,
  maxIncarnationsPerShard: 4096
}

const CONTENT_DELETED = 1
const CONTENT_ANY = 8
const HAS_ORIGIN = 0x80
const ANY_BYTES = 116

/** The codes of field states in schema 1, and the current codes that differ (engine/fields/). */
const OLD = { counter: 0, add: 1, remove: 2, max: 3, min: 4, sequenced: 5 } as const
const CURRENT = { add: 6, remove: 7, counter: 8 } as const

/**
 * @param now the version-time of the migration. Schema 1 did not record when a tombstone was
 *   dropped, so timing.deleteMemoryMs counts from now
 */
function convertSnapshot (
  bytes: Uint8Array,
  limits: Limits,
  now: number
): { readonly horizon: Horizon, readonly update: Uint8Array } {
  const reader = new ByteReader(bytes)
  const old = { ...limits, ...OLD_LIMITS }
  const horizon = readHorizon(new ByteReader(reader.bytes()), old, now)
  return { horizon, update: encodeUpdate(readRuns(reader, old)) }
}

/** The same entries as an update of the current format. */
function convertDelta (bytes: Uint8Array, limits: Limits): Uint8Array {
  return encodeUpdate(readRuns(new ByteReader(bytes), { ...limits, ...OLD_LIMITS }))
}

function readHorizon (reader: ByteReader, limits: Limits, now: number): Horizon {
  const below = decodeStateVector(reader.bytes(), limits)
  const forgotten = reader.count()
  const newest = reader.count()
  const sinceS = Math.ceil(now / VERSION_UNITS_PER_MS / 1000)
  const purgedVersions = reader.list(() => {
    const hash = BigInt(reader.count())
    const version = reader.count()
    // Schema 1 kept no write time. With this one, a later write with the same event time wins, as
    // it does against the tombstone itself.
    return { hash, version, stamp: version, sinceS }
  })
  const sketch = forgotten === 0 ? NO_SKETCH : sketchOfUnknownNames(forgotten)
  return {
    ...NO_HORIZON,
    below,
    archive: archiveOf(tableOf(purgedVersions)),
    sketch,
    forgotten,
    newest
  }
}

function readRuns (reader: ByteReader, limits: Limits): Run[] {
  const runs: Run[] = []
  for (let incarnations = reader.count(); incarnations > 0; incarnations--) {
    const structs = reader.count()
    const incarnation = reader.count()
    let clock = reader.count()
    for (let i = 0; i < structs; i++) {
      const run = readRun(reader, incarnation, clock, limits)
      runs.push(run)
      clock += run.length
    }
  }
  expect(reader.count() === 0 && reader.left === 0, 'the end of an update')
  return runs
}

function readRun (reader: ByteReader, incarnation: number, clock: number, limits: Limits): Run {
  const info = reader.byte()
  const content = info & ~HAS_ORIGIN
  expect(content === CONTENT_ANY || content === CONTENT_DELETED, 'a run')
  // The previous dot or the name of the root type. Both follow from the position of the run.
  reader.count()
  if ((info & HAS_ORIGIN) === 0) reader.text()
  else reader.count()
  const length = reader.count()
  if (content === CONTENT_DELETED) return { incarnation, clock, length, entries: null }
  const entries: Entry[] = []
  for (let i = 0; i < length; i++) {
    expect(reader.byte() === ANY_BYTES, 'an entry')
    entries.push(decodeEntry(reader.bytes(), { of: incarnation, clock: clock + i }, limits))
  }
  return { incarnation, clock, length, entries }
}

function decodeEntry (bytes: Uint8Array, dot: Dot, limits: Limits): Entry {
  const parts = arrayOf(decodePlain(bytes, limits.maxValueDepth + 4), 'an entry')
  const [key, version, values, stamp = version, clears, extra] = parts
  expect(typeof key === 'string' && isCount(version) && isCount(stamp), 'a key and a version')
  const [expires, unset, tuples, late = 0] = arrayOf(extra ?? [0, [], []], 'an extra')
  expect(isCount(expires) && isCount(late), 'an expiry')
  const isDelete = values === null && extra === undefined
  return new Entry(
    key,
    version,
    stamp,
    rowOf(decodeFields(values ?? {}, arrayOf(unset, 'unset fields'), limits)),
    isDelete || clears === 1,
    dot.of,
    dot.clock,
    { expires, late, fieldStates: decodeFieldStates(arrayOf(tuples, 'claims'), key, dot, limits) }
  )
}

function decodeFields (
  values: unknown,
  unset: unknown[],
  limits: Limits
): Record<string, Value | undefined> {
  expect(isPlainObject(values), 'fields')
  const fields: Record<string, Value | undefined> = {}
  for (const [name, value] of Object.entries(values)) {
    fields[name] = adoptValue(value, limits)
    expect(fields[name] !== undefined, 'a value')
  }
  for (const name of unset) {
    expect(typeof name === 'string', 'a field name')
    fields[name] = undefined
  }
  return fields
}

function decodeFieldStates (
  tuples: unknown[],
  key: string,
  dot: Dot,
  limits: Limits
): readonly FieldState[] {
  if (tuples.length === 0) return NO_FIELD_STATES
  const current = tuples.map(tuple => currentTuple(arrayOf(tuple, 'a claim'), dot))
  const fieldStates = readFieldStates(current, key, dot, limits)
  expect(fieldStates !== null, 'claims')
  return fieldStates
}

/**
 * Every field state keeps its epoch, although new states of sets have their own time there. With
 * another epoch, a delete that ended the state on one replica before the upgrade would spare it on
 * a replica that receives the delete afterwards, and the two would differ forever.
 */
function currentTuple ([code, ...rest]: unknown[], dot: Dot): unknown[] {
  switch (code) {
    case OLD.counter:
      return [CURRENT.counter, ...rest, 0] // increments had no ids, so no id is compacted
    case OLD.add:
      // An add is now named by its writer and a sequence number. Old removals name it by its dot.
      return [CURRENT.add, ...rest, dot.of, dot.clock]
    case OLD.remove:
      return [CURRENT.remove, ...rest]
    default:
      expect(code === OLD.max || code === OLD.min || code === OLD.sequenced, 'a kind of claim')
      return [code, ...rest]
  }
}

function arrayOf (value: unknown, what: string): unknown[] {
  expect(Array.isArray(value), what)
  return value as unknown[]
}

function expect (isRight: boolean, what: string): asserts isRight {
  if (!isRight) throw new RangeError(`expected ${what} of schema 1`)
}

/*
 * Detects whether a store of schema 1 held only a part of its cache.
 *
 * That release did not record the other nodes of a cluster, nor which placement groups a node held.
 * The first node to start would take the groups that it lacks for new ones, and serve them as
 * empty. But keys are spread by a hash, so a store with far more empty groups than is statistically
 * likely cannot be the whole cache. With few records per group, the two cases cannot be told apart.
 */

/** The probability that a whole store is taken for a partial one is below this. */
const FALSE_ALARM = 1e-6

/** @param keys the number of keys in each shard that has anything stored */
export function migratedStore (
  shape: { readonly shards: number, readonly groups: number },
  keys: ReadonlyMap<number, number>
): MigratedStore {
  const topology = new Topology(shape)
  const keysPerShard = [...keys.values()].reduce((sum, count) => sum + count, 0) / shape.shards
  const expectedEmpty = [...topology.allGroups()]
    .reduce((sum, group) => sum + Math.exp(-keysPerShard * topology.shardsOf(group).length), 0)
  let mostEmpty = Math.floor(expectedEmpty)
  while (chernoffBound(expectedEmpty, mostEmpty + 1) >= FALSE_ALARM) mostEmpty++
  const groups = [...new Set([...keys.keys()].map(shard => topology.groupOf(shard)))]
  return { groups, leastGroups: shape.groups - mostEmpty }
}

/** The Chernoff bound on the probability of a count of at least `count`, which is above `mean`. */
function chernoffBound (mean: number, count: number): number {
  return Math.exp(count - mean + count * Math.log(mean / count))
}

/* Replays the snapshot and the deltas of one shard of schema 1, and compacts the result. */

export interface ConvertedShard {
  /** Null if the shard has no usable entry. */
  readonly folded: CompactedShard | null
  /**
   * Empty unless the shard is damaged. Otherwise the blobs that were not merged, beginning with a
   * damaged one. Intact deltas among them have the current format, so that a salvage can read them.
   */
  readonly rest: readonly RestBlob[]
  readonly keys: number
}

interface RestBlob {
  readonly data: Uint8Array
  readonly isIntact: boolean
}

/** A placeholder for deltas whose rows are gone. */
const MISSING: RestBlob = { data: Uint8Array.of(0), isIntact: false }

/**
 * @param blobs in order: the snapshot, if there is one, has `seq` 0, and deltas count from 1
 * @param now the version-time
 * @throws Error if the shard exceeds `limits`
 */
function* convertShard (
  number: number,
  blobs: readonly DeltaRow[],
  limits: Limits,
  now: number
): Steps<ConvertedShard> {
  // The shard only merges, so it needs no incarnation of its own and emits no delta.
  const ignore = (): void => {}
  const shard = new Shard({
    shard: number,
    incarnation: 0,
    limits,
    now: () => now,
    onDelta: ignore,
    onEvent: ignore
  })
  /** @returns false if entries before the update are missing */
  const merge = (update: Uint8Array): boolean => {
    const result = shard.merge(update, true)
    if (result.outcome !== 'refused') return result.outcome !== 'gap'
    throw new Error(
      `shard ${number} cannot be read (${whyRefused(result)}). Start with the default limits`
    )
  }
  const rest: RestBlob[] = []
  let lastSeq = 0
  let isCut = false
  for (const [index, { seq, data, checksum }] of blobs.entries()) {
    yield
    const isIntact = checksum === blobChecksum(data, number, seq)
    // Deltas after a lost one must not be taken for a continuation. A delta that merely cannot be
    // merged is different: the old release skipped it too, and stored more after it.
    isCut ||= !isIntact || seq > lastSeq + 1
    lastSeq = seq
    const convert = () =>
      index === 0 && seq === 0
        ? convertSnapshot(data, limits, now)
        : { update: convertDelta(data, limits), horizon: NO_HORIZON }
    const converted = isIntact ? unlessMalformed(convert) : undefined
    if (converted === undefined) rest.push({ data, isIntact: false })
    else if (!isCut && merge(converted.update)) shard.restoreHorizon(converted.horizon)
    else {
      if (rest.length === 0) rest.push(MISSING)
      rest.push({ data: converted.update, isIntact: true })
    }
  }
  const folded = shard.known.size === 0 ? null : yield* compactInSteps(shard, limits)
  return { folded, rest, keys: shard.index.size }
}

function unlessMalformed<T> (decode: () => T): T | undefined {
  try {
    return decode()
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw error
  }
}

export interface Migration {
  readonly options: SqliteStoreOptions
  /** The current version-time. */
  readonly now: number
  /** Called before any work, with the settings of the store. It may throw to refuse the store. */
  readonly onStart: (settings: ReadonlyMap<string, string>) => void
}

/** Their columns and checksums have not changed, and the current engine reads the old cursors. */
const UNCHANGED_TABLES = ['meta', 'cursors']
const OLD_TABLES = [...UNCHANGED_TABLES, 'snapshots', 'deltas', 'quarantine']
const CONVERTED_TABLES = ['snapshots', 'blocks', 'commits', 'quarantine']

const EMPTY_BATCH: StoreBatch = { deltas: [], blocks: [], snapshots: [], cursors: [], drops: [] }

/**
 * Does nothing if another process has migrated the file meanwhile. Memory is bounded by the largest
 * shard.
 * @throws what `onStart` throws; StoreError. The store still has schema 1 and all its data then
 */
export function* migrateSchema1 ({ options, now, onStart }: Migration): Steps {
  const { path } = options
  let old: SqlConnection | undefined
  try {
    old = connectTo(path)
    if (lockAndReadVersion(old) !== 1) return
    const settings = readSettings(old)
    onStart(settings)
    tightenModes(path) // SQLite gives the log of the swap the mode of the file
    try {
      for (const file of filesOfCopy(path)) rmSync(file, { force: true })
      yield* writeCopy(old, settings, options, now)
      yield
      swapTables(old, copyPathOf(path))
    } finally {
      removeMigrationCopy(path) // before the close, whose checkpoint may need the space
    }
  } catch (cause) {
    throw cause instanceof MillpondError && !(cause instanceof StoreError)
      ? cause
      : migrationError(path, cause)
  } finally {
    old?.close()
  }
}

/** Removes what a killed migration has left. The caller must hold the lock of the store. */
export function removeMigrationCopy (path: string): void {
  for (const file of filesOfCopy(path)) {
    try {
      rmSync(file, { force: true })
    } catch {
      // A leftover file only takes space, and must not keep a node from starting.
    }
  }
}

/** The lock is held until the connection closes. */
function lockAndReadVersion (db: SqlConnection): unknown {
  db.pragma('locking_mode = EXCLUSIVE')
  return db.transaction(() => db.pragma('user_version', { simple: true })).exclusive()
}

function filesOfCopy (path: string): string[] {
  return ['-wal', '-journal', '-shm', '-roster', ''].map(ending => copyPathOf(path) + ending)
}

function copyPathOf (path: string): string {
  return `${path}-migrating`
}

function readSettings (old: SqlConnection): Map<string, string> {
  const rows = old.prepare<[], { name: string, value: string, checksum: number }>(
    'SELECT name, value, checksum FROM meta'
  ).all()
  const damaged = rows.find(({ name, value, checksum }) =>
    checksum !== settingChecksum(name, value)
  )
  if (damaged === undefined) return new Map(rows.map(({ name, value }) => [name, value]))
  throw new Error(`its setting '${damaged.name}' is damaged. ${START_OVER}`)
}

function* writeCopy (
  old: SqlConnection,
  settings: ReadonlyMap<string, string>,
  options: SqliteStoreOptions,
  now: number
): Steps {
  const [shards, groups] = [Number(settings.get('shards') ?? 0),
    Number(settings.get('groups') ?? 0)]
  const { limits } = options
  const copy = openSqliteFile({ ...options, path: copyPathOf(options.path) })
  try {
    copy.db.pragma('synchronous = OFF') // a copy that was interrupted is never used
    const contents = readContents(copy, limits)
    copyQuarantine(old, copy.db, shards, limits)
    const blobsOf = old.prepare<[number, number], DeltaRow>(`
      SELECT 0 AS seq, data, checksum FROM snapshots WHERE shard = ?
      UNION ALL SELECT seq, data, checksum FROM deltas WHERE shard = ? ORDER BY seq`)
    const damaged = new Map<number, readonly RestBlob[]>()
    // A shard that is empty because of damage still counts as held.
    const quarantined = old.prepare<[number], { shard: number }>(
      'SELECT DISTINCT shard FROM quarantine WHERE shard >= 0 AND shard < ?'
    ).all(shards)
    const keysByShard = new Map(quarantined.map(({ shard }) => [shard, 0]))
    for (let shard = 0; shard < shards; shard++) {
      const blobs = blobsOf.all(shard, shard)
      if (blobs.length === 0) continue
      const { folded, rest, keys } = yield* convertShard(shard, blobs, limits, now)
      keysByShard.set(shard, keys)
      if (rest.length > 0) damaged.set(shard, rest)
      if (folded === null) continue
      writeBatch(contents, {
        ...EMPTY_BATCH,
        blocks: folded.blocks.map((block, index) => ({ shard, index, block })),
        snapshots: [{ shard, snapshot: folded.snapshot }]
      })
    }
    for (const [shard, rest] of damaged) appendDamaged(contents, shard, rest)
    if (keysByShard.size > 0) {
      const text = JSON.stringify(migratedStore({ shards, groups }, keysByShard))
      copy.db.prepare('INSERT INTO meta (name, value, checksum) VALUES (?, ?, ?)')
        .run(MIGRATED, text, settingChecksum(MIGRATED, text))
    }
    copy.db.pragma('wal_checkpoint(TRUNCATE)') // a close would hide its errors
  } finally {
    copy.db.close()
  }
}

/** Appends the blobs as deltas. Those that are damaged get a checksum that fails. */
function appendDamaged (
  { sql, live }: FileContents,
  shard: number,
  rest: readonly RestBlob[]
): void {
  const { places, data } = encodeCommit(rest.map(({ data: blob, isIntact }, index) => {
    const seq = live.lastOf(shard) + 1 + index
    const checksum = blobChecksum(blob, shard, seq)
    return { shard, seq, data: blob, checksum: isIntact ? checksum : ~checksum >>> 0 }
  }))
  sql.putCommit.run(shard + 1, places, data) // the copy has no other commits
}

interface QuarantineRow extends DeltaRow {
  readonly kind: string
  readonly shard: number
  readonly consumerGroup: string | null
}

/**
 * Copies what the old release has quarantined, and the rows whose shard number is damaged. Intact
 * deltas are converted, so that a salvage can read them.
 */
function copyQuarantine (
  old: SqlConnection,
  copy: SqlConnection,
  shards: number,
  limits: Limits
): void {
  const rows = old.prepare<[number, number], QuarantineRow>(`
    SELECT kind, shard, seq, consumer_group AS consumerGroup, data, checksum FROM quarantine
    UNION ALL SELECT 'snapshot', shard, NULL, NULL, data, checksum FROM snapshots
      WHERE shard < 0 OR shard >= ?
    UNION ALL SELECT 'delta', shard, seq, NULL, data, checksum FROM deltas
      WHERE shard < 0 OR shard >= ?`)
  const insert = copy.prepare(`
    INSERT INTO quarantine (kind, shard, seq, consumer_group, data, checksum)
      VALUES (?, ?, ?, ?, ?, ?)`)
  for (const { kind, shard, seq, consumerGroup, data, checksum } of rows.iterate(shards, shards)) {
    const delta = kind === 'delta' && checksum === blobChecksum(data, shard, seq)
      ? unlessMalformed(() => convertDelta(data, limits))
      : undefined
    const sum = delta === undefined ? checksum : blobChecksum(delta, shard, seq)
    insert.run(kind, shard, seq, consumerGroup, delta ?? data, sum)
  }
}

function swapTables (db: SqlConnection, copyPath: string): void {
  db.pragma('synchronous = FULL')
  db.prepare('ATTACH ? AS copy').run(copyPath)
  try {
    db.transaction(() => {
      for (const table of UNCHANGED_TABLES) {
        db.exec(`INSERT INTO copy.${table} SELECT * FROM main.${table}`)
      }
    })()
    db.transaction(() => {
      for (const table of OLD_TABLES) db.exec(`DROP TABLE main.${table}`)
      db.exec(SCHEMA)
      for (const table of [...UNCHANGED_TABLES, ...CONVERTED_TABLES]) {
        db.exec(`INSERT INTO main.${table} SELECT * FROM copy.${table}`)
      }
      db.pragma(`main.user_version = ${SCHEMA_VERSION}`)
    })()
  } finally {
    db.exec('DETACH copy')
  }
}

function migrationError (path: string, error: unknown): StoreError {
  const cause = error instanceof StoreError ? error.cause ?? error : error
  const code = errorCodeOf(cause)
  const failed = `cannot migrate the store ${path} from schema version 1`
  if (/^(?:SQLITE_FULL|SQLITE_IOERR_WRITE|ENOSPC|EDQUOT)$/.test(code)) {
    return new StoreError(
      `${failed}: there is no space for its copy (${messageOf(cause)}). Nothing is lost. ` +
        "Free disk space of twice the file's size, and start the node again",
      cause,
      { changed: 'no', retryable: true }
    )
  }
  if (code.startsWith('SQLITE_CORRUPT')) {
    return new StoreError(
      `${failed}: a page of it is damaged (${messageOf(cause)}). ${START_OVER}`,
      cause,
      { changed: 'no', retryable: false }
    )
  }
  return openingError('migrate the store', path, error)
}
