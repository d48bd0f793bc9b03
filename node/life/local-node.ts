/**
 * A node as its program sees it, made of its parts, and how it joins.
 *
 *   listen for others (conflicts are found here) -> load -> serve -> first heartbeat
 */
import { describe } from '../../engine/checks/plain.js'
import { assertNoOptions, type CallOptions } from '../../engine/calls/call.js'
import { ConfigError, type NameTakenError } from '../../engine/errors.js'
import { HybridClock } from '../../engine/base/hlc.js'
import { Topology } from '../../engine/topology/topology.js'
import type { CacheShape } from '../../replication/membership/cache-shape.js'
import { Membership } from '../../replication/membership/membership.js'
import { repairRateLimiterOf } from '../../replication/peers/rates/repair-rates.js'
import type { SalvagedShard } from '../../replication/repair/salvage.js'
import type { Replicator } from '../../replication/replicator.js'
import type { NodeStatus } from '../../pubsub/requests/status-protocol.js'
import { RequestServer } from '../../pubsub/requests/answer/request-server.js'
import type { Cache } from '../cache/cache.js'
import type { Schema } from '../cache/cache-schema.js'
import { CacheReplica } from '../replica/cache-replica.js'
import { drawIncarnation } from '../incarnation.js'
import type { OpenedStore } from '../replica/open-store.js'
import { assertCacheName, Caches, type StatusOptions } from '../caches.js'
import type { CheckedNodeConfig } from '../config.js'
import type { MillpondEvent } from '../events.js'
import type { Inside } from '../inside.js'
import { shareDeadLetterCaches } from './dead-letter-sharing.js'
import { Departures } from './departures.js'
import { assertCanJoin, listenForPeers } from './joining.js'
import type { NodeContext } from '../node-context.js'
import { regionsOf } from '../replica/region-settings.js'
import { Shutdown } from './leaving.js'
import { NodeSelf } from './node-self.js'
import { PlaceChanges } from './placing.js'
import { Readiness } from './readiness.js'
import { replicatorOf, NodeServer } from './serving.js'
import { finish, type Steps } from '../../engine/steps.js'
import { nodeStatus } from './status.js'
import { MemoryBudget } from '../../storage/budget/memory-budget.js'
import { defaultBudgetBytes } from '../replica/default-budget.js'

export interface MillpondNode {
  readonly name: string
  /**
   * Returns a cache that this node runs.
   * @param schema the kind of each field. It gives the calls their types, and using a field as
   *   another kind then throws a KindError at once. A cache has one schema per process, which also
   *   applies to later calls without one. Default: the first write to a field decides its kind
   * @throws TypeError if the name is not a string; ConfigError if this node does not run the cache,
   *   or the schema contradicts an earlier one
   */
  cache<const S extends Schema = Schema>(name: string, schema?: S): Cache<S>
  /** The nodes, caches, placement groups and consumers, as this node sees them now. */
  status(): NodeStatus
  /** The status of a node. @throws TypeError; rejects with TimeoutError, UnavailableError */
  statusOf(node: string, options?: StatusOptions): Promise<NodeStatus>
  /**
   * Resolves when this node and the other replicas have exchanged what each lacked, and it has
   * stored its share. Until then, other nodes answer in its place. In a rolling restart, wait for
   * it before you stop the next node. A node that had to fetch data does not become ready while its
   * disk is full.
   *
   * While you add or restore a cache by a rolling restart, it does not wait for that cache. Reads
   * of the cache are refused until the other nodes have restarted (see `waitsFor` in its status).
   * @param options by default there is no timeout
   * @throws TypeError; rejects with TimeoutError (which says what is missing), AbortedError or
   *   ClosedError
   */
  whenReady(options?: CallOptions): Promise<void>
  /**
   * Recovers the intact parts of damaged shards in `dataDir`, if no other node has them. Use it
   * after the event `shard-damaged`. Writes in the damaged parts are lost for good, so a record may
   * lack fields or have older values. Consumers of a salvaged shard are reset.
   *
   * Until it is done, stop writers that do more than puts and deletes, because their operations may
   * be lost. The call accepts the loss, waits until the node is ready, and can be repeated. See
   * docs/failures.md.
   * @returns each shard that had intact parts, once everything is durable
   * @throws TypeError; rejects with StoreError or ClosedError, when some shards may already be
   *   salvaged
   */
  salvage(none?: never): Promise<SalvagedShard[]>
  /**
   * Resolves when the node has closed: with undefined after `close`, or with a NameTakenError if it
   * closed itself.
   */
  readonly ended: Promise<NameTakenError | undefined>
  /** Why the node is not ready yet, as readable text. Undefined when it is ready. */
  readonly waitsFor: string | undefined
  /**
   * Shuts the node down. It waits for this program's writes for up to the default write timeout
   * (8 s), so call `flush` first if they may take longer. It then hands its placement groups over
   * to the remaining nodes for up to `timing.drainTimeoutMs` (8000), announces that it leaves,
   * makes everything durable and disconnects. If the handover does not finish in time, it still
   * resolves, after the event `drain-ended` (or a process warning without `onEvent`). A second call
   * waits for the first.
   * @throws TypeError at once; rejects with StoreError if something could not be made durable
   */
  close(none?: never): Promise<void>
}

/** Settings and store of each cache that a node runs, by name. */
export type NodeCaches = ReadonlyMap<
  string,
  OpenedStore & { readonly shape: CacheShape }
>

export interface LocalNodeConfig extends CheckedNodeConfig {
  /**
   * The caches that have a store on this node but are not configured, each with the id of that
   * store. Undefined if they cannot be determined.
   */
  readonly shelved: Array<[cache: string, store: string]> | undefined
}

export class LocalNode implements MillpondNode {
  readonly name: string
  readonly #config: LocalNodeConfig
  readonly #stores: NodeCaches
  readonly #context: NodeContext
  readonly #self: NodeSelf
  readonly #clock: HybridClock
  readonly #membership: Membership
  readonly #departures: Departures
  readonly #replicas = new Map<string, CacheReplica>()
  readonly #replicators = new Map<string, Replicator>()
  readonly #caches: Caches
  readonly #readiness: Readiness
  readonly #placeChanges: PlaceChanges
  readonly #server: NodeServer
  readonly #shutdown: Shutdown

  constructor (
    name: string,
    config: LocalNodeConfig,
    stores: NodeCaches,
    context: NodeContext
  ) {
    const { limits, ports } = context
    const { shelved } = config
    this.name = name
    this.#config = config
    this.#stores = stores
    this.#context = context
    const incarnation = drawIncarnation(ports)
    const self = this.#self = new NodeSelf(name, incarnation, config)
    const replicas = this.#replicas
    const replicators = this.#replicators
    const membership = this.#membership = new Membership(context, {
      get id () {
        return self.id
      },
      incarnation,
      onNameLost: other => this.#shutdown.giveWay(other),
      describe: () => ({
        weight: self.weight,
        ...self.zone !== undefined && { zone: self.zone },
        ...self.host !== undefined && { host: self.host },
        ...shelved === undefined ? {} : { shelved },
        caches: Object.fromEntries(
          [...replicas].map(([cache, { replicator, splits, stats }]) => [
            cache,
            { ...replicator.describe(), ...splits.told, stats }
          ])
        )
      })
    })
    this.#departures = new Departures(membership, it => replicas.has(it), ports.clock, limits)
    const clock = this.#clock = new HybridClock(ports.clock, limits, membership.time)
    const readiness = this.#readiness = new Readiness(ports, () => this.waitsFor)
    // the peer may not run a cache that this node waits for
    membership.onHeartbeat(() => readiness.look())
    const placeChanges = this.#placeChanges = new PlaceChanges(context, {
      self,
      membership,
      replicators,
      stores: [...stores.values()].map(({ store }) => store)
    })
    const requests = new RequestServer({
      replicatorOf: cache => replicatorOf(replicators, name, cache),
      status: maxCountAgeMs => this.#status(maxCountAgeMs),
      place: change => placeChanges.change(change),
      splitsOf: cache => (replicas.get(cache) as CacheReplica).splits,
      setReplicas: (cache, count) => replicas.get(cache)?.replicaChanges.change(count),
      deadLetterCachesOf: cache => (replicas.get(cache) as CacheReplica).deadLetterCaches,
      replaysOf: cache => (replicas.get(cache) as CacheReplica).replays,
      heatOf: cache => (replicas.get(cache) as CacheReplica).heat.sample(),
      writerOf: (cache, id) => replicas.get(cache)?.writers.nameOf(id),
      forgetNode: named => this.#departures.forget(named),
      ports: context.ports,
      limits
    })
    const caches = this.#caches = new Caches(context, membership, clock, self, {
      id: name,
      incarnation,
      replicators,
      answer: request => requests.answer(request, true)
    })
    const server = this.#server = new NodeServer(context, { self, clock, replicators, requests })
    this.#shutdown = new Shutdown(context, {
      self,
      membership,
      caches,
      replicas,
      serving: server,
      readiness
    })
  }

  /** The validated settings. */
  get config (): CheckedNodeConfig {
    return this.#config
  }

  get inside (): Inside {
    return {
      self: this.#self,
      departures: this.#departures,
      messenger: this.#context.messenger,
      membership: this.#membership,
      caches: this.#caches,
      replicas: this.#replicas
    }
  }

  /** @throws ConfigConflictError, StoreError. The caller must then call `abandon` */
  async join (): Promise<void> {
    const { messenger: { transport }, onEvent } = this.#context
    this.#placeChanges.load()
    // Replicas answer presence probes (strangers.ts). They are created first, so that a node which
    // is leaving now learns that this one is about to join.
    this.#makeReplicas()
    for (const replica of this.#replicas.values()) replica.readRows()
    await listenForPeers(this.#context, this.#membership)
    this.#assertCanJoin()
    for (const replica of this.#replicas.values()) await replica.load()
    this.#assertCanJoin() // others may have joined meanwhile
    // From here on, the cluster can no longer reject this node.
    for (const { writeSettings } of this.#stores.values()) writeSettings(this.name)
    this.#placeChanges.save()
    for (const replica of this.#replicas.values()) replica.hold()
    this.#server.start()
    transport.onConnection(connected => {
      onEvent({ type: 'connection', connected })
      if (!connected) return
      this.#membership.hello() // the next heartbeats show which messages were lost meanwhile
      this.#membership.heartbeatSoon()
    })
    for (const replicator of this.#replicators.values()) replicator.start()
    this.#membership.start()
    shareDeadLetterCaches(this.#membership, this.#replicas, this.#caches.requests)
    const anyCount = { maxCountAgeMs: Number.MAX_SAFE_INTEGER }
    void this.#departures.adopt(this.name, peer => this.#caches.statusOf(peer, anyCount))
    this.#readiness.look()
  }

  #assertCanJoin (): void {
    if (this.#context.messenger.denial !== undefined) throw this.#context.messenger.denial
    assertCanJoin(
      {
        name: this.name,
        cluster: this.#config.cluster,
        shapes: new Map([...this.#stores].map(([cache, { shape }]) => [cache, shape])),
        stores: new Map([...this.#stores].map(([cache, { identity }]) => [cache, identity.id]))
      },
      this.#membership
    )
  }

  #makeReplicas (): void {
    const shards = [...this.#stores.values()].reduce((sum, { shape }) => sum + shape.shards, 0)
    const shared = new MemoryBudget(this.#config.memoryBudgetBytes ?? defaultBudgetBytes(), shards)
    const rates = repairRateLimiterOf(this.#context, this.#config.repair)
    for (const [cache, { shape, store, identity, migrated }] of this.#stores) {
      // A migrated store is not a new cache, and has its own rule for which nodes it waits for.
      const defaultNodes = this.#config.nats === undefined || migrated !== undefined
        ? 1
        : shape.replicas
      const context = {
        ...this.#context,
        onEvent: (event: MillpondEvent) => {
          this.#context.onEvent(event)
          if (event.type === 'store-committed') this.#placeChanges.save()
          if (event.type === 'group-phase' || event.type === 'store-committed') {
            this.#readiness.look()
          }
        },
        cache,
        shape,
        topology: new Topology(shape),
        self: this.#self,
        store: identity,
        expectNodes: this.#config.expectNodes ?? defaultNodes,
        migrated,
        membership: this.#membership,
        rates,
        regions: regionsOf(this.#config, cache)
      }
      const indexes = this.#config.caches[cache]?.indexes
      const budget = identity.durable ? shared : undefined
      const replica = new CacheReplica(context, { store, clock: this.#clock, indexes, budget })
      this.#replicas.set(cache, replica)
      this.#replicators.set(cache, replica.replicator)
    }
  }

  cache<const S extends Schema = Schema> (name: string, schema?: S): Cache<S> {
    assertCacheName(name)
    if (!this.#replicators.has(name)) {
      throw new ConfigError(
        `this node does not run cache ${describe(name)} (it runs ` +
          `${[...this.#replicators.keys()].join(', ')}). Add it to the setting caches`
      )
    }
    return this.#caches.get(name, schema)
  }

  status (): NodeStatus {
    return finish(this.#status())
  }

  #status (maxCountAgeMs?: number): Steps<NodeStatus> {
    return nodeStatus(this.#context, {
      self: this.#self,
      membership: this.#membership,
      departures: this.#departures,
      replicas: this.#replicas,
      caches: this.#caches,
      shelved: this.#config.shelved?.map(([cache]) => cache) ?? []
    }, maxCountAgeMs)
  }

  get waitsFor (): string | undefined {
    if (this.#shutdown.hasBegun) return `${this.name} is closing`
    for (const { readiness: { waitsFor } } of this.#replicators.values()) {
      if (waitsFor !== undefined) return waitsFor
    }
    return undefined
  }

  whenReady (options: CallOptions = {}): Promise<void> {
    return this.#readiness.when(options)
  }

  salvage (none?: never): Promise<SalvagedShard[]> {
    assertNoOptions(none, 'salvage')
    const salvageAll = async (): Promise<SalvagedShard[]> => {
      await this.whenReady()
      for (const replica of this.#replicas.values()) await replica.check()
      await this.whenReady()
      const reports: SalvagedShard[][] = []
      for (const replica of this.#replicas.values()) reports.push(await replica.salvage())
      return reports.flat()
    }
    // Accept the damage meanwhile. Otherwise a node with damage that no replica can repair would
    // never become ready.
    return [...this.#replicators.values()].reduce(
      (work, replicator) => () => replicator.acceptingDamage(work),
      salvageAll
    )()
  }

  statusOf (node: string, options?: StatusOptions): Promise<NodeStatus> {
    return this.#caches.statusOf(node, options)
  }

  get ended (): Promise<NameTakenError | undefined> {
    return this.#shutdown.ended
  }

  close (none?: never): Promise<void> {
    assertNoOptions(none, 'close')
    return this.#shutdown.close()
  }

  /** Cleans up after a failed join. */
  abandon (): Promise<void> {
    return this.#shutdown.abandon()
  }
}
