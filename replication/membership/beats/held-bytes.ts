/**
 * The placement groups of a compact heartbeat, as bytes behind each other. A group that is written
 * to takes about 13 bytes.
 *
 *   count   the placement group
 *   byte    bits 0 to 2: its phase, as an index into PHASES.
 *           Bits 3 and 4: the form of its root. Bits 5 and 6: that of the root of its cursors
 *   count   the last published sequence
 *   ...     the root and the root of the cursors, as far as the byte announces them
 */
import { bufferOf, ByteReader } from '../../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../../engine/bytes/byte-writer.js'
import { PHASES, type Phase } from '../phase-names.js'

/** As a group stands in a heartbeat, with undefined in the place of a root that is not told. */
export type ToldGroup = readonly [
  group: number,
  sequence: number,
  root: string | undefined,
  cursorRoot: string | undefined,
  phase: Phase
]

/** The forms of a root. A group that is parting has an empty text for one. */
const [UNTOLD, BINARY, TEXT] = [0, 1, 2]
const ROOT_BYTES = 8
const HEX_ROOT = /^[0-9a-f]{16}$/
const PHASE_MASK = 7
const [ROOT_BIT, CURSOR_ROOT_BIT] = [3, 5]

/** One root on its way from digits to bytes. */
const scratch = Buffer.alloc(ROOT_BYTES)

export function encodeHeld (groups: readonly ToldGroup[]): Uint8Array {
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
  if (root === undefined) return UNTOLD
  return HEX_ROOT.test(root) ? BINARY : TEXT
}

function writeRoot (writer: ByteWriter, form: number, root = ''): void {
  if (form === TEXT) writer.text(root)
  if (form !== BINARY) return
  scratch.write(root, 'hex')
  writer.bare(scratch)
}

/** @throws RangeError where the bytes are not up to `maxGroups` groups of this form */
export function decodeHeld (bytes: Uint8Array, maxGroups: number): ToldGroup[] {
  const buffer = bufferOf(bytes)
  const reader = new ByteReader(buffer)
  const groups: ToldGroup[] = []
  while (reader.left > 0) {
    if (groups.length === maxGroups) throw new RangeError(`more than ${maxGroups} placement groups`)
    const group = reader.count()
    const marks = reader.byte()
    const phase = PHASES[marks & PHASE_MASK]
    if (phase === undefined) throw new RangeError(`placement group ${group} has no phase`)
    const sequence = reader.count()
    const root = readRoot(reader, buffer, marks >> ROOT_BIT & 3)
    const cursorRoot = readRoot(reader, buffer, marks >> CURSOR_ROOT_BIT)
    groups.push([group, sequence, root, cursorRoot, phase])
  }
  return groups
}

function readRoot (reader: ByteReader, buffer: Buffer, form: number): string | undefined {
  if (form === UNTOLD) return undefined
  if (form === TEXT) return reader.text()
  if (form !== BINARY) throw new RangeError(`a digest has the unknown format ${form}`)
  const from = buffer.length - reader.left
  for (let at = 0; at < ROOT_BYTES; at++) reader.byte()
  return buffer.toString('hex', from, from + ROOT_BYTES)
}
