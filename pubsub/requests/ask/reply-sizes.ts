/**
 * How many bytes of records a reader asks for at a time (SPEC R30). Over a slow link a full reply
 * would outlast its call, and keep the heartbeats back until its node is taken for gone.
 */
import { isBytes, isPlainObject } from '../../../engine/checks/plain.js'
import { TimeoutError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import type { Clock } from '../../../engine/ports.js'
import { AnswerSizes } from '../../../replication/peers/answer-size.js'

export type ReplyLimits = Pick<
  Limits,
  'maxPollReplyBytes' | 'minPollReplyBytes' | 'firstReplyBytes'
>

export class ReplySizes extends AnswerSizes {
  constructor (clock: Clock, limits: ReplyLimits) {
    super(clock, {
      minAnswerBytes: limits.minPollReplyBytes,
      firstAnswerBytes: limits.firstReplyBytes,
      maxDiffReplyBytes: limits.maxPollReplyBytes
    })
  }

  /** Replies that are on their way at once share the link, as those to many consumers do. */
  async ask (node: string, request: (maxBytes: number) => Promise<unknown>): Promise<unknown> {
    const { maxBytes, answered, failed } = this.begin(node)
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
  if (isBytes(reply)) return reply.length
  // Pages, or the records of an export: lists of entries, each with its dot.
  if (Array.isArray(reply)) return reply.reduce((sum: number, part) => sum + bytesOf(part), 0)
  return isPlainObject(reply) ? bytesOf(reply['records'] ?? reply['changes']) : 0
}
