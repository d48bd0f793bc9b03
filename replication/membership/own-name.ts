/**
 * Ensures that a name belongs to one process. If two start with the same name at the same time,
 * neither has seen a heartbeat of the other. Each then receives the other's hello, and the greater
 * incarnation gives up the name.
 *
 * Two may still run at once, if one was stalled, got replaced, and then resumed. The one that
 * started later keeps the name, and peers apply the same rule (SPEC R17). The older one gives it up
 * after two heartbeats of the newer one, because a single one may be a late message of a process
 * that has ended. Their clocks may differ, since a replacement always announces a later start than
 * its predecessor (name-starts.ts).
 */
import { intervals } from '../../engine/timing.js'
import type { OnEvent } from '../events.js'
import { beganLater, type NodeStart } from './heartbeat.js'

export class NameGuard {
  readonly #id: string
  #own: NodeStart
  readonly #onEvent: OnEvent
  readonly #onLost: (incarnation: number) => void
  #takenBy: number | undefined
  /** The number of heartbeats received from the newer process with this name. */
  #heartbeats = 0

  /** @param onLost called if a newer process uses this name */
  constructor (
    { id, ...own }: { readonly id: string } & NodeStart,
    onEvent: OnEvent,
    onLost: (incarnation: number) => void
  ) {
    this.#id = id
    this.#own = own
    this.#onEvent = onEvent
    this.#onLost = onLost
  }

  /** The incarnation of another process that uses this name, if one was seen. */
  get takenBy (): number | undefined {
    return this.#takenBy
  }

  /** Sets the start time that this process announces from now on. */
  begins (beganMs: number): void {
    this.#own = { ...this.#own, beganMs }
  }

  is (id: string | undefined): boolean {
    return id === this.#id
  }

  /** Handles a heartbeat with this name, other than a goodbye. */
  heardBeat (other: NodeStart): void {
    const { incarnation } = other
    if (incarnation === this.#own.incarnation) return
    this.#taken(incarnation)
    if (!beganLater(other, this.#own) || ++this.#heartbeats < intervals.beatsToGiveWay) return
    this.#onLost(incarnation)
  }

  /**
   * Handles a hello with this name that arrives before this process sends heartbeats.
   * @returns whether to send a hello again, because the other process may have missed the first one
   */
  receiveHello (incarnation: number): boolean {
    if (incarnation > this.#own.incarnation) return true
    if (incarnation < this.#own.incarnation) this.#taken(incarnation)
    return false
  }

  /** Reports each process once. */
  #taken (incarnation: number): void {
    if (this.#takenBy === incarnation) return
    this.#takenBy = incarnation
    this.#heartbeats = 0
    this.#onEvent({ type: 'name-taken', node: this.#id, incarnation })
  }
}
