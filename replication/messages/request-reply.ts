/**
 * The format of a reply. It holds a result, or an error with its code and whether anything changed.
 * The reply to a reminder may instead say that the request never arrived.
 */
import * as v from '../../engine/checks/schema.js'
import { messageOf } from '../../engine/base/thrown.js'
import { MillpondError } from '../../engine/errors.js'

/** The wire form of an error. */
export const Refusal = v.object({
  code: v.string(),
  message: v.string(),
  changed: v.picklist(['no', 'yes', 'maybe']),
  retryable: v.boolean()
})
export type Refusal = v.InferOutput<typeof Refusal>

/** The error code that replaces a reply which could not be sent in time. */
export const REPLY_NOT_SENT = 'TOO_BUSY'

/**
 * A handler returns this to send no reply: the request is for another incarnation, its first copy
 * will be answered, or its client has stopped waiting.
 */
export const NO_ANSWER = Symbol('no answer')

/**
 * A handler returns this for a reminder whose request never arrived. The client then resends it at
 * once.
 */
export const MISSING = Symbol('missing')

/** A reply without `error` or `missing` is a success, even if it has no value. */
export const RequestReply = v.object({
  ok: v.optional(v.unknown()),
  error: v.optional(Refusal),
  missing: v.optional(v.literal(true))
})
export type RequestReply = v.InferOutput<typeof RequestReply>

export function replyOf (answer: unknown): RequestReply {
  if (answer === MISSING) return { missing: true }
  return answer === undefined ? {} : { ok: answer }
}

/** An error that is no MillpondError may have been thrown after a change. */
export function refusalOf (error: unknown): Refusal {
  if (error instanceof MillpondError) {
    const { code, message, changed, retryable } = error
    return { code, message, changed, retryable }
  }
  return { code: 'INTERNAL', message: messageOf(error), changed: 'maybe', retryable: false }
}
