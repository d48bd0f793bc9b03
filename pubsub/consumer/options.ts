/** The public types of consuming: the options of a consumer, their checks, and its batches. */
import type { Change } from '../../engine/changes.js'
import { assertBooleans, assertFunctions, assertInteger } from '../../engine/checks/options.js'
import { ConfigError } from '../../engine/errors.js'
import { assertSignal, type CallOptions } from '../../engine/async/call.js'
import { assertKnown, describe } from '../../engine/checks/arguments.js'
import { checkName, checkText } from '../../engine/base/values.js'
import type { Limits } from '../../engine/limits.js'
import { leastRatePerSecond } from '../../engine/timing.js'
import { checkFrom, type CheckedFrom, type From, type VersionAt } from '../cursors.js'
import type { KnownKeys } from './resets.js'
import { checkMember, type CheckedMember, type MemberOptions, type GroupMember } from './member.js'
import { checkFilter, type Filter } from '../protocol/filter.js'
import type { Suppression } from './suppression.js'

export interface ConsumeOptions {
  /**
   * The name of the consumer group whose cursors are read and committed: a non-empty string of at
   * most `limits.maxConsumerGroupBytes` (256) bytes. The consumers of one group are its members.
   * They share its shards and continue from each other's commits. To get every change twice, use
   * two groups.
   *
   * A group expires when none of its consumers has run for 30 days (`timing.consumerGroupIdleMs`),
   * and `forgetGroup` removes it sooner. Until then, the nodes keep every delete for it. If
   * there are already `limits.maxConsumerGroups` (4,096) groups, a consumer of a new group fails
   * when it starts.
   */
  readonly group: string
  /**
   * Where to start. `'earliest'`, `'latest'` and a time apply only to shards in which the group has
   * no committed cursor, so a service that restarts misses nothing. To apply them again, call
   * `resetGroup` first.
   *
   * - `'earliest'` (default): all records.
   * - `'latest'`: records that are written after this call.
   * - A Date or milliseconds since 1970: the current state of the records written since then.
   *   Overwritten values are gone, and so are deletes whose tombstones were purged. Some older
   *   records may be delivered too. The time of the write counts, not its `at`.
   * - The `cursor` of a batch, or a list of cursors and `shardCursors` in any order: exactly that
   *   position, whatever the group has committed. In each shard the most advanced cursor counts. A
   *   shard without a cursor is read from its start, so pass `[]` until you have stored one. This
   *   consumer takes all shards of its group, and consumers that started earlier wait until it
   *   ends.
   * - A function that returns such cursors for the given shards. It is called whenever the consumer
   *   is assigned shards, so several consumers can share the work.
   */
  readonly from?: From
  /**
   * Membership settings: a static name, a host and zone, and how long the consumer may keep a shard
   * during a rebalance. `true` means the defaults. `false` is refused, because every consumer is a
   * member of its group.
   */
  readonly member?: boolean | MemberOptions
  /**
   * The most records per second on average, from 0.001 up. A lower rate reduces the load on your
   * program and its targets; a higher one catches up sooner. A record that changes while it waits
   * is delivered once, in its latest state. Default: no limit.
   */
  readonly ratePerSecond?: number
  /**
   * Like `ratePerSecond`, for all members of the group together. Each member gets a share in
   * proportion to its shards, and an unused share does not pass to a busier member. Default: no
   * limit.
   */
  readonly groupRatePerSecond?: number
  /**
   * Selects the changes to deliver. The nodes apply it before they send. The group's cursors move
   * past the other changes for good, so give all its consumers the same filter. An empty batch
   * arrives from time to time; commit it too.
   */
  readonly filter?: Filter
  /**
   * Leaves out a change if the record is as this consumer last delivered it. `true` compares all
   * delivered fields, and a list only those fields. A state may still be repeated, as after a
   * restart or a rebalance. An empty batch arrives from time to time; commit it too. Default:
   * false.
   */
  readonly skipUnchanged?: boolean | readonly string[]
  /**
   * Delivers a key at most once in this many milliseconds, from 0 to 3,600,000. Its last state
   * always comes, and other keys do not wait for it. A restart, rebalance or reset starts the
   * interval again. Commits stay behind a waiting key, so a restart repeats up to this much of its
   * shard. Default: 0.
   */
  readonly minIntervalMs?: number
  /**
   * Ends a batch when its records reach about this many bytes. Default: what fits in one message.
   */
  readonly batchBytes?: number
  /**
   * The most records in one batch, from 1 to `limits.maxPollLimit` (10,000). Larger batches need
   * fewer messages. With smaller ones, less is redelivered if the program stops before it commits.
   * Default: 500.
   */
  readonly batchSize?: number
  /**
   * Ends the iteration when no new change has arrived for this many milliseconds, from 0 up. The
   * time that your program spends on a batch counts. Choose a value above the longest pause of the
   * writers. Default: never.
   *
   * It does not end while it is still looking for its position. If changes wait in a shard that has
   * no reachable replica, it ends after 6 s at the earliest, and the `consumer-ended` event says
   * `stalled`.
   */
  readonly stopWhenIdleMs?: number
  /**
   * Whether to deliver an empty batch just to report `caughtUp`. Default: false. The shard is then
   * reported with the next change, which may never come in a quiet cache.
   */
  readonly tellsCaughtUp?: boolean
  /**
   * Whether to fetch the next batch in advance while a fast consumer works through a backlog. False
   * saves the memory of one batch. Default: true.
   */
  readonly prefetch?: boolean
  /**
   * Returns the keys that your copy has in the given shards, or all its keys. It is called before a
   * batch with `resets`. That batch then starts with a delete of `version` 0 for each of those keys
   * that no longer exists, in addition to `batchSize`, so you need not handle the reset yourself.
   * If you keep no copy, pass `() => []`. Default: none; you must then handle `resets`, or the
   * consumer fails with DeletesMissedError.
   */
  readonly knownKeys?: KnownKeys
  /** Ends the iteration when aborted. Default: leaving the loop or closing the node ends it. */
  readonly signal?: AbortSignal
}

export interface ConsumedBatch<C = Change> {
  readonly changes: readonly C[]
  /**
   * Shards that are being read again from the start. Remove those of their keys from your copy that
   * are not delivered again. The reset applies before the changes of this batch. The list is nearly
   * always empty. A shard that lost all its data is listed for every new consumer until it is
   * written again.
   *
   * If deletes may have been missed, and your program neither passes `knownKeys` nor reads this
   * property, `commit` and the next iteration fail with DeletesMissedError.
   */
  readonly resets: readonly number[]
  /**
   * Shards that this batch reads to their end, for the first time since the consumer started or
   * since they were listed in `resets`. Any of their keys that was not delivered again no longer
   * exists. A consumer that is slower than the writers of a shard never reaches its end. See
   * `tellsCaughtUp`.
   */
  readonly caughtUp: readonly number[]
  /**
   * True if every shard of this consumer has been listed in `caughtUp`, and not in `resets` since.
   */
  readonly isCaughtUp: boolean
  /**
   * The position after this batch in all shards, to pass as `from`. Store it in the same
   * transaction as the effects of the batch. It takes about 40 characters per shard, and 8 more for
   * each node process that has written to the shard. With thousands of shards, store `shardCursors`
   * instead.
   */
  readonly cursor: string
  /**
   * The position in each shard that has advanced since the previous batch. The first batch lists
   * every shard that has a position. Store each cursor in place of the previous one of its shard,
   * and skip no batch.
   */
  readonly shardCursors: ReadonlyMap<number, string>
  /**
   * The shard numbering that this batch uses. A split or merge renumbers the shards. If you store
   * `change.shard` with your rows, recompute it with this before you use `resets` or `caughtUp`.
   */
  readonly numbering: Numbering
  /**
   * Aborted if this member loses a shard of the batch before it has finished: after
   * `member.handOverMs`, after a process pause or a network partition, or on close. Stop writing
   * then, but still commit.
   */
  readonly signal: AbortSignal
  /**
   * Commits the group's position up to and including this batch, and resolves when a replica of
   * each shard has the commit. Committing twice is harmless. Shards that this member has lost are
   * not committed (event `commit-fenced`). If it lost one during this batch, those changes are
   * delivered again. Without `timeoutMs` it waits through an outage, as long as the consumer runs.
   * @throws TypeError; UnavailableError or TimeoutError if no replica of a shard answers in time;
   *   AbortedError; DeletesMissedError (see `resets`); ShardLostError if a shard was lost and the
   *   batch took over `member.handOverMs`; LimitError (or a RemoteError with its code) if a shard
   *   has too many consumer groups
   */
  commit(options?: CallOptions): Promise<void>
}

export interface Numbering {
  /** The lowest current shard number. A row with a lower one was stored before a split or merge. */
  readonly least: number
  readonly shardOf: (key: string) => number
}

/** The default of `batchSize`. */
export const DEFAULT_BATCH_SIZE = 500

export interface FixedAssignment {
  readonly groups: readonly number[]
  /** The caller's cursor in some of these placement groups. The others start as `from` says. */
  readonly cursors: ReadonlyMap<number, string>
}

/** Options that were checked, with all defaults filled in. */
export type CheckedOptions =
  & Required<Omit<ConsumeOptions, 'signal' | 'from' | 'member' | 'filter' | 'knownKeys'>>
  & Pick<ConsumeOptions, 'signal' | 'knownKeys'>
  & {
    readonly from: CheckedFrom,
    /** Undefined for a watch. */
    readonly member: CheckedMember | undefined,
    /** Whether `from` holds the cursors themselves, not a function that returns them. */
    readonly hasFixedCursors: boolean,
    readonly filter: Filter | undefined,
    /** For the watch of one key. Only that key's placement group is read. */
    readonly onlyKey?: string,
    /** For a consumer that is no member, because its caller assigns the work. */
    readonly assignment?: FixedAssignment,
    /** For `handle`, which works on several batches at a time. */
    readonly onMember?: (member: GroupMember) => void,
    /**
     * Whether pages of this node's own replica are prefetched too. That pays only if the batches
     * are handled in another process.
     */
    readonly prefetchesHere?: boolean,
    /** For `handle`, whose dead letters have not reached the target. */
    readonly onSuppression?: (suppression: Suppression) => void,
    /**
     * Keeps `handle` from counting as idle while it has open work, which would make its member
     * leave.
     */
    readonly isBusy?: () => boolean,
    /**
     * For the Source of a DatabaseSink: a second limit beside `batchSize` that changes at run time.
     */
    readonly maxRecords?: () => number,
    /** For a Source, which must not end as if it had read everything. */
    readonly onStalled?: () => void
  }

export const CONSUME_OPTIONS = ['group', 'from', 'member', 'filter', 'groupRatePerSecond',
  'batchBytes', 'ratePerSecond', 'batchSize', 'stopWhenIdleMs', 'tellsCaughtUp', 'prefetch',
  'knownKeys', 'skipUnchanged', 'minIntervalMs', 'signal'] as const satisfies ReadonlyArray<
    keyof ConsumeOptions
  >
const KNOWN: ReadonlySet<string> = new Set(CONSUME_OPTIONS)

/** The most for `minIntervalMs`. Commits, and with them purges, can be this far behind. */
export const MAX_KEY_INTERVAL_MS = 3_600_000

/**
 * @throws TypeError for unknown options and values of the wrong type; ConfigError for values that
 *   cannot work; LimitError or ValueError for a group name that cannot be stored;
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
    batchSize = DEFAULT_BATCH_SIZE,
    stopWhenIdleMs = Infinity,
    tellsCaughtUp = false,
    prefetch = true,
    minIntervalMs = 0,
    signal
  } = options
  checkGroup(group, limits)
  const least = leastRatePerSecond()
  for (const [name, rate] of Object.entries({ ratePerSecond, groupRatePerSecond })) {
    assertNumber(name, rate)
    if (rate >= least) continue
    throw new ConfigError(`${name} must be a number of at least ${least}, got ${rate}`)
  }
  if (batchBytes !== Infinity) assertInteger('batchBytes', batchBytes, 1)
  assertInteger('batchSize', batchSize, 1, limits.maxPollLimit)
  assertNumber('stopWhenIdleMs', stopWhenIdleMs)
  if (!(stopWhenIdleMs >= 0)) {
    throw new ConfigError(
      `stopWhenIdleMs must be a number of milliseconds from 0 up, got ${stopWhenIdleMs}`
    )
  }
  assertNumber('minIntervalMs', minIntervalMs)
  if (!(minIntervalMs >= 0 && minIntervalMs <= MAX_KEY_INTERVAL_MS)) {
    throw new ConfigError(
      `minIntervalMs must be a number of milliseconds from 0 to ${MAX_KEY_INTERVAL_MS}, ` +
        `got ${minIntervalMs}`
    )
  }
  assertBooleans({ tellsCaughtUp, prefetch })
  assertFunctions({ knownKeys: options.knownKeys })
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
    skipUnchanged: checkSkipUnchanged(options.skipUnchanged, filter, limits),
    minIntervalMs,
    groupRatePerSecond,
    batchBytes,
    ratePerSecond,
    batchSize,
    stopWhenIdleMs,
    tellsCaughtUp,
    prefetch
  }
}

/**
 * @returns a copy
 * @throws TypeError, ConfigError; LimitError or ValueError for a name that no field can have
 */
function checkSkipUnchanged (
  given: unknown = false,
  { fields, changedOnly }: Filter = {},
  limits: Limits
): boolean | string[] {
  if (typeof given === 'boolean') return given
  if (!Array.isArray(given)) {
    throw new TypeError(
      `skipUnchanged must be true, false or a list of field names, got ${describe(given)}`
    )
  }
  if (given.length === 0 || given.length > limits.maxItemsPerRequest) {
    throw new ConfigError(
      `skipUnchanged must list 1 to ${limits.maxItemsPerRequest} fields, got ${given.length}. ` +
        'To compare all fields, pass true'
    )
  }
  const names = Array.from(given, name => checkName(name, limits))
  const unseen = names.find(name => fields?.includes(name) === false)
  if (unseen !== undefined) {
    throw new ConfigError(
      `skipUnchanged lists the field ${describe(unseen)}, which filter.fields leaves out, so its ` +
        'changes would be skipped. Add it to filter.fields'
    )
  }
  if (changedOnly === true) {
    throw new ConfigError(
      'skipUnchanged cannot be a list if filter.changedOnly is set, because skipped values of ' +
        'other fields would never be delivered. Pass true, and list the fields in filter.fields'
    )
  }
  return names
}

/** @throws ConfigError, LimitError or ValueError if it is not a valid name for a consumer group */
export function checkGroup (group: unknown, limits: Limits): asserts group is string {
  if (typeof group !== 'string' || group === '') {
    throw new ConfigError(
      `group must be the name of the consumer group, got ${describe(group)}`
    )
  }
  checkText(group, 'group', limits.maxConsumerGroupBytes)
  // SQLite's own functions and tools cut a string off at a NUL.
  if (group.includes('\0')) {
    throw new ConfigError(`group ${describe(group)} contains the character U+0000. Remove it`)
  }
}

/**
 * @throws TypeError, because a string would pass the comparisons and then be concatenated in sums
 */
function assertNumber (option: string, value: unknown): void {
  if (typeof value !== 'number') {
    throw new TypeError(`${option} must be a number, got ${describe(value)}`)
  }
}
