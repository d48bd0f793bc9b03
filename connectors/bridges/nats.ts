/**
 * Streams from JetStream and from plain subjects, and to JetStream. Only this file imports
 * @nats-io/jetstream. Each stream has a connection of its own, so that its traffic does not delay
 * the writes, and so that it can use another server or login than the cluster.
 */
import { Readable } from 'node:stream'
import type { Consumer, ConsumerInfo, JetStreamManager, JsMsg,
  StreamInfo } from '@nats-io/jetstream'
import { settledWithin } from '../../engine/async/timers.js'
import { messageOf, messageWithCauses } from '../../engine/base/thrown.js'
import { ConfigError, ConnectionError, MillpondError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { systemPorts } from '../../node/system.js'
import { connectPlain, type PlainConnection } from '../../replication/nats/nats-transport.js'
import { warnOnStream } from '../common.js'
import { checked, JetStreamSinkOptions, JetStreamSourceOptions,
  SubjectSourceOptions } from './config.js'
import { MessageSink, MessageSource, MAX_BRIDGE_BATCH, MAX_BRIDGE_BUFFER_BYTES, BRIDGE_MARK_MS,
  type OnRefused, type Outgoing, type Session, type SourceMessage, type Target } from './streams.js'

type NatsSettings = SubjectSourceOptions['nats']

/** Error codes of the JetStream API. */
const [NO_CONSUMER, TOO_LARGE, WRONG_STREAM] = [10_014, 10_054, 10_060]

/** Connects, and closes the connection again if `use` fails. */
async function withConnection<T> (
  nats: NatsSettings,
  what: string,
  use: (plain: PlainConnection) => Promise<T>
): Promise<T> {
  if (nats === undefined) throw new ConfigError(`${what} needs the setting nats`)
  const { timers, random } = systemPorts
  const plain = await connectPlain({ ...nats, name: 'millpond-bridge', limits, timers, random })
  try {
    return await use(plain)
  } catch (error) {
    await plain.close()
    throw errorOf(error, what)
  }
}

function errorOf (error: unknown, what: string): Error {
  if (error instanceof MillpondError) return error
  const message = `${what}: ${messageWithCauses(error)}`
  return /permissions violation/i.test(message) || codeOf(error) === WRONG_STREAM
    ? new ConfigError(message, error)
    : new ConnectionError(message, error)
}

function codeOf (error: unknown): unknown {
  return (error as { readonly code?: unknown } | undefined)?.code
}

async function managerOf ({ connection }: PlainConnection, domain: string | undefined) {
  const { jetstreamManager } = await import('@nats-io/jetstream')
  const timeout = intervals.bridgeRequestMs
  return await jetstreamManager(connection, {
    timeout,
    checkAPI: false,
    ...domain !== undefined && { domain }
  })
}

/** Resolves when the server has all that was sent. The client's flush can wait for ever. */
async function flush ({ connection }: PlainConnection): Promise<void> {
  const flushing = connection.flush()
  if (await settledWithin(flushing, systemPorts.timers, intervals.bridgeRequestMs)) return flushing
  throw new ConnectionError('the NATS server does not answer')
}

/** Yields whatever has arrived, without waiting for more. */
async function* batchesOf<T> (items: Readable): AsyncGenerator<T[]> {
  for await (const first of items) {
    const batch = [first as T]
    while (batch.length < MAX_BRIDGE_BATCH && items.readableLength > 0) {
      batch.push(items.read() as T)
    }
    yield batch
  }
}

/** Bytes of plain NATS messages that wait in a bridge, or that it asks JetStream for at once. */
const MAX_BRIDGE_QUEUE_BYTES = 64 * 1024 * 1024

/**
 * How many messages to ask for, so that they fit into `MAX_BRIDGE_QUEUE_BYTES` at their largest
 * size. The client's own `max_bytes` can stall at a message that exceeds the rest of a request.
 */
function pullSizeOf ({ connection }: PlainConnection, { config }: StreamInfo): number {
  const largest = Math.min(
    connection.info?.max_payload ?? limits.maxBridgeMessageBytes,
    config.max_msg_size > 0 ? config.max_msg_size : Infinity
  )
  const fitting = Math.floor(MAX_BRIDGE_QUEUE_BYTES / largest)
  return Math.max(1, Math.min(fitting, MAX_BRIDGE_BATCH))
}

/**
 * In the description of a consumer, this precedes the creation time of the stream, which tells a
 * recreated stream from its predecessor. It is kept there because some servers report another time
 * after a stream was edited and the server restarted.
 */
const DESCRIPTION = 'Millpond bridge of the stream created '

function streamCreatedOf ({ config }: ConsumerInfo): string | undefined {
  return config.description?.split(DESCRIPTION)[1]?.split(/\s/)[0]
}

/** Unacknowledged messages of a JetStream consumer. Bridges near it only if nodes are behind. */
const MAX_BRIDGE_UNACKNOWLEDGED = 100_000

/** Reads a JetStream stream through a durable pull consumer. */
export class JetStreamSource extends MessageSource {
  readonly #options: JetStreamSourceOptions

  /** @throws ConfigError */
  constructor (options: JetStreamSourceOptions) {
    super('the JetStream source')
    this.#options = checked(JetStreamSourceOptions, options)
  }

  protected open (): Promise<Session> {
    const { nats, domain, stream, consumer } = this.#options
    const what = `the JetStream stream ${stream}`
    return withConnection(nats, what, async plain => {
      const manager = await managerOf(plain, domain)
      const streamInfo = await manager.streams.info(stream)
      const info = await this.#consumerOf(manager, streamInfo.created)
      const created = streamCreatedOf(info)
      const source = `${stream.slice(0, 50)}@${created}`
      // Another bridge may have put a consumer of the same name on a recreated stream.
      const isSameStream = async (): Promise<boolean> =>
        streamCreatedOf(await manager.consumers.info(stream, consumer)) === created
      const pulling = await manager.jetstream().consumers.get(stream, consumer)
      const ackWaitMs = (info.config.backoff?.[0] ?? info.config.ack_wait ?? 0) / 1e6
      const pullSize = pullSizeOf(plain, streamInfo)
      const facts = { what, source, ackWaitMs, pullSize, isSameStream }
      return new JetStreamSession(plain, pulling, facts)
    })
  }

  /**
   * @returns the consumer, whose description has the creation time of the stream
   * @throws ConfigError if an existing consumer could skip messages
   */
  async #consumerOf (manager: JetStreamManager, created: string): Promise<ConsumerInfo> {
    const { stream, consumer, subject, ackWaitMs = intervals.bridgeRedeliveryMs } = this.#options
    const info = await manager.consumers.info(stream, consumer).catch((error: unknown) => {
      if (codeOf(error) !== NO_CONSUMER) throw error
      return manager.consumers.add(stream, {
        durable_name: consumer,
        description: DESCRIPTION + created,
        ack_policy: 'explicit',
        ack_wait: ackWaitMs * 1e6,
        max_ack_pending: MAX_BRIDGE_UNACKNOWLEDGED,
        ...subject !== undefined && { filter_subject: subject }
      })
    })
    const { config } = info
    const problem = ([
      [config.deliver_subject !== undefined, 'is no pull consumer'],
      [config.ack_policy !== 'explicit', 'does not wait for explicit acknowledgments'],
      [(config.max_deliver ?? -1) > 0, 'gives up on a message after max_deliver attempts'],
      [config.headers_only === true, 'delivers only headers'],
      [subject !== undefined && config.filter_subject !== subject, `does not filter by ${subject}`]
    ] as const).find(([isSo]) => isSo)
    if (problem !== undefined) {
      const name = `the consumer ${consumer} of the stream ${stream}`
      throw new ConfigError(`${name} ${problem[1]}. Change it, or give a new name`)
    }
    if (streamCreatedOf(info) !== undefined) return info
    const description = `${config.description ?? ''} ${DESCRIPTION}${created}`.trimStart()
    return await manager.consumers.update(stream, consumer, { description })
  }
}

/** How long the server holds a fetch that it cannot fill. A stop waits for it. */
const FETCH_WAIT_MS = 1000

interface StreamFacts {
  readonly what: string
  /** The source of the positions. */
  readonly source: string
  readonly ackWaitMs: number
  readonly pullSize: number
  readonly isSameStream: () => Promise<boolean>
}

/**
 * If the cache is slow, messages wait here for longer than the server waits for acknowledgments.
 * Their redeliveries would then crowd out all new messages. So a batch is fetched only when the
 * last one is taken, and the server is told regularly that the held messages are in progress.
 */
class JetStreamSession implements Session {
  readonly #held = new Set<JsMsg>()
  #unmarked: JsMsg[] = []
  #progressTimer: Timer | undefined
  #isStopped = false

  constructor (
    private readonly plain: PlainConnection,
    private readonly consumer: Consumer,
    private readonly facts: StreamFacts
  ) {
    this.#reportProgress()
  }

  #reportProgress (): void {
    if (this.plain.connection.isClosed()) return
    for (const message of this.#held) message.working()
    const everyMs = Math.max(BRIDGE_MARK_MS, this.facts.ackWaitMs / 3)
    this.#progressTimer = systemPorts.timers.after(everyMs, () => this.#reportProgress())
  }

  /** A fetch is small because its messages might be large. While they are not, more follow. */
  async *#fetch (): AsyncGenerator<JsMsg> {
    const options = { max_messages: this.facts.pullSize, expires: FETCH_WAIT_MS }
    let [count, bytes] = [0, 0]
    for (let asked = 0; count === asked && !this.#isStopped; asked += options.max_messages) {
      if (count >= MAX_BRIDGE_BATCH || bytes >= MAX_BRIDGE_BUFFER_BYTES) return
      for await (const message of await this.consumer.fetch(options)) {
        this.#held.add(message)
        count++
        bytes += message.data.length
        yield message
      }
    }
  }

  async *batches (): AsyncGenerator<SourceMessage[]> {
    const { what, source, isSameStream } = this.facts
    const assertSameStream = async (): Promise<void> => {
      if (!await isSameStream()) throw new Error('it was recreated')
    }
    try {
      while (!this.#isStopped) {
        const arriving = Readable.from(this.#fetch(), { highWaterMark: MAX_BRIDGE_BATCH })
        for await (const batch of batchesOf<JsMsg>(arriving)) {
          await assertSameStream()
          this.#unmarked.push(...batch)
          yield batch.map(({ subject, data, info }) => ({
            subject,
            value: data,
            at: Math.floor(info.timestampNanos / 1000) / 1000,
            position: { source, partition: 0, offset: info.streamSequence }
          }))
        }
        // A fetch from a consumer that is gone may just end empty.
        if (!arriving.readableDidRead) await assertSameStream()
      }
    } catch (error) {
      throw errorOf(error, what)
    }
  }

  checkpoint (): () => Promise<void> {
    const covered = this.#unmarked
    this.#unmarked = []
    return async () => {
      for (const message of covered) this.#held.delete(message)
      for (const message of covered) message.ack()
      await flush(this.plain)
    }
  }

  stop (): void {
    this.#isStopped = true
  }

  close (): Promise<void> {
    this.#progressTimer?.cancel()
    return this.plain.close()
  }
}

/** What a waiting message costs in memory beside its payload. */
const MESSAGE_OVERHEAD_BYTES = 256

/**
 * Reads plain NATS subjects as a member of a queue group. NATS delivers these at most once, and
 * cannot be slowed. So messages beyond `MAX_BRIDGE_QUEUE_BYTES` are dropped, counted and
 * reported as a 'warning'.
 */
export class SubjectSource extends MessageSource {
  readonly #options: SubjectSourceOptions

  /** @throws ConfigError */
  constructor (options: SubjectSourceOptions) {
    super('the subject source')
    this.#options = checked(SubjectSourceOptions, options)
  }

  protected open (): Promise<Session> {
    const { nats, subject, queue } = this.#options
    const what = `the subject ${subject}`
    return withConnection(nats, what, async plain => {
      const waiting = new Readable({ objectMode: true, read () {} }).on('error', () => {})
      const sizeOf = ({ value }: SourceMessage) => MESSAGE_OVERHEAD_BYTES + (value?.length ?? 0)
      let [bytes, isDropping, isEnded] = [0, false, false]
      const subscription = plain.connection.subscribe(subject, {
        queue,
        callback: (error, received) => {
          if (error !== null) return void waiting.destroy(errorOf(error, what))
          if (isEnded) return
          if (bytes < MAX_BRIDGE_QUEUE_BYTES) {
            // The payload is a view, which would keep the client's whole buffer.
            const message = { subject: received.subject, value: new Uint8Array(received.data) }
            bytes += sizeOf(message)
            return void waiting.push(message)
          }
          this.counts.dropped++
          if (!isDropping) warnOnStream(this, `messages on ${subject} come too fast, and are lost`)
          isDropping = true
        }
      })
      await flush(plain)
      if (waiting.errored !== null) throw waiting.errored
      const end = (): void => {
        if (!isEnded) waiting.push(null)
        isEnded = true
      }
      void plain.connection.closed().then(end)
      return {
        async *batches () {
          for await (const batch of batchesOf<SourceMessage>(waiting)) {
            for (const message of batch) bytes -= sizeOf(message)
            isDropping &&= bytes > 0
            yield batch
          }
        },
        checkpoint: () => () => Promise.resolve(),
        stop () {
          const draining = subscription.drain().catch(() => {})
          void settledWithin(draining, systemPorts.timers, intervals.bridgeRequestMs).then(end)
        },
        close: () => plain.close()
      }
    })
  }
}

/** Percent-encodes all but letters, digits, '_' and '-', so that any key is one subject token. */
function tokenOf (key: string): string {
  return key.replace(
    /[^\w-]+/g,
    text => Buffer.from(text).toString('hex').toUpperCase().replace(/../g, '%$&')
  )
}

/** Room for the header that names the stream. */
const HEADER_BYTES = 512

/** Sends the records of a Source to a JetStream stream that exists. */
export class JetStreamSink extends MessageSink {
  readonly #options: JetStreamSinkOptions

  /** @throws ConfigError */
  constructor (options: JetStreamSinkOptions, onRefused?: OnRefused) {
    const { stream } = checked(JetStreamSinkOptions, options)
    super(`the JetStream stream ${stream}`, onRefused)
    this.#options = options
  }

  protected open (): Promise<Target> {
    const { nats, domain, stream, subject } = this.#options
    const what = `the JetStream stream ${stream}`
    const subjectOf = (key: string): string =>
      subject.endsWith('*') ? subject.slice(0, -1) + tokenOf(key) : subject
    return withConnection(nats, what, async plain => {
      const manager = await managerOf(plain, domain)
      await manager.streams.info(stream)
      const streams = await Array.fromAsync(manager.streams.names(subjectOf('key')))
      if (!streams.includes(stream)) throw new ConfigError(`${what} does not store ${subject}`)
      const client = manager.jetstream()
      const publish = async (message: Outgoing): Promise<Array<readonly [Outgoing, string]>> => {
        const maxBytes = (plain.connection.info?.max_payload ?? Infinity) - HEADER_BYTES
        if (message.json.length > maxBytes) {
          return [[message, "it exceeds the server's max_payload"]]
        }
        try {
          const expect = { streamName: stream }
          await client.publish(subjectOf(message.record.key), message.json, { expect })
          return []
        } catch (error) {
          if (codeOf(error) === TOO_LARGE) return [[message, messageOf(error)]]
          throw errorOf(error, what)
        }
      }
      return {
        async send (messages) {
          const sending = messages.map(publish)
          await Promise.allSettled(sending) // nothing may be in flight when the batch is repeated
          return (await Promise.all(sending)).flat()
        },
        close: () => plain.close()
      }
    })
  }
}
