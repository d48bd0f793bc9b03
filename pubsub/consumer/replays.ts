/**
 * The dead letters that a member was asked to replay (SPEC W8). Their records are read between two
 * polls and come as ordinary batches, so they have their place in the order of their keys. An
 * ordinary change that has the whole record counts as the replay too.
 */
import type { Change } from '../../engine/changes.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import { decodeChanges } from '../requests/change-bytes.js'
import type { Filter } from '../requests/filter.js'

/** For each batch that has replays: by key, the version of the letter. */
export const replaysOfBatch = new WeakMap<object, ReadonlyMap<string, number>>()

interface Replay {
  readonly version: number
  readonly untilMs: number
  dueMs: number
}

export class Replays {
  /** By key. */
  readonly #waiting = new Map<string, Replay>()

  constructor (
    private readonly scope: ConsumerScope,
    private readonly filter: Filter | undefined
  ) {}

  add (key: string, version: number): void {
    const { ports: { clock }, limits } = this.scope.context
    if (this.#waiting.size >= limits.maxWaitingReplays) return
    const nowMs = clock.monotonicMs()
    this.#waiting.set(key, { version, untilMs: nowMs + intervals.replayMs, dueMs: nowMs })
  }

  /** The time until `read` has something to do; Infinity if nothing waits. */
  get waitMs (): number {
    if (this.#waiting.size === 0) return Infinity
    const dueMs = Math.min(...this.#waiting.values().map(it => it.dueMs))
    return Math.max(0, dueMs - this.scope.context.ports.clock.monotonicMs())
  }

  /**
   * Reads the record of one replay that is due. It never rejects: a replay must not end a consumer.
   * @returns none if it has to be tried again, or was given up
   */
  async read (): Promise<Change[]> {
    const { clock } = this.scope.context.ports
    const nowMs = clock.monotonicMs()
    const [key, replay] = this.#waiting.entries().find(([, it]) => it.dueMs <= nowMs) ?? []
    if (key === undefined || replay === undefined) return []
    const changes = nowMs > replay.untilMs
      ? []
      : await this.#request(key).catch((error: unknown) => mayBeAnswered(error) ? null : [])
    if (changes?.length === 0) this.#waiting.delete(key)
    replay.dueMs = clock.monotonicMs() + intervals.replayRetryMs
    return changes ?? []
  }

  /** @returns null if the record cannot be given yet, and none if the filter leaves it out */
  async #request (key: string): Promise<Change[] | null> {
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
      cursor,
      filter
    }
    const call = requests.begin({ signal: ending })
    const reply = await requests.askHolder(
      router,
      topology.groupOf(shard),
      'redeliver',
      request,
      call
    )
    return reply === null || !share.keeps(shard) ? null : decodeChanges(reply, shard, limits)
  }

  /** Takes the replays that these changes fulfil. @returns the version of each letter, by key */
  takeFulfilled (changes: readonly Change[]): Map<string, number> | undefined {
    if (this.#waiting.size === 0) return undefined
    const fulfilled = new Map<string, number>()
    for (const { key, isPartial } of changes) {
      const replay = this.#waiting.get(key)
      if (replay === undefined || isPartial === true) continue
      fulfilled.set(key, replay.version)
      this.#waiting.delete(key)
    }
    return fulfilled
  }
}
