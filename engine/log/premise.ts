/**
 * Deltas that count only at a replica which has seen certain entries. Anywhere else they are behind
 * a gap. Upkeep makes them, and they travel and rest as other deltas do.
 *
 *   delta   form, premise, update      copies of entries (blocks/takeover.ts)
 *           form, premise              an era, of which the premise names the members
 */
import { decodeStateVector, encodeStateVector, EMPTY_VECTOR,
  type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { UpdateRefusedError } from '../errors.js'
import { canBeEra } from '../garbage/eras.js'
import type { Limits } from '../limits.js'

/** No update begins so (update.ts). */
const FORM = 0xd1
/** Of a blob that rests among the deltas of a shard, and is none (storage/journals.ts). */
export const JOURNAL_FORM = 0xd2
/** Of another such blob (collection/burials.ts). */
export const BURIAL_FORM = 0xd3

export function isDelta ([form]: Uint8Array): boolean {
  return form !== JOURNAL_FORM && form !== BURIAL_FORM
}

export interface DeltaParts {
  readonly premise: StateVector
  /** Null for an era. */
  readonly update: Uint8Array | null
}

export function withPremise ({ premise, update }: DeltaParts): Uint8Array {
  const writer = ByteWriter.begin()
  writer.byte(FORM)
  writer.bytes(encodeStateVector(premise))
  if (update !== null) writer.bare(update)
  return writer.end()
}

/** A plain update has an empty premise. @throws UpdateRefusedError */
export function partsOfDelta (delta: Uint8Array, limits: Limits): DeltaParts {
  if (delta[0] !== FORM) return { premise: EMPTY_VECTOR, update: delta }
  const reader = new ByteReader(delta.subarray(1))
  try {
    const premise = decodeStateVector(reader.bytes(), limits)
    if (reader.left > 0) return { premise, update: delta.subarray(-reader.left) }
    if (canBeEra(premise, limits)) return { premise, update: null }
    throw new RangeError(`a summary of retired writers has an invalid size: ${premise.size}`)
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new UpdateRefusedError('malformed', error.message)
  }
}
