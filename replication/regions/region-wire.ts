/**
 * The messages of one cache to and from one other region. They have a Messenger of their own, whose
 * answers come on subjects of the link. So the other region needs no right to publish on an inbox
 * of this cluster, and its messages use up no room of the cluster's own (SPEC R55, R57).
 *
 * On a narrow link an answer may wait behind many others. To ask again would fill the link with
 * answers that are all too late. So the asker waits, and sends reminders. The other side says
 * `missing` to a reminder of a question that it has not got, or answered a while ago. That word
 * travels behind the answer: where it comes first, the answer was lost (SPEC R59).
 */
import { messageOf } from '../../engine/base/thrown.js'
import { RemoteError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import { regionAnswerMs, regionBeatMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import { Messenger } from '../messages/messenger.js'
import { MISSING, NO_ANSWER } from '../messages/request-reply.js'
import { regionSubjectsOf } from '../messages/subjects.js'
import { isOutOfReach } from '../peers/peer-client.js'
import type { Subscription, Transport } from '../transport/transport.js'
import { AskedOfRegion, hasShape, packValue, RegionAnswers, regionShapeOf, unpackValue,
  type RegionAnswer, type RegionQuestion, type RegionShape } from './region-protocol.js'

/** No message comes to the node that was asked. */
export class OutOfReachError extends UnavailableError {}

export interface WireListener {
  readonly onOffer: (offer: unknown) => void
  readonly answer: (question: RegionQuestion) => Promise<unknown>
}

export class RegionWire {
  /** Of the answers that came: as they travelled, and before compression. */
  readonly received = { bytes: 0, plainBytes: 0 }
  readonly #context: CacheContext
  readonly #subjects: ReturnType<typeof regionSubjectsOf>
  readonly #messenger: Messenger
  readonly #subscriptions: readonly Subscription[]
  /** By asker and number, the questions at work, and those whose answers may not have left yet. */
  readonly #served = new Map<string, { untilMs: number }>()
  #asked = 0

  constructor (
    context: CacheContext,
    cluster: string,
    readonly region: string,
    listener: WireListener
  ) {
    const { cache, self: { incarnation } } = context
    this.#context = context
    this.#subjects = regionSubjectsOf(cluster, region)
    const theirs = regionSubjectsOf(region, cluster)
    const transport = withInbox(context.messenger.transport, theirs.answers(cache, incarnation))
    const messenger = this.#messenger = new Messenger({ ...context, transport })
    this.#subscriptions = [
      messenger.on(theirs.offers(cache), 'hint', listener.onOffer),
      messenger.serve(theirs.questions(cache, incarnation), (message, _, asker) => {
        const nowMs = context.ports.clock.monotonicMs()
        for (const [name, { untilMs }] of this.#served) {
          if (untilMs < nowMs) this.#served.delete(name)
        }
        if (typeof message !== 'number') return this.#answer(asker, message, listener)
        return this.#served.has(`${asker} ${message}`) ? NO_ANSWER : MISSING
      })
    ]
  }

  async #answer (asker: string, packed: unknown, listener: WireListener): Promise<Uint8Array> {
    const { limits, ports, timing } = this.#context
    const [number, shape, question] = unpackValue(AskedOfRegion, packed, limits).value
    const served = { untilMs: Infinity }
    this.#served.set(`${asker} ${number}`, served)
    try {
      this.#assertTopology(shape)
      const answer = await listener.answer(question)
      this.#assertTopology(shape)
      return packValue(answer, limits)
    } finally {
      // A short message may pass a long one within this process.
      served.untilMs = ports.clock.monotonicMs() + regionBeatMs(timing)
    }
  }

  /** Before the work and after it: a split voids the answers that are on their way. */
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
   * @param timeoutMs default: as long as an answer may be on a narrow link
   * @throws TimeoutError, also for a lost message; OutOfReachError, RemoteError, EnvelopeError
   */
  async ask<Q extends RegionQuestion> (
    life: number,
    question: Q,
    timeoutMs = regionAnswerMs(this.#context.timing)
  ): Promise<RegionAnswer<Q['op']> & { readonly plainBytes: number }> {
    const { cache, topology, limits, ports: { clock } } = this.#context
    const shape = regionShapeOf(topology.shape)
    const [number, askedMs] = [this.#asked++, clock.monotonicMs()]
    const what = `${question.op} request to region ${this.region}`
    let isLost = false
    const messageAgain = (isMissing: boolean): number | undefined => {
      isLost = isMissing
      return isMissing ? undefined : number
    }
    const packed = await this.#messenger.request(
      this.#subjects.questions(cache, life),
      packValue([number, shape, question], limits),
      timeoutMs,
      { what, changes: false, isPatient: true, messageAgain }
    ).catch((error: unknown) => {
      if (isLost) throw new TimeoutError(what, Math.ceil(clock.monotonicMs() - askedMs))
      const isAway = isOutOfReach(error) && !(error instanceof RemoteError)
      throw isAway ? new OutOfReachError(messageOf(error), error) : error
    })
    this.#assertTopology(shape)
    const { value, bytes, plainBytes } = unpackValue(RegionAnswers[question.op], packed, limits)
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
