/**
 * The node's side of dead letters (SPEC W8): where each consumer group keeps them, the queue of
 * replays, and the redelivery of their records.
 *
 * Each member names its dead-letter cache in its heartbeats, and the nodes pass the names on to
 * each other (node/lifecycle/local-node.ts). Every node stores them, so that the letters can be
 * found while no consumer runs.
 */
import { setNewest } from '../../engine/base/collections.js'
import { EMPTY_VECTOR } from '../../engine/base/state-vector.js'
import { changeOf, type ChangedRecord } from '../../engine/changes.js'
import * as v from '../../engine/checks/schema.js'
import { decodeCursor } from '../../engine/cursor.js'
import { BusyError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { isSetIn } from '../../engine/record/reading.js'
import { entriesOf } from '../../engine/record/record.js'
import { NO_ROW } from '../../engine/row/row.js'
import { boundedPace, intervals } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { Replicator } from '../../replication/replicator.js'
import type { StoredSetting } from '../../storage/store.js'
import { encodeChanges } from '../protocol/codecs.js'
import { checkFilter, compileFilter } from '../protocol/filter.js'
import type { Assignment, MemberHeartbeat, ReplayedLetter,
  SliceTerm } from '../protocol/membership.js'
import type { ReadReply, RequestBody } from '../protocol/requests.js'
import { assertUnpaused } from './group-cursors.js'
import { assertSeen } from './shard-checks.js'

/** The name of the setting in the store. */
export const DEAD_LETTER_CACHES = 'dead-letters'

/** A group has more than one only if its program has switched to another cache. */
const MAX_CACHES_PER_GROUP = 4

const DeadLetterCache = v.object({
  consumerGroup: v.string(),
  deadLetters: v.string(),
  /**
   * When a member first named it, by the wall clock. Beyond the limits, the oldest names are
   * dropped.
   */
  namedMs: v.number()
})
export type DeadLetterCache = v.InferOutput<typeof DeadLetterCache>

export class DeadLetterCaches {
  #all: readonly DeadLetterCache[] = []

  constructor (private readonly kept: StoredSetting, private readonly limits: Limits) {
    try {
      this.#all = v.parse(v.array(DeadLetterCache), JSON.parse(kept.read() ?? '[]'))
    } catch {
      // Damaged names must not keep the node from starting. Other nodes will send them again.
    }
  }

  /** The newest first. Each change makes a new array. */
  get all (): readonly DeadLetterCache[] {
    return this.#all
  }

  of (consumerGroup: string): string[] {
    return this.#all.filter(it => it.consumerGroup === consumerGroup).map(it => it.deadLetters)
  }

  add (named: DeadLetterCache): void {
    const { consumerGroup, deadLetters } = named
    if (this.of(consumerGroup).includes(deadLetters)) return
    let ofGroup = 0
    const all = [named, ...this.#all].sort((a, b) => b.namedMs - a.namedMs)
      .filter(it => it.consumerGroup !== consumerGroup || ++ofGroup <= MAX_CACHES_PER_GROUP)
      .slice(0, this.limits.maxConsumerGroups)
    if (!all.includes(named)) return
    this.#all = all
    try {
      this.kept.write(JSON.stringify(all))
    } catch {
      // A full disk must not stop a consumer. The name is known until this node ends.
    }
  }
}

/*
 * The replays of dead letters that pass through this node, for one cache (SPEC W8).
 *
 * A replay waits at the coordinator for the next heartbeat of the member that has its key, and is
 * handed over once. It may get lost on the way. That loses no data, because the letter is deleted
 * only after the handler has succeeded.
 *
 * The member then asks a replica for the record. If the replica has nothing to deliver, it keeps
 * the reason for the operator who requested the replay.
 */

interface KeyOfGroup {
  readonly consumerGroup: string
  readonly key: string
}

export interface ReplayRequest extends KeyOfGroup {
  /** The cache that has the letter. */
  readonly deadLetters: string
  readonly letter: ReplayedLetter
}

/** `gone`: the record has expired or was deleted. `filtered`: the group's filter leaves it out. */
export type SkipReason = 'gone' | 'filtered'

export class ReplayQueue {
  /** By dead-letter cache and group: until when a member that uses the cache counts as running. */
  readonly #runningUntil = new Map<string, number>()
  #replays: Array<ReplayRequest & { readonly untilMs: number }> = []
  /** The latest first. */
  #skipped: Array<KeyOfGroup & { readonly reason: SkipReason, readonly atMs: number }> = []

  constructor (
    private readonly caches: DeadLetterCaches,
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {}

  /**
   * @returns false if no running member could take the replay
   * @throws BusyError
   */
  add ({ consumerGroup, deadLetters, key, letter }: ReplayRequest): boolean {
    const nowMs = this.clock.monotonicMs()
    const runsUntilMs = this.#runningUntil.get(`${deadLetters} ${consumerGroup}`) ?? -Infinity
    if (runsUntilMs < nowMs) return false
    this.#replays = this.#replays.filter(({ untilMs }) => untilMs > nowMs)
    if (this.#replays.length >= this.limits.maxWaitingReplays) {
      throw new BusyError(
        `${this.#replays.length} dead letters are already waiting to be replayed. Try again ` +
          'when the consumers have handled them'
      )
    }
    const untilMs = nowMs + intervals.replayMs
    this.#replays.push({ consumerGroup, deadLetters, key, letter, untilMs })
    return true
  }

  /** @returns the replays for the member that has sent this heartbeat */
  onHeartbeat (
    consumerGroup: string,
    heartbeat: MemberHeartbeat,
    granted: SliceTerm[]
  ): Assignment['replays'] {
    const { deadLetters } = heartbeat
    if (deadLetters === undefined || heartbeat.isLast) return []
    const nowMs = this.clock.monotonicMs()
    this.#noteMember(consumerGroup, deadLetters, nowMs + boundedPace(heartbeat).failureTimeoutMs)
    if (this.#replays.length === 0) return []
    const slices = new Set(granted.map(([slice]) => slice))
    const own = this.#replays.filter(it =>
      it.consumerGroup === consumerGroup && it.deadLetters === deadLetters && it.untilMs > nowMs &&
      slices.has(this.topology.sliceOf(this.topology.shardOf(it.key)))
    )
    this.#replays = this.#replays.filter(it => !own.includes(it))
    return own.map(it => [it.key, it.letter])
  }

  #noteMember (consumerGroup: string, deadLetters: string, untilMs: number): void {
    const name = `${deadLetters} ${consumerGroup}`
    if (!this.#runningUntil.has(name)) {
      this.caches.add({ consumerGroup, deadLetters, namedMs: this.clock.wallMs() })
    }
    setNewest(this.#runningUntil, name, untilMs, this.limits.maxConsumerGroups)
  }

  skip ({ consumerGroup, key }: KeyOfGroup, reason: SkipReason): void {
    const skipped = { consumerGroup, key, reason, atMs: this.clock.monotonicMs() }
    this.#skipped = [skipped, ...this.#skipped].slice(0, this.limits.maxWaitingReplays)
  }

  /** Why a replay of this key was skipped here within the last `withinMs`; null if none was. */
  skipReason ({ consumerGroup, key }: KeyOfGroup, withinMs: number): SkipReason | null {
    const sinceMs = this.clock.monotonicMs() - withinMs
    return this.#skipped.find(it =>
      it.consumerGroup === consumerGroup && it.key === key && it.atMs >= sinceMs
    )?.reason ?? null
  }
}

/*
 * Delivers one record to a consumer again, for the replay of a dead letter (SPEC W8).
 *
 * A consumer never gets an older state of a key after a newer one. So the replica must have seen
 * everything that the consumer has, and the record is delivered only if the consumer's cursor
 * covers all of it. A record with a later write arrives with an ordinary poll instead.
 *
 * A record that is gone is not delivered as a delete, because its letter holds the only copy and
 * has to stay.
 */

type Reply = ReadReply<'redeliver'>

/** @throws UnavailableError, GroupPausedError, CursorError */
export function redeliver (
  replicator: Replicator,
  { consumerGroup, key, isDelete, cursor, filter }: RequestBody<'redeliver'>,
  replays: ReplayQueue,
  limits: Limits
): Reply | Promise<Reply> {
  const { shards, topology } = replicator
  const shard = topology.shardOf(key)
  const { seen } = decodeCursor(cursor, shard, limits)
  const wanted = compileFilter(checkFilter(filter, limits), limits)
  assertUnpaused(replicator, { consumerGroup, shards: [[shard, cursor]] })
  if (shards.isInSplit(shard)) return null
  return shards.withShard(shard, { kind: 'keys', keys: [key] }, (): Reply => {
    assertSeen(replicator, { cursors: [[shard, cursor]] }, limits)
    const found = shards.withRecords(shard)
    found?.flush()
    const head = found?.index.get(key)
    if (entriesOf(head).some(it => it.clock >= (seen.get(it.incarnation) ?? 0))) return null
    const change: ChangedRecord = found === undefined || head === undefined
      ? { key, deleted: true, row: NO_ROW, changed: [], version: 0 }
      : changeOf(found, head, EMPTY_VECTOR)
    // The record is delivered whole even under `changedOnly`, as after a replace. A filter may turn
    // it into a delete.
    const changes = wanted([change], () => true, (_, field) => isSetIn(head, field))
      .filter(({ deleted }) => !deleted || isDelete)
    if (changes.length === 0) {
      replays.skip({ consumerGroup, key }, change.deleted && !isDelete ? 'gone' : 'filtered')
    }
    return encodeChanges(changes)
  })
}
