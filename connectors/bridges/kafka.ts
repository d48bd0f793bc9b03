/**
 * Streams from and to Kafka. Only this file imports @platformatic/kafka, and only when a stream
 * connects.
 *
 * A rebalance needs no care: an offset is committed only after all messages before it are written,
 * and a message that two members write has the same position in both.
 */
import { createRequire } from 'node:module'
import type * as Kafka from '@platformatic/kafka'
import type { BaseOptions, ClusterMetadata, Consumer, MessagesBatch } from '@platformatic/kafka'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { ConfigError, ConnectionError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { checked, KafkaSinkOptions, KafkaSourceOptions, loadPeer,
  readSettingFile } from './config.js'
import { applyOrSplit, MessageSink, MessageSource, MAX_BRIDGE_BATCH, type OnRefused, type Outgoing,
  type Session, type SourceMessage, type Target } from './streams.js'

/**
 * The client loads its codecs with `require`. If it is imported under a loader such as tsx, these
 * get a second copy of its classes, and every request fails.
 * @throws rejects with ConfigError if it is not installed
 */
export function loadKafka (): Promise<typeof Kafka> {
  const name = '@platformatic/kafka'
  return loadPeer(name, Promise.try(() => createRequire(import.meta.url)(name) as typeof Kafka))
}

/** How long the broker holds an empty fetch. A stop and a rebalance may wait for it. */
const FETCH_WAIT_MS = 500

/** Secrets are read for each connection, so they are rotated by replacing the file. */
function clientOptions ({ brokers, tls, sasl }: Omit<KafkaSinkOptions, 'topic'>): BaseOptions {
  const options: BaseOptions = { clientId: 'millpond', bootstrapBrokers: [...brokers] }
  if (tls !== undefined) {
    options.tls = {}
    for (const name of ['ca', 'cert', 'key'] as const) {
      const file = tls[`${name}File`]
      if (file !== undefined) options.tls[name] = readSettingFile(`tls.${name}File`, file)
    }
    options.tlsServerName = brokers.every(broker => !/^(?:\[|[\d.]+:)/.test(broker))
  }
  if (sasl !== undefined) {
    const { mechanism, user = '', pass = '', passFile, tokenFile } = sasl
    const file = tokenFile ?? passFile
    const secret = () => file === undefined ? pass : readSettingFile('the SASL secret', file)
    secret()
    options.sasl = mechanism === 'OAUTHBEARER'
      ? { mechanism, token: secret }
      : { mechanism, username: user, password: secret }
  }
  return options
}

/** The client nests the errors of its attempts and of each broker. */
function nestedErrors (error: unknown): Array<Error & { code?: string, apiId?: string }> {
  if (!(error instanceof Error)) return []
  const inner: unknown[] = error instanceof AggregateError ? error.errors : []
  return [error, ...[...inner, error.cause].flatMap(nestedErrors)]
}

function reasonOf (error: unknown): string {
  return messageOf(nestedErrors(error).at(-1) ?? error)
}

/** Only a refused login, permission or certificate is sure to need a person. */
function errorOf (error: unknown, brokers: readonly string[]): Error {
  const message = `Kafka at ${brokers.join(', ')}: ${reasonOf(error)}`
  const isRefusal = nestedErrors(error).some(({ code, apiId }) =>
    /AUTHENTICATION|AUTHORIZATION|SASL|CERT|SIGNATURE|INVALID_SESSION/.test(`${code} ${apiId}`)
  )
  return isRefusal ? new ConfigError(message, error) : new ConnectionError(message, error)
}

/** Closes the client if it cannot see the topics. */
async function firstMetadata (
  client: Pick<Consumer, 'metadata'> & { close(): Promise<void> },
  brokers: readonly string[],
  topics: readonly string[]
): Promise<ClusterMetadata> {
  try {
    return await client.metadata({ topics: [...topics] })
  } catch (error) {
    await client.close()
    throw errorOf(error, brokers)
  }
}

/**
 * Reads Kafka topics as a member of a consumer group, from its committed offsets or else from the
 * start. Messages of aborted transactions are left out.
 */
export class KafkaSource extends MessageSource {
  readonly #options: KafkaSourceOptions

  /** @throws ConfigError */
  constructor (options: KafkaSourceOptions) {
    super('the Kafka source')
    this.#options = checked(KafkaSourceOptions, options)
  }

  protected async open (): Promise<Session> {
    const { brokers, topics, group, sessionTimeoutMs = intervals.bridgeRedeliveryMs } =
      this.#options
    const consumer = new (await loadKafka()).Consumer({
      ...clientOptions(this.#options),
      groupId: group,
      sessionTimeout: sessionTimeoutMs,
      rebalanceTimeout: sessionTimeoutMs,
      heartbeatInterval: Math.min(1000, sessionTimeoutMs >> 2)
    })
    return new KafkaSession(consumer, this.#options, await firstMetadata(consumer, brokers, topics))
  }
}

type Commit = Parameters<Consumer['commit']>[0]['offsets'][number]

/** Bytes of one fetch from Kafka. The client decodes them in one turn of the event loop. */
export const MAX_BRIDGE_FETCH_BYTES = 4 * 1024 * 1024

class KafkaSession implements Session {
  /** A recreated topic has a new id, and its offsets start over. */
  readonly #topicIds: ReadonlyMap<string, string>
  /** By topic and partition, the offset after the last message, until it is committed. */
  readonly #uncommitted = new Map<string, Commit>()
  readonly #ended = Promise.withResolvers<undefined>()

  constructor (
    private readonly consumer: Consumer,
    private readonly options: KafkaSourceOptions,
    { topics }: ClusterMetadata
  ) {
    this.#topicIds = new Map(options.topics.map(name => [name, topics.get(name)?.id ?? '']))
    // The client reports here that it has given up rejoining its group.
    consumer.on('error', this.#ended.reject)
    this.#ended.promise.catch(() => {})
  }

  async *batches (): AsyncGenerator<SourceMessage[]> {
    try {
      const joining = this.consumer.consume({
        topics: [...this.#topicIds.keys()],
        mode: 'committed',
        fallbackMode: 'earliest',
        autocommit: false,
        batch: MAX_BRIDGE_BATCH,
        maxBytes: MAX_BRIDGE_FETCH_BYTES,
        maxWaitTime: FETCH_WAIT_MS
      })
      void joining.then(async stream => {
        stream.on('error', () => {}) // the loop below gets it
        await this.#ended.promise.then(
          () => stream.destroy(),
          (error: unknown) => stream.destroy(asError(error))
        )
      }, () => {})
      for await (const batch of await Promise.race([joining, this.#ended.promise]) ?? []) {
        await this.#assertSameTopics(false)
        yield this.#messagesOf(batch)
      }
    } catch (error) {
      throw errorOf(error, this.options.brokers)
    }
  }

  #messagesOf ({ topic, partition, messages, lastOffset, leaderEpoch }: MessagesBatch) {
    const next = { topic, partition, offset: lastOffset + 1n, leaderEpoch }
    this.#uncommitted.set(`${topic} ${partition}`, next)
    const source = `${topic.slice(0, 200)}@${this.#topicIds.get(topic)}`
    return messages.map(({ key, value, timestamp, offset }): SourceMessage => ({
      subject: topic,
      key,
      value,
      at: timestamp < 0n ? undefined : Number(timestamp),
      position: { source, partition, offset: Number(offset) }
    }))
  }

  /** The client would go on in a recreated topic at the offsets of the old one. */
  async #assertSameTopics (forceUpdate: boolean): Promise<void> {
    const names = [...this.#topicIds.keys()]
    const { topics } = await this.consumer.metadata({ topics: names, forceUpdate })
    const recreated = names.find(name => topics.get(name)?.id !== this.#topicIds.get(name))
    if (recreated === undefined) return
    const error = new Error(`the topic ${recreated} was recreated, and is read from its start`)
    this.#ended.reject(error)
    throw error
  }

  checkpoint (): () => Promise<void> {
    const covered = [...this.#uncommitted]
    return async () => {
      // The new reader of a partition commits its offsets.
      const offsets = covered.map(([, it]) => it).filter(({ topic, partition }) =>
        this.consumer.assignments?.some(it =>
          it.topic === topic && it.partitions.includes(partition)
        )
      )
      try {
        if (offsets.length > 0) {
          await this.#assertSameTopics(true)
          await this.consumer.commit({ offsets })
        }
      } catch (error) {
        throw errorOf(error, this.options.brokers)
      }
      for (const [name, commit] of covered) {
        if (this.#uncommitted.get(name) === commit) this.#uncommitted.delete(name)
      }
    }
  }

  stop (): void {
    this.#ended.resolve(undefined)
  }

  async close (): Promise<void> {
    this.stop()
    // If it cannot leave the group, the broker removes it after the session timeout.
    await this.consumer.close(true).catch(() => {})
  }
}

const TOO_LARGE = ['MESSAGE_TOO_LARGE', 'RECORD_LIST_TOO_LARGE']

/**
 * Sends the records of a Source to a topic that exists. A message has the key of its record, and
 * goes to the partition that Kafka's Java client would choose. A delete is a tombstone.
 */
export class KafkaSink extends MessageSink {
  readonly #options: KafkaSinkOptions

  /** @throws ConfigError */
  constructor (options: KafkaSinkOptions, onRefused?: OnRefused) {
    const { topic } = checked(KafkaSinkOptions, options)
    super(`the Kafka topic ${topic}`, onRefused)
    this.#options = options
  }

  protected async open (): Promise<Target> {
    const { brokers, topic } = this.#options
    const { Producer, compatibilityPartitioner } = await loadKafka()
    const connect = () =>
      new Producer({
        ...clientOptions(this.#options),
        acks: -1,
        idempotent: true,
        partitioner: compatibilityPartitioner
      })
    let producer = connect()
    await firstMetadata(producer, brokers, [topic])
    const attempt = async (some: readonly Outgoing[]): Promise<string | undefined> => {
      const messages = some.map(({ record: { key, deleted, token }, json }) => ({
        topic,
        key: Buffer.from(key),
        ...!deleted && { value: json },
        headers: new Map([[Buffer.from('millpond-token'), Buffer.from(token)]])
      }))
      try {
        await producer.send({ messages })
        return undefined
      } catch (error) {
        // Some partitions may have stored their part. With the same sequence numbers, the broker
        // would take other messages for duplicates of those.
        await producer.close().catch(() => {})
        if (this.destroyed) throw error
        producer = connect()
        const refusal = nestedErrors(error).find(({ apiId = '' }) => TOO_LARGE.includes(apiId))
        if (refusal !== undefined) return refusal.message
        throw errorOf(error, brokers)
      }
    }
    return { send: messages => applyOrSplit(messages, attempt), close: () => producer.close() }
  }
}
