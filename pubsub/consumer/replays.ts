/**
 * The dead letters that a member was asked to replay (SPEC W8). Their records are read between two
 * polls and delivered as ordinary batches, which preserves the order per key. An ordinary change
 * that carries the whole record also counts as the replay.
 */
import type { Change } from '../../engine/changes.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from './scope.js'
import type { ReplayedLetter } from '../protocol/membership.js'
import { isRetryable } from '../client/request-client.js'
import { decodeChanges } from '../protocol/codecs.js'
import type { Filter } from '../protocol/filter.js'

/** For each batch that has replays: the letters, by key. */
export const replaysOfBatch = new WeakMap<object, ReadonlyMap<string, ReplayedLetter>>()

/**
 * A delete does not settle the dead letter of a record, because the letter then holds the only
 * copy.
 */
export function settles ({ deleted }: Change, { isDelete }: ReplayedLetter): boolean {
  return !deleted || isDelete
}

interface Replay {
  readonly letter: ReplayedLetter
  readonly untilMs: number
  dueMs: number
}

/** The pause between two attempts of a member to read the record of a replay. */
const REPLAY_RETRY_MS = 250

export class Replays {
  /** By key. */
  readonly #waiting = new Map<string, Replay>()

  constructor (
    private readonly scope: ConsumerScope,
    private readonly filter: Filter | undefined
  ) {}

  add (key: string, letter: ReplayedLetter): void {
    const { ports: { clock }, limits } = this.scope.context
    if (this.#waiting.size >= limits.maxWaitingReplays) return
    const nowMs = clock.monotonicMs()
    this.#waiting.set(key, { letter, untilMs: nowMs + intervals.replayMs, dueMs: nowMs })
  }

  /** The time until `read` has something to do; Infinity if nothing waits. */
  get waitMs (): number {
    if (this.#waiting.size === 0) return Infinity
    const dueMs = Math.min(...this.#waiting.values().map(it => it.dueMs))
    return Math.max(0, dueMs - this.scope.context.ports.clock.monotonicMs())
  }

  /**
   * Reads the record of one replay that is due. Never rejects, because a replay must not end a
   * consumer.
   * @returns an empty list if the replay has to be retried, or was given up
   */
  async read (): Promise<Change[]> {
    const { clock } = this.scope.context.ports
    const nowMs = clock.monotonicMs()
    const [key, replay] = this.#waiting.entries().find(([, it]) => it.dueMs <= nowMs) ?? []
    if (key === undefined || replay === undefined) return []
    const changes = nowMs > replay.untilMs
      ? []
      : await this.#request(key, replay.letter).catch((error: unknown) =>
        isRetryable(error) ? null : []
      )
    if (changes?.length === 0) this.#waiting.delete(key)
    replay.dueMs = clock.monotonicMs() + REPLAY_RETRY_MS
    return changes ?? []
  }

  /**
   * @returns null if the record cannot be delivered yet; an empty list if it is gone or filtered
   *   out
   */
  async #request (key: string, { isDelete }: ReplayedLetter): Promise<Change[] | null> {
    const { context: { router, requests, limits }, positions, consumerGroup, share, ending } =
      this.scope
    const { topology } = positions
    const shard = topology.shardOf(key)
    const cursor = positions.cursor(shard)
    if (cursor === null || share?.keeps(shard) !== true) return null
    const { filter = {} } = this
    const request = {
      cache: router.cache,
      shape: topology.shape,
      consumerGroup,
      key,
      isDelete,
      cursor,
      filter
    }
    const call = requests.begin({ signal: ending })
    const reply = await requests.askReplica(
      router,
      topology.groupOf(shard),
      'redeliver',
      request,
      call
    )
    return reply === null || !share.keeps(shard) ? null : decodeChanges(reply, shard, limits)
  }

  /** Removes the replays that these changes fulfil, and returns their letters by key. */
  takeFulfilled (changes: readonly Change[]): Map<string, ReplayedLetter> | undefined {
    if (this.#waiting.size === 0) return undefined
    const fulfilled = new Map<string, ReplayedLetter>()
    for (const change of changes) {
      const { key, isPartial } = change
      const letter = this.#waiting.get(key)?.letter
      if (letter === undefined || isPartial === true || !settles(change, letter)) continue
      fulfilled.set(key, letter)
      this.#waiting.delete(key)
    }
    return fulfilled
  }
}
