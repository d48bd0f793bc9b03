/**
 * How many bytes of records a reader asks for at a time (SPEC R30). Over a slow link a full reply
 * would outlast its call, and keep the heartbeats back until its node is taken for gone.
 */
import { isBytes } from '../../../engine/checks/plain.js'
import { TimeoutError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import type { Clock } from '../../../engine/ports.js'
import { AnswerSizes } from '../../../replication/peers/answer-size.js'

export type ReplyLimits = Pick<
  Limits,
  'maxPollReplyBytes' | 'minPollReplyBytes' | 'firstReplyBytes'
>

export class ReplySizes {
  readonly #sizes: AnswerSizes

  constructor (clock: Clock, limits: ReplyLimits) {
    this.#sizes = new AnswerSizes(clock, {
      minAnswerBytes: limits.minPollReplyBytes,
      firstAnswerBytes: limits.firstReplyBytes,
      maxDiffReplyBytes: limits.maxPollReplyBytes
    })
  }

  /** Replies that are on their way at once share the link, as those to many consumers do. */
  async ask (node: string, request: (maxBytes: number) => Promise<unknown>): Promise<unknown> {
    const { maxBytes, answered, failed } = this.#sizes.begin(node)
    try {
      const reply = await request(maxBytes)
      answered(bytesOf(reply))
      return reply
    } catch (error) {
      failed(error instanceof TimeoutError)
      throw error
    }
  }
}

/** Of the records in a reply that was not checked yet. */
function bytesOf (reply: unknown): number {
  return [reply].flat().reduce<number>((sum, part) => {
    const { records, changes } = (part ?? {}) as Record<string, unknown>
    const bytes = records ?? changes ?? part
    return sum + (isBytes(bytes) ? bytes.length : 0)
  }, 0)
}
