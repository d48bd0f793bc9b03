/**
 * The nodes whose partial heartbeats cannot be decoded here, because the base is missing. Such a
 * node is alive, but its state is unknown (SPEC R35), so it is asked for a full heartbeat. Until
 * that arrives, the node is not declared failed, and the time does not count towards any store's
 * absence.
 *
 *   known --a partial heartbeat without its base--> undecoded --a decoded heartbeat--> known
 *                                                      '--none for the failure timeout--> silent
 *
 * Invariants:
 * - At most limits.maxMembers nodes are tracked.
 * - This process asks at most once in helloLingerMs, because every node receives every request.
 */
import type { Limits } from '../../../engine/limits.js'
import { elapsedWithSuspendMs, type Ports, type Timer } from '../../../engine/ports.js'
import { helloLingerMs, type Pace } from '../../../engine/timing.js'
import type { NodeIncarnation } from '../heartbeat.js'

export interface UndecodedNodesOptions {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly limits: Pick<Limits, 'maxMembers' | 'maxNamesTold'>
  /** The heartbeat interval and failure timeout that currently apply. */
  readonly pace: () => Pace
  /** @param ids the nodes that should send a full heartbeat; undefined for all */
  readonly ask: (ids: string[] | undefined) => void
}

interface UndecodedIncarnation {
  readonly incarnation: number
  /** When its last partial heartbeat arrived (elapsedWithSuspendMs). */
  readonly heardMs: number
}

export class UndecodedNodes {
  readonly #options: UndecodedNodesOptions
  readonly #undecoded = new Map<string, UndecodedIncarnation>()
  /** The nodes that sent an undecodable heartbeat since the last request. */
  readonly #toAsk = new Set<string>()
  #cooldown: Timer | undefined
  #unreadMs = 0
  /** The time up to which `#unreadMs` has been counted (elapsedWithSuspendMs). */
  #countedMs = -Infinity

  constructor (options: UndecodedNodesOptions) {
    this.#options = options
  }

  /**
   * The total time during which some node was alive but undecodable. Only the time between two of
   * its partial heartbeats counts, because a single one may be a late message of a process that has
   * ended.
   */
  get unreadMs (): number {
    return this.#unreadMs
  }

  /** Whether any node is alive but undecodable. */
  get isAny (): boolean {
    return [...this.#undecoded.values()].some(incarnation => this.#isRecent(incarnation))
  }

  /** Whether this incarnation is alive but undecodable. */
  has ({ id, incarnation }: NodeIncarnation): boolean {
    const node = this.#undecoded.get(id)
    return node?.incarnation === incarnation && this.#isRecent(node)
  }

  /** Records a partial heartbeat whose base is missing. */
  add (node: NodeIncarnation): void {
    const { ports: { clock }, limits } = this.#options
    const { id, incarnation } = node
    const before = this.#undecoded.get(id)
    if (before === undefined && this.#undecoded.size >= limits.maxMembers) return
    const heardMs = elapsedWithSuspendMs(clock)
    if (before !== undefined && this.has(node)) {
      this.#unreadMs += heardMs - Math.max(before.heardMs, this.#countedMs)
      this.#countedMs = heardMs
    }
    this.#undecoded.set(id, { incarnation, heardMs })
    this.#toAsk.add(id)
    if (this.#cooldown === undefined) this.#ask()
  }

  /** Call this when a heartbeat with this name was decoded. */
  delete (id: string): void {
    this.#undecoded.delete(id)
    this.#toAsk.delete(id)
  }

  /** Forgets the nodes that have fallen silent. */
  sweep (): void {
    for (const [id, incarnation] of this.#undecoded) if (!this.#isRecent(incarnation)) this.delete(id)
  }

  #isRecent ({ heardMs }: UndecodedIncarnation): boolean {
    const { ports: { clock }, pace } = this.#options
    return elapsedWithSuspendMs(clock) - heardMs <= pace().failureTimeoutMs
  }

  #ask (): void {
    const { ports: { timers }, limits, pace, ask } = this.#options
    this.#cooldown = undefined
    if (this.#toAsk.size === 0) return
    const ids = [...this.#toAsk]
    this.#toAsk.clear()
    this.#cooldown = timers.after(helloLingerMs(pace()), () => this.#ask())
    ask(ids.length > limits.maxNamesTold ? undefined : ids)
  }

  close (): void {
    this.#cooldown?.cancel()
  }
}
