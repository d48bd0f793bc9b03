/**
 * The question and the answer of a round, as they travel (SPEC R32). Where one shard differs, the
 * names of fields would be a tenth of all bytes: so both are bytes, and not maps.
 *
 *   question   groups, symbol 0, probes?, how many symbols the asker has, the peer's symbol 0 then
 *   answer     of the first groups: held, proven, last sequence; then one of
 *                same      nothing differs
 *                one       one shard differs, and this is all that the asker lacks
 *                symbols   of the sketch of these groups
 *                values    of each item that has something, where that is less than symbols
 *                filter    which items have something, for an asker that has nothing
 */
import { messageOf } from '../../engine/base/thrown.js'
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { PROBE_BYTES } from '../../engine/sketch/probes.js'
import { PRIME, SUMS_PER_SYMBOL, type Symbols } from '../../engine/sketch/symbols.js'

export interface RoundQuestion {
  /** Each once. */
  readonly groups: readonly number[]
  /** Symbol 0 of the asker. */
  readonly first: Symbols
  /** Null where few items are likely to differ. */
  readonly probes: Uint8Array | null
  /** The peer's symbols that were too few: how many, and the first of them. */
  readonly had: { readonly count: number, readonly first: Symbols } | null
  /** Whether the asker has had enough of symbols that were too few. */
  readonly wantsValues: boolean
}

/** A placement group at the moment at which the peer looked at its sketch. */
export interface GroupFacts {
  /** Of the last batch that the peer had published. */
  readonly sequence: number
  readonly isProven: boolean
}

/** The items of one group that have something: a bit for each place, and their values. */
export interface FilledItems {
  readonly bits: Uint8Array
  /** Two halves for each bit that is set. Empty in a filter. */
  readonly values: Uint32Array
}

export type Finding =
  | { readonly kind: 'same' }
  | { readonly kind: 'one', readonly shard: number, readonly update: Uint8Array }
  /** `from` is 0, or the count that the asker has. */
  | { readonly kind: 'symbols', readonly from: number, readonly symbols: Symbols }
  /** For each group that is held. */
  | { readonly kind: 'values' | 'filter', readonly groups: readonly FilledItems[] }

export interface RoundAnswer {
  /** Of the first groups of the question; null for one that is not held. */
  readonly facts: ReadonlyArray<GroupFacts | null>
  readonly finding: Finding
}

const KINDS = ['same', 'one', 'symbols', 'values', 'filter'] as const
const [HAS_PROBES, HAD_SYMBOLS, WANTS_VALUES] = [1, 2, 4]

/** @param what is decoded. @throws EnvelopeError in the place of what `decode` throws */
export function shaped<T> (what: string, decode: () => T): T {
  try {
    return decode()
  } catch (error) {
    throw new EnvelopeError('shape', `${what} cannot be used: ${messageOf(error)}`)
  }
}

export function encodeRoundQuestion (question: RoundQuestion): Uint8Array {
  const { groups, first, probes, had, wantsValues } = question
  const writer = ByteWriter.begin()
  writer.byte(
    (probes ? HAS_PROBES : 0) | (had ? HAD_SYMBOLS : 0) | (wantsValues ? WANTS_VALUES : 0)
  )
  writer.list(groups, group => writer.count(group))
  writeSums(writer, first)
  if (probes) writer.bytes(probes)
  if (had) {
    writer.count(had.count)
    writeSums(writer, had.first)
  }
  return writer.end()
}

/** @throws RangeError where the bytes are no question */
export function decodeRoundQuestion (bytes: Uint8Array, limits: Limits): RoundQuestion {
  const reader = new ByteReader(bytes)
  const marks = reader.byte()
  const groups = reader.list(() => reader.count())
  if (groups.length > limits.maxGroups || new Set(groups).size < groups.length) {
    throw new RangeError('a repair round names too many placement groups, or one twice')
  }
  const first = readSums(reader, SUMS_PER_SYMBOL)
  const probes = marks & HAS_PROBES ? reader.bytes() : null
  if (probes && probes.length !== PROBE_BYTES) {
    throw new RangeError(`invalid number of probes: ${probes.length}`)
  }
  const had = marks & HAD_SYMBOLS
    ? { count: reader.count(), first: readSums(reader, SUMS_PER_SYMBOL) }
    : null
  return { groups, first, probes, had, wantsValues: (marks & WANTS_VALUES) > 0 }
}

export function encodeRoundAnswer ({ facts, finding }: RoundAnswer): Uint8Array {
  const writer = ByteWriter.begin()
  writer.list(facts, of => writer.count(of ? 1 + 2 * of.sequence + Number(of.isProven) : 0))
  writer.byte(KINDS.indexOf(finding.kind))
  if (finding.kind === 'one') {
    writer.count(finding.shard)
    writer.bytes(finding.update)
  } else if (finding.kind === 'symbols') {
    writer.count(finding.from)
    writer.count(finding.symbols.length / SUMS_PER_SYMBOL)
    writeSums(writer, finding.symbols)
  } else if (finding.kind !== 'same') {
    writer.list(finding.groups, ({ bits, values }) => {
      writer.bytes(bits)
      writer.count(values.length / 2)
      writeSums(writer, values)
    })
  }
  return writer.end()
}

/** @throws RangeError where the bytes are no answer */
export function decodeRoundAnswer (bytes: Uint8Array): RoundAnswer {
  const reader = new ByteReader(bytes)
  const facts = reader.list(() => {
    const said = reader.count() - 1
    return said < 0 ? null : { sequence: Math.floor(said / 2), isProven: said % 2 === 1 }
  })
  const finding = readFinding(reader)
  if (reader.left > 0) throw new RangeError('unexpected bytes after a repair round')
  return { facts, finding }
}

function readFinding (reader: ByteReader): Finding {
  const kind = KINDS[reader.byte()]
  const filled = () => ({ bits: reader.bytes(), values: readSums(reader, reader.count() * 2) })
  switch (kind) {
    case 'same':
      return { kind }
    case 'one':
      return { kind, shard: reader.count(), update: reader.bytes() }
    case 'symbols': {
      const from = reader.count()
      return { kind, from, symbols: readSums(reader, reader.count() * SUMS_PER_SYMBOL) }
    }
    case 'values':
    case 'filter':
      return { kind, groups: reader.list(filled) }
    default:
      throw new RangeError('a repair round has a result of an unknown kind')
  }
}

function writeSums (writer: ByteWriter, sums: Uint32Array): void {
  const view = new DataView(new ArrayBuffer(sums.byteLength))
  sums.forEach((sum, at) => view.setUint32(4 * at, sum))
  writer.bare(new Uint8Array(view.buffer))
}

function readSums (reader: ByteReader, count: number): Uint32Array {
  if (4 * count > reader.left) throw new RangeError(`${count} sums in ${reader.left} bytes`)
  const sums = new Uint32Array(count)
  for (let at = 0; at < count; at++) {
    const sum = (reader.byte() << 24 | reader.byte() << 16 | reader.byte() << 8 | reader.byte()) >>>
      0
    if (sum >= PRIME) throw new RangeError(`invalid checksum in a repair round: ${sum}`)
    sums[at] = sum
  }
  return sums
}
