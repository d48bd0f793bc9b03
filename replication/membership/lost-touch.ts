/**
 * The nodes that left the view because this process lost the network or was stalled. They may have
 * been alive throughout, and may have accepted writes that this process lacks. Once it reconnects,
 * it may get requests before it has received a heartbeat from any of them (SPEC R19).
 *
 *   lost --the network is back--> awaited --no heartbeat in time--> gone
 *                 ^                  |
 *                 '--the network is lost again, and comes back
 */
import type { Ports, Timer } from '../../engine/ports.js'
import type { Subscription, Transport } from '../transport/transport.js'
import type { Member } from './heartbeat.js'

export interface OutageTrackerOptions {
  readonly transport: Pick<Transport, 'onConnection'>
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  /** How long to wait for a lost member. Only time with a connection counts. */
  readonly timeoutMs: () => number
  /**
   * Discards the heartbeats that were queued while this process or its link was stalled. They
   * predate the connection loss, which may be long ago.
   */
  readonly disregardLate: () => void
  /** The members in view that are silent for longer than the failure timeout. */
  readonly silent: () => readonly Member[]
  /**
   * Whether the member's heartbeats arrive but cannot be decoded yet. Its timeout then restarts.
   */
  readonly isUnread: (member: Member) => boolean
  /**
   * Called when the network is back, with the lost members that are still silent. There is at least
   * one.
   */
  readonly onBack: (members: readonly Member[]) => void
  /**
   * Calls back once everything that has arrived is processed, since that may include heartbeats.
   */
  readonly afterAll: (call: () => void) => void
  /** Called with the members that sent no heartbeat in time. */
  readonly onGone: (members: readonly Member[]) => void
  /** Called with the members that are still awaited when the network is lost again. */
  readonly onAlone: (members: readonly Member[]) => void
}

interface LostMember {
  readonly member: Member
  /** How long it has been awaited while there was a connection. */
  waitedMs: number
}

export class OutageTracker {
  readonly #options: OutageTrackerOptions
  readonly #lost = new Map<string, LostMember>()
  readonly #subscription: Subscription
  /**
   * Set while there is a connection and a member is awaited. The current wait began at `#sinceMs`.
   */
  #timer: Timer | undefined
  #sinceMs = 0

  constructor (options: OutageTrackerOptions) {
    this.#options = options
    this.#subscription = options.transport.onConnection(connected => {
      if (connected) this.#onReconnect()
      else this.#onDisconnect()
    })
  }

  #onReconnect (): void {
    this.#options.disregardLate()
    this.wakes()
  }

  /**
   * Call this when heartbeats arrive again, after a reconnect or after a stall on the same
   * connection.
   */
  wakes (): void {
    for (const member of this.#options.silent()) this.add(member)
    if (this.#lost.size === 0) return
    this.#countWait()
    this.#startWait()
    this.#options.onBack(this.#members())
  }

  /**
   * The connection is lost again. Silence means nothing now, so this process goes on with what it
   * has.
   */
  #onDisconnect (): void {
    if (this.#timer === undefined) return
    this.#countWait()
    this.#options.onAlone(this.#members())
  }

  /** Stops the timer, and adds the elapsed time to the wait of each member. */
  #countWait (): void {
    if (this.#timer === undefined) return
    this.#timer.cancel()
    this.#timer = undefined
    const waitedMs = this.#options.ports.clock.monotonicMs() - this.#sinceMs
    for (const lost of this.#lost.values()) lost.waitedMs += waitedMs
  }

  #startWait (): void {
    if (this.#lost.size === 0) return
    const { ports: { clock, timers }, timeoutMs } = this.#options
    const longestMs = Math.max(...[...this.#lost.values()].map(({ waitedMs }) => waitedMs))
    this.#sinceMs = clock.monotonicMs()
    const timer = timers.after(
      Math.max(0, timeoutMs() - longestMs),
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
      waitedMs >= this.#options.timeoutMs()
    )
    for (const { member } of gone) this.#lost.delete(member.id)
    this.#startWait()
    if (gone.length > 0) this.#options.onGone(gone.map(({ member }) => member))
  }

  #members (): Member[] {
    return [...this.#lost.values()].map(({ member }) => member)
  }

  /** Records a member that was declared failed while the network did not reply. */
  add (member: Member): void {
    const known = this.#lost.get(member.id)
    this.#lost.set(member.id, { member, waitedMs: known?.waitedMs ?? 0 })
  }

  /**
   * Whether there is a connection, and the member still has time to send a heartbeat.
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
