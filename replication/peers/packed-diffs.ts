/**
 * The binary encoding of the request for diffs and of its reply (SPEC R33). A differing shard
 * usually lacks a single record, and CBOR maps around it would be larger than the record. So a
 * message lists each incarnation and each update header once, and includes the sender's state
 * vector only where it differs from the one in the request.
 *
 *   request   incarnations; for each shard: distance from the previous shard, vector
 *   reply     incarnations; headers; for each diff: distance, header index, rest of the update,
 *             changes to the vector, retired incarnations, GC horizon; then the shards that did
 *             not fit, the groups that are gone or not in sync, and the diffs that are too large
 *   vector    count, then pairs of incarnation index and clock
 */
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { Limits } from '../../engine/limits.js'
import { UpdateHeads } from '../../engine/log/update-heads.js'
import type { DiffsAnswer, ShardDiff } from './peer-protocol.js'

export type RequestedVectors = ReadonlyArray<readonly [shard: number, known: Uint8Array]>
type Pair = [incarnation: number, clock: number]

/** Writes a message, preceded by the table of the incarnations that it refers to. */
class Packer {
  readonly writer = ByteWriter.begin()
  readonly #incarnations = new Map<number, number>()
  #shard = 0

  shard (shard: number): void {
    this.writer.difference(shard - this.#shard)
    this.#shard = shard
  }

  pairs (pairs: readonly Pair[]): void {
    this.writer.list(pairs, ([incarnation, clock]) => {
      if (!this.#incarnations.has(incarnation)) this.#incarnations.set(incarnation, this.#incarnations.size)
      this.writer.count(this.#incarnations.get(incarnation) as number)
      this.writer.count(clock)
    })
  }

  end (): Uint8Array {
    const whole = ByteWriter.begin()
    whole.list([...this.#incarnations.keys()], incarnation => whole.count(incarnation))
    whole.bare(this.writer.end())
    return whole.end()
  }
}

class Unpacker {
  readonly reader: ByteReader
  readonly #incarnations: number[]
  #shard = 0

  constructor (bytes: Uint8Array) {
    this.reader = new ByteReader(bytes)
    this.#incarnations = this.counts()
  }

  counts (): number[] {
    return this.reader.list(() => this.reader.count())
  }

  shard (): number {
    if ((this.#shard += this.reader.difference()) < 0) throw new RangeError('negative shard number')
    return this.#shard
  }

  pairs (): Pair[] {
    return this.reader.list(() => [itemAt(this.#incarnations, this.reader.count()), this.reader.count()])
  }
}

function itemAt<T> (table: readonly T[], number: number): T {
  if (number >= table.length) {
    throw new RangeError(`index ${number} is outside a table of ${table.length}`)
  }
  return table[number] as T
}

export function packVectors (asked: RequestedVectors): Uint8Array {
  const packer = new Packer()
  packer.writer.list(asked, ([shard, known]) => {
    const reader = new ByteReader(known)
    packer.shard(shard)
    packer.pairs(reader.list(() => [reader.count(), reader.count()]))
  })
  return packer.end()
}

/** Does not validate the vectors themselves. @throws RangeError if the request is malformed */
export function unpackVectors (bytes: Uint8Array, { maxItemsPerRequest }: Limits): RequestedVectors {
  const unpacker = new Unpacker(bytes)
  let shards = 0
  return unpacker.reader.list(() => {
    if (++shards > maxItemsPerRequest) throw new RangeError(`more than ${shards - 1} shards`)
    const [shard, pairs] = [unpacker.shard(), unpacker.pairs()]
    const writer = ByteWriter.begin()
    writer.list(pairs, pair => pair.forEach(count => writer.count(count)))
    return [shard, writer.end()]
  })
}

const NO_VECTOR = encodeStateVector(new Map())

/** @param asked the vectors of the request */
export function packDiffs (
  answer: DiffsAnswer,
  asked: RequestedVectors,
  limits: Limits
): Uint8Array {
  const vectors = new Map(asked)
  const heads = new UpdateHeads()
  const numbered = answer.diffs.map(diff => ({ diff, head: heads.add(diff.update) }))
  const packer = new Packer()
  const { writer } = packer
  writer.list(heads.all, head => writer.bytes(head))
  writer.list(numbered, ({ diff: { shard, update, known, retired, floor: horizon }, head }) => {
    packer.shard(shard)
    writer.count(head)
    writer.bytes(update.subarray(itemAt(heads.all, head).length))
    const theirs = decodeStateVector(vectors.get(shard) ?? NO_VECTOR, limits)
    const ours = decodeStateVector(known, limits)
    packer.pairs([
      ...[...ours].filter(([incarnation, clock]) => theirs.get(incarnation) !== clock),
      ...[...theirs.keys()].filter(incarnation => !ours.has(incarnation)).map((incarnation): Pair => [incarnation, 0])
    ])
    packer.pairs(retired)
    writer.list(horizon === null ? [] : [horizon], bytes => writer.bytes(bytes))
  })
  writer.list(answer.rest, shard => packer.shard(shard))
  for (const groups of [answer.gone, answer.unproven]) writer.list(groups, at => writer.count(at))
  writer.list(answer.tooLarge, pair => pair.forEach(count => writer.count(count)))
  return packer.end()
}

/**
 * @param asked the same vectors that packDiffs was given
 * @throws RangeError if the reply is malformed
 */
export function unpackDiffs (
  bytes: Uint8Array,
  asked: RequestedVectors,
  limits: Limits
): DiffsAnswer {
  const vectors = new Map(asked)
  const unpacker = new Unpacker(bytes)
  const { reader } = unpacker
  const heads = reader.list(() => reader.bytes())
  let [diffCount, headBytes] = [0, 0]
  const diffs = reader.list((): ShardDiff => {
    const [shard, head] = [unpacker.shard(), itemAt(heads, reader.count())]
    headBytes += head.length
    if (++diffCount > limits.maxItemsPerRequest || headBytes > limits.maxWholeMessageBytes) {
      throw new RangeError('too many diffs in one reply')
    }
    const update = Buffer.concat([head, reader.bytes()])
    const known = decodeStateVector(vectors.get(shard) ?? NO_VECTOR, limits)
    vectors.delete(shard) // or a few bytes could expand into one long vector many times
    for (const [incarnation, clock] of unpacker.pairs()) known.set(incarnation, clock)
    const retired = unpacker.pairs()
    const [horizon = null] = reader.list(() => reader.bytes())
    return { shard, update, known: encodeStateVector(known), retired, floor: horizon }
  })
  const rest = reader.list(() => unpacker.shard())
  const [gone, unproven] = [unpacker.counts(), unpacker.counts()]
  const tooLarge = reader.list((): Pair => [reader.count(), reader.count()])
  if (reader.left > 0) throw new RangeError('unexpected bytes after the diffs')
  return { diffs, rest, gone, unproven, tooLarge }
}
