/**
 * Deltas with a causal dependency. A replica applies one only if it has seen the entries that the
 * delta names, and otherwise treats it as a gap. Maintenance tasks create them, and they are sent
 * and stored like other deltas.
 *
 *   format, dependency, update   copies of entries (blocks/takeover.ts)
 *   format, dependency           a writer summary, whose members the dependency names
 */
import { decodeStateVector, encodeStateVector, EMPTY_VECTOR,
  type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { UpdateRefusedError } from '../errors.js'
import { canBeWriterSummary } from '../garbage/eras.js'
import type { Limits } from '../limits.js'

/** No plain update begins with this byte. */
const DEPENDENT_FORM = 0xd1
/**
 * Marks a journal, which is stored among the deltas of a shard but is not a delta
 * (storage/journals.ts).
 */
export const JOURNAL_FORM = 0xd2
/** Marks a purge record, which is stored in the same way (collection/burials.ts). */
export const PURGE_FORM = 0xd3

export function isDelta ([form]: Uint8Array): boolean {
  return form !== JOURNAL_FORM && form !== PURGE_FORM
}

export interface DeltaParts {
  readonly dependency: StateVector
  /** Null for a writer summary. */
  readonly update: Uint8Array | null
}

export function withDependency ({ dependency, update }: DeltaParts): Uint8Array {
  const writer = ByteWriter.begin()
  writer.byte(DEPENDENT_FORM)
  writer.bytes(encodeStateVector(dependency))
  if (update !== null) writer.bare(update)
  return writer.end()
}

/** A plain update has an empty causal dependency. @throws UpdateRefusedError */
export function partsOfDelta (delta: Uint8Array, limits: Limits): DeltaParts {
  if (delta[0] !== DEPENDENT_FORM) return { dependency: EMPTY_VECTOR, update: delta }
  const reader = new ByteReader(delta.subarray(1))
  try {
    const dependency = decodeStateVector(reader.bytes(), limits)
    if (reader.left > 0) return { dependency, update: delta.subarray(-reader.left) }
    if (canBeWriterSummary(dependency, limits)) return { dependency, update: null }
    throw new RangeError(`a summary of retired writers has an invalid size: ${dependency.size}`)
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new UpdateRefusedError('malformed', error.message)
  }
}
