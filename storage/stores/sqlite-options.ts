/** The options of a SQLite store, and their validation. */
import { setTimeout as sleep } from 'node:timers/promises'
import { assertBounds } from '../../engine/checks/bounds.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import type { Limits } from '../../engine/limits.js'

/** Runs a chunk of work when the event loop has time for it, and then resolves. */
export type Pacer = (chunk: () => void) => Promise<void>

export interface SqliteStoreOptions {
  /**
   * The database file. Its directory is created; SQLite keeps a `-wal` file beside it while it is
   * open.
   */
  readonly path: string
  /**
   * With 'sync' (default), commits survive a power failure, at the cost of one fsync each, which
   * takes milliseconds on most disks. With 'async', they survive only a crash of the process.
   */
  readonly durability?: 'async' | 'sync'
  /**
   * The largest size of the file in bytes, from 1 up. Beyond it the store acts as on a full disk:
   * durable writes fail, and buffered ones stay in memory. This keeps one cache from filling a
   * shared disk. Default: no limit.
   */
  readonly maxFileBytes?: number
  /**
   * The number of shards of the cache, from 1 up. A new file for 1,024 or more shards uses smaller
   * pages, which saves disk writes and costs a little more CPU. Default: 1.
   */
  readonly shards?: number
  /**
   * The store uses maxWalPages, maxIdleWalBytes, maxQuarantinedBlobs, minDeadDeltaBytes,
   * maxCommitBytes, maxCommitBlobs, maxTrailBytes, maxStoreCacheBytes and spareDiskBytes.
   */
  readonly limits: Limits
  /**
   * Schedules the maintenance that follows some commits: a checkpoint, or rewriting rows that are
   * mostly obsolete. Each blocks the event loop about as long as a commit. The commit waits for it,
   * but does not fail if it fails. Default: it runs a millisecond later, however busy the loop is.
   */
  readonly pace?: Pacer
}

export async function runSoon (chunk: () => void): Promise<void> {
  await sleep(1)
  chunk()
}

const KNOWN_OPTIONS: ReadonlySet<string> = new Set<keyof SqliteStoreOptions>(['path', 'durability',
  'maxFileBytes', 'shards', 'limits', 'pace'])

/** @throws TypeError that names the invalid option */
export function checkSqliteOptions (options: SqliteStoreOptions): void {
  assertKnown(options, KNOWN_OPTIONS, 'openSqliteStore')
  const { path, durability = 'sync', maxFileBytes = Infinity, shards = 1, limits, pace } = options
  const parts: Array<[name: string, value: unknown, isRight: boolean, must: string]> = [
    ['path', path, typeof path === 'string' && path !== '', 'the path of a file'],
    ['durability', durability, ['async', 'sync'].includes(durability), "'async' or 'sync'"],
    ['maxFileBytes', maxFileBytes, typeof maxFileBytes === 'number' && maxFileBytes > 0,
      'a number of bytes above 0'],
    ['shards', shards, Number.isInteger(shards) && shards > 0, 'a whole number above 0'],
    ['pace', pace, pace === undefined || typeof pace === 'function', 'a function']
  ]
  for (const [name, value, isRight, must] of parts) {
    if (isRight) continue
    throw new TypeError(`${name} of openSqliteStore must be ${must}, got ${describe(value)}`)
  }
  assertBounds(limits, ['maxWalPages', 'maxIdleWalBytes', 'maxQuarantinedBlobs',
    'minDeadDeltaBytes', 'maxCommitBytes', 'maxCommitBlobs', 'spareDiskBytes', 'maxTrailBytes',
    'maxStoreCacheBytes'])
}

/** The block of a small shard is smaller than a page, but its compaction writes whole pages. */
export function pageBytesOf ({ shards = 1 }: SqliteStoreOptions): number {
  return shards < 1024 ? 4096 : 2048
}

/**
 * Adapts the options for the store thread, where blocking does no harm. Maintenance follows its
 * commit at once. Checkpoints are rarer and longer, which saves disk writes and CPU.
 */
export function optionsForThread (options: Omit<SqliteStoreOptions, 'pace'>): SqliteStoreOptions {
  const limits = { ...options.limits, maxWalPages: options.limits.maxWalPages * 4 }
  return { ...options, limits, pace: async chunk => chunk() }
}
