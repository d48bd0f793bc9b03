/**
 * Finds commits that are missing from the end of a store (SPEC S2).
 *
 * SQLite takes a damaged place in its write-ahead log for the end of the log, and a missing log for
 * an empty one. The database then looks whole, only older. So each commit is counted twice: in a
 * setting, as a part of its transaction, and afterwards in a small file beside the database. A
 * database whose count is lower than that of the file has lost commits.
 *
 * The file is never flushed, and a failure to write it is ignored: a count that is too low only
 * hides a loss. It must never be too high, so only commits that were flushed are counted. With
 * durability 'async' a power cut may take the last commits, and that is no damage.
 */
import { closeSync, existsSync, openSync, readFileSync, writeSync } from 'node:fs'
import { checksum32 } from '../../engine/base/hash.js'
import { privateFile } from './files/modes.js'
import type { Statements, Transaction } from './sqlite-file.js'
import { settingChecksum } from './stored-blobs.js'

/** The name of the setting. */
export const COMMIT_COUNT = 'commits'
/** The file has the checksum of the count, and the count as a double. */
const CHECKSUM_BYTES = 4
const FILE_BYTES = 12

/** For a file in which each commit is flushed. @returns runs a transaction, and counts it */
export function countingCommits (database: string, sql: Statements): Transaction {
  let count = Math.max(countIn(sql.getMeta.get(COMMIT_COUNT)) ?? 0, countBeside(database))
  return work => {
    const text = String(count + 1)
    const result = sql.atomically(() => {
      const done = work()
      sql.setMeta.run(COMMIT_COUNT, text, settingChecksum(COMMIT_COUNT, text))
      return done
    })
    writeCount(`${database}-count`, ++count)
    return result
  }
}

function writeCount (path: string, count: number): void {
  const bytes = Buffer.alloc(FILE_BYTES)
  bytes.writeDoubleLE(count, CHECKSUM_BYTES)
  bytes.writeUInt32LE(checksum32(bytes.subarray(CHECKSUM_BYTES)))
  try {
    // In place: a file that is truncated first would be empty after a kill.
    const file = openSync(existsSync(path) ? path : privateFile(path), 'r+')
    try {
      writeSync(file, bytes)
    } finally {
      closeSync(file)
    }
  } catch {
    // The commit is stored all the same.
  }
}

export interface SettingRow {
  readonly value: string
  readonly checksum: number
}

/** @param row of the setting COMMIT_COUNT. Damage to it is reported with other settings */
export function missingCommits (database: string, row: SettingRow | undefined): number {
  return Math.max(0, countBeside(database) - (countIn(row) ?? Infinity))
}

function countIn (row: SettingRow | undefined): number | undefined {
  if (row === undefined) return 0
  return row.checksum === settingChecksum(COMMIT_COUNT, row.value) ? Number(row.value) : undefined
}

function countBeside (database: string): number {
  try {
    const bytes = readFileSync(`${database}-count`)
    const count = bytes.subarray(CHECKSUM_BYTES, FILE_BYTES)
    return bytes.readUInt32LE() === checksum32(count) ? count.readDoubleLE() : 0
  } catch {
    return 0 // as after a power cut, or beside a store of an earlier release
  }
}
