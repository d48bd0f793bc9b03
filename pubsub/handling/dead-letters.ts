/** Stores a key whose attempts are used up, so that a commit may pass it (SPEC C29). */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageWithCauses } from '../../engine/base/thrown.js'
import type { Change } from '../../engine/changes.js'
import { isToken } from '../../engine/checks/names.js'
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

/** The name under which members announce their letters; undefined unless these are in a cache. */
export function cacheNameOf (letters: DeadLetters | undefined): string | undefined {
  const isCache = typeof letters?.name === 'string' && typeof letters.delete === 'function'
  return isCache && isToken(letters.name) ? letters.name : undefined
}

/** Deletes one version of a letter. That of a later failure stays. @throws as a delete */
export async function deleteDeadLetter (
  letters: DeadLetters,
  key: string,
  version: number
): Promise<void> {
  await letters.delete?.(key, { at: (version + 1) / VERSION_UNITS_PER_MS })
}
