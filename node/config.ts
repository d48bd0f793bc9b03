/**
 * The configuration of a node and of a client: settings, defaults, sensible ranges and checks. A
 * value that cannot work is refused when the node or client is opened, by name and with the fix,
 * never later. Intervals are in engine/timing.ts.
 */
import { ConfigError, MillpondError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { shortened } from '../engine/checks/plain.js'
import * as v from '../engine/checks/schema.js'
import { clientTimingOf, intervals, paceFloor, timingOf, TimingConfig, type Pace,
  type Timing } from '../engine/timing.js'
import { checkName, checkText } from '../engine/base/values.js'
import type { Whereabouts } from '../replication/places/nearness.js'
import { checkToken } from '../replication/messages/subjects.js'
import type { NatsAuthenticator } from '../replication/transport/nats/credentials.js'
import { placeChangeWithin, weightWithin,
  type PlaceChange } from '../pubsub/requests/place-protocol.js'
import { parseSettings } from './parse-settings.js'
import { checkRegions, RegionSettings } from './replica/region-settings.js'

/** Defaults that the command line has in common with a program. */
export const usualSettings = Object.freeze(
  { shards: 64, replicas: 2, durability: 'sync' } as const
)

const wholeNumber = (min: number, max: number) =>
  v.pipe(v.number(), v.integer(), v.minValue(min), v.maxValue(max))

const cacheConfig = (limits: Limits) =>
  v.strictObject({
    /**
     * Shards that the records are spread over, 1 to limits.maxShards (65,536). A shard is stored,
     * sent and compared as one piece, so more shards make smaller pieces; each costs some kilobytes
     * of memory and a cursor per consumer. Aim for 1,000 to 10,000 records in each. A split doubles
     * them later, and this setting stays the number that the cache began with. Default 64.
     */
    shards: v.optional(wholeNumber(1, limits.maxShards), usualSettings.shards),
    /**
     * Copies of each record, on as many nodes, as far as there are so many: 1 to
     * limits.maxReplicas (16). More survive more lost nodes, and let more nodes
     * read from their own memory; each costs memory, disk and a message per batch. Once
     * `setReplicas` has changed the number, this setting no longer counts. Default 2.
     */
    replicas: v.optional(wholeNumber(1, limits.maxReplicas), usualSettings.replicas),
    /**
     * Placement groups: bundles of shards that are placed and replicated together, 1 to
     * limits.maxGroups (1,024) and at most as many as shards; fixed for the life of the cache.
     * More spread the data evenly over more nodes; each costs 40 bytes in every heartbeat. Default:
     * one per shard, at most 64.
     */
    groups: v.optional(wholeNumber(1, limits.maxGroups)),
    /**
     * Fields that `query` can look records up by: 'equality' answers eq and in, 'range' every
     * operator with numbers and strings. At most limits.maxIndexes (16); each costs about 100 bytes
     * per record that has the field. Declare the same on every node of the cache, because any
     * holder of a record may be asked. Default: none.
     */
    indexes: v.optional(v.record(v.string(), v.picklist(['equality', 'range'])))
  })

const Nats = v.strictObject({
  /**
   * `nats://host:port` of one server, or of several of one NATS cluster: one that is down is passed
   * over. The login is given apart from it.
   */
  servers: v.union([v.string(), v.pipe(v.array(v.string()), v.minLength(1))]),
  /**
   * The login, one of these (docs/security.md): `user` with `pass` or `passFile`; `token` or
   * `tokenFile`; the seed of an nkey; a JWT with its seed; a function. `credsFile` can go with a
   * token. Files are read anew for each dial. Default: none.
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
   * Insists on TLS, also as {}. Paths of files in PEM: the authorities to trust (default: those of
   * Node), and a certificate with its key (default: none). Default: TLS where the server demands
   * it.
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
     * The cluster to join: 1 to 64 letters, digits, '-' and '_', as every name here. Clusters on
     * one NATS server are told apart by it.
     */
    cluster: v.string(),
    /**
     * The node's name, unique in the cluster. Keep it over restarts: placement goes by names, so a
     * new one moves data. Default: the name that it last had in its `dataDir`, else a random one.
     */
    name: v.optional(v.string()),
    /**
     * The caches that the node runs, by name: 1 to limits.maxCaches (16). Each has shards, files
     * and messages of its own.
     */
    caches: v.pipe(
      v.record(v.string(), cacheConfig(limits)),
      v.check(
        caches => Object.keys(caches).length >= 1 && Object.keys(caches).length <= limits.maxCaches,
        `name 1 to ${limits.maxCaches} caches`
      )
    ),
    /**
     * The servers that connect the cluster. Default: the `network` of the second argument, else the
     * node is alone.
     */
    nats: v.optional(Nats),
    /**
     * The total time for the first connection to NATS, 10 to 3,600,000 ms; it gets 3 s at least.
     * A refused login or certificate fails at once. Default: no limit. The node waits for a server
     * that is not up yet or is full, and reports that with the event `waiting-for-nats`.
     */
    connectTimeoutMs: v.optional(ConnectTimeout),
    /**
     * Directory for the caches' SQLite files, made if it is missing. Without one, the data stays
     * in memory and ends with the process.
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
     * 'sync': stored writes survive a power cut, at the price of an fsync per commit. 'async': they
     * survive only a killed process. Default 'sync'.
     */
    durability: v.optional(v.picklist(['async', 'sync']), usualSettings.durability),
    /**
     * Bytes of heap that the records and indexes of all caches may take, from 1,024 up. Beyond, the
     * least used shards are in the store only. Less makes more calls wait for the disk. The largest
     * shard has to fit into the process all the same. It needs a `dataDir`, or a store with `cold`.
     * Default: half of the cgroup's limit, else of RAM, and at most half of V8's heap limit.
     */
    memoryBudgetBytes: v.optional(wholeNumber(1024, Number.MAX_SAFE_INTEGER)),
    /**
     * Where the node runs, a text of at most limits.maxZoneBytes (256): replicas are spread over
     * distinct zones first, at the price of less even shares where zones differ in size. Default:
     * none.
     */
    zone: v.optional(v.string()),
    /**
     * Its machine, bounded as `zone`: replicas that have to share a zone are spread over distinct
     * hosts. A change moves data. A node asks holders on its host first, then those in its zone.
     * Default: none, and the node counts as a host of its own.
     */
    host: v.optional(v.string()),
    /**
     * This node's share of the data, relative to the others', 0.001 to 1,000. A change moves data.
     * Default 1.
     */
    weight: v.optional(weightWithin(limits), 1),
    /**
     * Nodes with the cache that must be in view, this one included, before a new placement group
     * begins empty: one that no known store has ever had. 1 to limits.maxMembers (512). With the
     * number of nodes that run the cache, a new node does not begin anew while all the others are
     * down, and a cache that is added by rolling restarts begins with the last of them. With more
     * than there ever are, a new placement group never becomes ready. Default: with `nats`, the
     * `replicas` of each cache, so a single node needs 1 here or there; without `nats`, 1.
     */
    expectNodes: v.optional(wholeNumber(1, limits.maxMembers)),
    /**
     * Bytes per second that this node fetches to join and to repair, over all its caches, from
     * limits.minAnswerBytes (32,768) up. Less leaves more of a link to others, and leaves records
     * with fewer copies for longer. Live deltas do not count, and the limits give way where a
     * caller would fail (docs/operations.md). Default: no limit.
     */
    repair: v.optional(v.strictObject({
      /** From each peer. */
      peerBytesPerSecond: v.optional(wholeNumber(limits.minAnswerBytes, Number.MAX_SAFE_INTEGER)),
      /** From all peers of one other zone together. A host without a zone is a zone of its own. */
      zoneBytesPerSecond: v.optional(wholeNumber(limits.minAnswerBytes, Number.MAX_SAFE_INTEGER))
    })),
    /**
     * Other clusters that share caches with this one (docs/regions.md). This cluster then applies
     * their writes too, and its tombstones wait for them. Default: none.
     */
    regions: v.optional(RegionSettings),
    /** Intervals, all with a default (engine/timing.ts). */
    timing: v.optional(TimingConfig, {})
  })

export const ClientConfig = v.strictObject({
  /** The cluster to use, by the name its nodes are given. */
  cluster: v.string(),
  /**
   * The servers that connect the cluster. Default: the `network` of the second argument; a client
   * needs one of the two.
   */
  nats: v.optional(Nats),
  /**
   * The name of this connection at the NATS server, 1 to 64 letters, digits, '-' and '_'. Its
   * answers come on subjects of that name, which permissions can name. Default: a random one.
   */
  name: v.optional(v.string()),
  /**
   * Where the client runs, in the words that the nodes were given, each of at most
   * limits.maxZoneBytes (256). Calls and consumers ask a ready holder on this host first, then one
   * in this zone. Default: none, and all nodes share the calls.
   */
  zone: v.optional(v.string()),
  host: v.optional(v.string()),
  /**
   * The total time for the first connection (3 s at least over NATS), and then again the time to
   * find the cluster's nodes, 10 to 3,600,000 ms. Longer waits for a server or a cluster that is
   * being started. A refused login or certificate fails at once. Default 3000.
   */
  connectTimeoutMs: v.optional(ConnectTimeout, intervals.connectTimeoutMs),
  /**
   * Intervals (engine/timing.ts). Of them a client uses flushIntervalMs, requestTimeoutMs,
   * heartbeatMs and failureTimeoutMs; the others are of nodes.
   */
  timing: v.optional(TimingConfig, {})
})

export type NodeConfig = v.InferInput<ReturnType<typeof nodeConfig>>
export type ClientConfig = v.InferInput<typeof ClientConfig>
export type CheckedNodeConfig = v.InferOutput<ReturnType<typeof nodeConfig>> & {
  readonly timing: Timing
}
export type CheckedClientConfig = v.InferOutput<typeof ClientConfig> & {
  readonly timing: Timing,
  /** The part of the pace that the client set itself, and insists on. */
  readonly paceFloor: Pace
}

/** @throws ConfigError naming the setting, its value and what is allowed */
export function checkNodeConfig (config: unknown, limits: Limits): CheckedNodeConfig {
  refuseUnusable(config)
  const checked = parseSettings(nodeConfig(limits), config)
  checkToken('cluster name', checked.cluster)
  if (checked.name !== undefined) checkToken('node name', checked.name)
  checkWhereabouts(checked, limits)
  checkRegions(checked, limits)
  for (const [name, { shards, groups, indexes = {} }] of Object.entries(checked.caches)) {
    checkToken('cache name', name)
    checkIndexes(name, Object.keys(indexes), limits)
    if (groups !== undefined && groups > shards) {
      throw new ConfigError(
        `cache ${name}: groups ${groups} is more than shards ${shards}; use at most as many`
      )
    }
  }
  return { ...checked, timing: timingOf(checked.timing) }
}

/** @throws ConfigError naming the setting, its value and what is allowed */
export function checkPlaceChange (change: unknown, limits: Limits): PlaceChange {
  const checked = parseSettings(placeChangeWithin(limits), change)
  checkWhereabouts({ zone: checked.zone ?? undefined, host: checked.host ?? undefined }, limits)
  // No message carries undefined.
  return Object.fromEntries(Object.entries(checked).filter(([, value]) => value !== undefined))
}

function checkWhereabouts ({ zone, host }: Whereabouts, { maxZoneBytes }: Limits): void {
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

/** @throws ConfigError naming the setting where a check on data fails */
function asSetting (setting: string, check: () => void): void {
  try {
    check()
  } catch (error) {
    throw error instanceof MillpondError
      ? new ConfigError(`${setting}: ${error.message}`, error)
      : error
  }
}

/** Every object has these of its own, and what reads messages passes over them. */
const UNUSABLE = ['__proto__', 'constructor', 'prototype']

/** @throws ConfigError where every heartbeat would seem to have a cache of that name */
export function assertUsableCacheName (name: string): void {
  if (!UNUSABLE.includes(name) && !(name in Object.prototype)) return
  throw new ConfigError(`caches: a cache cannot be named ${name}; choose another name`)
}

/** @throws ConfigError naming the cache or index that would be passed over without a word */
function refuseUnusable (config: unknown): void {
  const caches = partOf(config, 'caches')
  if (Array.isArray(caches)) {
    throw new ConfigError('caches must be an object of caches by their names, got an array')
  }
  for (const cache of Object.keys(Object(caches) as object)) {
    assertUsableCacheName(cache)
    const indexes = partOf(partOf(caches, cache), 'indexes')
    for (const name of UNUSABLE) {
      if (partOf(indexes, name) === undefined) continue
      throw new ConfigError(
        `caches.${shortened(cache)}.indexes: a field named ${name} cannot be indexed; leave it out`
      )
    }
  }
}

function partOf (value: unknown, name: string): unknown {
  return typeof value === 'object' && value !== null && Object.hasOwn(value, name)
    ? (value as { readonly [name: string]: unknown })[name]
    : undefined
}

/** @throws ConfigError naming the setting, its value and what is allowed */
export function checkClientConfig (config: unknown, limits: Limits): CheckedClientConfig {
  const checked = parseSettings(ClientConfig, config)
  checkToken('cluster name', checked.cluster)
  if (checked.name !== undefined) checkToken('client name', checked.name)
  checkWhereabouts(checked, limits)
  return {
    ...checked,
    timing: clientTimingOf(checked.timing),
    paceFloor: paceFloor(checked.timing)
  }
}
