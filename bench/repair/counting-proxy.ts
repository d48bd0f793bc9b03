/**
 * A proxy between one node and the NATS server. It counts at the socket, so no figure comes from
 * the code that is measured. It can drop messages, and be slow.
 *
 *   node <--> counts, drops <--> Link (verification/chaos/network-links.ts) <--> server
 *
 * A message for the node is counted when the slow link has carried it. A message that is dropped
 * counts as sent where the node sent it, and never as received.
 */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { Link } from '../../verification/chaos/network-links.js'
import type { Scope } from '../../verification/chaos/scope.js'
import { NatsFrames, type NatsFrame } from './nats-frames.js'
import { kindOfSubject, opOfRequest, Traffic, type TrafficKind, type Way } from './traffic.js'

export interface SeenMessage {
  readonly way: Way
  readonly kind: TrafficKind
  readonly op: string
  readonly subject: string
}

/** The answers to so many requests are known as such. */
const MOST_REQUESTS = 10_000

export class CountingProxy {
  /** Says which messages get lost. Default: none. */
  drops: (message: SeenMessage) => boolean = () => false
  /** For `slow`, `cut`, `silence` and `mend`. */
  readonly link: Link
  readonly #server = createServer(near => this.#join(near))
  /** The operations of requests by their reply subjects, the oldest first. */
  readonly #asked = new Map<string, string>()
  #traffic = new Traffic()

  private constructor (link: Link) {
    this.link = link
  }

  /** It ends with the scope. @param port of the server */
  static async before (scope: Pick<Scope, 'teardown'>, port: number): Promise<CountingProxy> {
    const proxy = new CountingProxy(await Link.to(scope, port))
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening')
    scope.teardown(() => proxy.#server.close()) // its connections end with those of the link
    return proxy
  }

  get url (): string {
    return `nats://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** The traffic from now until the next call. */
  watch (): Traffic {
    return this.#traffic = new Traffic()
  }

  #join (near: Socket): void {
    const far = connect(Number(new URL(this.link.url).port), '127.0.0.1')
    for (const [from, to, way] of [[near, far, 'sent'], [far, near, 'received']] as const) {
      const frames = new NatsFrames()
      to.setNoDelay()
      from.on('data', (chunk: Buffer) => {
        to.cork()
        for (const frame of frames.add(chunk)) if (this.#passes(way, frame)) to.write(frame.bytes)
        to.uncork()
        if (to.writableNeedDrain) from.pause()
      })
      to.on('drain', () => from.resume())
      from.on('error', () => {}) // its close follows
      from.once('close', () => to.destroy())
    }
  }

  #passes (way: Way, frame: NatsFrame): boolean {
    const { subject } = frame
    const [kind, op] = this.#kindOf(frame)
    const isDropped = subject !== undefined && this.drops({ way, kind, op, subject })
    if (!isDropped || way === 'sent') this.#traffic.count(way, kind, op, frame.bytes.length)
    return !isDropped
  }

  #kindOf ({ subject = '', replyTo, payload }: NatsFrame): [TrafficKind, op: string] {
    const answered = this.#asked.get(subject)
    if (answered !== undefined) return ['answers', answered]
    const kind = kindOfSubject(subject)
    if (kind !== 'questions' || replyTo === undefined || payload === undefined) return [kind, '']
    const op = this.#asked.get(replyTo) ?? opOfRequest(payload) // only its first part names it
    this.#asked.set(replyTo, op)
    const [oldest = ''] = this.#asked.keys()
    if (this.#asked.size > MOST_REQUESTS) this.#asked.delete(oldest)
    return [kind, op]
  }
}
