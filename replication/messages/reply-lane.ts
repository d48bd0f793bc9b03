/**
 * Flow control for replies. A connection buffers a limited number of bytes and drops the rest, and
 * one dropped part loses a whole large reply. So large replies are published one at a time, and
 * only as fast as they drain. That also leaves buffer space for heartbeats, deltas and
 * confirmations, which would otherwise be dropped, or wait behind the replies on a slow link.
 *
 *   small   published at once; queued like a large one if the buffer is full
 *   large   waits for earlier replies, and for a flush after each maxReplyAheadBytes
 *
 * A reply that has waited longer than replyWaitMs is not sent: its client has given up by then, and
 * sending it would make the following ones late too. A second reply to the same request is not
 * queued. The queue is bounded by maxWaitingReplyBytes.
 */
import { BusyError, ClosedError, ConnectionError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Transport } from '../transport/transport.js'

interface QueuedReply {
  readonly subject: string
  readonly parts: readonly Uint8Array[]
  readonly bytes: number
  readonly sinceMs: number
}

export interface ReplyQueueOptions {
  readonly transport: Pick<Transport, 'publish' | 'flush' | 'connected'>
  readonly clock: Pick<Clock, 'monotonicMs'>
  readonly limits: Pick<
    Limits,
    'maxSmallReplyBytes' | 'maxReplyAheadBytes' | 'maxWaitingReplyBytes' | 'maxReplyTries'
  >
  /**
   * Called if a reply is dropped although the connection is up, with the error if there was one.
   */
  readonly onGivenUp: (subject: string, error?: unknown) => void
}

export class ReplyQueue {
  readonly #options: ReplyQueueOptions
  readonly #waiting: QueuedReply[] = []
  readonly #subjects = new Set<string>()
  #waitingBytes = 0
  /** Bytes of large replies that no flush has confirmed. */
  #aheadBytes = 0
  #isSending = false

  constructor (options: ReplyQueueOptions) {
    this.#options = options
  }

  /** @throws what Transport.publish throws, for a small reply */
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
        // A lost connection is reported elsewhere, and may be back for the next reply.
        if (!(error instanceof ConnectionError) && !(error instanceof ClosedError)) {
          onGivenUp(reply.subject, error)
        }
      }
      if (this.#waiting[0] !== reply) break // the queue was cleared meanwhile
      this.#waiting.shift()
      this.#subjects.delete(reply.subject)
      this.#waitingBytes -= reply.bytes
    }
    this.#isSending = false
  }

  /** @throws BusyError, or as Transport.publish and Transport.flush do */
  async #sendOne ({ subject, parts }: QueuedReply): Promise<void> {
    const { transport, limits } = this.#options
    for (const part of parts) {
      const ahead = this.#aheadBytes
      if (ahead > 0 && ahead + part.length > limits.maxReplyAheadBytes) await this.#flush()
      for (let tries = 1; !transport.publish(subject, part); tries++) {
        if (tries > limits.maxReplyTries) {
          throw new BusyError('the send buffer of the connection is full')
        }
        await this.#flush() // this frees the buffer, unless others fill it again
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
