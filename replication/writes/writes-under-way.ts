/**
 * Counts the writes of this process that are on their way to holders, and refuses further ones
 * beyond a bound, the write window. A write that its caller gave up takes
 * room until its batch is answered or forgotten, because it may be taken yet.
 */
import { BusyError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { OutgoingWrite } from './outgoing-write.js'

export class WritesUnderWay {
  readonly #limits: Pick<Limits, 'maxWritesInFlight' | 'maxWriteBytesInFlight'>
  readonly #byKey = new Map<string, number>()
  #writes = 0
  #bytes = 0
  /** Those that were given up, and take room. */
  #leftOver = 0
  #idle: Array<() => void> = []

  constructor (limits: Pick<Limits, 'maxWritesInFlight' | 'maxWriteBytesInFlight'>) {
    this.#limits = limits
  }

  get count (): number {
    return this.#writes
  }

  get isFull (): boolean {
    const { maxWritesInFlight, maxWriteBytesInFlight } = this.#limits
    return this.#writes + this.#leftOver >= maxWritesInFlight ||
      this.#bytes >= maxWriteBytesInFlight
  }

  /** Why no write can be taken now; undefined when one can. */
  lackOfRoom (): BusyError | undefined {
    const waiting = this.#writes + this.#leftOver
    return !this.isFull
      ? undefined
      : new BusyError(
        `${waiting} writes (${this.#bytes} bytes) are already in flight, including ` +
          `${this.#leftOver} that their callers no longer wait for. Write again when some have ` +
          'finished'
      )
  }

  /** Counts more of them, or fewer. */
  add (writes: number, bytes: number): void {
    this.#writes += writes
    this.#bytes += bytes
    if (this.#writes === 0) { for (const wake of this.#idle.splice(0)) wake() }
  }

  begun (outgoing: OutgoingWrite): void {
    this.add(outgoing.calls, outgoing.bytes)
    this.adopted(outgoing)
  }

  /** As begun, for a write that is counted already. */
  adopted ({ write: { key } }: OutgoingWrite): void {
    this.#byKey.set(key, (this.#byKey.get(key) ?? 0) + 1)
  }

  /** Whether an OutgoingWrite is on its way to the record. */
  hasWriteTo (key: string): boolean {
    return this.#byKey.size > 0 && this.#byKey.has(key)
  }

  /** Its caller was told. */
  ended (outgoing: OutgoingWrite): void {
    const { key } = outgoing.write
    const others = (this.#byKey.get(key) ?? 1) - 1
    if (others === 0) this.#byKey.delete(key)
    else this.#byKey.set(key, others)
    if (outgoing.isAsked) {
      outgoing.isLeftOver = true
      this.#leftOver++
    }
    this.add(-outgoing.calls, -outgoing.bytes)
  }

  /** Its batch waits for no answer any more. */
  isBack (outgoing: OutgoingWrite): void {
    outgoing.isAsked = false
    if (!outgoing.isLeftOver) return
    outgoing.isLeftOver = false
    this.#leftOver--
  }

  /** Resolves when none is on its way any more. */
  async idle (): Promise<void> {
    if (this.#writes > 0) {
      await new Promise<void>(resolve => {
        this.#idle.push(resolve)
      })
    }
  }
}
