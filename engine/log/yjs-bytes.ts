/**
 * Numbers, texts and bytes as Yjs writes them, for updates in its own format. lib0 is imported here
 * and nowhere else.
 */
import { readVarUint as readAnyVarUint, type Decoder } from 'lib0/decoding'

export { encode as written, writeVarUint, writeUint8, writeVarString, writeVarUint8Array,
  writeUint8Array, type Encoder } from 'lib0/encoding'

export { createDecoder, readUint8, readVarString, readVarUint8Array, hasContent,
  type Decoder } from 'lib0/decoding'

/**
 * Reads a number, and rejects NaN. lib0 decodes an overlong number as NaN (zero bits times an
 * infinite weight), and NaN would pass every range check on untrusted input.
 * @throws Error if the number is not a safe integer, or if the bytes end inside it
 */
export function readVarUint (reader: Decoder): number {
  const number = readAnyVarUint(reader)
  if (Number.isNaN(number)) throw new RangeError('a number does not end')
  // lib0 checks for overflow at every byte except the last.
  if (!Number.isSafeInteger(number)) throw new RangeError('a number is too large to be exact')
  return number
}
