import { LimitError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { assertSubject } from './subjects-match.js'

/**
 * Checks the arguments of `publish`, in the same way for every adapter.
 * @param maxBytes the largest message that the connection accepts
 * @throws LimitError if the message or a subject is too long; TypeError if a subject is malformed
 */
export function assertMessage (
  subject: string,
  bytes: Uint8Array,
  replyTo: string | undefined,
  maxBytes: number,
  limits: Limits
): void {
  assertSubject(subject, limits)
  if (replyTo !== undefined) assertSubject(replyTo, limits)
  if (bytes.length <= maxBytes) return
  throw new LimitError(
    `message of ${bytes.length} bytes on ${subject}: at most ${maxBytes} are allowed`
  )
}
