/**
 * The requests between nodes, their replies and their encodings. Every request is safe to repeat.
 *
 *   resend          missing batches; cheap, as long as the sender still keeps them
 *   round           first round trip of an exchange: a sketch that finds the differing shards
 *   pull            second round trip: everything above the given state vectors, paged by size
 *   blocks          the next blocks of a diff that is too large for one reply
 *   tombstones      the next compacted tombstones, after the blocks of a full resync
 *   covers          whether the peer has all of this; lets a node drop a placement group
 *   takes           the same, but the peer fetches what it lacks; used for recovered local state
 *   cursors         the committed cursors of some shards, paged by number and size
 *   consumerGroups  the names of the consumer groups that have cursors on the peer
 *   vectors         the peer's state vectors, to purge tombstones that all replicas have seen
 *   salvages        whether the peer is salvaging a shard now
 *   roster          the stores that the peer knows, so that a later node waits for the same ones
 *   knows           whether the peer has saved this node in its roster; answered after the save
 *   sums, outvoted  the requests of the scrub
 */
import { ByteReader, ByteWriter } from '../../engine/base/bytes.js'
import { hexOf } from '../../engine/base/hash.js'
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { UpdateHeads } from '../../engine/log/update-heads.js'
import { archiveOf, BEFORE_ALL, bytesOfTable, EMPTY_ARCHIVE, hashAt, joinArchives, readTable,
  ROW_BYTES, rowsAfter, type TombstoneArchive,
  type TombstoneTable } from '../../engine/tombstones/archive.js'
import { NO_HORIZON, type Horizon } from '../../engine/tombstones/horizon.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { DeltaBatch } from '../deltas/outbox.js'
import { decodeOrRefuse } from '../groups/sketches.js'
import { bytesOfNotes } from '../transport/tracing.js'

/*
 * The requests of the scrub.
 *
 *   sums       the checksums of a shard at a cut (engine/scrub.ts), and the entries of some
 *              buckets. The request is repeated while the reply is `later`
 *   outvoted   tells a peer that its replica of a shard differs, so that it compares it soon
 */

function scrubRequestsWithin (limits: Limits) {
  const about = { cache: v.string(), to: v.count, shard: v.count }
  const upTo = (most: number) => v.pipe(v.array(v.count), v.maxLength(most))
  return [
    v.object({
      op: v.literal('sums'),
      ...about,
      /** The requesting node, and an id that distinguishes this request from its others. */
      from: v.string(),
      id: v.pipe(v.string(), v.maxLength(64)),
      cut: v.bytes,
      buckets: v.pipe(v.count, v.minValue(1), v.maxValue(limits.maxScrubBuckets)),
      leftOut: upTo(limits.maxScrubMovedKeys),
      /** The buckets whose entries are asked for. */
      wanted: upTo(limits.maxScrubRepairedRecords)
    }),
    v.object({ op: v.literal('outvoted'), ...about })
  ] as const
}
export type ScrubRequest = v.InferOutput<ReturnType<typeof scrubRequestsWithin>[number]>

const ShardSums = v.object({
  sums: v.bytes,
  moved: v.array(v.count),
  /**
   * The nodes that the replica has copied from since all replicas last agreed
   * (replication/maintenance/scrub-comparison.ts).
   */
  sources: v.array(v.string()),
  /** If only some records count as copied from those nodes, the hashes of their keys. */
  copiedKeys: v.optional(v.array(v.count)),
  /**
   * If the replica has found a difference in this shard, the nodes that may be right
   * (replication/maintenance/scrub-comparison.ts).
   */
  opponents: v.optional(v.array(v.string())),
  /** The state vector of the replica's GC horizon. */
  below: v.bytes,
  /** As many of the wanted buckets as fit, each with all its entries: dot and bytes. */
  entries: v.array(v.tuple([v.count, v.array(v.tuple([v.count, v.count, v.bytes]))]))
})
export type ShardSums = v.InferOutput<typeof ShardSums>

const ScrubAnswers = {
  /** Null if the shard cannot be compared at this cut. */
  sums: v.union([v.null(), v.literal('later'), ShardSums]),
  outvoted: v.boolean()
}

/*
 * The compacted tombstones of a shard are sent in chunks, ordered by hash. They are fetched after
 * the rest of a full resync. The archive only grows, so it then has at least the tombstones that
 * the sender had purged when it sent its last entries.
 */

/** The last hash that the receiver has; null at the start. */
export const TombstonesAfter = v.nullable(v.pipe(v.string(), v.regex(/^[0-9a-f]{16}$/)))

export const TombstoneChunk = v.object({
  /** The incarnation of the shard. It changes if the shard was dropped or damaged. */
  incarnation: v.count,
  /** The `newest` of the shard's GC horizon. */
  newest: v.count,
  rows: v.bytes,
  isLast: v.boolean()
})
export type TombstoneChunk = v.InferOutput<typeof TombstoneChunk>

/** A full resync carries up to this many tombstones in its GC horizon. More are sent in chunks. */
export function rowsPerChunk ({ maxTombstonesPerReply, maxDiffReplyBytes }: Limits): number {
  return Math.max(1, Math.min(maxTombstonesPerReply, Math.floor(maxDiffReplyBytes / 2 / ROW_BYTES)))
}

/** @throws StoreError; whatever ShardSet.withShard throws */
export function tombstoneChunk (
  shards: ShardSet,
  { shard, after }: { readonly shard: number, readonly after: string | null },
  limits: Limits,
  added: Pick<Horizon, 'archive' | 'newest'> = NO_HORIZON
): TombstoneChunk | Promise<TombstoneChunk> {
  const most = rowsPerChunk(limits)
  const since = shards.stateVector(shard)
  return shards.withShard(shard, { kind: 'above', since, most: 1, isForPeer: true }, () => {
    const horizon = shards.withRecords(shard)?.horizon ?? NO_HORIZON
    const archive = joinArchives(horizon.archive, added.archive)
    const newest = Math.max(horizon.newest, added.newest)
    const table = rowsAfter(archive, after === null ? BEFORE_ALL : BigInt(`0x${after}`), most)
    const incarnation = shards.incarnationOf(shard)
    return { incarnation, newest, rows: bytesOfTable(table), isLast: table.size < most }
  })
}

/** @throws EnvelopeError */
export function tableIn ({ rows, isLast }: TombstoneChunk): TombstoneTable {
  const table = decodeOrRefuse('a list of compacted tombstones', () => readTable(rows))
  if (isLast || table.size > 0) return table
  throw new EnvelopeError('shape', 'a list of compacted tombstones is empty, but not the last')
}

export function lastHashOf (table: TombstoneTable): string {
  return hexOf(hashAt(table, table.size - 1))
}

/**
 * Fetches all chunks.
 * @param incarnation the expected incarnation of the sender's shard. Default: that of the first
 *   reply
 * @throws whatever `ask` throws; UnavailableError if the shard was replaced meanwhile;
 *   EnvelopeError
 */
export async function fetchTombstones (
  ask: (after: string | null) => Promise<TombstoneChunk | null>,
  incarnation?: number
): Promise<TombstoneArchive> {
  let [archive, expected] = [EMPTY_ARCHIVE, incarnation]
  for (let after: string | null = null;;) {
    const chunk = await ask(after)
    if (chunk === null || chunk.incarnation !== (expected ??= chunk.incarnation)) {
      throw new UnavailableError('a shard was given up while its compacted tombstones were read')
    }
    const table = tableIn(chunk)
    archive = joinArchives(archive, archiveOf(table))
    if (chunk.isLast) return archive
    after = lastHashOf(table)
  }
}

const GroupNumber = v.count
const ShardNumber = v.count
const CacheName = v.string()
/**
 * The incarnation that the request is for. Two processes may briefly share a name, and each answers
 * only for itself.
 */
const TargetIncarnation = v.count

/** The approximate size limit of the reply. Default and maximum: limits.maxDiffReplyBytes. */
const MaxBytes = v.optional(v.pipe(v.count, v.minValue(1)))

/** Builds the schema of a request, with a bound on each list. */
export function peerRequestWithin (limits: Limits) {
  const boundedList = <T extends v.GenericSchema>(item: T) =>
    v.pipe(v.array(item), v.maxLength(limits.maxItemsPerRequest))
  return v.variant('op', [
    v.object({
      op: v.literal('resend'),
      cache: CacheName,
      to: TargetIncarnation,
      maxBytes: MaxBytes,
      groups: boundedList(v.tuple([GroupNumber, v.count]))
    }),
    /** `q` is the request, encoded by replication/groups/sketches.ts. */
    v.object({ op: v.literal('round'), cache: CacheName, to: TargetIncarnation, q: v.bytes }),
    /** `packed` is encoded by packVectors. */
    v.object({
      op: v.literal('pull'),
      cache: CacheName,
      to: TargetIncarnation,
      maxBytes: MaxBytes,
      packed: v.bytes
    }),
    v.object({
      op: v.literal('blocks'),
      cache: CacheName,
      to: TargetIncarnation,
      maxBytes: MaxBytes,
      shard: ShardNumber,
      since: v.bytes,
      reached: v.bytes,
      until: v.nullable(v.bytes),
      cutsRest: v.optional(v.boolean())
    }),
    v.object({
      op: v.literal('tombstones'),
      cache: CacheName,
      to: TargetIncarnation,
      maxBytes: MaxBytes,
      shard: ShardNumber,
      after: TombstonesAfter
    }),
    v.object({
      op: v.literal('covers'),
      cache: CacheName,
      to: TargetIncarnation,
      /** The node that asks. */
      from: v.string(),
      shards: boundedList(v.tuple([ShardNumber, v.bytes])),
      cursors: boundedList(v.tuple([ShardNumber, v.string(), v.bytes]))
    }),
    v.object({
      op: v.literal('takes'),
      cache: CacheName,
      to: TargetIncarnation,
      /** The node to fetch it from. */
      from: v.string(),
      shards: boundedList(v.tuple([ShardNumber, v.bytes]))
    }),
    v.object({
      op: v.literal('cursors'),
      cache: CacheName,
      to: TargetIncarnation,
      groups: boundedList(GroupNumber),
      /** The shards of those groups whose cursors are wanted. */
      shards: boundedList(ShardNumber),
      /** How many of the cursors the requester already has. */
      from: v.count
    }),
    v.object({ op: v.literal('roster'), cache: CacheName, to: TargetIncarnation }),
    v.object({ op: v.literal('consumerGroups'), cache: CacheName, to: TargetIncarnation }),
    v.object({
      op: v.literal('knows'),
      cache: CacheName,
      to: TargetIncarnation,
      /**
       * The requesting node. The incarnation distinguishes it from earlier runs under that name.
       */
      from: v.string(),
      incarnation: v.count
    }),
    ...scrubRequestsWithin(limits),
    v.object({
      op: v.literal('salvages'),
      cache: CacheName,
      to: TargetIncarnation,
      shard: ShardNumber
    }),
    v.object({
      op: v.literal('vectors'),
      cache: CacheName,
      to: TargetIncarnation,
      shards: boundedList(ShardNumber)
    })
  ])
}
export type PeerRequest = v.InferOutput<ReturnType<typeof peerRequestWithin>>
export type PeerOp = PeerRequest['op']

const DiffEnd = v.object({
  /**
   * The sender's GC horizon, if the requester is below it. The update is then the sender's whole
   * state, and causes a full resync.
   */
  floor: v.nullable(v.bytes),
  /**
   * Incarnations that the requester still lists but that own no live entry, with their final
   * clocks.
   */
  retired: v.array(v.tuple([v.count, v.count]))
})
export type DiffEnd = v.InferOutput<typeof DiffEnd>

export interface ShardDiff extends DiffEnd {
  shard: number
  /** Must be applied as a whole. */
  update: Uint8Array
  /** The sender's state vector. */
  known: Uint8Array
}

/** The decoded reply to `pull`. */
export interface DiffsAnswer {
  diffs: ShardDiff[]
  /** Shards that did not fit into this answer. */
  rest: number[]
  /** Requested placement groups that the peer has dropped since the round. */
  gone: number[]
  /** Placement groups in which the peer is currently not in sync. */
  unproven: number[]
  /** Shards whose diffs have to be asked for in blocks, each with an estimate of its bytes. */
  tooLarge: Array<[shard: number, bytes: number]>
}

/** SentBlocks (engine/blocks/transfer.ts) on the wire. The last blocks come with `end`. */
export const ShardBlocks = v.pipe(
  v.object({
    incarnation: v.count,
    known: v.bytes,
    below: v.bytes,
    purged: v.count,
    isRest: v.boolean(),
    isProven: v.boolean(),
    blocks: v.array(v.bytes),
    end: v.nullable(DiffEnd),
    /**
     * The GC horizon comes without its compacted tombstones, because they do not fit in one reply.
     */
    lacksArchive: v.optional(v.literal(true))
  }),
  v.check(({ blocks, end }) => blocks.length > 0 || end !== null)
)
export type ShardBlocks = v.InferOutput<typeof ShardBlocks>

export const PeerAnswers = {
  /**
   * For each group the requested batches, or null if they are no longer kept or are too large for
   * one reply. Groups that did not fit are left out.
   */
  resend: v.array(v.tuple([GroupNumber, v.nullable(v.array(DeltaBatch))])),
  round: v.bytes,
  pull: v.bytes,
  /** Null if the peer no longer holds the shard. */
  blocks: v.nullable(ShardBlocks),
  tombstones: v.nullable(TombstoneChunk),
  vectors: v.array(v.tuple([ShardNumber, v.bytes])),
  ...ScrubAnswers,
  salvages: v.boolean(),
  covers: v.object({ lacking: v.array(ShardNumber) }),
  /**
   * `isFetching`: whether a long fetch from the requester is running. See Exchange.isTakingFrom.
   */
  takes: v.object({ lacking: v.array(ShardNumber), isFetching: v.boolean() }),
  cursors: v.array(v.tuple([ShardNumber, v.string(), v.bytes])),
  consumerGroups: v.array(v.string()),
  /** In the format of replication/groups/roster-state.ts. */
  roster: v.string(),
  /** False if no heartbeat of the requester has arrived yet. */
  knows: v.object({ isKnown: v.boolean() })
}
export type PeerAnswer<Op extends PeerOp> = v.InferOutput<typeof PeerAnswers[Op]>

/*
 * Two nodes compare shards only while they have the same history of splits and merges (SPEC R65).
 * Otherwise a shard that one of them does not know would look empty, and its placement group would
 * look complete.
 */

/** Batches carry their own history, and the other operations do not refer to shards. */
const WITHOUT_SHARDS: ReadonlySet<string> = new Set(['resend', 'roster', 'knows', 'consumerGroups'])

export function isAboutShards (op: string): boolean {
  return !WITHOUT_SHARDS.has(op)
}

/**
 * @param history the history at the time that the work began
 * @throws UnavailableError if the current history differs
 */
export function assertHistory (topology: Pick<Topology, 'history'>, history: unknown): void {
  if (topology.history === history) return
  throw new UnavailableError(
    'the shards are being split or merged, and one of the two nodes has not applied that yet'
  )
}

/* The size of replies that carry records. Both sides compute it in the same way. */

/** The largest CBOR size of a pair of numbers: a retired incarnation and its final clock. */
const PAIR_BYTES = 15

export type SizedOp = 'resend' | 'pull' | 'blocks' | 'tombstones'

/** Includes the GC horizon, which is most of the diff if the records of a shard were deleted. */
export function bytesOfDiff ({ update, known, floor: horizon, retired }: ShardDiff): number {
  return update.length + known.length + (horizon?.length ?? 0) + retired.length * PAIR_BYTES
}

export function bytesOfBatches (batches: readonly DeltaBatch[] | null): number {
  return sumOf(
    batches ?? [],
    ({ deltas, heads, cursors, traces }) =>
      sumOf(deltas, ([, delta]) => delta.length) + sumOf(heads?.all ?? [], head => head.length) +
      sumOf(cursors, ([, , cursor]) => cursor.length) + bytesOfNotes(traces)
  )
}

export const BYTES_OF: { readonly [op in SizedOp]: (answer: PeerAnswer<op>) => number } = {
  resend: groups => sumOf(groups, ([, batches]) => bytesOfBatches(batches)),
  pull: packed => packed.length,
  blocks: answer => sumOf(answer?.blocks ?? [], block => block.length),
  tombstones: chunk => chunk?.rows.length ?? 0
}

function sumOf<T> (items: readonly T[], bytesOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + bytesOf(item), 0)
}

/*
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
      if (!this.#incarnations.has(incarnation)) {
        this.#incarnations.set(incarnation, this.#incarnations.size)
      }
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
    return this.reader.list(
      () => [itemAt(this.#incarnations, this.reader.count()), this.reader.count()]
    )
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
export function unpackVectors (
  bytes: Uint8Array,
  { maxItemsPerRequest }: Limits
): RequestedVectors {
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
      ...[...theirs.keys()].filter(incarnation => !ours.has(incarnation)).map((
        incarnation
      ): Pair => [incarnation, 0])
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
