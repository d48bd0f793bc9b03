/**
 * Messages that no program of the cluster meant to send: real ones that are damaged, late or on a
 * foreign subject, and forged ones (forgeries.ts). A message without a valid checksum must be
 * refused; one with a valid checksum must do no harm.
 */
import { decodeCbor } from '../../engine/bytes/cbor.js'
import { decodeHeartbeat } from '../../replication/membership/beats/compact-beat.js'
import { decodePart } from '../../replication/messages/envelope.js'
import type { Coverage } from '../run/coverage.js'
import { forge, kindOfSubject } from './forgeries.js'
import type { SentMessage, SimNetwork } from '../network/network.js'
import type { SimRandom } from '../random.js'

const MAX_RECORDED = 400

type RecordedMessage = Pick<SentMessage, 'subject' | 'bytes'> & Partial<Pick<SentMessage, 'replyTo'>>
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
