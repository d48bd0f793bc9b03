/**
 * Well-formed messages with false ids: unknown senders, incarnations of no process, and dots that
 * no process assigned. Only ids are forged. A peer that lies under its own name about its entries
 * is outside the scope of SPEC A4.
 */
import { decodeCbor, encodeCbor } from '../../engine/bytes/cbor.js'
import { encodeCursor } from '../../engine/cursor.js'
import type { Limits } from '../../engine/limits.js'
import { Entry } from '../../engine/record/entry.js'
import * as v from '../../engine/checks/schema.js'
import { encodeUpdate } from '../../engine/log/update.js'
import { decodePart, encodeParts } from '../../replication/messages/envelope.js'
import { decodeHeartbeat, encodeHeartbeat } from '../../replication/membership/beats/compact-beat.js'
import { DeltaBatch } from '../../replication/deltas/outbox.js'
import { requestSchema } from '../../pubsub/requests/request-protocol.js'
import type { SentMessage } from '../network/network.js'
import type { SimRandom } from '../random.js'
import { rowOf } from '../../engine/row/row.js'

/** Greater than any clock that a simulated run assigns. */
const FAR_CLOCK = 1_000_000
const UNKNOWN_NAME = 'nobody'
const WithIncarnation = v.looseObject({ incarnation: v.number() })
const WithTarget = v.looseObject({ to: v.number() })

export interface Forgery {
  readonly subject: string
  readonly parts: Uint8Array[]
}

/** The token of a subject that names the kind of message: `hb`, `d`, `n`, `ae`, ... */
export function kindOfSubject (subject: string): string {
  const [, , third = '', fourth = ''] = subject.split('.')
  return ['hb', 'hello', 'n', 'ae', 'ack', 'w', 'q'].includes(third) ? third : fourth
}

/**
 * Builds a forgery from a real message. Returns undefined if that kind of message is not forged.
 * @param incarnations the known incarnations of real processes
 */
export function forge (
  random: SimRandom,
  { subject, bytes }: Pick<SentMessage, 'subject' | 'bytes'>,
  incarnations: readonly number[],
  { limits, maxMessageBytes }: { readonly limits: Limits, readonly maxMessageBytes: number }
): Forgery | undefined {
  const { kind, parts, content } = decodePart(bytes, subject, limits)
  if (parts > 1) return undefined
  const value: unknown = decodeCbor(content)
  const incarnation = (): number => random.int(1, 0xffffffff)
  const anyIncarnation = (): number => incarnations.length > 0 && random.chance(0.5) ? random.pick(incarnations) : incarnation()
  const sealed = (on: string, forged: unknown): Forgery => ({
    subject: on,
    parts: encodeParts(kind, random.uint32(), encodeCbor(forged), maxMessageBytes, on, limits)
  })
  switch (kindOfSubject(subject)) {
    case 'd': {
      const batch = v.safeParse(DeltaBatch, value)
      if (!batch.success) return undefined
      const from = random.chance(0.5) ? withToken(subject, 4, UNKNOWN_NAME) : subject
      // The deltas either were sent before, or have dots that follow a gap. Some of these dots use
      // the id of the receiver.
      const deltas = random.chance(0.3)
        ? batch.output.deltas
        : [[batch.output.deltas[0]?.[0] ?? random.int(0, 70_000),
          forgedDelta(random.chance(0.1) ? 0 : anyIncarnation(), random.int(FAR_CLOCK, FAR_CLOCK * 2))]]
      const { heads: _, ...withoutHeads } = batch.output
      return sealed(from, {
        ...deltas === batch.output.deltas ? batch.output : withoutHeads,
        incarnation: incarnation(),
        sequence: random.pick([1, 2, batch.output.sequence, FAR_CLOCK]),
        ack: random.chance(0.5),
        deltas
      })
    }
    case 'hb': {
      const heartbeat = decodeHeartbeat(value, limits)
      if (heartbeat === undefined) return undefined
      const on = random.chance(0.5) ? withToken(subject, 3, UNKNOWN_NAME) : subject
      // A partial heartbeat has no base under a new incarnation, so receivers ignore it.
      if (heartbeat.since > 0) return sealed(on, encodeHeartbeat({ ...heartbeat, incarnation: incarnation() }))
      return sealed(
        on,
        encodeHeartbeat({
          ...heartbeat,
          // Copying a wrong clock would make two wrong clocks, which the median does not tolerate
          // (SPEC T3).
          ...on !== subject && { wallMs: undefined, timeMs: undefined },
          incarnation: incarnation(),
          fields: { ...heartbeat.fields, leaving: random.chance(0.2) },
          // If it listed placement groups, it would vouch for real replicas.
          caches: heartbeat.caches.map(cache => ({ ...cache, groups: [] }))
        })
      )
    }
    case 'ack': {
      const ack = v.safeParse(WithIncarnation, value)
      return ack.success
        ? sealed(subject, { ...ack.output, incarnation: incarnation(), groups: [[random.int(0, 3), FAR_CLOCK]] })
        : undefined
    }
    case 'ae': {
      const request = v.safeParse(WithTarget, value)
      return request.success
        ? sealed(random.chance(0.5) ? withToken(subject, 4, UNKNOWN_NAME) : subject, {
          ...request.output,
          to: incarnation()
        })
        : undefined
    }
    case 'q': {
      const request = v.safeParse(requestSchema(limits), value)
      if (!request.success || (request.output.op !== 'poll' && request.output.op !== 'commit')) {
        return undefined
      }
      const shard = request.output.op === 'poll'
        ? request.output.shards[0]?.[0]
        : request.output.cursors[0]?.[0]
      if (shard === undefined) return undefined
      const seen = new Map([[anyIncarnation(), FAR_CLOCK], [incarnation(), 1]])
      const cursor = encodeCursor({
        shard,
        generation: random.int(0, 3),
        seen,
        readDependency: seen,
        horizon: new Map(),
        retired: new Map()
      })
      return sealed(
        subject,
        request.output.op === 'poll'
          ? { ...request.output, shards: [[shard, cursor]] }
          : { ...request.output, consumerGroup: UNKNOWN_NAME, cursors: [[shard, cursor]] }
      )
    }
    default:
      return kindOfSubject(subject) === 'n'
        ? sealed(subject, { shards: [random.int(0, 3), random.int(1000, 70_000), FAR_CLOCK] })
        : undefined
  }
}

function forgedDelta (incarnation: number, clock: number): Uint8Array {
  return encodeUpdate([{
    incarnation,
    clock,
    length: 1,
    entries: [new Entry('forged', 1, 1, rowOf({ a: 'forged' }), false, incarnation, clock)]
  }])
}

function withToken (subject: string, at: number, token: string): string {
  return subject.split('.').map((other, i) => i === at ? token : other).join('.')
}
