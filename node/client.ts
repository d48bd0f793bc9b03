/** A client writes, reads and consumes through the nodes of a cluster, and holds no data itself. */
import type { PurgeOptions } from '../pubsub/admin/cache-operations.js'
import type { CatalogOptions } from '../pubsub/admin/catalog-changes.js'
import type { IndexKind } from '../engine/query/query.js'
import { settledWithin } from '../engine/async/timers.js'
import { timeSlicerOf } from '../engine/time-slices.js'
import { assertNoOptions, type CallOptions } from '../engine/async/call.js'
import { runAllStepsInOrder } from '../engine/async/concurrency.js'
import { UnavailableError } from '../engine/errors.js'
import type { Timers } from '../engine/ports.js'
import type { Pace } from '../engine/timing.js'
import { HybridClock } from '../engine/base/hlc.js'
import { checkToken } from '../replication/transport/subjects.js'
import { isInSync } from '../replication/membership/phases.js'
import { cachesRunBy } from '../replication/membership/heartbeat.js'
import { Membership } from '../replication/membership/membership.js'
import type { PlaceChange } from '../pubsub/protocol/requests.js'
import type { ConsumerStatus, NodePlace, NodeStatus } from '../pubsub/protocol/status.js'
import type { Cache } from './cache/cache.js'
import type { Schema } from './cache/schema.js'
import { consumerPartsOf, type ConsumerParts } from './cache/internals.js'
import { assertUsableCacheName, checkClientConfig, type CacheConfig,
  type ClientConfig } from './config.js'
import { assertCacheName, Caches, type StatusOptions, type ForgottenStore } from './caches.js'
import { openContext, environmentOf, notifyInside, type Environment,
  type Wiring } from './wiring.js'
import { clientVitals } from './lifecycle/vitals.js'
import type { Network } from './system.js'
import { type WithNewClient, undoAll } from './context.js'
import { vitalsOf } from './observe/metrics.js'

export interface MillpondClient {
  /** The caches that the nodes of the cluster run, sorted by name. */
  readonly caches: readonly string[]
  /** The nodes that this client knows to be running, sorted by name. */
  readonly nodes: readonly string[]
  /**
   * The heartbeat interval and failure timeout in effect: the largest that any node is configured
   * with, and at least this client's own `timing`.
   */
  readonly timing: Pace
  /**
   * Returns a cache, like `cache` of a node. If no node that runs it has been found yet, for
   * example while it is being added, calls wait for one until their timeout, and consumers wait
   * indefinitely.
   * @throws TypeError if the name is not a string; ConfigError if the name is invalid, or the
   *   schema contradicts an earlier one
   */
  cache<const S extends Schema = Schema>(name: string, schema?: S): Cache<S>
  /** The consumers of this client that run right now, the longest running first. */
  readonly consumers: readonly ConsumerStatus[]
  /**
   * Fetches the status of a node. It does not list this client's consumers.
   * @throws TypeError at once; rejects with TimeoutError, UnavailableError
   */
  statusOf(node: string, options?: StatusOptions): Promise<NodeStatus>
  /**
   * Declares that a node's store will not come back. Placement groups that were waiting for it
   * continue without it, and data that only this store had is lost (event `data-lost`). For a
   * running node it only accepts the loss of damaged data. If the store does come back, its data is
   * merged and it counts as a replica again.
   * @param store the id of the store, or the name of its node
   * @returns the stores that were given up. Empty if nothing was waiting for such a store
   * @throws TypeError at once. Rejects with TimeoutError or UnavailableError if a node did not
   *   answer. Other nodes may have given up the store by then, and the call can be repeated
   */
  forget(store: string, options?: CallOptions): Promise<ForgottenStore[]>
  /**
   * Changes the weight, zone or host of a running node, or drains it. It resolves before any data
   * has moved; follow the progress in `held` of the node's status. The node stores the change, so
   * it survives a restart unless that setting was changed in the configuration.
   * @param change an empty object only returns the current settings
   * @returns the node's placement settings after the change
   * @throws TypeError, ConfigError at once. Rejects with TimeoutError or UnavailableError, after
   *   which the call can be repeated, or with RemoteError if the node refuses, with nothing changed
   */
  place(node: string, change: PlaceChange, options?: CallOptions): Promise<NodePlace>
  /**
   * Changes the number of replicas of a running cache. It resolves once one node has stored the
   * change. The others follow within a heartbeat, and then data moves. From then on this number
   * overrides the setting `replicas`, also after restarts.
   * @param replicas from 1 to `limits.maxReplicas`. An increase may not exceed the number of nodes
   * @throws TypeError at once. Rejects with TimeoutError or UnavailableError, after which the call
   *   can be repeated, or with RemoteError if the node refuses, with nothing changed
   */
  setReplicas(cache: string, replicas: number, options?: CallOptions): Promise<void>
  /**
   * Creates a cache on every node of the cluster, and resolves when it can be used. Nodes keep it
   * across restarts, and nodes that start later run it too. If it was created with the same
   * settings before, the call only waits.
   * @throws TypeError, ConfigError at once. Rejects with RemoteError if the change is refused, or
   *   with AbortedError, TimeoutError or UnavailableError, after which the call can be repeated
   */
  createCache(cache: string, config?: CacheConfig, options?: CatalogOptions): Promise<void>
  /**
   * Deletes a cache that `createCache` made, with all its records and consumer groups. Its handles
   * are closed in every process. A node that is down deletes its files when it is back.
   * @throws the errors of `createCache`
   */
  dropCache(cache: string, options?: CatalogOptions): Promise<void>
  /**
   * Adds an index to a running cache, and resolves when every running node has built it.
   * @throws the errors of `createCache`
   */
  addIndex(cache: string, field: string, kind: IndexKind, options?: CatalogOptions): Promise<void>
  /**
   * Removes an index that `addIndex` or `createCache` made.
   * @throws the errors of `createCache`
   */
  dropIndex(cache: string, field: string, options?: CatalogOptions): Promise<void>
  /**
   * Removes the keys and values of all earlier deletes from the files of all nodes, and keeps only
   * a hash and a time of each. It first waits until every consumer group has committed past them,
   * and for stores that are away. Each node then rewrites its store, and stores nothing meanwhile.
   * Backups, exports and other regions are not reached.
   * @throws TypeError at once. Rejects with AbortedError, UnavailableError, or RemoteError if a
   *   store fails. The call can be repeated
   */
  purge(cache: string, options?: PurgeOptions): Promise<void>
  /**
   * Doubles the shards of a running cache. It resolves once one node has stored the change. The
   * others follow within a heartbeat, and each then splits its records while `parentsLeft` in its
   * status counts down. Leave the setting `shards` unchanged.
   * @param shards twice the current number. With the current number the call does nothing, so it
   *   can be repeated
   * @throws TypeError at once. Rejects with TimeoutError or UnavailableError, after which the call
   *   can be repeated, or with RemoteError if the node refuses, with nothing changed
   */
  split(cache: string, shards: number, options?: CallOptions): Promise<void>
  /**
   * Undoes a `split` by halving the shards of a running cache. All nodes must agree, so it is
   * refused while a node is down. It is also refused for a cache that regions share. If a split is
   * requested at the same time, one of the two calls is refused.
   * @param shards half the current number. With the current number the call does nothing
   * @throws the errors of `split`
   */
  merge(cache: string, shards: number, options?: CallOptions): Promise<void>
  /** Waits for writes in flight, then disconnects. A second call waits for the first. */
  close(none?: never): Promise<void>
}

/**
 * Connects a client to a cluster. It waits until every placement group of every cache has an
 * in-sync replica, or until `connectTimeoutMs` has passed.
 * @throws ConfigError, ConnectionError, PermissionError; UnavailableError if no node answers within
 *   `connectTimeoutMs`
 */
export async function connect (config: ClientConfig, wiring: Wiring = {}): Promise<MillpondClient> {
  const environment = environmentOf(wiring, 'connect')
  const { limits, ports } = environment
  const checked = checkClientConfig(config, limits)
  const { cluster, nats, connectTimeoutMs, timing, minimumPace, ...rest } = checked
  const name = rest.name ?? `client-${ports.random.uint32().toString(36)}`
  const { network, onInside } = wiring
  const context = await openContext({
    cluster,
    name,
    timing,
    nats,
    network,
    connectTimeoutMs
  }, environment)
  const { messenger } = context
  /** The steps that close whatever is open, the last opened first. */
  const open: Array<() => Promise<void> | void> = [
    () => messenger.close(),
    () => messenger.transport.close()
  ]
  try {
    const membership = new Membership(context, { minimumPace })
    open.unshift(() => membership.close())
    const clock = new HybridClock(ports.clock, limits, membership.time)
    const withNewClient = newClientsOf(config, { ...environment, network })
    const caches = new Caches({ ...context, withNewClient }, membership, clock, rest)
    open.unshift(() => caches.close())
    notifyInside(onInside, { messenger, membership, caches, replicas: new Map() })
    messenger.transport.onConnection(connected => {
      context.onEvent({ type: 'connection', connected })
      if (connected) membership.hello()
    })
    const client = new Client(membership, caches, () => runAllStepsInOrder(open))
    // NATS sends a permission error before it answers a flush, and the error is reported in the
    // same turn of the event loop.
    const isDenied = nats && messenger.transport.flush().catch(() => {})
      .then(() => timeSlicerOf(ports).next()).then(() => messenger.denial !== undefined)
    await waitForCluster(membership, ports.timers, connectTimeoutMs, isDenied)
    if (isDenied !== undefined) await settledWithin(isDenied, ports.timers, connectTimeoutMs)
    if (messenger.denial !== undefined) throw messenger.denial
    if (membership.members.size === 0) {
      throw new UnavailableError(
        messenger.otherRelease() ??
          `no node of cluster ${cluster} answered within ${connectTimeoutMs} ms. Start a ` +
            'node with this cluster name on the same NATS server'
      )
    }
    vitalsOf.set(client, clientVitals({ messenger, membership, caches }, () => client.isClosed))
    environment.metrics?.show(client)
    return client
  } catch (error) {
    await undoAll(open, ports.timers)
    throw error
  }
}

/** Connects short-lived clients to the cluster of a node or client. They report no events. */
export function newClientsOf (
  { cluster, nats }: Pick<ClientConfig, 'cluster' | 'nats'>,
  { network, ports, limits }: Environment & { readonly network: Network | undefined }
): WithNewClient {
  return async (cache, use) => {
    const client = await connect(
      { cluster, ...nats && { nats } },
      { ...network && { network }, ports, limits, onEvent () {} }
    )
    try {
      await use((consumerPartsOf.get(client.cache(cache)) as ConsumerParts).readers)
    } finally {
      await client.close()
    }
  }
}

class Client implements MillpondClient {
  readonly #membership: Membership
  readonly #caches: Caches
  readonly #disconnect: () => Promise<void>
  #closing: Promise<void> | undefined

  constructor (
    membership: Membership,
    caches: Caches,
    disconnect: () => Promise<void>
  ) {
    this.#membership = membership
    this.#caches = caches
    this.#disconnect = disconnect
  }

  get caches (): readonly string[] {
    const { members } = this.#membership
    return cachesRunBy(members.values())
  }

  get nodes (): readonly string[] {
    return [...this.#membership.members.keys()].sort()
  }

  get timing (): Pace {
    const { heartbeatMs, failureTimeoutMs } = this.#membership.pace
    return { heartbeatMs, failureTimeoutMs }
  }

  cache<const S extends Schema> (name: string, schema?: S): Cache<S> {
    assertCacheName(name)
    assertUsableCacheName(name)
    return this.#caches.get(checkToken('cache name', name), schema)
  }

  get consumers (): readonly ConsumerStatus[] {
    return this.#caches.consumers.status()
  }

  statusOf (node: string, options?: StatusOptions): Promise<NodeStatus> {
    return this.#caches.statusOf(node, options)
  }

  forget (store: string, options?: CallOptions): Promise<ForgottenStore[]> {
    return this.#caches.forget(store, options)
  }

  place (node: string, change: PlaceChange, options?: CallOptions): Promise<NodePlace> {
    return this.#caches.place(node, change, options)
  }

  createCache (cache: string, config: CacheConfig = {}, options?: CatalogOptions): Promise<void> {
    return this.#caches.changeCatalog('createCache', { type: 'create', cache, config }, options)
  }

  dropCache (cache: string, options?: CatalogOptions): Promise<void> {
    return this.#caches.changeCatalog('dropCache', { type: 'drop', cache }, options)
  }

  addIndex (
    cache: string,
    field: string,
    kind: IndexKind,
    options?: CatalogOptions
  ): Promise<void> {
    if (typeof field !== 'string' || typeof kind !== 'string') {
      throw new TypeError("addIndex takes a cache, a field, and 'equality' or 'range'")
    }
    return this.#caches.changeCatalog('addIndex', { type: 'index', cache, field, kind }, options)
  }

  dropIndex (cache: string, field: string, options?: CatalogOptions): Promise<void> {
    if (typeof field !== 'string') throw new TypeError('dropIndex takes a cache and a field')
    const change = { type: 'index', cache, field, kind: null } as const
    return this.#caches.changeCatalog('dropIndex', change, options)
  }

  purge (cache: string, options?: PurgeOptions): Promise<void> {
    return this.#caches.purge(cache, options)
  }

  setReplicas (cache: string, replicas: number, options?: CallOptions): Promise<void> {
    return this.#caches.setReplicas(cache, replicas, options)
  }

  split (cache: string, shards: number, options?: CallOptions): Promise<void> {
    return this.#caches.changeShards('split', cache, shards, options)
  }

  merge (cache: string, shards: number, options?: CallOptions): Promise<void> {
    return this.#caches.changeShards('merge', cache, shards, options)
  }

  get isClosed (): boolean {
    return this.#closing !== undefined
  }

  close (none?: never): Promise<void> {
    assertNoOptions(none, 'close')
    this.#closing ??= this.#disconnect()
    return this.#closing
  }
}

/** Requests heartbeats, and waits until every known placement group has an in-sync replica. */
async function waitForCluster (
  membership: Membership,
  timers: Timers,
  timeoutMs: number,
  isDenied?: Promise<boolean>
): Promise<void> {
  let isOver = false
  const all = new Promise<void>(resolve => {
    const timer = timers.after(timeoutMs, resolve)
    const end = (): void => {
      timer.cancel()
      resolve()
    }
    membership.onHeartbeat(() => {
      if (!isOver && isComplete(membership)) end()
    })
    void isDenied?.then(is => is && end())
  })
  membership.hello()
  await all
  isOver = true
}

/**
 * Whether every placement group of every known cache has an in-sync replica. With an incomplete
 * view, the client would reject calls that the cluster can serve.
 */
function isComplete (membership: Membership): boolean {
  const held = new Map<string, { groups: number, found: Set<number> }>()
  for (const { caches } of membership.members.values()) {
    for (const [cache, { groups, held: theirs }] of Object.entries(caches)) {
      const of = held.get(cache) ?? { groups, found: new Set() }
      for (const [group, { phase }] of theirs) if (isInSync(phase)) of.found.add(group)
      held.set(cache, of)
    }
  }
  return held.size > 0 && [...held.values()].every(({ groups, found }) => found.size >= groups)
}
