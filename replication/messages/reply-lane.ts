/**
 * Sends answers so that they leave whole. A connection takes so many bytes that wait to leave, and
 * drops what comes on top; of a large answer, one dropped part is the loss of all. So large answers
 * are handed over one after the other, and only as fast as they leave. That also keeps room for
 * heartbeats, deltas and confirmations, which are dropped where there is none, and which would wait
 * behind the answers on a slow link.
 *
 *   small   handed over at once; waits like a large one where there is no room
 *   large   waits for those before it, and for a flush after each maxReplyAheadBytes
 *
 * An answer that waited for longer than replyWaitMs is not sent: whoever asked has given up by
 * then, and those behind it would come too late as well. Nor is a second one to the same question.
 * The bytes that wait are bounded by maxWaitingReplyBytes.
 */
import { BusyError, ClosedError, ConnectionError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Transport } from '../transport/transport.js'

interface Reply {
  readonly subject: string
  readonly parts: readonly Uint8Array[]
  readonly bytes: number
  readonly sinceMs: number
}

export interface ReplyLaneOptions {
  readonly transport: Pick<Transport, 'publish' | 'flush' | 'connected'>
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly limits: Pick<
    Limits,
    'maxSmallReplyBytes' | 'maxReplyAheadBytes' | 'maxWaitingReplyBytes' | 'maxReplyTries'
  >
  /** An answer is not sent, although the connection is there. The error says why, if one came. */
  readonly onGivenUp: (subject: string, error?: unknown) => void
}

export class ReplyLane {
  readonly #options: ReplyLaneOptions
  readonly #waiting: Reply[] = []
  readonly #subjects = new Set<string>()
  #waitingBytes = 0
  /** Bytes of large answers that no flush has confirmed. */
  #aheadBytes = 0
  #isSending = false

  constructor (options: ReplyLaneOptions) {
    this.#options = options
  }

  /** @throws as Transport.publish does, for a small answer */
  send (subject: string, parts: readonly Uint8Array[]): void {
    const { transport, limits, clock, onGivenUp } = this.#options
    const bytes = parts.reduce((sum, part) => sum + part.length, 0)
    const [first] = parts
    const isSmall = parts.length === 1 && bytes <= limits.maxSmallReplyBytes
    if (isSmall && first !== undefined && transport.publish(subject, first)) return
    if (!transport.connected || this.#subjects.has(subject)) return
    if (this.#waiting.length > 0 && this.#waitingBytes + bytes > limits.maxWaitingReplyBytes) {
      onGivenUp(subject)
      return
    }
    this.#waiting.push({ subject, parts, bytes, sinceMs: clock.monotonicMs() })
    this.#subjects.add(subject)
    this.#waitingBytes += bytes
    if (!this.#isSending) void this.#sendAll()
  }

  async #sendAll (): Promise<void> {
    const { clock, onGivenUp } = this.#options
    this.#isSending = true
    for (let reply = this.#waiting[0]; reply !== undefined; reply = this.#waiting[0]) {
      try {
        if (clock.monotonicMs() - reply.sinceMs > intervals.replyWaitMs) onGivenUp(reply.subject)
        else await this.#sendOne(reply)
      } catch (error) {
        // A lost connection has events of its own, and the next answers may find it again.
        if (!(error instanceof ConnectionError) && !(error instanceof ClosedError)) {
          onGivenUp(reply.subject, error)
        }
      }
      if (this.#waiting[0] !== reply) break // all were dropped meanwhile
      this.#waiting.shift()
      this.#subjects.delete(reply.subject)
      this.#waitingBytes -= reply.bytes
    }
    this.#isSending = false
  }

  /** @throws BusyError, or as Transport.publish and Transport.flush do */
  async #sendOne ({ subject, parts }: Reply): Promise<void> {
    const { transport, limits } = this.#options
    for (const part of parts) {
      const ahead = this.#aheadBytes
      if (ahead > 0 && ahead + part.length > limits.maxReplyAheadBytes) await this.#flush()
      for (let tries = 1; !transport.publish(subject, part); tries++) {
        if (tries > limits.maxReplyTries) {
          throw new BusyError('the send buffer of the connection is full')
        }
        await this.#flush() // then there is room, unless others have filled it again
      }
      this.#aheadBytes += part.length
    }
  }

  async #flush (): Promise<void> {
    await this.#options.transport.flush()
    this.#aheadBytes = 0
  }

  clear (): void {
    this.#waiting.length = 0
    this.#subjects.clear()
    this.#waitingBytes = 0
  }
}
