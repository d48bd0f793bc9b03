/**
 * Assembles the pipeline that a BridgeConfig describes (docs/bridges.md).
 *
 *   in:   KafkaSource, JetStreamSource or SubjectSource -> MapMessages or ChangeCapture -> Sink
 *   out:  Source -> KafkaSink, JetStreamSink or a PostgreSQL table
 */
import { isUtf8 } from 'node:buffer'
import { createHash, randomUUID } from 'node:crypto'
import { EventEmitter } from 'node:events'
import type { Duplex, Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { onAbort } from '../../engine/async/call.js'
import { errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import { ConfigError, ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import { systemPorts } from '../../node/system.js'
import { Retries, warnOnStream, type RetryEvent } from '../common.js'
import { ChangeCapture, type ChangeCaptureOptions } from '../databases/change-capture.js'
import type { SinkEvent } from '../streams/sink-events.js'
import { isNeverWritten, Sink, textOfEvent } from '../streams/sink.js'
import { Source, type SourceOptions } from '../streams/source.js'
import { MapItems } from '../streams/transforms.js'
import { checkBridgeConfig, type BridgeConfig, type InboundConfig, type OutboundConfig,
  type SubjectSourceOptions } from './config.js'
import { KafkaSink, KafkaSource } from './kafka.js'
import { MapMessages, placeOf } from './mapping.js'
import { JetStreamSink, JetStreamSource, SubjectSource } from './nats.js'
import { openPostgresTable } from './postgres.js'
import { BRIDGE_MARK_MS, type MessageSource, type OnRefused,
  type SourceMessage } from './streams.js'

/** A node or a client. */
interface Caches {
  cache(name: string): Cache
}

interface RunOptions {
  /** Stops the bridge. It then finishes what it has read, and acknowledges it. */
  readonly signal?: AbortSignal
  /** The NATS settings for a source or target that has none of its own. */
  readonly nats?: SubjectSourceOptions['nats']
}

type Counted = EventEmitter & { readonly counts: object }

/**
 * Runs a bridge from its configuration, as `millpond bridge` does. It emits 'ready' once it has
 * connected, 'retry' with a RetryEvent, 'warning' with a text, and 'deadLetter' with a reason.
 */
export class Bridge extends EventEmitter {
  readonly config: BridgeConfig
  /** The streams that have begun, for `connectorMetrics`. */
  readonly connectors: Record<string, { readonly counts: object }> = {}
  readonly #retries = new Retries(this, 'writing a dead letter')
  #deadLetters: Cache | undefined
  #hasRun = false

  /** Checks the configuration, and connects to nothing. @throws ConfigError */
  constructor (config: BridgeConfig) {
    super()
    this.config = checkBridgeConfig(config)
    try {
      if ('from' in this.config) this.#stepsOf(this.config)
    } catch (error) {
      throw error instanceof ConfigError ? error : new ConfigError(messageOf(error), error)
    }
  }

  /**
   * Runs until the signal stops it. Call it once.
   * @throws rejects with ConfigError or ConnectionError if it cannot start, and with the error of
   *   an unusable message or record if there are no dead letters. Nothing is lost then
   */
  async run (caches: Caches, options: RunOptions = {}): Promise<void> {
    if (this.#hasRun) throw new TypeError('a Bridge runs once. Create another one')
    this.#hasRun = true
    const { config } = this
    const { deadLetters } = config
    this.#deadLetters = deadLetters === undefined ? undefined : caches.cache(deadLetters)
    const cache = caches.cache(config.cache)
    try {
      if ('from' in config) await this.#runInbound(cache, config, options)
      else await this.#runOutbound(cache, config, options)
    } finally {
      this.#retries.stop()
    }
  }

  #runInbound (cache: Cache, config: InboundConfig, { signal, nats }: RunOptions): Promise<void> {
    const { from: { kafka, jetstream, subject }, ack, ttlMs, ifForgotten } = config
    const onFailed = (error: Error, event: SinkEvent) => this.#refused(error, event)
    const sink = new Sink(cache, {
      ...mayCoalesce(config) && { overload: 'coalesce' },
      ...ack && { ack },
      ...ttlMs !== undefined && { ttlMs },
      ...ifForgotten && { ifForgotten },
      ...this.#deadLetters && { onFailed }
    })
    const source: MessageSource = kafka
      ? new KafkaSource(kafka)
      : jetstream
      ? new JetStreamSource({ nats, ...jetstream })
      : new SubjectSource({ nats, ...subject as SubjectSourceOptions })
    const { steps, mapping } = this.#stepsOf(config)
    this.#watch({ source, mapping, sink })
    return runPipeline(source, steps, sink, signal)
  }

  #stepsOf ({ mapping = [], debezium }: InboundConfig): { steps: Duplex[], mapping: Counted } {
    const onFailed = (error: Error, message: SourceMessage) => this.#unusable(error, message)
    if (debezium === undefined) {
      const step = new MapMessages(mapping, { onFailed })
      return { steps: [step], mapping: step }
    }
    // A tombstone follows the event of a delete, and says nothing more.
    const messages = new WeakMap<object, SourceMessage>()
    const values = new MapItems((message: SourceMessage) => {
      if (message.value !== undefined) messages.set(message.value, message)
      return message.value
    })
    const capture = new ChangeCapture({
      ...debezium as ChangeCaptureOptions,
      onFailed: (error, value) => onFailed(error, messages.get(value as object) as SourceMessage)
    })
    return { steps: [values, capture], mapping: capture }
  }

  async #runOutbound (cache: Cache, config: OutboundConfig, options: RunOptions): Promise<void> {
    const { to: { kafka, jetstream, postgres }, group, prefix, ifDeletesMissed } = config
    const { signal, nats } = options
    const onRefused: OnRefused | undefined = this.#deadLetters && ((error, { key, version }) => {
      const letter = { ...reasonOf(error), cache: cache.name, key, version }
      return this.#writeLetter(`${cache.name} ${group} ${key}`, letter)
    })
    const reading: SourceOptions = {
      group,
      markEveryMs: BRIDGE_MARK_MS,
      ...prefix !== undefined && { filter: { prefix } }
    }
    if (postgres !== undefined) {
      const table = await openPostgresTable(`${cache.name} ${group}`, postgres, onRefused)
      try {
        const { sink, knownKeys } = table
        const source = new Source(cache, { ...reading, knownKeys }).restore(sink.claim)
        this.#watch({ source, sink })
        this.emit('ready')
        return await runPipeline(source, [], sink, signal)
      } finally {
        await table.close()
      }
    }
    const source = new Source(cache, {
      ...reading,
      ...ifDeletesMissed === 'continue' && { knownKeys: () => [] }
    })
    const sink = jetstream
      ? new JetStreamSink({ nats, ...jetstream }, onRefused)
      : new KafkaSink(kafka as NonNullable<typeof kafka>, onRefused)
    this.#watch({ source, sink })
    await runPipeline(source, [], sink, signal)
  }

  #watch (streams: Readonly<Record<string, Counted>>): void {
    for (const [name, stream] of Object.entries(streams)) {
      this.connectors[name] = stream
      stream.on('ready', () => this.emit('ready'))
        .on('warning', (text: string) => warnOnStream(this, text))
        .on('retry', (event: RetryEvent) => {
          if (this.emit('retry', event) || event.attempt > 1) return
          warnOnStream(this, `a bridge is retrying after an error: ${event.error.message}`)
        })
    }
  }

  #unusable (error: Error, message: SourceMessage): Promise<void> {
    const place = placeOf(message)
    if (this.#deadLetters === undefined) {
      throw new ValueError(
        `stopped ${place}: ${error.message}. Correct the mapping, or set deadLetters to go on`
      )
    }
    const { subject, key, value, position } = message
    return this.#writeLetter(position === undefined ? randomUUID() : place, {
      ...reasonOf(error),
      subject,
      ...position,
      ...key && { key: excerptOf(key) },
      ...value && { message: excerptOf(value), bytes: value.length }
    })
  }

  #refused (error: Error, event: SinkEvent): Promise<void> {
    // An event that is not ahead of this clock was refused because the clock itself is wrong.
    const isAhead = errorCodeOf(error) === 'VERSION_IN_FUTURE' &&
      Number(event.at) > systemPorts.clock.wallMs()
    if (!isAhead && !isNeverWritten(error)) throw error
    return this.#writeLetter(JSON.stringify(event), {
      ...reasonOf(error),
      ...'position' in event && event.position,
      key: event.key.slice(0, limits.maxKeyBytes).toWellFormed(),
      event: textOfEvent(event)
    })
  }

  /** @param identity gives the key, so that a redelivery adds no second letter */
  async #writeLetter (identity: string, letter: Fields): Promise<void> {
    const key = createHash('sha256').update(identity).digest('hex').slice(0, 32)
    const ack = 'from' in this.config ? this.config.ack : undefined
    const write = () => this.#deadLetters?.replace(key, letter, { ...ack && { ack } })
    await this.#retries.run(write, systemPorts)
    this.emit('deadLetter', letter['reason'])
  }
}

/**
 * Of two puts with a time and a position, the cache would keep only one. Operations cannot be
 * merged, and queuing them would only take memory.
 */
function mayCoalesce ({ from, mapping }: InboundConfig): boolean {
  return from.subject === undefined && mapping !== undefined &&
    [mapping].flat().every(it => (it.counters ?? it.sets ?? it.sequence) === undefined)
}

function reasonOf (error: Error): Fields {
  return { reason: error.message.toWellFormed(), code: errorCodeOf(error) }
}

/** As much as surely fits into a dead letter, as text if it is text. */
function excerptOf (bytes: Uint8Array): string | Uint8Array {
  const start = Buffer.from(bytes.subarray(0, limits.maxEntryBytes / 4))
  return isUtf8(bytes) ? start.toString() : new Uint8Array(start)
}

async function runPipeline (
  source: Readable & { stop(): void },
  steps: readonly Duplex[],
  sink: Writable,
  signal: AbortSignal | undefined
): Promise<void> {
  const closed = [source, sink].map(it => new Promise(resolve => it.once('close', resolve)))
  if (signal?.aborted === true) source.stop()
  const stopListening = signal && onAbort(signal, () => source.stop())
  try {
    await pipeline([source, ...steps, sink])
  } finally {
    stopListening?.()
    // A failed pipeline does not wait until its streams have closed their connections.
    source.destroy()
    sink.destroy()
    await Promise.all(closed)
  }
}
