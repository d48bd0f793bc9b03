/**
 * Dead letters: a key whose attempts are used up is stored, so that a commit can pass it (SPEC
 * C29).
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageWithCauses } from '../../engine/base/thrown.js'
import type { Change } from '../../engine/changes.js'
import { isToken } from '../../engine/checks/names.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { DeadLetters } from './handle-options.js'

/** The error codes of a write that can never succeed unchanged. */
const PERMANENT_CODES: ReadonlySet<string> = new Set(['LIMIT_EXCEEDED', 'VALUE_REFUSED'])

/** @throws the errors of a cache's `replace` */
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
    if (!(refusal instanceof MillpondError && PERMANENT_CODES.has(refusal.code))) throw refusal
    // The record may be too large or too deep for one field. Failing here would block the group
    // forever.
    await letters.replace(key, letter)
  }
}

/**
 * The cache name that members announce, or undefined if the letters do not go to a Millpond cache.
 */
export function cacheNameOf (letters: DeadLetters | undefined): string | undefined {
  const isCache = typeof letters?.name === 'string' && typeof letters.delete === 'function'
  return isCache && isToken(letters.name) ? letters.name : undefined
}

/**
 * Deletes one version of a letter. The letter of a later failure stays.
 * @throws the errors of a cache's `delete`
 */
export async function deleteDeadLetter (
  letters: DeadLetters,
  key: string,
  version: number
): Promise<void> {
  await letters.delete?.(key, { at: (version + 1) / VERSION_UNITS_PER_MS })
}
