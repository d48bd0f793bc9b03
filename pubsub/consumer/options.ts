/** The options of a consumer and the batches it gives out: the public side of consuming. */
import type { Change } from '../../engine/changes.js'
import { ConfigError } from '../../engine/errors.js'
import { assertSignal, type CallOptions } from '../../engine/calls/call.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { checkText } from '../../engine/base/values.js'
import type { Limits } from '../../engine/limits.js'
import { leastRatePerSecond } from '../../engine/timing.js'
import { checkFrom, type CheckedFrom, type From, type VersionAt } from '../cursors/from.js'
import type { KnownKeys } from '../cursors/gone-keys.js'
import { checkMember, type CheckedMember, type MemberOptions } from '../member/member-options.js'
import type { GroupMember } from '../member/group-member.js'
import { checkFilter, type Filter } from '../requests/filter.js'

export interface ConsumeOptions {
  /**
   * The consumer group whose cursors are read and committed: a text that is not empty, of at most
   * limits.maxConsumerGroupBytes (256). The consumers of one group are its members: they share its
   * shards, and continue from each other's commits. For every change twice, use two groups.
   * A group of which no consumer has run for 30 days expires
   * (timing.consumerGroupIdleMs), and `forgetGroup` ends one sooner. After 3 days deletes stop
   * waiting for it (timing.consumerGroupAbandonedMs), and it may have to read shards again. Beyond
   * limits.maxConsumerGroups of them (4,096), a consumer of a new one fails as it starts.
   */
  readonly group: string
  /**
   * Where to begin (docs/consumers.md). The words and the time count only in shards where the group
   * has no cursor, so a service that starts again misses nothing; `forgetGroup` makes them count.
   *
   * - `'earliest'`, the default: all records.
   * - `'latest'`: records that are written after this call.
   * - A Date or milliseconds since 1970: records that were written since, as they are now. Values
   *   in between are gone, and so are deletes whose tombstones were dropped. Some older records may
   *   come too. It is the time of the write that counts, not its `at`.
   * - A `cursor` of a batch, or a list of cursors and `shardCursors` in any order: exactly there,
   *   wherever the group is. In each shard the cursor that is furthest on counts, and a shard
   *   without one is read from its start: give `[]` before the first cursor is stored. Such a
   *   consumer takes all shards of its group, and earlier ones wait until it has ended.
   * - A function that gives such cursors for some shards. It is called whenever the consumer gains
   *   shards, so several consumers can share the work.
   */
  readonly from?: From
  /**
   * A static name, a place, and how long it may keep a shard that moves (docs/consumers.md). `true`
   * means the defaults. `false` is refused: every consumer is a member.
   */
  readonly member?: boolean | MemberOptions
  /**
   * Most records per second on average, from 0.001 up. A smaller rate spares the program and its
   * targets, a larger one is up to date sooner; records that wait are given out once, as they are
   * then. Default: no limit.
   */
  readonly ratePerSecond?: number
  /**
   * The same for all members of the group together. Each takes the part that it has of the shards,
   * and lends none of it to a busier one. Default: no limit.
   */
  readonly groupRatePerSecond?: number
  /**
   * Which changes are wanted; the holder leaves out the others. The group passes these for good, so
   * give all its consumers the same. A batch without changes comes now and then: commit it too.
   */
  readonly filter?: Filter
  /** A batch ends once its records have about so many bytes. Default: that of a message. */
  readonly batchBytes?: number
  /**
   * Most records in one batch, 1 to limits.maxPollLimit (10,000). Larger batches cost fewer
   * messages per record; smaller ones come again less when the program ends before it commits.
   * Default 500.
   */
  readonly batchSize?: number
  /**
   * Ends the iteration when nothing new was seen for so many milliseconds, from 0 up; the time that
   * the program takes for a batch counts. Shorter ends sooner, longer forgives pauses of the
   * writers. It does not end while no node can say where the group was, nor while a shard waits to
   * be read again because every node has less of it than the group saw. While no holder answers for
   * a shard that has changes, it ends after two failure timeouts (6 s) at the earliest: another one
   * may take over. The event of that end says `stalled`. One that is cut off before it hears of
   * a change ends as `idle`. Default: never.
   */
  readonly stopWhenIdleMs?: number
  /**
   * Whether a batch without changes comes for `caughtUp` alone. Default false: such a shard is
   * named with the next change, which in a quiet cache may never come.
   */
  readonly tellsCaughtUp?: boolean
  /**
   * Whether the next batch is fetched while a quick program works through a backlog (SPEC C19).
   * False spares the memory of one batch. Default true.
   */
  readonly prefetch?: boolean
  /**
   * The keys that the program has of some shards, or all its keys. It is called before a batch with
   * `resets`. That batch then begins with a delete of `version` 0 for each of them that is gone,
   * beyond `batchSize`, and the program has nothing to forget. A program that keeps no copy gives
   * `() => []`. Default: the program has to handle `resets`, or ends with DeletesMissedError.
   */
  readonly knownKeys?: KnownKeys
  /** Ends the iteration when aborted. Default: leaving the loop or closing the node ends it. */
  readonly signal?: AbortSignal
}

export interface ConsumedBatch<C = Change> {
  readonly changes: readonly C[]
  /**
   * Shards that are being read again from the start: forget their keys that do not come again.
   * The changes of this batch come after that. Nearly always empty; a shard that has had no write
   * since all of it was lost is named to each new consumer.
   *
   * If deletes may have been missed, and the program has no `knownKeys` and does not read this
   * property, then `commit` and the next step of the loop fail with DeletesMissedError.
   */
  readonly resets: readonly number[]
  /**
   * Shards that are read to their end with this batch: for the first time by this consumer, or
   * since they were named in `resets`. Their keys that did not come again are gone. A consumer that
   * is slower than the writers of a shard does not get there. See `tellsCaughtUp`.
   */
  readonly caughtUp: readonly number[]
  /** Whether each of its shards has been named in `caughtUp`, and in no `resets` since. */
  readonly isCaughtUp: boolean
  /**
   * The position behind this batch in all shards, for `from`. Store it in the transaction that has
   * the effects of the batch. It has about 40 characters for each shard, and 8 more for each node
   * process that has written there. With thousands of shards, store `shardCursors`.
   */
  readonly cursor: string
  /**
   * The same for each shard that has moved since the batch before; in the first batch, for all that
   * have a position. Store each in the place of the last one of its shard, and leave out no batch.
   */
  readonly shardCursors: ReadonlyMap<number, string>
  /**
   * The shards that this batch goes by. A split or a merge gives them other numbers. A program that
   * keeps `change.shard` with its rows files them anew by this, before it uses `resets` or
   * `caughtUp` (docs/splitting.md).
   */
  readonly numbering: Numbering
  /**
   * Is aborted if a member loses a shard of these changes before it is done with the batch: after
   * `member.handOverMs`, after a pause or a partition, or by a close. Stop writing then, and still
   * commit.
   */
  readonly signal: AbortSignal
  /**
   * Commits everything up to this batch for the group; resolves when a holder of each shard has it.
   * Committing twice does no harm. A member commits nothing of shards that it has lost meanwhile
   * (event `commit-fenced`). If it lost one during this batch, the changes are delivered again, and
   * the commit rejects.
   * @throws TypeError; UnavailableError, TimeoutError when a shard has no holder that answers;
   *   AbortedError; DeletesMissedError (see `resets`); ShardLostError; LimitError (or
   *   a RemoteError of its code) when a shard remembers too many consumer groups
   */
  commit(options?: CallOptions): Promise<void>
}

export interface Numbering {
  /** The least number of a shard. A row under a lower one was filed before a split or a merge. */
  readonly least: number
  readonly shardOf: (key: string) => number
}

/** Most records in a batch, where the program does not say. */
export const USUAL_BATCH_SIZE = 500

/** Options that were checked, with every default in its place. */
export type CheckedOptions =
  & Required<Omit<ConsumeOptions, 'signal' | 'from' | 'member' | 'filter' | 'knownKeys'>>
  & Pick<ConsumeOptions, 'signal' | 'knownKeys'>
  & {
    readonly from: CheckedFrom,
    /** A watch has none. */
    readonly member: CheckedMember | undefined,
    /** Whether `from` has the cursors themselves, and not a function that gives them. */
    readonly hasFixedCursors: boolean,
    readonly filter: Filter | undefined,
    /** For the watch of a key: no other placement group is read. */
    readonly onlyKey?: string,
    /** For a handling, which has work of several batches at a time. */
    readonly onMember?: (member: GroupMember) => void,
    /** A handling with open work is not idle: its member would leave in the middle of that. */
    readonly isBusy?: () => boolean,
    /** For the Source of a DatabaseSink: a bound beside `batchSize` that changes as it runs. */
    readonly maxRecords?: () => number,
    /** For a Source, which must not end as if it had read all. */
    readonly onStalled?: () => void
  }

export const CONSUME_OPTIONS = ['group', 'from', 'member', 'filter', 'groupRatePerSecond',
  'batchBytes', 'ratePerSecond', 'batchSize', 'stopWhenIdleMs', 'tellsCaughtUp', 'prefetch',
  'knownKeys', 'signal'] as const satisfies ReadonlyArray<keyof ConsumeOptions>
const KNOWN: ReadonlySet<string> = new Set(CONSUME_OPTIONS)

/**
 * @throws TypeError on options there are not, and on values of another type; ConfigError on values
 *   that cannot work; LimitError, ValueError on a group that cannot be stored;
 *   FutureVersionError
 */
export function checkOptions (
  options: ConsumeOptions,
  limits: Limits,
  versionAt: VersionAt
): CheckedOptions {
  assertKnown(options, KNOWN, 'consume')
  const {
    group,
    ratePerSecond = Infinity,
    groupRatePerSecond = Infinity,
    batchBytes = Infinity,
    batchSize = USUAL_BATCH_SIZE,
    stopWhenIdleMs = Infinity,
    tellsCaughtUp = false,
    prefetch = true,
    signal
  } = options
  checkGroup(group, limits)
  const least = leastRatePerSecond()
  for (const [name, rate] of Object.entries({ ratePerSecond, groupRatePerSecond })) {
    assertNumber(name, rate)
    if (rate >= least) continue
    throw new ConfigError(`${name} must be a positive number, from ${least} up, got ${rate}`)
  }
  if (batchBytes !== Infinity && !(Number.isSafeInteger(batchBytes) && batchBytes >= 1)) {
    throw new ConfigError(`batchBytes must be an integer from 1 up, got ${describe(batchBytes)}`)
  }
  if (!Number.isInteger(batchSize) || batchSize < 1 || batchSize > limits.maxPollLimit) {
    throw new ConfigError(
      `batchSize must be an integer from 1 to ${limits.maxPollLimit}, got ${describe(batchSize)}`
    )
  }
  assertNumber('stopWhenIdleMs', stopWhenIdleMs)
  if (!(stopWhenIdleMs >= 0)) {
    throw new ConfigError(
      `stopWhenIdleMs must be a number of milliseconds from 0 up, got ${stopWhenIdleMs}`
    )
  }
  for (const [name, given] of Object.entries({ tellsCaughtUp, prefetch })) {
    if (typeof given === 'boolean') continue
    throw new TypeError(`${name} must be true or false, got ${describe(given)}`)
  }
  if (!['undefined', 'function'].includes(typeof options.knownKeys)) {
    throw new TypeError(`knownKeys must be a function, got ${describe(options.knownKeys)}`)
  }
  if (signal !== undefined) assertSignal(signal)
  const member = checkMember(options.member, limits)
  const from = checkFrom(options.from === undefined ? 'earliest' : options.from, versionAt)
  const filter = options.filter === undefined ? undefined : checkFilter(options.filter, limits)
  return {
    ...options,
    from,
    member,
    hasFixedCursors: from.kind === 'own' && typeof options.from !== 'function',
    filter,
    groupRatePerSecond,
    batchBytes,
    ratePerSecond,
    batchSize,
    stopWhenIdleMs,
    tellsCaughtUp,
    prefetch
  }
}

/** @throws ConfigError, LimitError, ValueError when it cannot be the name of a consumer group */
export function checkGroup (group: unknown, limits: Limits): asserts group is string {
  if (typeof group !== 'string' || group === '') {
    throw new ConfigError(
      `group must be the name of the consumer group, got ${describe(group)}`
    )
  }
  checkText(group, 'group', limits.maxConsumerGroupBytes)
  // SQLite's own functions and tools end a text there.
  if (group.includes('\0')) {
    throw new ConfigError(`group ${describe(group)} holds the character U+0000: leave it out`)
  }
}

/** @throws TypeError: a text would be compared like a number, and then added to like a text */
function assertNumber (option: string, value: unknown): void {
  if (typeof value !== 'number') {
    throw new TypeError(`${option} must be a number, got ${describe(value)}`)
  }
}
