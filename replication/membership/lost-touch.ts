/**
 * The nodes that this process lost sight of because it lost the network, or stood still. They are
 * there all the while, and may have taken writes of which this process knows nothing. Once it hears
 * again, others may ask this process before it has heard any of them (SPEC R19).
 *
 *   lost --the network is back--> awaited --not heard in time--> gone
 *                 ^                  |
 *                 '--it is away again, and comes back
 */
import type { Ports, Timer } from '../../engine/ports.js'
import type { Subscription, Transport } from '../transport/transport.js'
import type { Member } from './heartbeat.js'

export interface LostTouchOptions {
  readonly transport: Pick<Transport, 'onConnection'>
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  /** How long others are waited for while the network is back. */
  readonly patienceMs: () => number
  /**
   * Heartbeats that had waited while this process or its link stood still are to count for
   * nothing: they are of before the connection broke, and that may be long ago.
   */
  readonly disregardLate: () => void
  /** The members in view that are silent for longer than the failure timeout. */
  readonly silent: () => readonly Member[]
  /** Whether its heartbeats arrive and cannot be read yet: its time begins anew then. */
  readonly isUnread: (member: Member) => boolean
  /** The network is back, and these were not heard since they were lost; at least one. */
  readonly onBack: (members: readonly Member[]) => void
  /** Calls back once everything that has arrived is read: heartbeats may be among it. */
  readonly afterAll: (call: () => void) => void
  /** These were not heard in time ... */
  readonly onGone: (members: readonly Member[]) => void
  /** ... and these had not had their time when the network was away again. */
  readonly onAlone: (members: readonly Member[]) => void
}

interface LostMember {
  readonly member: Member
  /** How long it has had a chance to be heard. */
  waitedMs: number
}

export class LostTouch {
  readonly #options: LostTouchOptions
  readonly #lost = new Map<string, LostMember>()
  readonly #subscription: Subscription
  /** Set while there is a connection, and somebody is waited for since `#sinceMs`. */
  #timer: Timer | undefined
  #sinceMs = 0

  constructor (options: LostTouchOptions) {
    this.#options = options
    this.#subscription = options.transport.onConnection(connected => {
      if (connected) this.#isBack()
      else this.#isAway()
    })
  }

  #isBack (): void {
    this.#options.disregardLate()
    this.wakes()
  }

  /** This process hears again: also after it, or its link, stood still on one connection. */
  wakes (): void {
    for (const member of this.#options.silent()) this.add(member)
    if (this.#lost.size === 0) return
    this.#countWait()
    this.#waitOn()
    this.#options.onBack(this.#members())
  }

  /** Alone again, this process goes on with what it has: silence says nothing now. */
  #isAway (): void {
    if (this.#timer === undefined) return
    this.#countWait()
    this.#options.onAlone(this.#members())
  }

  /** Adds the time since the last count to what each had, and stops the clock. */
  #countWait (): void {
    if (this.#timer === undefined) return
    this.#timer.cancel()
    this.#timer = undefined
    const waitedMs = this.#options.ports.clock.monotonicMs() - this.#sinceMs
    for (const lost of this.#lost.values()) lost.waitedMs += waitedMs
  }

  #waitOn (): void {
    if (this.#lost.size === 0) return
    const { ports: { clock, timers }, patienceMs } = this.#options
    const longestMs = Math.max(...[...this.#lost.values()].map(({ waitedMs }) => waitedMs))
    this.#sinceMs = clock.monotonicMs()
    const timer = timers.after(
      Math.max(0, patienceMs() - longestMs),
      () =>
        this.#options.afterAll(() => {
          if (this.#timer === timer) this.#giveUp()
        })
    )
    this.#timer = timer
  }

  #giveUp (): void {
    this.#countWait()
    for (const lost of this.#lost.values()) {
      if (this.#options.isUnread(lost.member)) lost.waitedMs = 0
    }
    const gone = [...this.#lost.values()].filter(({ waitedMs }) =>
      waitedMs >= this.#options.patienceMs()
    )
    for (const { member } of gone) this.#lost.delete(member.id)
    this.#waitOn()
    if (gone.length > 0) this.#options.onGone(gone.map(({ member }) => member))
  }

  #members (): Member[] {
    return [...this.#lost.values()].map(({ member }) => member)
  }

  /** A member was taken for gone while the network did not answer. */
  add (member: Member): void {
    const known = this.#lost.get(member.id)
    this.#lost.set(member.id, { member, waitedMs: known?.waitedMs ?? 0 })
  }

  /**
   * Whether there is a connection, and the member still has time to be heard.
   * @param id default: any member
   */
  isAwaited (id?: string): boolean {
    return this.#timer !== undefined && (id === undefined || this.#lost.has(id))
  }

  heard (id: string): void {
    if (this.#lost.delete(id) && this.#lost.size === 0) this.#countWait()
  }

  close (): void {
    this.#timer?.cancel()
    this.#timer = undefined
    this.#subscription.close()
  }
}
