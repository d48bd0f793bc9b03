/**
 * The replays of dead letters that pass through this node, for one cache (SPEC W8).
 *
 * A replay waits at the coordinator for the next heartbeat of the member that has its key, and is
 * handed over once. It may get lost on the way. That loses no data, because the letter is deleted
 * only after the handler has succeeded.
 *
 * The member then asks a replica for the record. If the replica has nothing to deliver, it keeps
 * the reason for the operator who requested the replay.
 */
import { BusyError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { boundedPace, intervals } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { DeadLetterCaches } from './dead-letter-caches.js'
import type { Assignment, MemberHeartbeat, ReplayedLetter, SliceTerm } from './member-protocol.js'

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
  onHeartbeat (consumerGroup: string, heartbeat: MemberHeartbeat, granted: SliceTerm[]): Assignment['replays'] {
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
    const [running, name] = [this.#runningUntil, `${deadLetters} ${consumerGroup}`]
    if (!running.delete(name)) {
      this.caches.add({ consumerGroup, deadLetters, namedMs: this.clock.wallMs() })
    }
    running.set(name, untilMs)
    if (running.size > this.limits.maxConsumerGroups) {
      running.delete(running.keys().next().value as string)
    }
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
