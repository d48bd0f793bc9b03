/**
 * Schedules a node's own heartbeats: one in each interval, an early one after a change, and a last
 * one as a goodbye. Every node and client receives each of them. So hellos are answered together,
 * since thousands of clients send one after a network outage.
 */
import type { Ports, Timer } from '../../engine/ports.js'
import { helloLingerMs, heartbeatSoonMs, recentlySeenMs, type Pace,
  type Timing } from '../../engine/timing.js'
import type { Heartbeat, NodeIncarnation } from './heartbeat.js'

/** What a node announces about itself. */
export interface OwnNode extends NodeIncarnation {
  /** Called if a newer process uses this name. This process must then give it up. */
  readonly onNameLost?: (incarnation: number) => void
  /** Returns the content of its heartbeats, apart from name, timing and time. */
  readonly describe: () => Pick<
    Heartbeat,
    'zone' | 'host' | 'weight' | 'caches' | 'shelved'
  >
}

/** A client sends no heartbeats. */
export interface OwnClient {
  /** The smallest timing values that it accepts. With 0, it uses those of the nodes. */
  readonly minimumPace: Pace
}

export interface OwnHeartbeatsOptions {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly timing: Timing
  readonly send: (leaving: boolean) => void
}

export class OwnHeartbeats {
  readonly #options: OwnHeartbeatsOptions
  #next: Timer | undefined
  #soon: Timer | undefined
  /** Runs until the next hello may be answered. */
  #cooldown: Timer | undefined
  /** Whether a hello has arrived since the last heartbeat. */
  #isAsked = false
  #beating = false
  /** When the last heartbeat was sent, on the monotonic clock. */
  #sentMs = 0

  constructor (options: OwnHeartbeatsOptions) {
    this.#options = options
  }

  get beating (): boolean {
    return this.#beating
  }

  start (): void {
    this.#beating = true
    this.#heartbeat()
  }

  /** Schedules an extra heartbeat, if heartbeats have started. Several calls share one. */
  soon (): void {
    if (!this.#beating || this.#soon !== undefined) return
    const { ports: { timers }, timing } = this.#options
    this.#soon = timers.after(heartbeatSoonMs(timing), () => {
      this.#soon = undefined
      this.#heartbeat()
    })
  }

  /** Answers a hello with a heartbeat, at a limited rate. */
  answer (): void {
    if (!this.#beating) return
    this.#isAsked = true
    if (this.#cooldown !== undefined) return
    this.soon()
    const { ports: { timers }, timing } = this.#options
    this.#cooldown = timers.after(helloLingerMs(timing), () => {
      this.#cooldown = undefined
      if (this.#isAsked) this.answer()
    })
  }

  #heartbeat (): void {
    this.#isAsked = false
    this.#next?.cancel()
    if (!this.#beating) return
    const { ports: { clock, timers }, timing, send } = this.#options
    this.#sentMs = clock.monotonicMs()
    send(false)
    this.#next = timers.after(timing.heartbeatMs, () => this.#heartbeat())
  }

  /** Sends a heartbeat now, if heartbeats have started. */
  now (): void {
    if (this.#beating) this.#heartbeat()
  }

  /** Sends a heartbeat if its timer is a whole interval late. */
  sendIfOverdue (): void {
    const { ports: { clock }, timing } = this.#options
    if (clock.monotonicMs() - this.#sentMs > recentlySeenMs(timing)) this.now()
  }

  /** Stops, and sends a goodbye if heartbeats had started. */
  close (): void {
    const wasBeating = this.#beating
    this.#beating = false
    this.#next?.cancel()
    this.#soon?.cancel()
    this.#cooldown?.cancel()
    if (wasBeating) this.#options.send(true)
  }
}
