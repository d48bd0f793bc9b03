/** Plays either side of the requests between clients and nodes, on the network of a cluster. */
import { decodeCbor, encodeCbor } from '../../engine/base/cbor.js'
import { limits } from '../../engine/limits.js'
import type { ReadReply, ReadRequest, RequestBody } from '../../pubsub/protocol/requests.js'
import { decodePart, encodeParts } from '../../replication/transport/envelope.js'
import { Messenger, refusalOf } from '../../replication/transport/messenger.js'
import { subjectOfRequest, subjectsOf } from '../../replication/transport/subjects.js'
import type { WriteBatch } from '../../replication/writes/write-protocol.js'
import type { Cluster } from './cluster.js'

type Request = ReadRequest | WriteBatch & { readonly op: 'write' }

export type ClientRequest<Op extends Request['op'] = Request['op']> =
  & Extract<Request, { op: Op }>
  & { readonly receiver: string }

/** With a reply or an error, the test answers in place of the node. */
export interface Fate {
  readonly delayMs?: number
  readonly reply?: unknown
  readonly error?: Error
}

export const LOST: Fate = { delayMs: Infinity }

/** Records the requests of one client, and delays, loses or answers them. */
export class ClientRequests {
  /** Called for each request. Without a fate, the request goes to its node at once. */
  fateOf: (request: ClientRequest) => Fate | undefined = () => undefined
  readonly #sent: ClientRequest[] = []

  constructor (cluster: Cluster, client: string) {
    const transport = cluster.transports.get(client)
    if (transport === undefined) throw new Error(`no client ${client} is connected`)
    const standIn = cluster.network.connect(`stand-in-${client}`)
    const { timers } = cluster.time.ports('delays')
    const publish = transport.publish.bind(transport)
    transport.publish = (subject, bytes, replyTo) => {
      const [, , kind = '', receiver = ''] = subject.split('.')
      if (replyTo === undefined || !['q', 'adm', 'w'].includes(kind)) {
        return publish(subject, bytes, replyTo)
      }
      const body = decodeCbor(decodePart(bytes, subject, limits).content) as object
      const request = { op: 'write', ...body, receiver } as ClientRequest
      const id = this.#sent.push(request)
      const { delayMs = 0, reply, error } = this.fateOf(request) ?? {}
      const deliver = (): boolean => {
        if (reply === undefined && error === undefined) return publish(subject, bytes, replyTo)
        const content = encodeCbor(error ? { error: refusalOf(error) } : { ok: reply })
        return encodeParts('reply', id, content, standIn.maxMessageBytes, replyTo, limits)
          .every(part => standIn.publish(replyTo, part))
      }
      if (delayMs === 0) return deliver()
      if (delayMs < Infinity) timers.after(delayMs, deliver)
      return true
    }
  }

  /** The requests of one kind that were sent so far, whatever their fate. */
  of<Op extends Request['op']> (op: Op): Array<ClientRequest<Op>> {
    return this.#sent.filter((request): request is ClientRequest<Op> => request.op === op)
  }
}

/** Sends a node requests of the read protocol, for answers that a client would hide. */
export function requesterOf (cluster: Cluster, node: string) {
  const messenger = new Messenger({
    transport: cluster.network.connect(`requester-${node}`),
    ports: cluster.time.ports('requester'),
    limits,
    onEvent: () => {}
  })
  return <Op extends ReadRequest['op']>(op: Op, body: RequestBody<Op>) => {
    const request = { op, ...body }
    const subject = subjectOfRequest(subjectsOf('test'), node, request)
    const kind = { what: op, changes: false }
    return messenger.request(subject, request, 60_000, kind) as Promise<ReadReply<Op>>
  }
}
