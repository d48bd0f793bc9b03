/**
 * The configuration of a node and of a client: settings, defaults, ranges and validation. A value
 * that cannot work is rejected when the node or client is opened, never later, with a message that
 * names the setting and the fix. Intervals are in engine/timing.ts.
 */
import { checkName, checkText } from '../engine/base/values.js'
import { describe, isClassless, knownNames, shortened } from '../engine/checks/arguments.js'
import * as v from '../engine/checks/schema.js'
import { ConfigError, MillpondError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { clientTimingOf, minimumPace, TimingConfig, timingOf, type Pace,
  type Timing } from '../engine/timing.js'
import { placeChangeSchema, weightSchema, type PlaceChange } from '../pubsub/protocol/requests.js'
import type { RegionNames } from '../replication/contexts.js'
import type { Locality } from '../replication/membership/placement.js'
import type { NatsAuthenticator } from '../replication/nats/credentials.js'
import { checkToken } from '../replication/transport/subjects.js'

/*
 * Parses settings by their schema, and describes an invalid one by its name, its value and what is
 * allowed. The description is derived from the schema, so no range is written twice.
 */

/** The parts of a valibot schema that descriptions are built from. */
export interface Described {
  readonly type: string
  /** The inner schema of an optional setting. */
  readonly wrapped?: Described
  /** The properties of an object. */
  readonly entries?: { readonly [name: string]: Described }
  /** The values of a record. */
  readonly value?: Described
  /** The items of an array. */
  readonly item?: Described
  /** The values of a picklist, or the schemas of a union. */
  readonly options?: readonly unknown[]
  readonly pipe?: ReadonlyArray<{ readonly type: string, readonly requirement?: unknown }>
}

/** Settings whose values must not appear in a log. */
const SECRETS: ReadonlySet<unknown> = new Set(['nats', 'pass', 'token', 'authenticator', 'sasl',
  'postgres', 'url'])

/** @throws ConfigError naming the setting, its value and what is allowed */
export function parseSettings<T extends v.GenericSchema> (
  schema: T,
  value: unknown
): v.InferOutput<T> {
  assertObjects(schema, value, '')
  const parsed = v.safeParse(schema, value)
  if (parsed.success) return parsed.output
  const [issue] = parsed.issues
  const keys = issue.path?.map(({ key }) => String(key)) ?? []
  const name = keys.map(key => shortened(key)).join('.') || 'configuration'
  if (issue.type === 'check') throw new ConfigError(`${name}: ${issue.message}`)
  const last = keys.at(-1) ?? ''
  const parents = keys.slice(0, -1).reduce<Described | undefined>(childSchema, schema)
  const setting = keys.length === 0 ? schema : childSchema(parents, last)
  if (setting === undefined) {
    const known = Object.keys(unwrapOptional(parents)?.entries ?? {})
    throw new ConfigError(`${name} is not a setting; ${knownNames(last, known)}`)
  }
  const allowed = describeSchema(setting)
  if (issue.input === undefined && keys.length > 0) {
    throw new ConfigError(`${name} is missing; it must be ${allowed}`)
  }
  throw new ConfigError(
    `${name} must be ${allowed}, got ${
      SECRETS.has(last) ? `a ${typeof issue.input}` : describeValue(issue.input)
    }`
  )
}

/**
 * @throws ConfigError for an object that does not keep its contents in properties, such as a Map
 */
function assertObjects (schema: Described, value: unknown, path: string): void {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return
  const names = Object.keys(value)
  if (names.length === 0 && !isClassless(value)) {
    throw new ConfigError(
      `${path || 'configuration'} must be ${describeSchema(schema)}, got ${describe(value)}`
    )
  }
  for (const name of names) {
    const part = childSchema(schema, name)
    if (part === undefined) continue
    const below = path === '' ? shortened(name) : `${path}.${shortened(name)}`
    assertObjects(part, (value as { readonly [name: string]: unknown })[name], below)
  }
}

export function unwrapOptional (schema: Described | undefined): Described | undefined {
  return schema?.wrapped === undefined ? schema : unwrapOptional(schema.wrapped)
}

function childSchema (schema: Described | undefined, key: string): Described | undefined {
  const { entries, value, item } = unwrapOptional(schema) ?? {}
  if (entries === undefined) return value ?? item
  return Object.hasOwn(entries, key) ? entries[key] : undefined
}

/** Says in words which values a setting can have. */
function describeSchema (schema: Described): string {
  const { type, wrapped, entries, item, options = [], pipe = [] } = schema
  const bound = (of: string): string | undefined => {
    const found = pipe.find(step => step.type === of)
    return found === undefined ? undefined : String(found.requirement)
  }
  if (wrapped !== undefined) return describeSchema(wrapped)
  if (entries !== undefined) return `an object of ${Object.keys(entries).join(', ')}`
  switch (type) {
    case 'number':
      return `a ${bound('integer') === undefined ? '' : 'whole '}number from ${
        bound('min_value')
      } to ${bound('max_value')}`
    case 'string':
      return 'a string'
    case 'array':
      return `an array of ${bound('min_length') ?? '0'} or more, each ${
        item === undefined ? 'of any kind' : describeSchema(item)
      }`
    case 'custom':
      return 'a function'
    case 'record':
      return 'an object with names as keys'
    case 'picklist':
      return options.map(option => JSON.stringify(option)).join(' or ')
    case 'union':
      return options.map(option => describeSchema(option as Described)).join(', or ')
    default:
      return `a ${type}`
  }
}

function describeValue (value: unknown): string {
  return typeof value === 'number' ? String(value) : describe(value)
}

/* The setting `regions` (SPEC R50). */

const Names = v.union([v.string(), v.pipe(v.array(v.string()), v.minLength(1))])

const RegionSettings = v.strictObject({
  /**
   * The cluster names of the other regions, as a list or a comma-separated string, at most
   * `limits.maxRegions` (8). Each of them must list this cluster too. Use the same value on all
   * nodes of the cluster.
   */
  with: Names,
  /**
   * The caches to share, in the same form. Each needs the same `shards` and `groups` in all
   * regions, and cannot be merged or salvaged. Default: all caches of this node.
   */
  caches: v.optional(Names)
})

interface WithRegions {
  readonly cluster: string
  readonly caches: object
  readonly regions?: v.InferOutput<typeof RegionSettings> | undefined
}

export function listedNames (given: string | readonly string[]): string[] {
  return [...new Set(typeof given === 'string' ? given.split(',') : given)]
}

/** @throws ConfigError naming the setting, its value and what is allowed */
function checkRegions ({ cluster, caches, regions }: WithRegions, limits: Limits): void {
  if (regions === undefined) return
  const others = listedNames(regions.with).map(name => checkToken('regions.with: the name', name))
  if (others.includes(cluster)) {
    throw new ConfigError(
      `regions.with lists ${cluster}, which is this cluster. List only the other regions, ` +
        'and give each its own cluster name'
    )
  }
  if (others.length > limits.maxRegions) {
    throw new ConfigError(
      `regions.with: ${others.length} regions, at most ${limits.maxRegions} are allowed`
    )
  }
  for (const cache of listedNames(regions.caches ?? [])) {
    if (Object.hasOwn(caches, checkToken('regions.caches: the name', cache))) continue
    throw new ConfigError(
      `regions.caches lists ${cache}, which is not among the caches of this node: ` +
        Object.keys(caches).join(', ')
    )
  }
}

/** Undefined for a cache that is not shared. */
export function regionsOf (
  { cluster, regions }: WithRegions,
  cache: string
): RegionNames | undefined {
  if (regions === undefined || !listedNames(regions.caches ?? cache).includes(cache)) {
    return undefined
  }
  return { cluster, others: listedNames(regions.with) }
}

/** Defaults that the command line has in common with a program. */
export const defaultSettings = Object.freeze(
  { shards: 64, replicas: 2, durability: 'sync' } as const
)

const wholeNumber = (min: number, max: number) =>
  v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max))

const cacheConfig = (limits: Limits) =>
  v.strictObject({
    /**
     * The number of shards, from 1 to `limits.maxShards` (65,536). A shard is stored, sent and
     * compared as a unit, so more shards make smaller units. Each costs some kilobytes of memory,
     * and one cursor per consumer. Aim for 1,000 to 10,000 records per shard. A split can double
     * the shards later; this setting then keeps the initial number. Default: 64.
     */
    shards: v.optional(wholeNumber(1, limits.maxShards), defaultSettings.shards),
    /**
     * How many nodes keep a copy of each record, if there are that many: 1 to `limits.maxReplicas`
     * (16). More replicas survive more failures, and let more nodes read from their own memory.
     * Each costs memory, disk and one message per batch. Once `setReplicas` has changed the number,
     * this setting is ignored. Default: 2.
     */
    replicas: v.optional(wholeNumber(1, limits.maxReplicas), defaultSettings.replicas),
    /**
     * The number of placement groups, which are bundles of shards that are placed and replicated
     * together. From 1 to `limits.maxGroups` (1,024), and at most `shards`. It cannot be changed
     * later. More groups spread the data evenly over more nodes, and each adds to every
     * heartbeat. Default: one per shard, at most 64.
     */
    groups: v.optional(wholeNumber(1, limits.maxGroups)),
    /**
     * The fields that `query` can search by, at most `limits.maxIndexes` (16). An 'equality' index
     * covers `eq`, `in` and `contains`, and a 'range' index covers every comparison with numbers
     * and strings. Each costs about 100 bytes per record that has the field. Declare the same
     * indexes on every node of the cache, because any replica may be asked. Default: none.
     */
    indexes: v.optional(v.record(v.string(), v.picklist(['equality', 'range'])))
  })

export const Nats = v.strictObject({
  /**
   * One or more servers of one NATS cluster, as `nats://host:port`. A server that is down is
   * skipped. Do not put the login in the URL.
   */
  servers: v.union([v.string(), v.pipe(v.array(v.string()), v.minLength(1))]),
  /**
   * The login, which is one of: `user` with `pass` or `passFile`; `token` or `tokenFile`;
   * `nkeyFile`; `credsFile`; `authenticator`. `credsFile` can be combined with a token. Files are
   * read again for each connection attempt. See docs/security.md. Default: none.
   */
  user: v.optional(v.string()),
  pass: v.optional(v.string()),
  passFile: v.optional(v.string()),
  token: v.optional(v.string()),
  tokenFile: v.optional(v.string()),
  nkeyFile: v.optional(v.string()),
  credsFile: v.optional(v.string()),
  authenticator: v.optional(v.custom<NatsAuthenticator>(given => typeof given === 'function')),
  /**
   * Set this, even to `{}`, to require TLS. The paths are of PEM files: the certificate authorities
   * to trust (default: those of Node), and a client certificate with its key (default: none).
   * Default: TLS only if the server requires it.
   */
  tls: v.optional(
    v.strictObject({
      caFile: v.optional(v.string()),
      certFile: v.optional(v.string()),
      keyFile: v.optional(v.string()),
      /** Starts TLS before the greeting, for a server with `handshake_first`. Default: false. */
      handshakeFirst: v.optional(v.boolean())
    })
  )
})

const ConnectTimeout = v.pipe(v.number(), v.minValue(10), v.maxValue(3_600_000))

export const nodeConfig = (limits: Limits) =>
  v.strictObject({
    /**
     * The name of the cluster to join, which separates clusters on one NATS server. Like every name
     * here, it has 1 to 64 letters, digits, '-' and '_'.
     */
    cluster: v.string(),
    /**
     * The node's name, unique in the cluster. Keep it across restarts, because placement depends on
     * names and a new name moves data. Default: the name stored in its `dataDir`, or else a random
     * one.
     */
    name: v.optional(v.string()),
    /**
     * The caches that the node runs, by name: 1 to `limits.maxCaches` (16). Each has its own
     * shards, files and subjects.
     */
    caches: v.pipe(
      v.record(v.string(), cacheConfig(limits)),
      v.check(
        caches => Object.keys(caches).length >= 1 && Object.keys(caches).length <= limits.maxCaches,
        `name 1 to ${limits.maxCaches} caches`
      )
    ),
    /**
     * The NATS servers of the cluster. Default: `network` of the second argument. Without either,
     * the node runs alone.
     */
    nats: v.optional(Nats),
    /**
     * The total time allowed for the first connection to NATS, from 10 to 3,600,000 ms. Values
     * below 3 s count as 3 s. A refused login or certificate fails at once. Default: no limit. The
     * node then waits for a server that is down or at its connection limit, and emits
     * `waiting-for-nats`.
     */
    connectTimeoutMs: v.optional(ConnectTimeout),
    /**
     * The directory for the caches' SQLite files, created if it is missing. Without it, the data is
     * only in memory and is lost when the process ends.
     */
    dataDir: v.optional(
      v.pipe(
        v.string(),
        v.check(
          path => path !== '' && !path.includes('\0'),
          'name a directory, or leave it out to keep the data in memory'
        )
      )
    ),
    /**
     * With 'sync' (default), stored writes survive a power cut, at the cost of one fsync per
     * commit. With 'async', they survive only a crash of the process.
     */
    durability: v.optional(v.picklist(['async', 'sync']), defaultSettings.durability),
    /**
     * The memory that the records and indexes of all caches may use, in bytes from 1,024 up. Beyond
     * it, the least used shards are evicted to disk, so a smaller budget makes more calls wait for
     * the disk. The largest shard must still fit into the process. It needs a `dataDir`, or a store
     * with `cold`. Of it, indexes, counters and sets get at most half of V8's heap limit. Default:
     * half of the cgroup's memory limit, or else of RAM.
     */
    memoryBudgetBytes: v.optional(wholeNumber(1024, Number.MAX_SAFE_INTEGER)),
    /**
     * The node's availability zone, a string of at most `limits.maxZoneBytes` (256) bytes. Replicas
     * are spread over different zones first, so data is spread less evenly if zones differ in size.
     * Default: none.
     */
    zone: v.optional(v.string()),
    /**
     * The node's machine, with the same limit as `zone`. Replicas that have to share a zone are
     * spread over different hosts. Changing it moves data. A node prefers replicas on its own host,
     * then those in its zone. Default: none, and the node counts as a separate host.
     */
    host: v.optional(v.string()),
    /**
     * This node's share of the data, relative to the others', 0.001 to 1,000. A change moves data.
     * Default 1.
     */
    weight: v.optional(weightSchema(limits), 1),
    /**
     * How many nodes must run a cache, including this one, before a new cache starts.
     * From 1 to `limits.maxMembers` (512).
     *
     * Set it to the number of nodes that run the cache. A new node then does not start an empty
     * cache while all others are down, and a cache added by a rolling restart starts with the last
     * node. If there are never that many nodes, a new cache never becomes ready.
     *
     * Default: with `nats`, the `replicas` of each cache, so a single node needs 1 here or in
     * `replicas`. Without `nats`, 1.
     */
    expectNodes: v.optional(wholeNumber(1, limits.maxMembers)),
    /**
     * Rate limits for the data that this node fetches to join and to repair, in bytes per second
     * over all its caches, from `limits.minAnswerBytes` (32,768) up. A lower limit leaves more
     * bandwidth to others, but leaves records with fewer replicas for longer. Live replication does
     * not count, and the limits are bypassed if a call would otherwise fail. Default: no limit.
     */
    repair: v.optional(v.strictObject({
      /** The limit for each other node. */
      peerBytesPerSecond: v.optional(wholeNumber(limits.minAnswerBytes, Number.MAX_SAFE_INTEGER)),
      /**
       * The limit for all nodes of one other zone together. A host without a zone counts as its own
       * zone.
       */
      zoneBytesPerSecond: v.optional(wholeNumber(limits.minAnswerBytes, Number.MAX_SAFE_INTEGER))
    })),
    /**
     * Other clusters that share caches with this one. This cluster then applies their writes too,
     * and keeps tombstones until they have seen them. See docs/regions.md. Default: none.
     */
    regions: v.optional(RegionSettings),
    /**
     * Whether the node serves the JSON API for other languages on its NATS connection. See
     * docs/nats-api.md. Default: true.
     */
    api: v.optional(v.boolean(), true),
    /** Intervals and timeouts. Each has a default. */
    timing: v.optional(TimingConfig, {})
  })

/**
 * The default time that a client waits to find the cluster's nodes. Nodes answer a hello within
 * MAX_HELLO_LINGER_MS plus MAX_HEARTBEAT_SOON_MS. The remainder allows for busy processes, and
 * for nodes that start at the same time.
 */
export const CONNECT_TIMEOUT_MS = 3000

export const ClientConfig = v.strictObject({
  /** The name of the cluster to connect to. */
  cluster: v.string(),
  /**
   * The NATS servers of the cluster. Default: `network` of the second argument. A client needs one
   * of the two.
   */
  nats: v.optional(Nats),
  /**
   * The name of this connection on the NATS server: 1 to 64 letters, digits, '-' and '_'. Replies
   * arrive on subjects with that name, so NATS permissions can refer to it. Default: a random name.
   */
  name: v.optional(v.string()),
  /**
   * The client's `zone` and `host`, named as on the nodes, each of at most `limits.maxZoneBytes`
   * (256) bytes. Calls and consumers prefer an in-sync replica on this host, then one in this zone.
   * Default: none, and calls are spread over all nodes.
   */
  zone: v.optional(v.string()),
  host: v.optional(v.string()),
  /**
   * The time allowed for the first connection (at least 3 s over NATS), and once more for finding
   * the cluster's nodes, from 10 to 3,600,000 ms. Raise it to wait for a server or cluster that is
   * starting. A refused login or certificate fails at once. Default: 3000.
   */
  connectTimeoutMs: v.optional(ConnectTimeout, CONNECT_TIMEOUT_MS),
  /**
   * Intervals and timeouts. A client uses only `flushIntervalMs`, `requestTimeoutMs`, `heartbeatMs`
   * and `failureTimeoutMs`.
   */
  timing: v.optional(TimingConfig, {})
})

export type NodeConfig = v.InferInput<ReturnType<typeof nodeConfig>>
export type ClientConfig = v.InferInput<typeof ClientConfig>
export type CacheConfig = v.InferInput<ReturnType<typeof cacheConfig>>
type CheckedCache = v.InferOutput<ReturnType<typeof cacheConfig>>
export type CheckedNodeConfig = v.InferOutput<ReturnType<typeof nodeConfig>> & {
  readonly timing: Timing
}
export type CheckedClientConfig = v.InferOutput<typeof ClientConfig> & {
  readonly timing: Timing,
  /**
   * The heartbeat interval and failure timeout that the client set explicitly. They act as lower
   * bounds.
   */
  readonly minimumPace: Pace
}

/** @throws ConfigError naming the setting, its value and what is allowed */
export function checkNodeConfig (config: unknown, limits: Limits): CheckedNodeConfig {
  rejectReservedNames(config)
  const checked = parseSettings(nodeConfig(limits), config)
  checkToken('cluster name', checked.cluster)
  if (checked.name !== undefined) checkToken('node name', checked.name)
  checkLocation(checked, limits)
  checkRegions(checked, limits)
  for (const [name, cache] of Object.entries(checked.caches)) checkCache(name, cache, limits)
  return { ...checked, timing: timingOf(checked.timing) }
}

/** Checks the settings of one cache. @throws ConfigError as checkNodeConfig does */
export function checkCacheConfig (name: string, config: unknown, limits: Limits): CheckedCache {
  rejectReservedNames({ caches: { [name]: config } })
  const checked = parseSettings(cacheConfig(limits), config)
  checkCache(name, checked, limits)
  return checked
}

function checkCache (
  name: string,
  { shards, groups, indexes = {} }: CheckedCache,
  limits: Limits
): void {
  checkToken('cache name', name)
  checkIndexes(name, Object.keys(indexes), limits)
  if (groups !== undefined && groups > shards) {
    throw new ConfigError(
      `cache ${name}: groups (${groups}) must not be more than shards (${shards})`
    )
  }
}

/** @throws ConfigError naming the setting, its value and what is allowed */
export function checkPlaceChange (change: unknown, limits: Limits): PlaceChange {
  const checked = parseSettings(placeChangeSchema(limits), change)
  checkLocation({ zone: checked.zone ?? undefined, host: checked.host ?? undefined }, limits)
  // Messages cannot contain undefined.
  return Object.fromEntries(Object.entries(checked).filter(([, value]) => value !== undefined))
}

function checkLocation ({ zone, host }: Locality, { maxZoneBytes }: Limits): void {
  for (const [name, text] of Object.entries({ zone, host })) {
    if (text !== undefined) asSetting(name, () => checkText(text, name, maxZoneBytes))
  }
}

function checkIndexes (cache: string, fields: readonly string[], limits: Limits): void {
  if (fields.length > limits.maxIndexes) {
    throw new ConfigError(
      `caches.${cache}.indexes: ${fields.length} fields, at most ${limits.maxIndexes} are allowed`
    )
  }
  for (const field of fields) {
    asSetting(`caches.${cache}.indexes`, () => checkName(field, limits))
  }
}

/** Runs a check that is meant for data. @throws ConfigError naming the setting if it fails */
function asSetting (setting: string, check: () => void): void {
  try {
    check()
  } catch (error) {
    throw error instanceof MillpondError
      ? new ConfigError(`${setting}: ${error.message}`, error)
      : error
  }
}

/** Every object has these properties, and the message parser skips them. */
const RESERVED_NAMES = ['__proto__', 'constructor', 'prototype']

/**
 * @throws ConfigError for a name that objects inherit, because every heartbeat would seem to list
 *   such a cache
 */
export function assertUsableCacheName (name: string): void {
  if (!RESERVED_NAMES.includes(name) && !(name in Object.prototype)) return
  throw new ConfigError(`caches: a cache cannot be named ${name}; choose another name`)
}

/** @throws ConfigError naming a cache or index that would be silently skipped */
function rejectReservedNames (config: unknown): void {
  const caches = ownProperty(config, 'caches')
  if (Array.isArray(caches)) {
    throw new ConfigError('caches must be an object with cache names as keys, got an array')
  }
  for (const cache of Object.keys(Object(caches) as object)) {
    assertUsableCacheName(cache)
    const indexes = ownProperty(ownProperty(caches, cache), 'indexes')
    for (const name of RESERVED_NAMES) {
      if (ownProperty(indexes, name) === undefined) continue
      throw new ConfigError(
        `caches.${shortened(cache)}.indexes: a field named ${name} cannot be indexed; leave it out`
      )
    }
  }
}

function ownProperty (value: unknown, name: string): unknown {
  return typeof value === 'object' && value !== null && Object.hasOwn(value, name)
    ? (value as { readonly [name: string]: unknown })[name]
    : undefined
}

/** @throws ConfigError naming the setting, its value and what is allowed */
export function checkClientConfig (config: unknown, limits: Limits): CheckedClientConfig {
  const checked = parseSettings(ClientConfig, config)
  checkToken('cluster name', checked.cluster)
  if (checked.name !== undefined) checkToken('client name', checked.name)
  checkLocation(checked, limits)
  return {
    ...checked,
    timing: clientTimingOf(checked.timing),
    minimumPace: minimumPace(checked.timing)
  }
}
