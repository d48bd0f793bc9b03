/** The options of a SQLite store, and the checks on them. */
import { setTimeout as sleep } from 'node:timers/promises'
import { assertBounds } from '../../engine/checks/bounds.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import type { Limits } from '../../engine/limits.js'

/** Does a piece of work once the event loop has room for it, and resolves then. */
export type Pacer = (piece: () => void) => Promise<void>

export interface SqliteStoreOptions {
  /**
   * The database file. Its directory is created; SQLite keeps a `-wal` file beside it while it is
   * open.
   */
  readonly path: string
  /**
   * 'sync' (default): commits survive a power failure, for the price of an fsync each, which takes
   * milliseconds on most disks. 'async': they survive only the end of the process.
   */
  readonly durability?: 'async' | 'sync'
  /**
   * Bytes past which the file refuses to grow, as on a full disk, from 1 up: durable writes fail
   * from then on, and what is buffered stays in memory. It keeps one cache from filling the disk of
   * others. Default: no bound but the disk.
   */
  readonly maxFileBytes?: number
  /**
   * How many shards the cache has, from 1 up. A new file for 1,024 or more gets smaller pages: it
   * is written less, for some more CPU. Default: 1.
   */
  readonly shards?: number
  /**
   * Of these the store keeps maxWalPages, maxIdleWalBytes, maxQuarantinedBlobs, minDeadDeltaBytes,
   * maxCommitBytes, maxCommitBlobs, maxTrailBytes, maxStoreCacheBytes and spareDiskBytes.
   */
  readonly limits: Limits
  /**
   * Runs the upkeep that follows some commits: a checkpoint, or the copy of rows that are mostly
   * dead. Each keeps the event loop for about as long as a commit. Default: a millisecond later,
   * whatever else is done in that turn. The commit waits for it, and does not fail with it.
   */
  readonly pace?: Pacer
}

export async function inLaterTurn (piece: () => void): Promise<void> {
  await sleep(1)
  piece()
}

const KNOWN: ReadonlySet<string> = new Set<keyof SqliteStoreOptions>(['path', 'durability',
  'maxFileBytes', 'shards', 'limits', 'pace'])

/** @throws TypeError naming the option that cannot be */
export function checkSqliteOptions (options: SqliteStoreOptions): void {
  assertKnown(options, KNOWN, 'openSqliteStore')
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

/** The block of a small shard is less than a page, and its fold writes whole ones (ADR 39). */
export function pageBytesOf ({ shards = 1 }: SqliteStoreOptions): number {
  return shards < 1024 ? 4096 : 2048
}

/**
 * The options of a store on a thread that has no turns to keep short. Upkeep follows its commit at
 * once. Checkpoints are rarer and longer, which saves bytes and CPU (ADR 38).
 */
export function asOnThread (options: Omit<SqliteStoreOptions, 'pace'>): SqliteStoreOptions {
  const limits = { ...options.limits, maxWalPages: options.limits.maxWalPages * 4 }
  return { ...options, limits, pace: async piece => piece() }
}
