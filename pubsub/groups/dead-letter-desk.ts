/**
 * What a coordinator knows about the dead letters of the consumer groups of one cache (SPEC W8).
 *
 * Each member names its cache for dead letters in its heartbeats. The names are kept in the store
 * of the node, so that the letters can be found while no consumer runs.
 *
 * A replay waits here for the next heartbeat of the member that has its key, and is handed over
 * once. It may get lost on the way. That loses nothing, because the letter is deleted only after
 * the handler has succeeded.
 */
import * as v from '../../engine/checks/schema.js'
import { BusyError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { boundedPace, intervals } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { KeptText } from '../../storage/store.js'
import type { Assignment, MemberBeat, SliceTerm } from './member-protocol.js'

/** The name of the setting in the store. */
export const DEAD_LETTER_CACHES = 'dead-letters'

/** A group has more than one only if its program has changed to another. */
const MAX_CACHES_PER_GROUP = 4

const Saved = v.array(v.tuple([v.string(), v.array(v.string())]))

export interface ReplayRequest {
  readonly consumerGroup: string
  /** The cache that has the letter. */
  readonly deadLetters: string
  readonly key: string
  /** Of the letter. */
  readonly version: number
}

export class DeadLetterDesk {
  /** By group and cache, until when a member that uses it counts as running. The oldest first. */
  readonly #caches = new Map<string, Map<string, number>>()
  #replays: Array<ReplayRequest & { readonly untilMs: number }> = []

  constructor (
    private readonly kept: KeptText,
    private readonly topology: Topology,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {
    try {
      for (const [group, names] of v.parse(Saved, JSON.parse(kept.read() ?? '[]'))) {
        this.#caches.set(group, new Map(names.map(name => [name, -Infinity])))
      }
    } catch {
      // Damaged names must not keep the node from starting. Members will send them again.
    }
  }

  cachesOf (consumerGroup: string): string[] {
    return [...this.#caches.get(consumerGroup)?.keys() ?? []]
  }

  /**
   * @returns false if no member runs that could take it
   * @throws BusyError
   */
  replay (request: ReplayRequest): boolean {
    const { consumerGroup, deadLetters, key, version } = request
    const nowMs = this.clock.monotonicMs()
    if ((this.#caches.get(consumerGroup)?.get(deadLetters) ?? -Infinity) < nowMs) return false
    this.#replays = this.#replays.filter(({ untilMs }) => untilMs > nowMs)
    if (this.#replays.length >= this.limits.maxWaitingReplays) {
      throw new BusyError(
        `${this.#replays.length} dead letters are already waiting to be replayed. Try again ` +
          'when the consumers have handled them'
      )
    }
    this.#replays.push({
      consumerGroup,
      deadLetters,
      key,
      version,
      untilMs: nowMs + intervals.replayMs
    })
    return true
  }

  /** @returns the replays for the member that has sent this heartbeat */
  onBeat (consumerGroup: string, beat: MemberBeat, granted: SliceTerm[]): Assignment['replays'] {
    const { deadLetters } = beat
    if (deadLetters === undefined || beat.isLast) return []
    const nowMs = this.clock.monotonicMs()
    this.#note(consumerGroup, deadLetters, nowMs + boundedPace(beat).failureTimeoutMs)
    if (this.#replays.length === 0) return []
    const slices = new Set(granted.map(([slice]) => slice))
    const own = this.#replays.filter(it =>
      it.consumerGroup === consumerGroup && it.deadLetters === deadLetters && it.untilMs > nowMs &&
      slices.has(this.topology.sliceOf(this.topology.shardOf(it.key)))
    )
    this.#replays = this.#replays.filter(it => !own.includes(it))
    return own.map(it => [it.key, it.version])
  }

  #note (consumerGroup: string, name: string, untilMs: number): void {
    const names = this.#caches.get(consumerGroup) ?? new Map<string, number>()
    const isNew = !names.has(name)
    this.#caches.set(consumerGroup, names.set(name, untilMs))
    if (!isNew) return
    dropOldest(names, MAX_CACHES_PER_GROUP)
    dropOldest(this.#caches, this.limits.maxConsumerGroups)
    try {
      this.kept.write(JSON.stringify([...this.#caches.keys()].map(it => [it, this.cachesOf(it)])))
    } catch {
      // A full disk must not stop a consumer. The name is known until this node ends.
    }
  }
}

function dropOldest (map: Map<string, unknown>, maxSize: number): void {
  if (map.size > maxSize) map.delete(map.keys().next().value as string)
}
