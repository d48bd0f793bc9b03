/**
 * Detects commits that are missing from the end of a store (SPEC S2).
 *
 * SQLite treats damage in its write-ahead log as the end of the log, and a missing log as an empty
 * one. The database then looks intact, only older. So each commit is counted twice: in a setting,
 * as part of its transaction, and afterwards in a small file beside the database. If the count in
 * the database is lower than that in the file, commits were lost.
 *
 * The file is never flushed, and a failure to write it is ignored, because a count that is too low
 * only hides a loss. It must never be too high, so only flushed commits are counted. With
 * durability 'async' a power cut may lose the last commits, and that is not damage.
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

/**
 * Only for a file in which every commit is flushed.
 * @returns a function that runs a transaction and counts it
 */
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
    // Write in place. A file that is truncated first would be empty after a kill.
    const file = openSync(existsSync(path) ? path : privateFile(path), 'r+')
    try {
      writeSync(file, bytes)
    } finally {
      closeSync(file)
    }
  } catch {
    // The commit is stored regardless.
  }
}

export interface SettingRow {
  readonly value: string
  readonly checksum: number
}

/** @param row the setting COMMIT_COUNT. Damage to it is reported with the other settings */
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
    return 0 // normal after a power cut, or for a store of an earlier release
  }
}
