/**
 * The settings of a bridge and of its streams (docs/bridges.md). All of them can be written in
 * JSON, and are checked before anything connects.
 */
import { readFileSync } from 'node:fs'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { isPlainObject } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import { ConfigError } from '../../engine/errors.js'
import { Nats, parseSettings } from '../../node/config.js'

const matching = (pattern: RegExp, advice: string) =>
  v.pipe(v.string(), v.check(text => pattern.test(text), advice))
const listOf = <T extends v.GenericSchema>(item: T) => v.pipe(v.array(item), v.minLength(1))
const between = (least: number, most: number) =>
  v.pipe(v.number(), v.integer(), v.minValue(least), v.maxValue(most))

const Text = matching(/^\S(?:.*\S)?$/s, 'give a text that neither starts nor ends with a space')
const HOUR_MS = 3_600_000
const SAFE = Number.MAX_SAFE_INTEGER

/* Kafka. */

const Topic = matching(/^[\w.-]{1,249}$/, "give a topic of letters, digits, '.', '_' and '-'")

const KAFKA_CONNECTION = {
  brokers: listOf(
    matching(/^(?:[\w.-]+|\[[\da-f:]+\]):\d{1,5}$/i, 'give one broker, as host:port')
  ),
  /** Set this, even to `{}`, to use TLS. All files are in PEM format. */
  tls: v.optional(v.strictObject({
    caFile: v.optional(Text),
    certFile: v.optional(Text),
    keyFile: v.optional(Text)
  })),
  /** `user` with `pass` or `passFile`, or `tokenFile` for OAUTHBEARER. */
  sasl: v.optional(v.pipe(
    v.strictObject({
      mechanism: v.picklist(['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512', 'OAUTHBEARER']),
      user: v.optional(v.string()),
      pass: v.optional(v.string()),
      passFile: v.optional(Text),
      tokenFile: v.optional(Text)
    }),
    v.check(
      ({ mechanism, ...login }) =>
        (mechanism === 'OAUTHBEARER' ? ['tokenFile'] : ['pass,user', 'passFile,user'])
          .includes(Object.keys(login).sort().join()),
      'give user with either pass or passFile, or only tokenFile for OAUTHBEARER'
    )
  ))
}

export const KafkaSourceOptions = v.strictObject({
  ...KAFKA_CONNECTION,
  topics: listOf(Topic),
  /** The Kafka consumer group. Its members share the partitions. */
  group: matching(/^\S+$/, 'give a name without spaces'),
  /** After this long, the partitions of a silent member go to the others. Default: 20,000. */
  sessionTimeoutMs: v.optional(between(1000, HOUR_MS))
})
export type KafkaSourceOptions = v.InferInput<typeof KafkaSourceOptions>

export const KafkaSinkOptions = v.strictObject({ ...KAFKA_CONNECTION, topic: Topic })
export type KafkaSinkOptions = v.InferInput<typeof KafkaSinkOptions>

/* NATS. A bridge fills in `nats` with the settings of its cluster. */

const NatsName = matching(/^[^\s.*>/\\]{1,255}$/, 'give a name without spaces, . * > / and \\')
const Subject = matching(
  /^(?:(?:[^\s.*>]+|\*)\.)*(?:[^\s.*>]+|\*|>)$/,
  'give a subject such as orders.* or orders.>'
)

export const JetStreamSourceOptions = v.strictObject({
  nats: v.optional(Nats),
  domain: v.optional(NatsName),
  stream: NatsName,
  /** The durable consumer, which is created if it does not exist. Its readers share the work. */
  consumer: NatsName,
  /** Reads only these subjects of the stream. */
  subject: v.optional(Subject),
  /** A consumer that is created redelivers a message after this long. Default: 20,000. */
  ackWaitMs: v.optional(between(1000, HOUR_MS))
})
export type JetStreamSourceOptions = v.InferInput<typeof JetStreamSourceOptions>

export const SubjectSourceOptions = v.strictObject({
  nats: v.optional(Nats),
  subject: Subject,
  /** The queue group. Each message goes to one of its members. */
  queue: NatsName
})
export type SubjectSourceOptions = v.InferInput<typeof SubjectSourceOptions>

export const JetStreamSinkOptions = v.strictObject({
  nats: v.optional(Nats),
  domain: v.optional(NatsName),
  stream: NatsName,
  /** A final `.*` stands for the key. */
  subject: matching(
    /^[^\s.*>]+(?:\.[^\s.*>]+)*(?:\.\*)?$/,
    'give a subject without wildcards, or with a final .* for the key'
  )
})
export type JetStreamSinkOptions = v.InferInput<typeof JetStreamSinkOptions>

/* PostgreSQL. */

const Names = v.record(v.string(), Text)

export const PostgresTableOptions = v.strictObject({
  /** What it leaves out comes from the variables PGUSER, PGPASSWORD and so on. */
  url: matching(/^postgres(?:ql)?:\/\//, 'give a URL such as postgres://user@host/database'),
  table: Text,
  /** Default: the first schema of the search path. */
  schema: v.optional(Text),
  /** The column of the key. Default: 'key'. */
  key: v.optional(Text),
  /** A list of fields, or the field of each column. Default: all fields as JSON in `fields`. */
  columns: v.optional(v.union([listOf(Text), Names]))
})
export type PostgresTableOptions = v.InferInput<typeof PostgresTableOptions>

/* Mappings. */

const Path = Text
const Paths = v.union([Path, listOf(Path)])
const Amounts = v.record(v.string(), v.union([Path, between(-SAFE, SAFE)]))

/** Each string is a path into the message, such as `offer.price` or `$key`. */
const MessageMapping = v.strictObject({
  /** Several parts are joined by colons. */
  key: Paths,
  keyPrefix: v.optional(v.string()),
  /** The event time. Default: the time that Kafka or JetStream has for the message. */
  at: v.optional(Path),
  atFormat: v.optional(Text),
  atZone: v.optional(Text),
  /** With `at`, lets a tombstone delete as of its Kafka timestamp. Default: it is unusable. */
  tombstoneAt: v.optional(v.picklist(['timestamp'])),
  /** Identifies the event for counters. Default: the position of the message. */
  id: v.optional(Paths),
  /** A number that orders the values of `fields`, in place of their time. */
  sequence: v.optional(Path),
  /**
   * A list of paths, the path of each field, or the path of an object of fields. Default: the whole
   * message, unless there are counters or sets.
   */
  fields: v.optional(v.union([Path, listOf(Path), Names])),
  /** For each counter, the path of the amount, or a fixed amount. */
  counters: v.optional(Amounts),
  /** For each set, the path of an element or of a list of elements. */
  sets: v.optional(Names),
  /** A message is a delete if it has all these values, by path. */
  deleteWhen: v.optional(
    v.record(v.string(), v.union([v.string(), v.boolean(), between(-SAFE, SAFE)]))
  )
})
export type MessageMapping = v.InferInput<typeof MessageMapping>

/** @returns a list. @throws ConfigError */
export function checkMappings (mapping: unknown): MessageMapping[] {
  const schema = Array.isArray(mapping) ? listOf(MessageMapping) : MessageMapping
  return [checked(v.strictObject({ mapping: schema }), { mapping }).mapping].flat()
}

const Columns = v.union([listOf(Text), Names])

/** The options of ChangeCapture that are no functions. */
const Debezium = v.strictObject({
  tables: v.record(
    v.string(),
    v.strictObject({
      key: Text,
      nullableKey: v.optional(v.boolean()),
      partitions: v.optional(listOf(Text)),
      fields: v.optional(Columns),
      id: v.optional(Text),
      children: v.optional(Names),
      counters: v.optional(v.record(v.string(), v.union([Text, v.picklist([1])]))),
      sets: v.optional(Names)
    })
  ),
  ignore: v.optional(v.array(Text)),
  keepsNulls: v.optional(v.boolean()),
  plainDecimals: v.optional(v.boolean())
})

/* Whole bridges. */

function oneOf<T extends v.ObjectEntries> (entries: T) {
  return v.pipe(
    v.strictObject(entries),
    v.check(
      given => Object.values(given).filter(Boolean).length === 1,
      `give exactly one of ${Object.keys(entries).join(', ')}`
    )
  )
}

const OF_BOTH = {
  cache: Text,
  /** The cache for what cannot be used. Default: none, and the bridge stops there. */
  deadLetters: v.optional(Text)
}

const Inbound = v.strictObject({
  ...OF_BOTH,
  from: oneOf({
    kafka: v.optional(KafkaSourceOptions),
    jetstream: v.optional(JetStreamSourceOptions),
    subject: v.optional(SubjectSourceOptions)
  }),
  /** Checked by `checkMappings`, whose messages are more precise than those of a union. */
  mapping: v.optional(v.custom<MessageMapping | readonly MessageMapping[]>(() => true)),
  debezium: v.optional(Debezium),
  /** Weaker write concerns could lose a message that was acknowledged. */
  ack: v.optional(v.picklist(['in-sync', 'majority', 'all'])),
  ttlMs: v.optional(between(1, SAFE)),
  ifForgotten: v.optional(v.picklist(['refuse', 'take']))
})
export type InboundConfig = v.InferInput<typeof Inbound>

const Outbound = v.strictObject({
  ...OF_BOTH,
  to: oneOf({
    kafka: v.optional(KafkaSinkOptions),
    jetstream: v.optional(JetStreamSinkOptions),
    postgres: v.optional(PostgresTableOptions)
  }),
  /** The Millpond consumer group. Its members share the shards. */
  group: Text,
  /** Sends only keys with this prefix. */
  prefix: v.optional(v.string()),
  /** Default: 'stop'. A table is repaired instead. */
  ifDeletesMissed: v.optional(v.picklist(['stop', 'continue']))
})
export type OutboundConfig = v.InferInput<typeof Outbound>

export type BridgeConfig = InboundConfig | OutboundConfig

/** @throws ConfigError that names the setting */
export function checkBridgeConfig (given: unknown): BridgeConfig {
  if (!isPlainObject(given) || ('from' in given) === ('to' in given)) {
    throw new ConfigError(
      'a bridge is an object with either "from", to feed a cache, or "to", to send its changes'
    )
  }
  const config = 'from' in given ? checked(Inbound, given) : checked(Outbound, given)
  if (config.deadLetters === config.cache) {
    throw new ConfigError('deadLetters is the cache of the bridge itself. Name another cache')
  }
  if ('from' in config && (config.mapping === undefined) === (config.debezium === undefined)) {
    throw new ConfigError('give exactly one of mapping, debezium')
  }
  return config
}

/**
 * Returns what was given, because the parser's copy lacks names such as 'constructor'.
 * @throws ConfigError
 */
export function checked<T extends v.GenericSchema> (schema: T, given: unknown): v.InferInput<T> {
  parseSettings(schema, given)
  return given
}

/** Reads a secret or a certificate, without its final line break. @throws ConfigError */
export function readSettingFile (name: string, file: string): string {
  try {
    return readFileSync(file, 'utf8').replace(/\r?\n$/, '')
  } catch (error) {
    throw new ConfigError(`${name} ${JSON.stringify(file)} cannot be read (${errorCodeOf(error)})`)
  }
}

/** Awaits the import of an optional peer dependency. @throws ConfigError if it is not installed */
export async function loadPeer<T> (name: string, loading: Promise<T>): Promise<T> {
  try {
    return await loading
  } catch (error) {
    if (!errorCodeOf(error).endsWith('MODULE_NOT_FOUND')) throw error
    throw new ConfigError(
      `this bridge needs the package ${name}. Install it beside millpond: npm install ${name}`,
      error
    )
  }
}
