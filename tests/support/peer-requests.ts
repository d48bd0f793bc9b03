/** Records the requests that the nodes of a cluster send each other, and delays or loses them. */
import { decodeCbor } from '../../engine/base/cbor.js'
import { limits } from '../../engine/limits.js'
import type { PeerOp, PeerRequest } from '../../replication/peers/peer-protocol.js'
import { decodePart } from '../../replication/transport/envelope.js'
import type { Transport } from '../../replication/transport/transport.js'
import type { Cluster } from './cluster.js'

export type SentRequest<Op extends PeerOp = PeerOp> = Extract<PeerRequest, { op: Op }> & {
  readonly sender: string,
  readonly receiver: string
}

/** The delay of a request that never arrives. */
export const LOST = Infinity

export class PeerRequests {
  /** Called for each request. Returns for how many milliseconds it is held back. */
  delayOf: (request: SentRequest) => number = () => 0
  readonly #delivered: SentRequest[] = []
  readonly #cluster: Cluster

  /** Watches the nodes that run now, and those that start later. */
  constructor (cluster: Cluster) {
    this.#cluster = cluster
    const { network, transports } = cluster
    for (const transport of transports.values()) this.#watch(transport)
    const connect = network.connect.bind(network)
    network.connect = (...args) => this.#watch(connect(...args))
  }

  /** The requests of one kind that a node has sent, without those that are lost or held back. */
  of<Op extends PeerOp> (sender: string, op: Op): Array<SentRequest<Op>> {
    return this.#delivered.filter((request): request is SentRequest<Op> =>
      request.sender === sender && request.op === op
    )
  }

  #watch (transport: Transport): Transport {
    const publish = transport.publish.bind(transport)
    transport.publish = (subject, bytes, replyTo) => {
      const [, , kind, receiver = '', sender = ''] = subject.split('.')
      if (kind !== 'ae') return publish(subject, bytes, replyTo)
      const body = decodeCbor(decodePart(bytes, subject, limits).content) as PeerRequest
      const request = { ...body, sender, receiver }
      const deliver = (): boolean => {
        this.#delivered.push(request)
        return publish(subject, bytes, replyTo)
      }
      const delayMs = this.delayOf(request)
      if (delayMs === 0) return deliver()
      if (delayMs === LOST) return true
      this.#cluster.time.ports('delays').timers.after(delayMs, () => {
        if (this.#cluster.nodes.has(sender)) deliver()
      })
      return true
    }
    return transport
  }
}
