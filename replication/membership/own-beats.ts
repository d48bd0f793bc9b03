/**
 * A node's own heartbeats: one per interval, one soon where there is news, one as a goodbye. All
 * nodes and clients hear each of them. So those that say hello are answered together: after an
 * outage of the network thousands of clients do.
 */
import type { Ports, Timer } from '../../engine/ports.js'
import { answerRestMs, beatSoonMs, heardLatelyMs, type Pace,
  type Timing } from '../../engine/timing.js'
import type { Heartbeat, NodeLife } from './heartbeat.js'

/** A node, as it tells others of itself. */
export interface OwnNode extends NodeLife {
  /** A process that began later runs under this name: this one is to give way. */
  readonly onNameLost?: (incarnation: number) => void
  /** The content of its heartbeats, beside name, timing and time. */
  readonly describe: () => Pick<
    Heartbeat,
    'zone' | 'host' | 'weight' | 'caches' | 'shelved'
  >
}

/** A client sends no heartbeats. */
export interface OwnClient {
  /** The pace that it insists on: 0 where it goes by the nodes alone. */
  readonly paceFloor: Pace
}

export interface OwnBeatsOptions {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly timing: Timing
  readonly send: (leaving: boolean) => void
}

export class OwnBeats {
  readonly #options: OwnBeatsOptions
  #next: Timer | undefined
  #soon: Timer | undefined
  /** Until another hello is answered. */
  #rest: Timer | undefined
  /** Whether somebody said hello since the last heartbeat. */
  #isAsked = false
  #beating = false
  /** When the last heartbeat was sent, on the monotonic clock. */
  #sentMs = 0

  constructor (options: OwnBeatsOptions) {
    this.#options = options
  }

  get beating (): boolean {
    return this.#beating
  }

  start (): void {
    this.#beating = true
    this.#beat()
  }

  /** A heartbeat out of turn, once it has begun; several reasons share one. */
  soon (): void {
    if (!this.#beating || this.#soon !== undefined) return
    const { ports: { timers }, timing } = this.#options
    this.#soon = timers.after(beatSoonMs(timing), () => {
      this.#soon = undefined
      this.#beat()
    })
  }

  /** Somebody said hello, and waits for a heartbeat. */
  answer (): void {
    if (!this.#beating) return
    this.#isAsked = true
    if (this.#rest !== undefined) return
    this.soon()
    const { ports: { timers }, timing } = this.#options
    this.#rest = timers.after(answerRestMs(timing), () => {
      this.#rest = undefined
      if (this.#isAsked) this.answer()
    })
  }

  #beat (): void {
    this.#isAsked = false
    this.#next?.cancel()
    if (!this.#beating) return
    const { ports: { clock, timers }, timing, send } = this.#options
    this.#sentMs = clock.monotonicMs()
    send(false)
    this.#next = timers.after(timing.heartbeatMs, () => this.#beat())
  }

  /** A heartbeat now, if it ever said that it is there. */
  now (): void {
    if (this.#beating) this.#beat()
  }

  /** Sends a heartbeat if its timer is a whole interval late. */
  sendIfOverdue (): void {
    const { ports: { clock }, timing } = this.#options
    if (clock.monotonicMs() - this.#sentMs > heardLatelyMs(timing)) this.now()
  }

  /** Says goodbye, if it ever said that it is there, and stops. */
  close (): void {
    const wasBeating = this.#beating
    this.#beating = false
    this.#next?.cancel()
    this.#soon?.cancel()
    this.#rest?.cancel()
    if (wasBeating) this.#options.send(true)
  }
}
