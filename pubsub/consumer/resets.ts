/**
 * Cursor resets, in which a shard is read again from its start in a new generation. This file makes
 * sure that the program handles them, reconstructs the deletes that it missed, and reconciles the
 * resets of several consumers of one group.
 *
 * A program that never reads `resets` cannot remove the rows whose deletes were missed. It must
 * therefore neither commit such a batch nor continue past it (SPEC C36). ResetNotice detects the
 * read itself, which avoids an option that a program could forget to set, or set without acting on
 * it.
 */
import { retry } from '../../engine/async/backoff.js'
import { onAbort, pauseUnlessAborted, type Call } from '../../engine/async/call.js'
import type { Change } from '../../engine/changes.js'
import { describe } from '../../engine/checks/arguments.js'
import { LazyMap } from '../../engine/collections.js'
import { decodeCursor, encodeCursor, followStart, startOf } from '../../engine/cursor.js'
import { DeletesMissedError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { getAfter } from '../client/key-reads.js'
import { isRetryable } from '../client/request-client.js'
import type { ConsumerContext } from '../context.js'
import { tokensOfBatch, type ShardCursor, type TokenOf } from '../cursors.js'
import { Wake } from '../pacing.js'
import type { Commits, RejectedCommit } from './commits.js'
import type { ConsumerScope } from './scope.js'
import type { MemberShare } from './share.js'

export class ResetNotice {
  #isRead = false

  /** @param missed the shards that may have missed deletes which no `knownKeys` makes up for */
  constructor (
    readonly consumerGroup: string,
    readonly shards: readonly number[],
    readonly missed: readonly number[]
  ) {}

  /**
   * Returns the shards to the program. Internal code uses `shards`, which does not count as a read.
   */
  read (): readonly number[] {
    this.#isRead = true
    return this.shards
  }

  get isHandled (): boolean {
    return this.#isRead || this.missed.length === 0
  }

  /** @throws DeletesMissedError */
  assertHandled (): void {
    if (!this.isHandled) throw new DeletesMissedError(this.consumerGroup, this.missed)
  }
}

/** By batch or mark. Those without resets have no entry. */
export const resetNoticeOf = new WeakMap<object, ResetNotice>()

/*
 * Resets that were delivered to the program, until its next commit (SPEC C16).
 *
 * Two consumers of a group may get the same reset while they write to one copy. The slower program
 * then drops records that the other has already written and committed, so that commit must be
 * invalidated:
 *
 *   delivered --commit--> the group's cursor is still this start: nothing more to do
 *                     --> it has moved: commit a later start, and all consumers read from there
 *
 * No running consumer gets that later start as a reset, so none responds with yet another one.
 */

/** By shard, the generation of a start. */
export type Starts = ReadonlyMap<number, number>

export class DeliveredResets {
  readonly #scope: ConsumerScope
  readonly #commits: Pick<Commits, 'write'>
  readonly #onStarted: (starts: Starts) => void
  readonly #delivered = new LazyMap<number, number>()
  /**
   * Later starts that this consumer has sent. A repeated commit must not mistake them for another
   * consumer's.
   */
  readonly #sent = new LazyMap<number, number>()

  /** @param onStarted called with the later starts, from which this consumer has to read too */
  constructor (
    scope: ConsumerScope,
    commits: Pick<Commits, 'write'>,
    onStarted: (starts: Starts) => void
  ) {
    this.#scope = scope
    this.#commits = commits
    this.#onStarted = onStarted
  }

  /**
   * Records the resets of a batch.
   * @returns all resets that the program will have applied when it commits that batch
   */
  report (shards: readonly number[]): Starts {
    for (const shard of shards) {
      this.#delivered.set(shard, this.#scope.positions.generation(shard))
      this.#sent.delete(shard)
    }
    return new Map(this.#delivered)
  }

  /**
   * Returns a function that settles these resets, for a program that has applied them and may never
   * commit.
   */
  settlerOf (delivered: Starts): () => Promise<unknown> {
    return async () => await this.settle(delivered, [], this.#scope.context.requests.begin({}))
  }

  /**
   * Call it before the cursors of the batch are committed.
   * @returns the cursors to commit. After a later start they cover no record, because another
   *   program may have dropped those records. They only say that this program has applied its reset
   * @throws the errors of Commits.write
   */
  async settle (
    delivered: Starts,
    cursors: readonly ShardCursor[],
    call: Call
  ): Promise<ShardCursor[]> {
    const isOpen = ([shard, generation]: [number, number]): boolean =>
      this.#delivered.get(shard) === generation
    const open = new Map([...delivered].filter(isOpen))
    const later = new Map([...this.#sent].filter(([shard]) => open.has(shard)))
    for (let starts = [...new Map([...open, ...later])]; starts.length > 0;) {
      const others = await this.#commits.write(
        starts.map(([shard, generation]) => [shard, encodeCursor(startOf(shard, generation))]),
        call
      )
      starts = others.map(([shard, generation]) => [shard, generation + 1])
      for (const [shard, generation] of starts) {
        later.set(shard, generation)
        if (this.#delivered.get(shard) === delivered.get(shard)) this.#sent.set(shard, generation)
      }
    }
    for (const [shard] of [...delivered].filter(isOpen)) {
      this.#delivered.delete(shard)
      this.#sent.delete(shard)
    }
    if (later.size > 0) this.#onStarted(later)
    return cursors.map(([shard, bytes]) => {
      const generation = later.get(shard)
      if (generation === undefined) return [shard, bytes]
      const cursor = decodeCursor(bytes, shard, this.#scope.context.limits)
      return [shard, encodeCursor(followStart(cursor, generation))]
    })
  }
}

/*
 * Shards that other consumers of the group have started over (SPEC C11, C15). The reply to a commit
 * reveals them, and the next read acts on them. Acting at the commit would be undone by a poll that
 * is in flight.
 */

export class PeerResets {
  readonly #scope: ConsumerScope
  /** Shards that another consumer of the group has started over, with the generation it began. */
  readonly #started = new LazyMap<number, number>()
  /** Shards in which the group may have missed deletes, with the affected generation. */
  readonly #lacking = new LazyMap<number, number>()

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /** @param others the shards in which a commit had no effect */
  note (others: readonly RejectedCommit[]): void {
    const { positions, report, hasOwnCursors } = this.#scope
    const restarted: number[] = []
    for (const [shard, generation, why] of others) {
      const mayLack = why === 'lacks-deletes'
      // If the program stores its own cursors, its copy matches them, whatever the group has
      // missed.
      if (hasOwnCursors) this.#started.set(shard, generation + Number(mayLack))
      else if (mayLack) this.#lacking.set(shard, generation)
      const known = this.#started.get(shard) ?? positions.generation(shard)
      const isNew = !hasOwnCursors && generation > known
      if (isNew) {
        this.#started.set(shard, generation)
        restarted.push(shard)
      }
      if (hasOwnCursors || mayLack || isNew) positions.markDirty(shard)
    }
    report.reset(restarted, 'group')
  }

  has (shard: number): boolean {
    return [this.#started, this.#lacking].some(it => it.get(shard) !== undefined)
  }

  forget (shard: number): void {
    for (const byShard of [this.#started, this.#lacking]) {
      byShard.delete(shard)
    }
  }

  /** The shards that this consumer has to start over. */
  takeLacking (): number[] {
    const { positions } = this.#scope
    const shards = [...this.#lacking.keys()].filter(shard =>
      this.#lacking.get(shard) === positions.generation(shard)
    )
    this.#lacking.clear()
    return shards
  }

  /**
   * The shards in which the group is in a later generation than this consumer, with that
   * generation.
   */
  takeStarted (): Array<[shard: number, generation: number]> {
    const { positions } = this.#scope
    const later = [...this.#started].filter(([shard, generation]) =>
      generation > positions.generation(shard)
    )
    this.#started.clear()
    return later
  }
}

/*
 * Finds a member's shards that another process has moved to a new generation (SPEC C25). A previous
 * member does that if its program dropped a shard's records after losing the shard. A commit would
 * reveal it, but a quiet shard has no commits. The member gives such a shard up, and is assigned it
 * again at the committed cursor.
 *
 * Cursors are fetched only from a replica whose count of new generations has changed.
 */

/**
 * Runs until the consumer ends. Never rejects, because the next check makes up for a failed one.
 */
export async function watchGenerations (
  scope: ConsumerScope,
  share: MemberShare,
  commits: Pick<Commits, 'read'>
): Promise<void> {
  const { context: { router, requests, ports, pace, limits }, positions, replicas, ending } = scope
  const [pauses, slicer] = [new Wake(ports.timers), timeSlicerOf(ports)]
  /** By placement group: the replica and its count at the last comparison of cursors. */
  const compared = new Map<number, string>()
  const check = async (replica: string, groups: readonly number[]): Promise<void> => {
    const [call, then] = [requests.begin({ signal: ending }), share.held]
    const request = { cache: router.cache, consumerGroup: scope.consumerGroup }
    const count = `${replica} ${await requests.ask(replica, 'starts', request, call)}`
    const changed = groups.filter(group => compared.get(group) !== count)
    const { cursors, left } = await commits.read(changed)
    for (const [shard, bytes] of cursors) {
      if (slicer.isOverSampled()) await slicer.next()
      if (!positions.topology.includes(shard)) return // check again after the split
      const { generation } = decodeCursor(bytes, shard, limits)
      const isLater = generation > Math.max(0, positions.generation(shard))
      if (isLater && share.keeps(shard, then)) share.abandon(shard, then)
    }
    for (const group of changed) if (!left.includes(group)) compared.set(group, count)
  }
  onAbort(ending, () => pauses.end())
  for (;;) {
    await pauses.sleep(pace().failureTimeoutMs)
    if (ending.aborted) return
    const groups = [...router.topology.allGroups()]
      .filter(group => share.hasSomeOf(group) && !positions.unknownGroups.has(group))
    await Promise.allSettled(
      [...replicas.byReplica(groups, group => group)].map(([replica, some]) => check(replica, some))
    )
  }
}

/*
 * Reading a shard again cannot show deletes whose tombstones were purged, so they are reconstructed
 * from the option `knownKeys` (SPEC C35). The program's keys are looked up when the reset is
 * delivered. Waiting for the end of the shard would lose the deletes if the consumer ends earlier,
 * and a slow consumer never gets there.
 */

type Keys = Iterable<string> | AsyncIterable<string>

/** Returns the keys that your copy has in the given shards. Keys of other shards are ignored. */
export type KnownKeys = (shards: readonly number[]) => Keys | Promise<Keys>

interface ResetBatch {
  readonly resets: readonly number[]
  readonly changes: readonly Change[]
  readonly cursor: string
}

/**
 * @returns a delete for each known key that no longer exists, followed by the changes of the batch
 * @throws TypeError, and the errors of getAfter and `knownKeys`
 */
export async function withMissedDeletes (
  context: ConsumerContext,
  batch: ResetBatch,
  knownKeys: KnownKeys,
  signal: AbortSignal
): Promise<readonly Change[]> {
  const { router: { topology }, limits, ports } = context
  const [shards, slicer] = [new Set(batch.resets), timeSlicerOf(ports)]
  const met = new Set(batch.changes.map(({ key }) => key))
  const tokenOf = tokensOfBatch.get(batch) as TokenOf
  const gone: Change[] = []
  const unsure = new Set<string>()
  const lookUp = async (): Promise<void> => {
    for (const key of await absentOf(context, batch.cursor, [...unsure], signal)) {
      met.add(key)
      const shard = topology.shardOf(key)
      const token = tokenOf(shard)
      gone.push({ key, shard, deleted: true, fields: {}, changed: [], version: 0, token })
    }
    unsure.clear()
  }
  // The program may have stored its keys under a parent shard, and the batch may predate a split.
  const parents = new Set(batch.resets.flatMap(shard => topology.ancestorsOf(shard)))
  for (const shard of batch.resets) {
    for (const child of topology.childrenOf(shard)) shards.add(child)
  }
  for await (
    const key of checkKeyList(await knownKeys([...new Set([...parents, ...batch.resets])]))
  ) {
    if (typeof key !== 'string') {
      throw new TypeError(`knownKeys must return keys as strings, got ${describe(key)}`)
    }
    if (slicer.isOver()) await slicer.next()
    if (shards.has(topology.shardOf(key)) && !met.has(key)) unsure.add(key)
    if (unsure.size >= limits.maxKeysPerRead) await lookUp()
  }
  if (unsure.size > 0) await lookUp()
  return [...gone, ...batch.changes]
}

function checkKeyList (keys: unknown): Iterable<unknown> | AsyncIterable<unknown> {
  const isList = typeof keys === 'object' && keys !== null &&
    (Symbol.iterator in keys || Symbol.asyncIterator in keys)
  if (isList) return keys as Keys
  throw new TypeError(`knownKeys must return a list of keys, got ${describe(keys)}`)
}

/** Attempts to look up the keys of `knownKeys`. Together they outlast a failover. */
const MAX_GONE_KEY_ATTEMPTS = 3

/**
 * Returns the keys that do not exist. Only a replica that has caught up with the cursor answers,
 * because others may lack a delete. No other shard is read meanwhile, so this gives up soon. The
 * next consumer then gets the reset again.
 */
async function absentOf (
  context: ConsumerContext,
  cursor: string,
  keys: readonly string[],
  signal: AbortSignal
): Promise<string[]> {
  const { ports, slots } = context
  const found = await retry(() => getAfter(context, [cursor], keys, { signal }), {
    mayRetry: (error, attempt) => attempt < MAX_GONE_KEY_ATTEMPTS && isRetryable(error),
    pause: () => pauseUnlessAborted(ports.timers, slots.retryMs, signal)
  })
  return keys.filter((_, i) => found[i] === undefined)
}
