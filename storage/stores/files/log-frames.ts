/**
 * Reads the headers in a write-ahead log (https://sqlite.org/fileformat2.html#walformat).
 *
 * After a complete checkpoint, SQLite writes its log from the beginning again. Each such cycle is
 * called a lap here. It begins with a header with new salts, the first of which counts the laps.
 * Each frame repeats the salts.
 */
import { closeSync, openSync, readSync } from 'node:fs'
import { errorCodeOf } from '../../../engine/base/thrown.js'

const LOG_HEAD_BYTES = 32
const FRAME_HEAD_BYTES = 24

export interface LogHead {
  readonly lap: number
  readonly salts: bigint
  readonly pageBytes: number
}

export interface LogFrames extends LogHead {
  /** The page of each frame of this lap, committed or not. Pages count from 1. */
  readonly pages: readonly number[]
  /** Where the last of these frames ends. */
  readonly bytes: number
}

/** @returns undefined if the database has no log, or an empty one */
export function readLogHead (database: string): LogHead | undefined {
  return withLog(database, head => head)
}

export function readLogFrames (database: string): LogFrames | undefined {
  return withLog(database, (head, log) => {
    const frame = Buffer.alloc(FRAME_HEAD_BYTES)
    const pages: number[] = []
    let bytes = LOG_HEAD_BYTES
    while (fills(frame, log, bytes) && frame.readBigUInt64BE(8) === head.salts) {
      pages.push(frame.readUInt32BE(0))
      bytes += FRAME_HEAD_BYTES + head.pageBytes
    }
    return { ...head, pages, bytes }
  })
}

/** SQLite holds no lock on the log, so even the node's own process may open and close it. */
function withLog<T> (database: string, read: (head: LogHead, log: number) => T): T | undefined {
  let log: number | undefined
  try {
    log = openSync(`${database}-wal`, 'r')
    const head = Buffer.alloc(LOG_HEAD_BYTES)
    if (!fills(head, log, 0)) return undefined
    const [pageBytes, lap] = [head.readUInt32BE(8), head.readUInt32BE(16)]
    return read({ lap, salts: head.readBigUInt64BE(16), pageBytes }, log)
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return undefined
    throw error
  } finally {
    if (log !== undefined) closeSync(log)
  }
}

function fills (buffer: Buffer, file: number, from: number): boolean {
  return readSync(file, buffer, 0, buffer.length, from) === buffer.length
}
