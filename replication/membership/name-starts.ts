/**
 * The start time of the last process with each name. A replacement whose wall clock is behind would
 * appear to be the older process, and give up the name. So peers send a joining node the start time
 * of its predecessor, and it announces a later one (SPEC R17):
 *
 * 1. The node sends a hello with its name. For one failure timeout, its peers include the
 *    predecessor's start time in their heartbeats.
 * 2. In its first heartbeat, the node announces its own wall clock time, or a time just after the
 *    latest reported one.
 *
 * The predecessor may still be in view, if it has only just stopped, or it may have been silent for
 * long.
 */
import type { Clock } from '../../engine/ports.js'
import type { Limits } from '../../engine/limits.js'
import type { Member, NodeIncarnation } from './heartbeat.js'

/** A start time must be strictly greater than that of the predecessor. */
const JUST_AFTER_MS = 1

/**
 * The start time of a node: its wall clock, or just after its predecessor's start if that is later.
 */
export function startTimeOf (wallMs: number, lastMs: number | undefined): number {
  return lastMs === undefined ? wallMs : Math.max(wallMs, lastMs + JUST_AFTER_MS)
}

export interface StartTimesOptions {
  readonly clock: Clock
  readonly limits: Pick<Limits, 'maxSilentNames' | 'maxNamesTold'>
}

export class StartTimes {
  readonly #options: StartTimesOptions
  /**
   * By name, the start times of processes that fell silent without a goodbye. The most recent is
   * last.
   */
  readonly #silent = new Map<string, number>()
  /** Newcomers that said hello, and when, by the monotonic clock. */
  readonly #asked = new Map<string, number>()

  constructor (options: StartTimesOptions) {
    this.#options = options
  }

  /** Records a member that left without a goodbye. Its process may resume later. */
  fellSilent ({ id, beganMs }: Member): void {
    const lastMs = this.#silent.get(id)
    setNewest(
      this.#silent,
      id,
      Math.max(beganMs, lastMs ?? beganMs),
      this.#options.limits.maxSilentNames
    )
  }

  /**
   * Records a hello. The node will be sent the start time of the last process with its name, unless
   * it is that process and has only reconnected.
   */
  greeted ({ id, incarnation }: NodeIncarnation, members: ReadonlyMap<string, Member>): void {
    const { clock, limits } = this.#options
    const member = members.get(id)
    if (member === undefined ? !this.#silent.has(id) : member.incarnation === incarnation) return
    setNewest(this.#asked, id, clock.monotonicMs(), limits.maxNamesTold)
  }

  /** The start times to include in a heartbeat, by name. Undefined if no node is joining. */
  told (
    members: ReadonlyMap<string, Member>,
    forMs: number
  ): Readonly<Record<string, number>> | undefined {
    const nowMs = this.#options.clock.monotonicMs()
    const starts: Array<[name: string, beganMs: number]> = []
    for (const [id, askedMs] of this.#asked) {
      const beganMs = this.#lastOf(id, members)
      if (nowMs - askedMs > forMs) this.#asked.delete(id)
      else if (beganMs !== undefined) starts.push([id, beganMs])
    }
    return starts.length === 0 ? undefined : Object.fromEntries(starts)
  }

  #lastOf (id: string, members: ReadonlyMap<string, Member>): number | undefined {
    const known = [this.#silent.get(id), members.get(id)?.beganMs].filter(ms => ms !== undefined)
    return known.length === 0 ? undefined : Math.max(...known)
  }
}

/** Sets an entry as the newest one, and evicts the oldest if there are more than `max`. */
function setNewest (entries: Map<string, number>, id: string, ms: number, max: number): void {
  entries.delete(id)
  entries.set(id, ms)
  const [oldest] = entries.keys()
  if (entries.size > max && oldest !== undefined) entries.delete(oldest)
}
