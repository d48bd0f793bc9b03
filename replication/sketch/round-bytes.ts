/**
 * The request and the answer of a round, as they travel (SPEC R32). Where one shard differs, the
 * names of fields would be a tenth of all bytes: so both are bytes, and not maps.
 *
 *   request   groups, symbol 0, probes?, how many symbols the client has, the peer's symbol 0 then
 *   answer     of the first groups: held, proven, last sequence; then one of
 *                same      nothing differs
 *                one       one shard differs, and this is all that the client lacks
 *                symbols   of the sketch of these groups
 *                values    of each item that has something, where that is less than symbols
 *                filter    which items have something, for a client that has nothing
 */
import { messageOf } from '../../engine/base/thrown.js'
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { PROBE_BYTES } from '../../engine/sketch/probes.js'
import { PRIME, SUMS_PER_SYMBOL, type Symbols } from '../../engine/sketch/symbols.js'

export interface RoundRequest {
  /** Each once. */
  readonly groups: readonly number[]
  /** The client's symbol 0. */
  readonly first: Symbols
  /** Null if only a few items are likely to differ. */
  readonly probes: Uint8Array | null
  /**
   * The peer's symbols that the client already has but could not decode: their count, and the first
   * one.
   */
  readonly had: { readonly count: number, readonly first: Symbols } | null
  /** Whether the client has given up on symbols, and wants the item values instead. */
  readonly wantsValues: boolean
}

/** The state of a placement group at the moment when the peer read its sketch. */
export interface GroupFacts {
  /** The sequence of the last batch that the peer had published. */
  readonly sequence: number
  readonly isProven: boolean
}

/** The non-empty items of one group: a bitmap with one bit for each position, and their values. */
export interface FilledItems {
  readonly bits: Uint8Array
  /** Two 32-bit halves for each bit that is set. Empty in a filter. */
  readonly values: Uint32Array
}

export type RoundResult =
  | { readonly kind: 'same' }
  | { readonly kind: 'one', readonly shard: number, readonly update: Uint8Array }
  /** `from` is 0, or the count that the client has. */
  | { readonly kind: 'symbols', readonly from: number, readonly symbols: Symbols }
  /** There is one element for each group that the peer holds. */
  | { readonly kind: 'values' | 'filter', readonly groups: readonly FilledItems[] }

export interface RoundAnswer {
  /**
   * One element for each of the first groups of the request. It is null if the peer does not hold
   * the group.
   */
  readonly facts: ReadonlyArray<GroupFacts | null>
  readonly finding: RoundResult
}

const KINDS = ['same', 'one', 'symbols', 'values', 'filter'] as const
const [HAS_PROBES, HAD_SYMBOLS, WANTS_VALUES] = [1, 2, 4]

/**
 * Runs a decoder.
 * @param what names the decoded value in the error message
 * @throws EnvelopeError in place of whatever `decode` throws
 */
export function decodeOrRefuse<T> (what: string, decode: () => T): T {
  try {
    return decode()
  } catch (error) {
    throw new EnvelopeError('shape', `${what} cannot be used: ${messageOf(error)}`)
  }
}

export function encodeRoundRequest (request: RoundRequest): Uint8Array {
  const { groups, first, probes, had, wantsValues } = request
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

/** @throws RangeError if the request is malformed */
export function decodeRoundRequest (bytes: Uint8Array, limits: Limits): RoundRequest {
  const reader = new ByteReader(bytes)
  const flags = reader.byte()
  const groups = reader.list(() => reader.count())
  if (groups.length > limits.maxGroups || new Set(groups).size < groups.length) {
    throw new RangeError('a repair round names too many placement groups, or one twice')
  }
  const first = readSums(reader, SUMS_PER_SYMBOL)
  const probes = flags & HAS_PROBES ? reader.bytes() : null
  if (probes && probes.length !== PROBE_BYTES) {
    throw new RangeError(`invalid number of probes: ${probes.length}`)
  }
  const had = flags & HAD_SYMBOLS
    ? { count: reader.count(), first: readSums(reader, SUMS_PER_SYMBOL) }
    : null
  return { groups, first, probes, had, wantsValues: (flags & WANTS_VALUES) > 0 }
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

/** @throws RangeError if the reply is malformed */
export function decodeRoundAnswer (bytes: Uint8Array): RoundAnswer {
  const reader = new ByteReader(bytes)
  const facts = reader.list(() => {
    const code = reader.count() - 1
    return code < 0 ? null : { sequence: Math.floor(code / 2), isProven: code % 2 === 1 }
  })
  const finding = readRoundResult(reader)
  if (reader.left > 0) throw new RangeError('unexpected bytes after a repair round')
  return { facts, finding }
}

function readRoundResult (reader: ByteReader): RoundResult {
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
