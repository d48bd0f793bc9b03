/** Clients of the public API, as a program in another language would write them. */
import { connect, type NatsConnection } from '@nats-io/transport-node'
import type { ExecutionContext } from 'ava'

export interface WireChange {
  readonly key: string
  readonly fields: Record<string, unknown>
  readonly deleted: boolean
  readonly shard: number
}

/** The members of any reply. */
export interface Reply {
  readonly status: number
  readonly bytes: number
  readonly code?: string
  readonly message: string
  readonly changed: string
  readonly retryable: boolean
  readonly failures: ReadonlyArray<{ readonly index: number, readonly code: string }>
  readonly token: string
  readonly changes: readonly WireChange[]
  readonly resets: readonly number[]
  readonly isCaughtUp: boolean
  readonly cursors: Record<string, string>
  readonly fields: unknown
  readonly records: ReadonlyArray<{ readonly key: string }>
  readonly next: string | null
  readonly shards: unknown
}

/** @param operation with its group, such as `poll.g`. A string as body is sent as it is */
export type Call = (operation: string, body?: object | string) => Promise<Reply>

export function bytesOf (body: object | string): Buffer {
  return Buffer.from(typeof body === 'string' ? body : JSON.stringify(body))
}

export function replyOf (status: number, body: Uint8Array): Reply {
  return { ...JSON.parse(Buffer.from(body).toString()) as Reply, status, bytes: body.length }
}

export async function plainConnection (
  t: ExecutionContext,
  url: string,
  user?: string
): Promise<NatsConnection> {
  const login = user && { user, pass: user, inboxPrefix: `_INBOX_mp.millpond.${user}` }
  const connection = await connect({ servers: url, ...login })
  t.teardown(() => connection.close())
  return connection
}

export function callerOver (connection: NatsConnection, timeout = 20_000): Call {
  return async (operation, body = {}) => {
    const subject = `millpond.millpond.v1.default.${operation}`
    const { data, headers } = await connection.request(subject, bytesOf(body), { timeout })
    return replyOf(Number(headers?.get('Nats-Service-Error-Code') ?? 200), data)
  }
}

export const keysOf = (count: number): string[] =>
  Array.from({ length: count }, (_, n) => `k${String(n).padStart(5, '0')}`)

export const putsOf = (keys: readonly string[], fields: object): object => ({
  writes: keys.map(key => ({ op: 'put', key, fields }))
})

/** The loop of the manual, one step at a time. */
export class RemoteMember {
  token: string | undefined
  readonly copy = new Map<string, unknown>()

  constructor (public call: Call, readonly options: object = {}, readonly group = 'g') {}

  async poll (): Promise<Reply> {
    const { token, options } = this
    const reply = await this.call(`poll.${this.group}`, { waitMs: 200, ...options, token })
    if (reply.code !== undefined) return reply
    this.token = reply.token
    for (const { key, fields, deleted } of reply.changes) {
      if (deleted) this.copy.delete(key)
      else this.copy.set(key, fields)
    }
    return reply
  }

  send (operation: 'commit' | 'extend' | 'leave'): Promise<Reply> {
    return this.call(`${operation}.${this.group}`, { token: this.token })
  }

  /** Polls and commits until a reply is the wanted one, which is not committed. */
  async until (isWanted: (reply: Reply) => boolean, mostPolls = 400): Promise<Reply> {
    for (let polls = 0; polls < mostPolls; polls++) {
      const reply = await this.poll()
      if (isWanted(reply)) return reply
      if (reply.code !== undefined) throw new Error(`${reply.code}: ${reply.message}`)
      await this.send('commit')
    }
    throw new Error(`the wanted reply did not come in ${mostPolls} polls`)
  }

  nextChanges (): Promise<Reply> {
    return this.until(reply => reply.changes?.length > 0)
  }

  async catchUp (): Promise<void> {
    await this.until(reply => reply.isCaughtUp && reply.changes.length === 0)
    await this.send('commit')
  }
}
