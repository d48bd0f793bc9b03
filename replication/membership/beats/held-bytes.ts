/**
 * The placement groups of a compact heartbeat, as consecutive bytes. A group that receives writes
 * takes about 13 bytes.
 *
 *   count   the placement group
 *   byte    bits 0 to 2: its phase, as an index into PHASES
 *           bits 3 and 4: the form of its root digest. Bits 5 and 6: that of its cursor digest
 *   count   the last published sequence
 *   ...     the root digest and the cursor digest, if the byte announces them
 */
import { bufferOf, ByteReader } from '../../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../../engine/bytes/byte-writer.js'
import { PHASES, type Phase } from '../phase-names.js'

/** A placement group in a compact heartbeat. A digest that is left out is undefined. */
export type CompactGroup = readonly [
  group: number,
  sequence: number,
  root: string | undefined,
  cursorRoot: string | undefined,
  phase: Phase
]

/**
 * The encodings of a digest. A group that is about to be dropped has an empty string as its digest.
 */
const [OMITTED, BINARY, TEXT] = [0, 1, 2]
const ROOT_BYTES = 8
const HEX_ROOT = /^[0-9a-f]{16}$/
const PHASE_MASK = 7
const [ROOT_BIT, CURSOR_ROOT_BIT] = [3, 5]

/** A buffer for converting one digest from hex to bytes. */
const scratch = Buffer.alloc(ROOT_BYTES)

export function encodeHeld (groups: readonly CompactGroup[]): Uint8Array {
  const writer = ByteWriter.begin()
  for (const [group, sequence, root, cursorRoot, phase] of groups) {
    const [ofRoot, ofCursors] = [formOf(root), formOf(cursorRoot)]
    writer.count(group)
    writer.byte(PHASES.indexOf(phase) | ofRoot << ROOT_BIT | ofCursors << CURSOR_ROOT_BIT)
    writer.count(sequence)
    writeRoot(writer, ofRoot, root)
    writeRoot(writer, ofCursors, cursorRoot)
  }
  return writer.end()
}

function formOf (root: string | undefined): number {
  if (root === undefined) return OMITTED
  return HEX_ROOT.test(root) ? BINARY : TEXT
}

function writeRoot (writer: ByteWriter, form: number, root = ''): void {
  if (form === TEXT) writer.text(root)
  if (form !== BINARY) return
  scratch.write(root, 'hex')
  writer.bare(scratch)
}

/** @throws RangeError if the bytes are malformed, or hold more than `maxGroups` groups */
export function decodeHeld (bytes: Uint8Array, maxGroups: number): CompactGroup[] {
  const buffer = bufferOf(bytes)
  const reader = new ByteReader(buffer)
  const groups: CompactGroup[] = []
  while (reader.left > 0) {
    if (groups.length === maxGroups) throw new RangeError(`more than ${maxGroups} placement groups`)
    const group = reader.count()
    const flags = reader.byte()
    const phase = PHASES[flags & PHASE_MASK]
    if (phase === undefined) throw new RangeError(`placement group ${group} has no phase`)
    const sequence = reader.count()
    const root = readRoot(reader, buffer, flags >> ROOT_BIT & 3)
    const cursorRoot = readRoot(reader, buffer, flags >> CURSOR_ROOT_BIT)
    groups.push([group, sequence, root, cursorRoot, phase])
  }
  return groups
}

function readRoot (reader: ByteReader, buffer: Buffer, form: number): string | undefined {
  if (form === OMITTED) return undefined
  if (form === TEXT) return reader.text()
  if (form !== BINARY) throw new RangeError(`a digest has the unknown format ${form}`)
  const from = buffer.length - reader.left
  for (let at = 0; at < ROOT_BYTES; at++) reader.byte()
  return buffer.toString('hex', from, from + ROOT_BYTES)
}
