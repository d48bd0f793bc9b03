/** Stores a key whose attempts are used up, so that a commit may pass it (SPEC C29). */
import { messageWithCauses } from '../../engine/base/thrown.js'
import type { Change } from '../../engine/changes.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { DeadLetters } from './handle-options.js'

/** Codes of a write that can never be taken as it is. */
const UNFIT: ReadonlySet<string> = new Set(['LIMIT_EXCEEDED', 'VALUE_REFUSED'])

/** @throws as the `replace` of a cache */
export async function storeDeadLetter (
  letters: DeadLetters,
  { key, deleted, fields }: Change,
  { error, ...facts }: {
    readonly error: unknown,
    readonly attempts: number,
    readonly cache: string,
    readonly group: string,
    readonly changedOnly?: true
  },
  limits: Limits
): Promise<void> {
  const reason = messageWithCauses(error).slice(0, limits.maxReasonCharacters).toWellFormed()
  const letter = { reason, ...facts, deleted }
  try {
    await letters.replace(key, { ...letter, record: fields })
  } catch (refusal) {
    if (!(refusal instanceof MillpondError && UNFIT.has(refusal.code))) throw refusal
    // A record may be larger or deeper than one field. It would stop its group for good.
    await letters.replace(key, letter)
  }
}
