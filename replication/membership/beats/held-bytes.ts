/**
 * The placement groups of a compact heartbeat, as bytes behind each other. A group that is written
 * to takes about 13 bytes here, and 46 as a tuple of a plain heartbeat.
 *
 *   count   the placement group
 *   byte    bits 0 and 1: its first phase. Bit 2: the name of a later phase follows.
 *           Bits 3 and 4: the form of its root. Bits 5 and 6: that of the root of its cursors
 *   count   the last published sequence
 *   ...     the root, the root of the cursors and the name, as far as the byte announces them
 */
import { bufferOf, ByteReader } from '../../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../../engine/bytes/byte-writer.js'
import { FIRST_PHASES, type CacheState } from '../heartbeat.js'

type SaidGroup = CacheState['held'][number]

/** As a group stands in a heartbeat, with undefined in the place of a root that is not told. */
export type ToldGroup = readonly [
  group: number,
  sequence: number,
  root: string | undefined,
  cursorRoot: string | undefined,
  first: SaidGroup[4],
  ...name: string[]
]

/** The forms of a root. A group that is parting has an empty text for one. */
const [UNTOLD, BINARY, TEXT] = [0, 1, 2]
const ROOT_BYTES = 8
const HEX_ROOT = /^[0-9a-f]{16}$/
const HAS_NAME = 4
const [ROOT_BIT, CURSOR_ROOT_BIT] = [3, 5]

/** One root on its way from digits to bytes. */
const scratch = Buffer.alloc(ROOT_BYTES)

export function encodeHeld (groups: readonly ToldGroup[]): Uint8Array {
  const writer = ByteWriter.begin()
  for (const [group, sequence, root, cursorRoot, first, name] of groups) {
    const [ofRoot, ofCursors] = [formOf(root), formOf(cursorRoot)]
    writer.count(group)
    writer.byte(
      FIRST_PHASES.indexOf(first) | (name === undefined ? 0 : HAS_NAME) | ofRoot << ROOT_BIT |
        ofCursors << CURSOR_ROOT_BIT
    )
    writer.count(sequence)
    writeRoot(writer, ofRoot, root)
    writeRoot(writer, ofCursors, cursorRoot)
    if (name !== undefined) writer.text(name)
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
    if (groups.length === maxGroups) throw new RangeError(`more than ${maxGroups} groups`)
    const group = reader.count()
    const marks = reader.byte()
    const first = FIRST_PHASES[marks & 3]
    if (first === undefined) throw new RangeError(`group ${group} has no phase`)
    const sequence = reader.count()
    const root = readRoot(reader, buffer, marks >> ROOT_BIT & 3)
    const cursorRoot = readRoot(reader, buffer, marks >> CURSOR_ROOT_BIT)
    groups.push(
      (marks & HAS_NAME) === 0
        ? [group, sequence, root, cursorRoot, first]
        : [group, sequence, root, cursorRoot, first, reader.text()]
    )
  }
  return groups
}

function readRoot (reader: ByteReader, buffer: Buffer, form: number): string | undefined {
  if (form === UNTOLD) return undefined
  if (form === TEXT) return reader.text()
  if (form !== BINARY) throw new RangeError(`a root has form ${form}`)
  const from = buffer.length - reader.left
  for (let at = 0; at < ROOT_BYTES; at++) reader.byte()
  return buffer.toString('hex', from, from + ROOT_BYTES)
}
