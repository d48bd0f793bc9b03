/**
 * The dead letters that a member was asked to replay (SPEC W8). Their records are read between two
 * polls and come as ordinary batches, so they have their place in the order of their keys. An
 * ordinary change that has the whole record counts as the replay too.
 */
import type { Change } from '../../engine/changes.js'
import { intervals } from '../../engine/timing.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { ReplayedLetter } from '../groups/member-protocol.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
import { decodeChanges } from '../requests/change-bytes.js'
import type { Filter } from '../requests/filter.js'

/** For each batch that has replays: the letters, by key. */
export const replaysOfBatch = new WeakMap<object, ReadonlyMap<string, ReplayedLetter>>()

/** A delete does not settle the letter of a record, because that letter now has the only copy. */
export function settles ({ deleted }: Change, { isDelete }: ReplayedLetter): boolean {
  return !deleted || isDelete
}

interface Replay {
  readonly letter: ReplayedLetter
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
      : await this.#request(key, replay.letter).catch((error: unknown) =>
        mayBeAnswered(error) ? null : []
      )
    if (changes?.length === 0) this.#waiting.delete(key)
    replay.dueMs = clock.monotonicMs() + intervals.replayRetryMs
    return changes ?? []
  }

  /** @returns null if the record cannot be given yet, and none if it is gone or filtered out */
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
    const reply = await requests.askHolder(
      router,
      topology.groupOf(shard),
      'redeliver',
      request,
      call
    )
    return reply === null || !share.keeps(shard) ? null : decodeChanges(reply, shard, limits)
  }

  /** Takes the replays that these changes fulfil. @returns their letters, by key */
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
