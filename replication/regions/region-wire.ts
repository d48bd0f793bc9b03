/**
 * The channel for one cache to one other region. It has its own Messenger, whose replies arrive on
 * subjects of the link. So the other region needs no permission to publish to an inbox of this
 * cluster, and its messages use none of the capacity for the cluster's own (SPEC R55, R57).
 *
 * On a narrow link a reply may queue behind many others. Repeating the request would fill the link
 * with replies that all come too late, so the requester waits and sends reminders. The other side
 * answers `missing` to a reminder of a request that it never got, or answered a while ago. That
 * message travels behind the reply, so if it arrives first, the reply was lost (SPEC R59).
 */
import { messageOf } from '../../engine/base/thrown.js'
import { RemoteError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import { regionAnswerMs, regionHeartbeatMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import { Messenger } from '../messages/messenger.js'
import { MISSING, NO_ANSWER } from '../messages/request-reply.js'
import { regionSubjectsOf } from '../messages/subjects.js'
import { isUnreachable } from '../peers/peer-client.js'
import type { Subscription, Transport } from '../transport/transport.js'
import { RegionRequestEnvelope, hasShape, packValue, RegionAnswers, regionShapeOf, unpackValue,
  type RegionAnswer, type RegionRequest, type RegionShape } from './region-protocol.js'

/** The requested node is unreachable. */
export class OutOfReachError extends UnavailableError {}

export interface ChannelListener {
  readonly onOffer: (offer: unknown) => void
  readonly answer: (request: RegionRequest) => Promise<unknown>
}

export class RegionChannel {
  /** The size of the received replies, on the wire and uncompressed. */
  readonly received = { bytes: 0, plainBytes: 0 }
  readonly #context: CacheContext
  readonly #subjects: ReturnType<typeof regionSubjectsOf>
  readonly #messenger: Messenger
  readonly #subscriptions: readonly Subscription[]
  /**
   * By requester and number: the running requests, and those whose replies may not have left yet.
   */
  readonly #served = new Map<string, { untilMs: number }>()
  #asked = 0

  constructor (
    context: CacheContext,
    cluster: string,
    readonly region: string,
    listener: ChannelListener
  ) {
    const { cache, self: { incarnation } } = context
    this.#context = context
    this.#subjects = regionSubjectsOf(cluster, region)
    const theirs = regionSubjectsOf(region, cluster)
    const transport = withInbox(context.messenger.transport, theirs.answers(cache, incarnation))
    const messenger = this.#messenger = new Messenger({ ...context, transport })
    this.#subscriptions = [
      messenger.on(theirs.offers(cache), 'hint', listener.onOffer),
      messenger.serve(theirs.requests(cache, incarnation), (message, _, client) => {
        const nowMs = context.ports.clock.monotonicMs()
        for (const [name, { untilMs }] of this.#served) {
          if (untilMs < nowMs) this.#served.delete(name)
        }
        if (typeof message !== 'number') return this.#answer(client, message, listener)
        return this.#served.has(`${client} ${message}`) ? NO_ANSWER : MISSING
      })
    ]
  }

  async #answer (client: string, packed: unknown, listener: ChannelListener): Promise<Uint8Array> {
    const { limits, ports, timing } = this.#context
    const [number, shape, request] = unpackValue(RegionRequestEnvelope, packed, limits).value
    const served = { untilMs: Infinity }
    this.#served.set(`${client} ${number}`, served)
    try {
      this.#assertTopology(shape)
      const answer = await listener.answer(request)
      this.#assertTopology(shape)
      return packValue(answer, limits)
    } finally {
      // Within this process, a short message may overtake a long one.
      served.untilMs = ports.clock.monotonicMs() + regionHeartbeatMs(timing)
    }
  }

  /** Checked before and after the work, because a split invalidates replies in flight. */
  #assertTopology (meant: RegionShape): void {
    const { cache, topology } = this.#context
    if (hasShape(topology.shape, meant)) return
    throw new UnavailableError(
      `the request assumes a shard layout of cache ${cache} that differs from the one here`
    )
  }

  offer (offer: unknown): void {
    this.#messenger.send(this.#subjects.offers(this.#context.cache), 'hint', offer)
  }

  /**
   * @param timeoutMs default: the time that a reply may take on a narrow link
   * @throws TimeoutError, also for a lost message; OutOfReachError, RemoteError, EnvelopeError
   */
  async ask<Q extends RegionRequest> (
    incarnation: number,
    request: Q,
    timeoutMs = regionAnswerMs(this.#context.timing)
  ): Promise<RegionAnswer<Q['op']> & { readonly plainBytes: number }> {
    const { cache, topology, limits, ports: { clock } } = this.#context
    const shape = regionShapeOf(topology.shape)
    const [number, askedMs] = [this.#asked++, clock.monotonicMs()]
    const what = `${request.op} request to region ${this.region}`
    let isLost = false
    const retryMessage = (isMissing: boolean): number | undefined => {
      isLost = isMissing
      return isMissing ? undefined : number
    }
    const packed = await this.#messenger.request(
      this.#subjects.requests(cache, incarnation),
      packValue([number, shape, request], limits),
      timeoutMs,
      { what, changes: false, extendsTimeout: true, retryMessage }
    ).catch((error: unknown) => {
      if (isLost) throw new TimeoutError(what, Math.ceil(clock.monotonicMs() - askedMs))
      const isAway = isUnreachable(error) && !(error instanceof RemoteError)
      throw isAway ? new OutOfReachError(messageOf(error), error) : error
    })
    this.#assertTopology(shape)
    const { value, bytes, plainBytes } = unpackValue(RegionAnswers[request.op], packed, limits)
    this.received.bytes += bytes
    this.received.plainBytes += plainBytes
    return { ...value as RegionAnswer<Q['op']>, plainBytes }
  }

  close (): void {
    for (const subscription of this.#subscriptions) subscription.close()
    this.#messenger.close()
  }
}

function withInbox (transport: Transport, inbox: string): Transport {
  return {
    inbox,
    get maxMessageBytes () {
      return transport.maxMessageBytes
    },
    get connected () {
      return transport.connected
    },
    get dropped () {
      return transport.dropped
    },
    publish: (subject, bytes, replyTo) => transport.publish(subject, bytes, replyTo),
    subscribe: (pattern, onMessage) => transport.subscribe(pattern, onMessage),
    onConnection: listener => transport.onConnection(listener),
    flush: () => transport.flush(),
    close: () => transport.close()
  }
}
