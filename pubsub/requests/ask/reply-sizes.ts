/**
 * Adapts how many bytes of records a reader requests at a time (SPEC R30). Over a slow link, a full
 * reply would exceed its timeout, and delay the heartbeats until the node is considered dead.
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

  /**
   * Replies that are in flight at the same time, such as those to many consumers, share the link.
   */
  async ask (node: string, request: (maxBytes: number) => Promise<unknown>): Promise<unknown> {
    const { maxBytes, answered, failed } = this.begin(node)
    try {
      const reply = await request(maxBytes)
      answered(replyBytes(reply))
      return reply
    } catch (error) {
      failed(error instanceof TimeoutError)
      throw error
    }
  }
}

/** The size of the records in a reply that has not been validated yet. */
function replyBytes (reply: unknown): number {
  if (isBytes(reply)) return reply.length
  // Pages, or the records of an export: lists of entries, each with its dot.
  if (Array.isArray(reply)) return reply.reduce((sum: number, part) => sum + replyBytes(part), 0)
  return isPlainObject(reply) ? replyBytes(reply['records'] ?? reply['changes']) : 0
}
