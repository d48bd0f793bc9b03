/**
 * Injects messages that no process of the cluster meant to send: real messages that are damaged,
 * late or on the wrong subject, and forged ones. A message with an invalid checksum must be
 * rejected, and one with a valid checksum must do no harm.
 */
import { decodeCbor, encodeCbor } from '../../engine/base/cbor.js'
import * as v from '../../engine/checks/schema.js'
import { encodeCursor } from '../../engine/cursor.js'
import type { Limits } from '../../engine/limits.js'
import { encodeUpdate } from '../../engine/log/update.js'
import { Entry } from '../../engine/record/entry.js'
import { rowOf } from '../../engine/row/row.js'
import { requestSchema } from '../../pubsub/protocol/requests.js'
import { DeltaBatch } from '../../replication/deltas/outbox.js'
import { decodeHeartbeat, encodeHeartbeat } from '../../replication/membership/heartbeat.js'
import { decodePart, encodeParts } from '../../replication/transport/envelope.js'
import type { Coverage } from './findings.js'
import type { SimRandom } from './random.js'
import type { SentMessage, SimNetwork } from './world-network.js'

/*
 * Well-formed messages with false ids: unknown senders, incarnations of no process, and dots that
 * no process assigned. Only ids are forged. A peer that lies under its own name about its entries
 * is outside the scope of SPEC A4.
 */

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
function kindOfSubject (subject: string): string {
  const [, , third = '', fourth = ''] = subject.split('.')
  return ['hb', 'hello', 'n', 'ae', 'ack', 'w', 'q'].includes(third) ? third : fourth
}

/**
 * Builds a forgery from a real message. Returns undefined if that kind of message is not forged.
 * @param incarnations the known incarnations of real processes
 */
function forge (
  random: SimRandom,
  { subject, bytes }: Pick<SentMessage, 'subject' | 'bytes'>,
  incarnations: readonly number[],
  { limits, maxMessageBytes }: { readonly limits: Limits, readonly maxMessageBytes: number }
): Forgery | undefined {
  const { kind, parts, content } = decodePart(bytes, subject, limits)
  if (parts > 1) return undefined
  const value: unknown = decodeCbor(content)
  const incarnation = (): number => random.int(1, 0xffffffff)
  const anyIncarnation = (): number =>
    incarnations.length > 0 && random.chance(0.5) ? random.pick(incarnations) : incarnation()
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
          forgedDelta(
            random.chance(0.1) ? 0 : anyIncarnation(),
            random.int(FAR_CLOCK, FAR_CLOCK * 2)
          )]]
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
      if (heartbeat.since > 0) {
        return sealed(on, encodeHeartbeat({ ...heartbeat, incarnation: incarnation() }))
      }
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
        ? sealed(subject, {
          ...ack.output,
          incarnation: incarnation(),
          groups: [[random.int(0, 3), FAR_CLOCK]]
        })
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

const MAX_RECORDED = 400

type RecordedMessage =
  & Pick<SentMessage, 'subject' | 'bytes'>
  & Partial<Pick<SentMessage, 'replyTo'>>
/** The network into which messages are injected. */
type TargetNetwork = Pick<SimNetwork, 'inject' | 'limits' | 'maxMessageBytes'>

export class HostileMessages {
  readonly #random: SimRandom
  readonly #recorded: RecordedMessage[] = []
  readonly #coverage: Pick<Coverage, 'hit'>
  /** Incarnations of real processes. */
  readonly #incarnations: number[] = []
  #count = 0

  /** @param isDown whether the named node of a cluster is not running */
  constructor (
    random: SimRandom,
    coverage: Pick<Coverage, 'hit'>,
    readonly network: () => TargetNetwork,
    readonly isDown: (cluster: string, node: string) => boolean = () => false
  ) {
    this.#random = random
    this.#coverage = coverage
  }

  /** Records the incarnation of a real process. */
  met (incarnation: number): void {
    this.#incarnations.push(incarnation)
  }

  /**
   * Samples the messages on the network. Replies are skipped, because only the waiting process
   * knows their subjects.
   */
  record (message: RecordedMessage): void {
    if (message.subject.startsWith('_INBOX')) return
    if (this.#recorded.length < MAX_RECORDED) this.#recorded.push(message)
    else if (this.#random.chance(0.2)) this.#recorded[this.#count++ % MAX_RECORDED] = message
  }

  /** Sends one hostile message. */
  send (): void {
    if (this.#recorded.length === 0) return
    const random = this.#random
    const { subject, bytes, replyTo } = random.pick(this.#recorded)
    const network = this.network()
    switch (random.int(0, 6)) {
      case 0:
        network.inject(
          subject,
          bytes.slice(0, random.int(0, Math.max(0, bytes.length - 1))),
          replyTo
        )
        break
      case 1: {
        const flipped = new Uint8Array(bytes)
        const at = random.int(0, flipped.length - 1)
        flipped[at] = (flipped[at] ?? 0) ^ (1 << random.int(0, 7))
        network.inject(subject, flipped, replyTo)
        break
      }
      case 2:
      case 3:
        network.inject(subject, bytes, replyTo) // the message as it was, but late
        break
      case 4:
        network.inject(this.#elsewhere(subject), bytes, replyTo)
        break
      default:
        this.#forge()
    }
  }

  /** Another subject of the same kind: of another group, node, cache or cluster. */
  #elsewhere (subject: string): string {
    const sameKind = this.#recorded.filter(other =>
      other.subject !== subject && kindOfSubject(other.subject) === kindOfSubject(subject)
    )
    return sameKind.length === 0 ? subject : this.#random.pick(sameKind).subject
  }

  #forge (): void {
    const random = this.#random
    const kind = random.pick(['d', 'd', 'hb', 'ack', 'ae', 'q', 'n'])
    const samples = this.#recorded.filter(({ subject }) => kindOfSubject(subject) === kind)
    if (samples.length === 0) return
    // Prefer full heartbeats: they are rare, and only their forgeries are accepted.
    const { limits } = this.network()
    const whole = kind === 'hb' && random.chance(0.7)
      ? samples.filter(({ subject, bytes }) => {
        const { parts, content } = decodePart(bytes, subject, limits)
        return parts === 1 && decodeHeartbeat(decodeCbor(content), limits)?.since === 0
      })
      : []
    const sample = random.pick(whole.length > 0 ? whole : samples)
    const forgery = forge(random, sample, this.#incarnations, this.network())
    const [, cluster = '', , sender = ''] = sample.subject.split('.')
    // A forged heartbeat says that a real store holds nothing. Only its node can correct that, so
    // the node must be running.
    if (forgery === undefined || (kind === 'hb' && this.isDown(cluster, sender))) return
    this.#coverage.hit(`forged ${kind}`)
    const replyTo = '_INBOX_nobody.1'
    for (const part of forgery.parts) {
      this.network().inject(
        forgery.subject,
        part,
        kind === 'ae' || kind === 'q' ? replyTo : undefined
      )
    }
  }
}
