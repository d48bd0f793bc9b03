/**
 * Turns the positions of one table's events into sequence numbers (SPEC P8). Of two writes with the
 * same number the later one wins, so events that share a number are applied in order of arrival.
 *
 *   a change at the position p     2p + 1 for what it removes, 2p + 2 for its row. A changed
 *                                  primary key is a delete and a row at one position
 *   a snapshot at the position s   2s + 1, so that it wins over all that was streamed before
 *   a new change below s           2s + 1 too: PostgreSQL streams a transaction when it commits, so
 *                                  one that was open during the snapshot has earlier positions
 *   a new change below r           2r + 1, where r is the last commit before this object's first
 *                                  change: a snapshot that it has not seen lies at r or below
 *   a change in MariaDB            2p + 2 for both, as a whole transaction may have one position
 *   no position                    0
 */
import type { Fields } from '../../engine/base/values.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { describe } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { ChangeEvent } from './debezium-messages.js'

export interface Sequences {
  readonly removal: number
  readonly row: number
}

export class LogPositions {
  /** The position of the latest snapshot, and how far the stream had come before it. */
  #snapshot = { position: -1, streamed: -1 }
  /** The last commit before the first change, unless a snapshot came first. */
  #resumed: number | undefined
  /** How far the stream has come, in the order of commits. */
  #streamed = -1
  /** The furthest event, and the latest time of a change up to then. */
  #furthest = { position: -1, timeMs: 0 }

  constructor (private readonly table: string, private readonly warn: (message: string) => void) {}

  /** @param given the result of the option `position`. @throws ValueError */
  sequencesOf ({ op, source }: ChangeEvent, given?: number | null): Sequences {
    const position = given === undefined ? positionOf(source) : given
    if (position === null || (op === 'r' && Number.isNaN(position))) return { removal: 0, row: 0 }
    if (!isCount(position) || !isCount(position * 2 + 2)) {
      throw new ValueError(
        `an event of ${this.table} has the unusable log position ${describe(position)}. Pass ` +
          'the option `position`'
      )
    }
    const own = { removal: position * 2 + 1, row: position * 2 + 2 }
    if (given !== undefined) return own
    const [lastCommit] = sequenceOf(source)
    const reached = Math.max(position, lastCommit || 0)
    // The first transaction after a start names no commit before it, and may have begun long ago.
    const isOrdered = op === 'r' ? source['snapshot'] !== 'incremental' : !Number.isNaN(lastCommit)
    if (isOrdered) this.#assertOrder(reached, source)
    if (op === 'r') {
      if (position > this.#snapshot.position) this.#beginSnapshot(position)
      return { removal: own.removal, row: own.removal }
    }
    this.#streamed = Math.max(this.#streamed, reached)
    if (lastCommit && this.#snapshot.position < 0) this.#resumed ??= lastCommit
    const lowerBound = Math.max(
      reached > this.#snapshot.streamed ? this.#snapshot.position : -1,
      this.#resumed !== undefined && reached >= this.#resumed ? this.#resumed : -1
    )
    if (position < lowerBound) return { removal: lowerBound * 2 + 1, row: lowerBound * 2 + 1 }
    return isMariaDb(source) ? { removal: own.row, row: own.row } : own
  }

  #beginSnapshot (position: number): void {
    if (this.#snapshot.position >= 0 || (this.#streamed >= 0 && this.#streamed <= position)) {
      this.warn(
        `${this.table} has a new snapshot, which does not list deleted rows. If Debezium has ` +
          'missed changes, load the snapshot into a new cache'
      )
    }
    this.#snapshot = { position, streamed: this.#streamed }
  }

  /**
   * Detects a log that has started over. A repeated or reordered event has both a lower position
   * and an earlier time, but an event of a new log has a later time.
   */
  #assertOrder (position: number, source: Fields): void {
    const timeMs = Number(source['ts_ms'] ?? NaN)
    const furthest = this.#furthest
    if (position >= furthest.position) {
      if (timeMs >= 0) this.#furthest = { position, timeMs: Math.max(timeMs, furthest.timeMs) }
    } else if (timeMs > furthest.timeMs + intervals.changeTimeMarginMs) {
      throw new ValueError(
        `the log of ${this.table} went back from ${furthest.position} to ${position}, as ` +
          'after a restore or failover, so old values would win. Load a snapshot into a new ' +
          'cache'
      )
    }
  }
}

/** NaN if the source has none. */
function positionOf (source: Fields): number {
  const { lsn, file, pos, row } = source
  // A row of an incremental snapshot has no lsn of its own.
  if (typeof file !== 'string') return Number(lsn ?? sequenceOf(source)[1])
  // Each row takes at least one byte, so the result stays below the next position. MariaDB numbers
  // the rows of each statement from 0 under a single position.
  const offset = isMariaDb(source) ? 0 : Number(row ?? 0)
  return Number(/\d+$/.exec(file)?.[0]) * 2 ** 32 + Number(pos ?? NaN) + offset
}

/**
 * For PostgreSQL: the position of the previous commit, and the current position. NaN stands for
 * null.
 */
function sequenceOf ({ sequence }: Fields): number[] {
  return typeof sequence === 'string' ? sequence.match(/\d+|null/g)?.map(Number) ?? [] : []
}

/** The connector for MySQL reads MariaDB too, whose GTIDs are three numbers. */
function isMariaDb ({ connector, gtid }: Fields): boolean {
  return connector === 'mariadb' || (typeof gtid === 'string' && /^\d+-\d+-\d+$/.test(gtid))
}
