/**
 * Updates of a newer release, made from those of this one: a kind of field state that is known here
 * stands in them under a code that is not.
 */
import { decodeCbor, encodeCbor } from '../../engine/base/cbor.js'
import { KINDS } from '../../engine/fields/registry.js'
import { MARKS, readWire, writeWire } from '../fuzz/wire.js'
import { entriesOf } from '../fuzz/wire-mutations.js'

/** A code that no kind of this release has, and no later one is likely to get. */
export const UNKNOWN_CODE = 4711

/** The update, with every sequenced field in it of a kind that this release does not know. */
export function withUnknownKind (update: Uint8Array): Uint8Array {
  const wire = readWire(update)
  for (const entry of entriesOf(wire)) {
    if ((entry.marks & MARKS.extra) !== 0) entry.extra = renumbered(entry.extra)
  }
  return writeWire(wire)
}

function renumbered (extra: Uint8Array): Uint8Array {
  const [expires, late, fieldStates] = decodeCbor(extra) as [number, number, unknown[][]]
  return encodeCbor([
    expires,
    late,
    fieldStates.map(([code, ...rest]) => [
      code === KINDS.sequenced.codes.sequenced[0] ? UNKNOWN_CODE : code,
      ...rest
    ])
  ]).slice()
}
