import type { Change } from '../../engine/changes.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { CONSUME_OPTIONS, type ConsumeOptions } from '../../pubsub/consumer/options.js'
import { assertCounts, knownOptions } from '../common/options.js'

export interface SourceRecord extends Change {
  /**
   * The record's event time in milliseconds since 1970: the latest `at` or write time in it.
   * Undefined for a delete that comes from `knownKeys`.
   */
  readonly at: number | undefined
}

export interface SourceOptions extends Omit<ConsumeOptions, 'tellsCaughtUp'> {
  /** The longest time between a record and the next mark, in milliseconds. Default: 1,000. */
  readonly markEveryMs?: number
  /** Also sends a mark after the batch that reaches this many records. Default: 10,000. */
  readonly markEveryRecords?: number
  /** A shard counts as idle after this many milliseconds without a record. Default: 5,000. */
  readonly idleAfterMs?: number
  /** How far the watermark is held back, in milliseconds from 0 up. Default: 0. */
  readonly latenessMs?: number
  /**
   * How long to wait for all marks to be committed, which must happen before the functions of
   * `restore` and `knownKeys` are called. After that time the Source fails with TimeoutError, and
   * so does a `checkpoint`. Default: 600,000.
   */
  readonly markTimeoutMs?: number
  /**
   * Attempts for a call of the `restore` or `knownKeys` function that fails with a temporary error,
   * from 1 up. Default: no limit.
   */
  readonly attempts?: number
}

/** The options of `consume` are validated by the cache. @throws TypeError, ConfigError */
export function checkSourceOptions (options: SourceOptions) {
  const {
    markEveryMs = intervals.markEveryMs,
    markEveryRecords = limits.maxRecordsPerMark,
    idleAfterMs = intervals.shardQuietMs,
    latenessMs = 0,
    markTimeoutMs = intervals.markTimeoutMs,
    attempts,
    ...consuming
  } = knownOptions(
    options,
    [...CONSUME_OPTIONS.filter(name => name !== 'tellsCaughtUp'), 'markEveryMs', 'markEveryRecords',
      'idleAfterMs', 'latenessMs', 'markTimeoutMs', 'attempts'],
    'Source'
  )
  const own = { markEveryMs, markEveryRecords, idleAfterMs, markTimeoutMs }
  assertCounts(own)
  assertCounts({ latenessMs }, 0)
  return { ...own, latenessMs, attempts, consuming: { ...consuming, tellsCaughtUp: true } }
}
