/**
 * The sketches of placement groups that two replicas compare in a repair round to find the shards
 * that differ (SPEC R32), and the encoding of a round's request and reply.
 *
 * Both are encoded as plain bytes and not as maps: if one shard differs, field names would be a
 * tenth of all bytes.
 *
 *   request   the groups, symbol 0, optional probes, the number of the peer's symbols that the
 *             client already has, and the peer's symbol 0 among those
 *   reply     for the first groups: held, in sync, last sequence. Then one of:
 *               same      nothing differs
 *               one       one shard differs, and this is all that the client lacks
 *               symbols   symbols of the sketch of these groups
 *               values    the value of each non-empty item, if that is smaller than symbols
 *               filter    which items are non-empty, for a client that has nothing
 */
import { ByteReader, ByteWriter } from '../../engine/base/bytes.js'
import { addProbes, emptySymbols, PRIME, PROBE_BYTES, shardOfItem, SUMS_PER_SYMBOL, valueOfItem,
  type GroupSketch, type ItemValue, type Symbols } from '../../engine/base/rateless-sketch.js'
import { digestOf, EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import { messageOf } from '../../engine/base/thrown.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { runInSlices, type Steps } from '../../engine/time-slices.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from './held-groups.js'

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
  readonly isInSync: boolean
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
  writer.list(facts, of => writer.count(of ? 1 + 2 * of.sequence + Number(of.isInSync) : 0))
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
    return code < 0 ? null : { sequence: Math.floor(code / 2), isInSync: code % 2 === 1 }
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

/* Sums the sketches of many placement groups, for either side of a round. */

export interface SketchParts {
  readonly shards: Pick<ShardSet, 'sketch' | 'withCursors' | 'cursors'>
  readonly held: Pick<HeldGroups, 'has'>
}

export class SketchSum {
  readonly symbols: Symbols
  readonly probes = new Uint8Array(PROBE_BYTES)
  /** The sums of the same fields of GroupSketch. */
  places = 0
  filled = 0

  constructor (symbols: number) {
    this.symbols = emptySymbols(symbols)
  }

  add (sketch: GroupSketch): void {
    sketch.addTo(this.symbols)
    addProbes(this.probes, sketch.probes)
    this.places += sketch.places
    this.filled += sketch.filled
  }
}

/**
 * Calls back with the sketch of each group that is held, each read atomically. Other work may run
 * between two groups, because a sum stays valid even if its groups were added at different times.
 * @param onSketch also receives the index of the group in `groups`
 * @throws StoreError; what `onSketch` throws
 */
export async function eachSketch (
  context: Pick<CacheContext, 'ports' | 'limits'>,
  { shards, held }: SketchParts,
  groups: readonly number[],
  onSketch: (sketch: GroupSketch, group: number, place: number) => void
): Promise<void> {
  function* sketching (): Steps {
    for (const [place, group] of groups.entries()) {
      if (place > 0) yield
      // A sketch has no cursors of parent shards, so inherit them first. Otherwise a new replica
      // would count as in sync without them (SPEC R64).
      yield* shards.cursors.inheriting(group)
      if (held.has(group)) onSketch(shards.sketch(group), group, place)
    }
  }
  await shards.withCursors(groups, () => {})
  await runInSlices(sketching(), context, { hasPriority: true })
}

/**
 * @param symbols the number of symbols
 * @throws StoreError
 */
export async function sumOfSketches (
  context: Pick<CacheContext, 'ports' | 'limits'>,
  parts: SketchParts,
  groups: readonly number[],
  symbols: number
): Promise<SketchSum> {
  const sum = new SketchSum(symbols)
  await eachSketch(context, parts, groups, sketch => sum.add(sketch))
  return sum
}

/** Returns a test for whether an item number belongs to one of these groups. */
export function isItemOf (
  { topology }: Pick<CacheContext, 'topology'>,
  groups: readonly number[]
): (item: number) => boolean {
  const those = new Set(groups)
  return item => {
    const shard = shardOfItem(item)
    return topology.includes(shard) && those.has(topology.groupOf(shard))
  }
}

/*
 * Lists the items of a placement group one by one, for rounds in which a third or more of them
 * differ. Their values then take fewer bytes than the symbols would. An empty item takes one bit.
 */

/** @param withValues false for a filter */
export function filledItemsOf (sketch: GroupSketch, withValues: boolean): FilledItems {
  const bits = new Uint8Array(Math.ceil(sketch.places / 8))
  const values: number[] = []
  for (let place = 0; place < sketch.places; place++) {
    const [low, high] = sketch.valueAt(place)
    if (low + high === 0) continue
    bits[place >> 3] = (bits[place >> 3] ?? 0) | 1 << (place & 7)
    if (withValues) values.push(low, high)
  }
  return { bits, values: Uint32Array.from(values) }
}

/** Items in which two replicas differ. */
export interface DifferingItems {
  /** The items in which this node may lack something. */
  readonly wanted: number[]
  /** The items that are empty at the peer, but not here. */
  readonly onlyHere: number[]
}

/**
 * Compares the peer's items with the local ones. If the peer sent no values, all its non-empty
 * items are wanted.
 * @throws RangeError if the bitmap does not fit this group
 */
export function differingItems (ours: GroupSketch, { bits, values }: FilledItems): DifferingItems {
  if (bits.length !== Math.ceil(ours.places / 8)) {
    throw new RangeError(`${bits.length} bytes for ${ours.places} items`)
  }
  const items: DifferingItems = { wanted: [], onlyHere: [] }
  for (let place = 0, at = 0; place < ours.places; place++) {
    const [low, high] = ours.valueAt(place)
    if (((bits[place >> 3] ?? 0) >> (place & 7) & 1) === 1) {
      if (low !== values[at] || high !== values[at + 1]) items.wanted.push(ours.itemAt(place))
      at += 2
    } else if (low + high > 0) items.onlyHere.push(ours.itemAt(place))
  }
  return items
}

/*
 * If exactly one shard differs, symbol 0 reveals the client's digest of it. Usually the client
 * lacks just the last entries of one writer. So the peer tries the state vectors just below its
 * own. The one with that digest is the client's, and its diff can be sent with the first reply.
 */

/**
 * @returns the state vector below `known` that gives the item this value, or null if none was found
 */
export function earlierVectorOf (
  item: number,
  [low, high]: ItemValue,
  known: StateVector,
  { maxGuessedVectorElements }: Limits
): StateVector | null {
  if (low + high === 0) return EMPTY_VECTOR
  const guess = new Map(known)
  const deepest = Math.min(maxGuessedVectorElements / known.size ** 2, MOST_ENTRIES_BEHIND)
  for (let behind = 1; behind <= deepest; behind++) {
    for (const [incarnation, clock] of known) {
      if (clock < behind) continue
      const value = valueOfItem(item, digestOf(guess.set(incarnation, clock - behind)))
      if (value[0] === low && value[1] === high) return guess
      guess.set(incarnation, clock)
    }
  }
  return null
}

/** For a longer diff, a second round trip costs little compared with its entries. */
const MOST_ENTRIES_BEHIND = 16
