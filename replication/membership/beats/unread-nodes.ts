/**
 * The nodes whose partial heartbeats arrive here without their base. Such a node is there, and what
 * it holds is not known (SPEC R35). It is asked for a whole heartbeat. Until that comes it is not
 * taken for gone, and the time counts as nobody's absence.
 *
 *   heard --a partial heartbeat without its base--> unread --any heartbeat that is read--> heard
 *                                                     '--the failure timeout without one--> silent
 *
 *   invariants   at most limits.maxMembers nodes are noted
 *                this process asks once in answerRestMs at most: each node hears each question
 */
import type { Limits } from '../../../engine/limits.js'
import { goneByMs, type Ports, type Timer } from '../../../engine/ports.js'
import { answerRestMs, type Pace } from '../../../engine/timing.js'
import type { NodeLife } from '../heartbeat.js'

export interface UnreadNodesOptions {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly limits: Pick<Limits, 'maxMembers' | 'maxNamesTold'>
  /** By which nodes are judged now. */
  readonly pace: () => Pace
  /** @param ids the nodes that are to send a whole heartbeat; undefined for all */
  readonly ask: (ids: string[] | undefined) => void
}

interface UnreadLife {
  readonly incarnation: number
  /** When its last partial heartbeat was heard (goneByMs). */
  readonly heardMs: number
}

export class UnreadNodes {
  readonly #options: UnreadNodesOptions
  readonly #unread = new Map<string, UnreadLife>()
  /** Those that were heard since the last question. */
  readonly #toAsk = new Set<string>()
  #rest: Timer | undefined
  #unreadMs = 0
  /** Up to when that time is counted (goneByMs). */
  #countedMs = -Infinity

  constructor (options: UnreadNodesOptions) {
    this.#options = options
  }

  /**
   * For how long in all any node was there and unread: from one of its partial heartbeats to the
   * next. A single one may be a late one of a process that has ended.
   */
  get unreadMs (): number {
    return this.#unreadMs
  }

  /** Whether any node is there and unread. */
  get isAny (): boolean {
    return [...this.#unread.values()].some(life => this.#isRecent(life))
  }

  /** Whether this process life is there and unread. */
  has ({ id, incarnation }: NodeLife): boolean {
    const life = this.#unread.get(id)
    return life?.incarnation === incarnation && this.#isRecent(life)
  }

  /** A partial heartbeat came without its base. */
  add (life: NodeLife): void {
    const { ports: { clock }, limits } = this.#options
    const { id, incarnation } = life
    const before = this.#unread.get(id)
    if (before === undefined && this.#unread.size >= limits.maxMembers) return
    const heardMs = goneByMs(clock)
    if (before !== undefined && this.has(life)) {
      this.#unreadMs += heardMs - Math.max(before.heardMs, this.#countedMs)
      this.#countedMs = heardMs
    }
    this.#unread.set(id, { incarnation, heardMs })
    this.#toAsk.add(id)
    if (this.#rest === undefined) this.#ask()
  }

  /** A heartbeat under this name was read. */
  delete (id: string): void {
    this.#unread.delete(id)
    this.#toAsk.delete(id)
  }

  /** Forgets the nodes that have fallen silent. */
  sweep (): void {
    for (const [id, life] of this.#unread) if (!this.#isRecent(life)) this.delete(id)
  }

  #isRecent ({ heardMs }: UnreadLife): boolean {
    const { ports: { clock }, pace } = this.#options
    return goneByMs(clock) - heardMs <= pace().failureTimeoutMs
  }

  #ask (): void {
    const { ports: { timers }, limits, pace, ask } = this.#options
    this.#rest = undefined
    if (this.#toAsk.size === 0) return
    const ids = [...this.#toAsk]
    this.#toAsk.clear()
    this.#rest = timers.after(answerRestMs(pace()), () => this.#ask())
    ask(ids.length > limits.maxNamesTold ? undefined : ids)
  }

  close (): void {
    this.#rest?.cancel()
  }
}
