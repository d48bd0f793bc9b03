/**
 * The other things that are decoded: state vectors, cursors, parts of messages, and messages. Each
 * is given damaged and forged bytes and must refuse them with its own error, or understand what can
 * be written down again.
 *
 * To add a decoder, add an object to the list: `sample` makes honest bytes, `take` decodes and says
 * how it went.
 */
import { limits } from '../../engine/limits.js'
import { isDeepStrictEqual } from 'node:util'
import { encodeCbor } from '../../engine/base/cbor.js'
import { fromYjsUpdate, toYjsUpdate } from '../../engine/log/yjs-update.js'
import { decodeBlock, decodeSnapshot, encodeSnapshot } from '../../engine/blocks/snapshot.js'
import { compactWhole, type CompactedShard } from '../../engine/blocks/compaction.js'
import { writerSummaryOf } from '../../engine/tombstones/writer-summaries.js'
import { decodeHorizon, encodeHorizon, NO_HORIZON } from '../../engine/tombstones/horizon.js'
import { withDependency, decodeEntries } from '../../engine/log/update.js'
import { openShard } from '../engine/shards.js'
import { decodeCursor, encodeCursor } from '../../engine/cursor.js'
import { CursorError, EnvelopeError, UpdateRefusedError } from '../../engine/errors.js'
import { checksum32 } from '../../engine/base/hash.js'
import { decodeStateVector, encodeStateVector, join } from '../../engine/base/state-vector.js'
import { ByteWriter } from '../../engine/base/bytes.js'
import { NO_ROW, rowOf } from '../../engine/row/row.js'
import { decodeWrites, encodeWrites, type DecodedWrite,
  type Write } from '../../engine/write/write.js'
import { decodeChanges, encodeChanges } from '../../pubsub/protocol/codecs.js'
import { Assembler, decodePart, encodeParts, MESSAGE_KINDS,
  type MessageKind } from '../../replication/transport/envelope.js'
import { PROBE_BYTES, emptySymbols, PRIME,
  type Symbols } from '../../engine/base/rateless-sketch.js'
import { packDiffs, packVectors, unpackDiffs,
  unpackVectors } from '../../replication/peers/peer-protocol.js'
import { decodeRoundAnswer, decodeRoundRequest, encodeRoundAnswer, encodeRoundRequest,
  type RoundResult } from '../../replication/groups/sketches.js'
import type { SimRandom } from '../../verification/sim/random.js'
import { heartbeatDecoders } from './heartbeats.js'
import { byteMutations } from './byte-mutations.js'
import { HOSTILE_ITEMS } from './cbor-mutations.js'
import { foreignMutations } from './foreign-mutations.js'
import { receiveAnswer, receiveMessage } from './messages.js'
import { demand } from './round.js'
import { near } from './wire-mutations.js'
import { drawFields, drawIncarnation, drawUpdates, drawValue, type Mutation } from './world.js'

export interface Decoder {
  readonly name: string
  readonly sample: (random: SimRandom) => Uint8Array
  /** More ways to spoil a sample, beside those of bytes. */
  readonly mutations?: readonly Mutation[]
  /** @returns 'refused' or 'understood'; @throws Error when it is neither */
  readonly take: (bytes: Uint8Array, random: SimRandom) => string
}

const kinds = Object.keys(MESSAGE_KINDS) as MessageKind[]
const drawVector = (random: SimRandom): Map<number, number> =>
  new Map(
    Array.from({ length: random.int(0, 5) }, () => [drawIncarnation(random), near(random, 5) + 1])
  )
/** Whether all of it was understood, so that it can be written down. */
const isWhole = (write: DecodedWrite): write is Write =>
  write.row !== null && write.operations !== null
const withChecksum = (body: Uint8Array): Uint8Array => {
  const writer = ByteWriter.begin()
  writer.bare(body)
  writer.count(checksum32(body))
  return writer.end()
}

/**
 * Decodes, and demands that bytes are refused with an error of this class, or that the decoded
 * value survives being written and read again.
 */
function attempt<T> (
  decode: () => T,
  encode: (value: T) => Uint8Array,
  again: (bytes: Uint8Array) => T,
  refusal: new(...args: never[]) => Error,
  /** The part that is written down again. Default: all of it. */
  partOf: (value: T) => T = value => value
): string {
  let value: T
  try {
    value = decode()
  } catch (error) {
    demand(error instanceof refusal, `it threw ${String(error)}`)
    return 'refused'
  }
  demand(
    isDeepStrictEqual(again(encode(value)), partOf(value)),
    'it reads differently once written again'
  )
  return 'understood'
}

function drawFolded (random: SimRandom): CompactedShard {
  const shard = openShard(1)
  for (const update of drawUpdates(random, [3, 2])) shard.merge(update)
  return compactWhole(shard, { ...limits, maxBlockBytes: 1024 })
}

const drawSymbols = (random: SimRandom, count: number): Symbols =>
  emptySymbols(count).map(() => random.int(0, PRIME - 1))
const ASKED = [[3, encodeStateVector(new Map([[7, 2], [9, 1]]))]] as const

/** A node packs only its own vectors, and these are in range. */
function ownVector (random: SimRandom): Uint8Array {
  const incarnations = [7, 9, 2 ** 32 - 1].slice(random.int(0, 3))
  return encodeStateVector(
    new Map(incarnations.map(incarnation => [incarnation, random.pick([1, 2, 300, 2 ** 31])]))
  )
}

export const decoders: readonly Decoder[] = [
  ...heartbeatDecoders,
  {
    name: 'the question of a round',
    sample: random =>
      encodeRoundRequest({
        groups: [1, 200, 3],
        first: drawSymbols(random, 1),
        probes: random.pick([null, new Uint8Array(PROBE_BYTES)]),
        had: random.pick([null, { count: 12, first: drawSymbols(random, 1) }]),
        wantsValues: false
      }),
    take (bytes) {
      const decode = (some = bytes) => decodeRoundRequest(Uint8Array.from(some), limits)
      return attempt(decode, encodeRoundRequest, decode, RangeError)
    }
  },
  {
    name: 'the answer of a round',
    sample: random =>
      encodeRoundAnswer({
        facts: [null, { sequence: near(random, 300), isInSync: true }],
        finding: random.pick<RoundResult>([
          { kind: 'same' },
          { kind: 'one', shard: 5, update: Uint8Array.of(1, 2, 3) },
          { kind: 'symbols', from: 0, symbols: drawSymbols(random, 5) },
          { kind: 'values', groups: [{ bits: Uint8Array.of(7), values: drawSymbols(random, 2) }] }
        ])
      }),
    take (bytes) {
      const decode = (some = bytes) => decodeRoundAnswer(Uint8Array.from(some))
      return attempt(decode, encodeRoundAnswer, decode, RangeError)
    }
  },
  {
    name: 'packed state vectors',
    sample: random => packVectors([...ASKED, [1, ownVector(random)]]),
    take (bytes) {
      const decode = (some = bytes) => unpackVectors(some, limits)
      return attempt(decode, packVectors, decode, RangeError)
    }
  },
  {
    name: 'packed diffs',
    sample (random) {
      const known = ownVector(random)
      const diffs = drawUpdates(random, [3, 2]).map((update, shard) => (
        {
          shard,
          update,
          known,
          floor: random.pick([null, known]),
          retired: [...drawVector(random)]
        }
      ))
      const answer = { diffs, rest: [9, 4], gone: [1], unproven: [], tooLarge: [] }
      return packDiffs(answer, ASKED, limits)
    },
    take (bytes) {
      try {
        const { diffs } = unpackDiffs(bytes, ASKED, limits)
        demand(diffs.length <= bytes.length, 'it has more diffs than bytes')
        return 'understood'
      } catch (error) {
        demand(error instanceof RangeError, `it threw ${String(error)}`)
        return 'refused'
      }
    }
  },
  {
    name: 'a snapshot',
    sample: random => drawFolded(random).snapshot,
    take (bytes) {
      const snapshot = decodeSnapshot(bytes, limits)
      if (snapshot === null) return 'refused'
      const again = decodeSnapshot(encodeSnapshot(snapshot), limits)
      demand(isDeepStrictEqual(again, snapshot), 'it reads differently once written again')
      return 'understood'
    }
  },
  {
    name: 'a block',
    sample: random => drawFolded(random).blocks[0] as Uint8Array,
    take (bytes) {
      try {
        decodeEntries(
          decodeBlock(bytes).update,
          limits,
          (place, key) => (place + key().length) % 2 === 1
        )
        return 'understood'
      } catch (error) {
        const isRefusal = error instanceof RangeError || error instanceof UpdateRefusedError
        demand(isRefusal, `it threw ${String(error)}`)
        return 'refused'
      }
    }
  },
  {
    name: 'an update of Yjs',
    mutations: foreignMutations,
    sample: random => toYjsUpdate(random.pick(drawUpdates(random, [3, 2])), limits),
    take: bytes =>
      attempt(
        () => fromYjsUpdate(bytes, limits),
        update => toYjsUpdate(update, limits),
        again => fromYjsUpdate(again, limits),
        UpdateRefusedError
      )
  },
  {
    name: 'a state vector',
    sample: random => encodeStateVector(drawVector(random)),
    take: bytes =>
      attempt(
        () => decodeStateVector(bytes, limits),
        encodeStateVector,
        again => decodeStateVector(again, limits),
        RangeError
      )
  },
  {
    name: 'a floor with an era',
    sample: random => encodeHorizon({ ...NO_HORIZON, eras: [writerSummaryOf(drawVector(random))] }),
    take: bytes =>
      attempt(
        () => decodeHorizon(bytes, limits),
        encodeHorizon,
        it => decodeHorizon(it, limits),
        RangeError
      )
  },
  {
    name: 'a delta with a premise',
    sample: random =>
      withDependency({
        dependency: drawVector(random),
        update: random.pick([null, ...drawUpdates(random, [3, 2])])
      }),
    take: bytes => openShard(1).merge(bytes).outcome === 'refused' ? 'refused' : 'understood'
  },
  {
    name: 'a cursor',
    sample (random) {
      const seen = drawVector(random)
      return encodeCursor({
        shard: 3,
        generation: random.int(0, 2),
        seen,
        readDependency: random.chance(0.5) ? seen : join(seen, drawVector(random)),
        horizon: random.chance(0.5) ? new Map() : drawVector(random),
        retired: new Map()
      })
    },
    take (bytes, random) {
      // The checksum finds damage; a forger writes one that matches.
      const forged = random.chance(0.7)
        ? withChecksum(bytes.subarray(0, Math.max(0, bytes.length - random.int(1, 6))))
        : bytes
      return attempt(
        () => decodeCursor(forged, 3, limits),
        encodeCursor,
        again => decodeCursor(again, 3, limits),
        CursorError
      )
    }
  },
  {
    name: 'a batch of writes',
    sample: random =>
      encodeWrites(
        Array.from({ length: random.int(0, 4) }, (_, i): Write => ({
          key: `k${i}`,
          version: near(random, 5),
          stamp: near(random, 5),
          ...random.chance(0.7) ?
            { row: rowOf({ ...drawFields(random), ...i > 1 ? { gone: undefined } : {} }) } :
            {
              row: NO_ROW,
              operations: [{ kind: 'increment', field: 'n', by: i }],
              entered: { writer: random.int(1, 9), sequence: i }
            }
        })),
        7
      ),
    take: bytes =>
      attempt(
        () => decodeWrites(bytes, 7, limits),
        writes => encodeWrites(writes.filter(isWhole), 7),
        again => decodeWrites(again, 7, limits),
        RangeError,
        writes => writes.filter(isWhole)
      )
  },
  {
    name: 'the changes of a poll',
    sample: random =>
      encodeChanges(Array.from({ length: random.int(0, 4) }, (_, i) => {
        const row = rowOf(random.chance(0.8) ? drawFields(random) : {})
        const changed = random.chance(0.5) ? row.shape.names : ['x']
        return { key: `k${i}`, version: near(random, 5), row, changed, deleted: row === NO_ROW }
      })),
    take: bytes =>
      attempt(
        () => decodeChanges(bytes, 3, limits),
        changes => encodeChanges(changes.map(change => ({ ...change, row: rowOf(change.fields) }))),
        again => decodeChanges(again, 3, limits),
        EnvelopeError
      )
  },
  {
    name: 'a part of a message',
    sample: random =>
      random.pick(
        encodeParts(
          random.pick(kinds),
          random.uint32(),
          new Uint8Array(random.int(0, 100)),
          16 + 30,
          'subject',
          limits
        )
      ),
    take (bytes, random) {
      try {
        const part = decodePart(bytes, random.chance(0.9) ? 'subject' : 'other', limits)
        new Assembler(limits).add('sender', part)
        return 'understood'
      } catch (error) {
        demand(error instanceof EnvelopeError, `it threw ${String(error)}`)
        return 'refused'
      }
    }
  },
  {
    name: 'the content of a message',
    sample: random => Uint8Array.from(encodeCbor(drawValue(random))),
    take: (bytes, random) =>
      receiveMessage(
        random,
        random.chance(0.3)
          ? HOSTILE_ITEMS[random.pick(Object.keys(HOSTILE_ITEMS))] as Uint8Array
          : bytes
      )
  },
  {
    name: 'an answer',
    sample: random =>
      Uint8Array.from(encodeCbor(random.pick<unknown>([
        { ok: drawValue(random) },
        {},
        { error: { code: 'X', message: 'y', changed: 'no', retryable: true } },
        { error: drawValue(random) },
        { ok: 1, error: null },
        { error: { code: drawValue(random), message: 'y', changed: 'no', retryable: 1 } },
        drawValue(random)
      ]))),
    take: (bytes, random) => receiveAnswer(random, bytes)
  }
]

export interface DecoderTrial {
  readonly decoder: string
  readonly mutation: string
  readonly outcome: string
  readonly ms: number
  readonly bytes: Uint8Array
  readonly problem?: string
}

/** One damaged or forged input for one decoder. */
export function tryDecoder (random: SimRandom): DecoderTrial {
  const { name, sample, take, mutations = [] } = random.pick(decoders)
  const mutation = random.pick([...byteMutations, ...mutations])
  const updates = [sample(random), sample(random)]
  const bytes = mutation.mutate({ random, updates, seen: new Map(), own: 1, writers: [2] })
  const started = performance.now()
  const trial = (outcome: string, problem?: string): DecoderTrial => ({
    decoder: name,
    mutation: mutation.name,
    outcome,
    ms: performance.now() - started,
    bytes,
    ...problem === undefined ? {} : { problem }
  })
  try {
    return trial(take(bytes, random))
  } catch (error) {
    return trial('threw', error instanceof Error ? error.stack ?? error.message : String(error))
  }
}
