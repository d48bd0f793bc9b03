import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { decodeEntry } from '../../engine/record/entry-bytes.js'
import type { Entry } from '../../engine/record/entry.js'
import type { ReadReply } from './request-protocol.js'

/**
 * Decodes the entries of one record from a reply to `export` or `standing`.
 * @throws EnvelopeError
 */
export function decodeSentEntries (
  sent: ReadReply<'export'>['records'][number][1],
  limits: Limits
): Entry[] {
  return sent.map(([of, clock, bytes]) => {
    const entry = decodeEntry(bytes, { of, clock }, limits)
    if (entry === null) throw new EnvelopeError('content', 'an exported entry cannot be read')
    return entry
  })
}
