/**
 * The question for diffs and its answer, packed (SPEC R33). A differing shard lacks one record as a
 * rule, and as maps of CBOR its frame was larger than that record. Each process life and each head
 * of an update is named once in a message. The sender's state vector is told where it differs from
 * the one in the question.
 *
 *   question   lives; for each shard: step from the last shard, vector
 *   answer     lives, heads; for each diff: step, head, rest of the update, changes of the vector,
 *              retired lives, floor; shards that did not fit; groups gone, unproven; too large ones
 *   vector     count, then pairs of the number of a life and a clock
 */
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { Limits } from '../../engine/limits.js'
import { UpdateHeads } from '../../engine/log/update-heads.js'
import type { DiffsAnswer, ShardDiff } from './peer-protocol.js'

export type AskedVectors = ReadonlyArray<readonly [shard: number, known: Uint8Array]>
type Pair = [incarnation: number, clock: number]

/** Writes a message behind the table of the lives that it names. */
class Packer {
  readonly writer = ByteWriter.begin()
  readonly #lives = new Map<number, number>()
  #shard = 0

  shard (shard: number): void {
    this.writer.difference(shard - this.#shard)
    this.#shard = shard
  }

  pairs (pairs: readonly Pair[]): void {
    this.writer.list(pairs, ([incarnation, clock]) => {
      if (!this.#lives.has(incarnation)) this.#lives.set(incarnation, this.#lives.size)
      this.writer.count(this.#lives.get(incarnation) as number)
      this.writer.count(clock)
    })
  }

  end (): Uint8Array {
    const whole = ByteWriter.begin()
    whole.list([...this.#lives.keys()], incarnation => whole.count(incarnation))
    whole.bare(this.writer.end())
    return whole.end()
  }
}

class Unpacker {
  readonly reader: ByteReader
  readonly #lives: number[]
  #shard = 0

  constructor (bytes: Uint8Array) {
    this.reader = new ByteReader(bytes)
    this.#lives = this.counts()
  }

  counts (): number[] {
    return this.reader.list(() => this.reader.count())
  }

  shard (): number {
    if ((this.#shard += this.reader.difference()) < 0) throw new RangeError('negative shard number')
    return this.#shard
  }

  pairs (): Pair[] {
    return this.reader.list(() => [listed(this.#lives, this.reader.count()), this.reader.count()])
  }
}

function listed<T> (table: readonly T[], number: number): T {
  if (number >= table.length) {
    throw new RangeError(`index ${number} is outside a table of ${table.length}`)
  }
  return table[number] as T
}

export function packVectors (asked: AskedVectors): Uint8Array {
  const packer = new Packer()
  packer.writer.list(asked, ([shard, known]) => {
    const reader = new ByteReader(known)
    packer.shard(shard)
    packer.pairs(reader.list(() => [reader.count(), reader.count()]))
  })
  return packer.end()
}

/** @throws RangeError where the bytes are no such question. The vectors are yet to be checked */
export function unpackVectors (bytes: Uint8Array, { maxItemsPerRequest }: Limits): AskedVectors {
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

/** @param asked as in the question */
export function packDiffs (
  answer: DiffsAnswer,
  asked: AskedVectors,
  limits: Limits
): Uint8Array {
  const vectors = new Map(asked)
  const heads = new UpdateHeads()
  const numbered = answer.diffs.map(diff => ({ diff, head: heads.add(diff.update) }))
  const packer = new Packer()
  const { writer } = packer
  writer.list(heads.all, head => writer.bytes(head))
  writer.list(numbered, ({ diff: { shard, update, known, retired, floor }, head }) => {
    packer.shard(shard)
    writer.count(head)
    writer.bytes(update.subarray(listed(heads.all, head).length))
    const theirs = decodeStateVector(vectors.get(shard) ?? NO_VECTOR, limits)
    const ours = decodeStateVector(known, limits)
    packer.pairs([
      ...[...ours].filter(([incarnation, clock]) => theirs.get(incarnation) !== clock),
      ...[...theirs.keys()].filter(life => !ours.has(life)).map((life): Pair => [life, 0])
    ])
    packer.pairs(retired)
    writer.list(floor === null ? [] : [floor], bytes => writer.bytes(bytes))
  })
  writer.list(answer.rest, shard => packer.shard(shard))
  for (const groups of [answer.gone, answer.unproven]) writer.list(groups, at => writer.count(at))
  writer.list(answer.tooLarge, pair => pair.forEach(count => writer.count(count)))
  return packer.end()
}

/** @param asked as packDiffs had them. @throws RangeError where the bytes are no such answer */
export function unpackDiffs (
  bytes: Uint8Array,
  asked: AskedVectors,
  limits: Limits
): DiffsAnswer {
  const vectors = new Map(asked)
  const unpacker = new Unpacker(bytes)
  const { reader } = unpacker
  const heads = reader.list(() => reader.bytes())
  let [diffCount, headBytes] = [0, 0]
  const diffs = reader.list((): ShardDiff => {
    const [shard, head] = [unpacker.shard(), listed(heads, reader.count())]
    headBytes += head.length
    if (++diffCount > limits.maxItemsPerRequest || headBytes > limits.maxWholeMessageBytes) {
      throw new RangeError('too many diffs in one reply')
    }
    const update = Buffer.concat([head, reader.bytes()])
    const known = decodeStateVector(vectors.get(shard) ?? NO_VECTOR, limits)
    vectors.delete(shard) // a few bytes must not stand for one long vector again and again
    for (const [incarnation, clock] of unpacker.pairs()) known.set(incarnation, clock)
    const retired = unpacker.pairs()
    const [floor = null] = reader.list(() => reader.bytes())
    return { shard, update, known: encodeStateVector(known), retired, floor }
  })
  const rest = reader.list(() => unpacker.shard())
  const [gone, unproven] = [unpacker.counts(), unpacker.counts()]
  const tooLarge = reader.list((): Pair => [reader.count(), reader.count()])
  if (reader.left > 0) throw new RangeError('unexpected bytes after the diffs')
  return { diffs, rest, gone, unproven, tooLarge }
}
