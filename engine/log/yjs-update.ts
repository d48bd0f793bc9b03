/**
 * Converts updates to and from Yjs's format V1, for tools that know Yjs and for tests that compare
 * the log with a plain Y.Doc. Nothing is sent or stored in this format; update.ts has the real one.
 *
 * Each incarnation, in descending order of ids, has one range of consecutive clocks. Live entries
 * are ContentAny and superseded ones ContentDeleted. The origin of each struct is the previous
 * clock of the same incarnation, everything lies below one root named `log`, and the delete set is
 * empty. Any Yjs document can apply such an update, and then has an array with the bytes of each
 * live entry (engine/record/entry-codec.ts).
 *
 * The decoder accepts only this subset. Untrusted bytes never reach Yjs's own decoder, where a few
 * forged bytes can block a client id forever, delete other content or cost seconds. Here a
 * malformed update is refused before anything changes, and the work is bounded by the length of the
 * input.
 */
import { messageOf } from '../base/thrown.js'
import { createDecoder, hasContent, readUint8, readVarString, readVarUint, readVarUint8Array,
  writeUint8, writeVarString, writeVarUint, writeVarUint8Array, written, type Decoder,
  type Encoder } from './yjs-bytes.js'
import { groupedBy } from '../base/collections.js'
import { isIncarnation } from '../checks/decoded-values.js'
import type { Entry } from '../record/entry.js'
import { decodeEntry, encodeEntry } from '../record/entry-codec.js'
import { UpdateRefusedError } from '../errors.js'
import { type Run, decodeUpdate, encodeUpdate, MAX_CLOCK } from './update.js'
import type { Limits } from '../limits.js'

/** The name of the array. */
export const ROOT = 'log'

const CONTENT_DELETED = 1
const CONTENT_ANY = 8
const HAS_ORIGIN = 0x80
const ANY_BYTES = 116

/**
 * Converts an update of Millpond to the update format of Yjs.
 * @param update a delta, a diff or a whole shard, as nodes send and store them
 * @throws UpdateRefusedError if it is not a valid update
 */
export function toYjsUpdate (update: Uint8Array, limits: Limits): Uint8Array {
  const runs = decodeUpdate(update, limits)
  const spans = [...groupedBy(runs, ({ incarnation }) => incarnation).values()]
  return written(writer => {
    writeVarUint(writer, spans.length)
    for (const span of spans) {
      const { incarnation, clock } = span[0] as Run
      writeVarUint(writer, span.length)
      writeVarUint(writer, incarnation)
      writeVarUint(writer, clock)
      for (const run of span) writeRun(writer, run)
    }
    writeVarUint(writer, 0) // no delete set, ever
  })
}

function writeRun (writer: Encoder, { incarnation, clock, length, entries }: Run): void {
  writeUint8(
    writer,
    (entries === null ? CONTENT_DELETED : CONTENT_ANY) | (clock > 0 ? HAS_ORIGIN : 0)
  )
  if (clock > 0) {
    writeVarUint(writer, incarnation)
    writeVarUint(writer, clock - 1)
  } else {
    writeVarUint(writer, 1) // the parent is a root type, named:
    writeVarString(writer, ROOT)
  }
  writeVarUint(writer, length)
  if (entries === null) return
  for (const entry of entries) {
    writeUint8(writer, ANY_BYTES)
    writeVarUint8Array(writer, encodeEntry(entry))
  }
}

/**
 * The inverse of `toYjsUpdate`.
 * @throws UpdateRefusedError if `toYjsUpdate` did not produce these bytes
 */
export function fromYjsUpdate (bytes: Uint8Array, limits: Limits): Uint8Array {
  if (bytes.length > limits.maxUpdateBytes) {
    throw new UpdateRefusedError(
      'too-large',
      `${bytes.length} bytes, at most ${limits.maxUpdateBytes} are allowed`
    )
  }
  const reader = createDecoder(bytes)
  try {
    const runs = readSpans(reader, bytes.length, limits)
    if (readVarUint(reader) !== 0) {
      throw new UpdateRefusedError('delete-set', 'it carries a delete set')
    }
    if (hasContent(reader)) {
      throw new UpdateRefusedError('trailing-bytes', 'unexpected bytes at the end')
    }
    return encodeUpdate(runs)
  } catch (error) {
    throw error instanceof UpdateRefusedError
      ? error
      : new UpdateRefusedError('malformed', messageOf(error))
  }
}

function readSpans (reader: Decoder, bytes: number, limits: Limits): Run[] {
  const runs: Run[] = []
  const count = readVarUint(reader)
  if (count > limits.maxIncarnationsPerShard) {
    throw new UpdateRefusedError(
      'too-many-incarnations',
      `invalid number of incarnations: ${count}`
    )
  }
  let previous = Infinity
  for (let i = 0; i < count; i++) {
    const structs = readVarUint(reader)
    const incarnation = readVarUint(reader)
    let clock = readVarUint(reader)
    if (structs === 0 || structs > bytes / 2 || runs.length + structs > limits.maxRunsPerUpdate) {
      throw new UpdateRefusedError('struct-count', `${structs} structs in ${bytes} bytes`)
    }
    if (incarnation >= previous || !isIncarnation(incarnation)) {
      throw new UpdateRefusedError(
        'incarnation',
        `incarnation ${incarnation} is out of order after ${previous}`
      )
    }
    previous = incarnation
    for (let s = 0; s < structs; s++) {
      const run = readRun(reader, incarnation, clock, limits)
      clock += run.length
      if (clock > MAX_CLOCK) throw new UpdateRefusedError('clock', `invalid clock: ${clock}`)
      runs.push(run)
    }
  }
  return runs
}

function readRun (
  reader: Decoder,
  incarnation: number,
  clock: number,
  limits: Limits
): Run {
  const info = readUint8(reader)
  const content = info & ~HAS_ORIGIN
  if (content !== CONTENT_ANY && content !== CONTENT_DELETED) {
    throw new UpdateRefusedError('content', `struct of kind ${info}`)
  }
  if ((info & HAS_ORIGIN) !== (clock > 0 ? HAS_ORIGIN : 0)) {
    throw new UpdateRefusedError('origin', `origin flag at clock ${clock}`)
  }
  if (clock > 0) {
    if (readVarUint(reader) !== incarnation || readVarUint(reader) !== clock - 1) {
      throw new UpdateRefusedError('origin', `foreign origin at clock ${clock}`)
    }
  } else if (readVarUint(reader) !== 1 || readVarString(reader) !== ROOT) {
    throw new UpdateRefusedError('root', 'foreign root type')
  }
  const length = readVarUint(reader)
  if (length === 0) throw new UpdateRefusedError('length', 'empty struct')
  if (content === CONTENT_DELETED) return { incarnation, clock, length, entries: null }
  if (length > reader.arr.length - reader.pos) {
    throw new UpdateRefusedError(
      'length',
      `${length} entries in ${reader.arr.length - reader.pos} bytes`
    )
  }
  const entries: Entry[] = []
  for (let i = 0; i < length; i++) {
    if (readUint8(reader) !== ANY_BYTES) {
      throw new UpdateRefusedError('entry', `entry ${clock + i} is not bytes`)
    }
    const entry = decodeEntry(
      readVarUint8Array(reader),
      { of: incarnation, clock: clock + i },
      limits
    )
    if (entry === null) {
      throw new UpdateRefusedError(
        'entry',
        `entry ${clock + i} of incarnation ${incarnation} is not a write`
      )
    }
    entries.push(entry)
  }
  return { incarnation, clock, length, entries }
}
