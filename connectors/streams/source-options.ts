/** The records and the options of a Source, and their checks. */
import type { Change } from '../../engine/changes.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { CONSUME_OPTIONS, type ConsumeOptions } from '../../pubsub/consumer/options.js'
import { assertCounts, knownOptions } from '../common/options.js'

export interface SourceRecord extends Change {
  /**
   * Its event time in milliseconds since 1970: the latest `at` or time of a write in it. A delete
   * of `knownKeys` has none.
   */
  readonly at: number | undefined
}

export interface SourceOptions extends Omit<ConsumeOptions, 'tellsCaughtUp'> {
  /** A mark follows the records within so long. Default 1,000. */
  readonly markEveryMs?: number
  /** And at the end of the batch that has made them so many. Default 10,000. */
  readonly markEveryRecords?: number
  /** A shard without a record for so long is idle. Default 5,000. */
  readonly idleAfterMs?: number
  /** By so much the watermark stays behind, from 0 up. Default 0. */
  readonly latenessMs?: number
  /**
   * The functions of `restore` and `knownKeys` are called once all marks are committed. The Source
   * fails with TimeoutError where that takes longer, and so does a `checkpoint`. Default 600,000.
   */
  readonly markTimeoutMs?: number
  /**
   * Calls of the function of `restore` or `knownKeys` that fail with a temporary error, from 1 up.
   * Default: no limit.
   */
  readonly attempts?: number
}

/** Those of the consumer are left to the cache. @throws TypeError, ConfigError */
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
