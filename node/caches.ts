/**
 * The caches of one node or client, and its administrative calls. Each cache is created on first
 * use, and all share one view of the cluster.
 */
import { settledWithin } from '../engine/async/timers.js'
import { describe, assertKnown } from '../engine/checks/arguments.js'
import { runAllStepsInOrder } from '../engine/async/concurrency.js'
import { assertBooleans, assertFunctions, assertInteger } from '../engine/checks/options.js'
import { UnavailableError } from '../engine/errors.js'
import { allOf, assertSignal, checkCall, checkCallOptions,
  type CallOptions } from '../engine/async/call.js'
import type { HybridClock } from '../engine/base/hlc.js'
import { timeSlicerOf } from '../engine/time-slices.js'
import type { Membership } from '../replication/membership/membership.js'
import type { Replicator } from '../replication/replicator.js'
import { defaultWriteTimeoutMs } from '../replication/deltas/write-concern.js'
import { Router, Distances } from '../replication/membership/router.js'
import { WriteForwarder } from '../replication/writes/write-forwarder.js'
import { LiveConsumers, KeepAlive, type ConsumerContext } from '../pubsub/context.js'
import { assertNodeName, RequestClient } from '../pubsub/client/request-client.js'
import { changeCatalog, type CatalogOptions } from '../pubsub/admin/catalog-changes.js'
import type { CatalogChange, PlaceChange, RequestBody } from '../pubsub/protocol/requests.js'
import type { NodePlace, NodeStatus } from '../pubsub/protocol/status.js'
import { Cache } from './cache/cache.js'
import { FieldKinds, type Schema } from './cache/schema.js'
import { checkCacheConfig, checkPlaceChange } from './config.js'
import { drawIncarnation, type NodeContext } from './context.js'
import { WriteFailures } from './cache/pending-writes.js'
import { TracedDispatcher } from './cache/write-dispatcher.js'
import type { Pace } from '../engine/timing.js'
import { changeShards, type ShardChange, purge,
  type PurgeOptions } from '../pubsub/admin/cache-operations.js'
import { RequestSlots } from '../pubsub/pacing.js'
import type { Locality } from '../replication/membership/placement.js'
import { CacheWatch } from '../pubsub/hints.js'

export interface StatusOptions extends CallOptions {
  /**
   * Allows counts of records and entries that are up to this many milliseconds old. The rest of the
   * status is always current. Counting goes through all records and blocks the node's event loop,
   * so set this if you poll often. A whole number from 0. Default: 0, which counts now.
   */
  readonly maxCountAgeMs?: number
}

/** The local node, if the caches belong to one. */
export interface CachesNode {
  readonly id: string
  readonly incarnation: number
  readonly replicators: ReadonlyMap<string, Replicator>
  readonly answer: (request: unknown) => unknown
}

/** A store that `forget` gave up, so that the cluster no longer waits for it. */
export interface ForgottenStore {
  readonly cache: string
  readonly id: string
  /** The node that had it. */
  readonly node: string
}

/** @throws TypeError if the name is not a string */
export function assertCacheName (name: unknown): asserts name is string {
  if (typeof name === 'string') return
  throw new TypeError(`cache takes the name of a cache, got ${describe(name)}`)
}

interface OpenCache {
  readonly cache: Cache
  readonly forwarder: WriteForwarder
  readonly kinds: FieldKinds
  /** The generation that its name had in the catalog when it was opened. */
  readonly generation: number
}

/** Makes caches on demand, each once, and closes them together. */
export class Caches {
  readonly requests: RequestClient
  /** The consumers that run on this node or client right now. */
  readonly consumers = new LiveConsumers()
  readonly #context: NodeContext
  readonly #membership: Membership
  readonly #clock: HybridClock
  readonly #self: CachesNode | undefined
  readonly #distances: Distances
  readonly #caches = new Map<string, OpenCache>()

  /** The id of this process in the caches that it opens, which is part of each operation's id. */
  #writer: number
  #operations = 0
  readonly #failures: WriteFailures
  #closed = false

  /** @param self absent on a client */
  constructor (
    context: NodeContext,
    membership: Membership,
    clock: HybridClock,
    place: Locality,
    self?: CachesNode
  ) {
    this.#context = context
    this.#failures = new WriteFailures(timeSlicerOf(context.ports), context.onEvent)
    this.#membership = membership
    this.#clock = clock
    this.#self = self
    this.#distances = new Distances(place, membership, context.ports.clock)
    this.#writer = self?.incarnation ?? drawIncarnation(context.ports)
    const { messenger, subjects, ports, timing, limits } = context
    this.requests = new RequestClient({
      messenger,
      subjects,
      ports,
      timeoutMs: timing.requestTimeoutMs,
      limits,
      generationOf: cache => membership.catalog.generationOf(cache),
      ...self === undefined ? {} : { self }
    })
    // A node's own caches are released by the node, when it starts or stops one.
    if (self === undefined) membership.catalog.onChange(() => this.#releaseDropped())
  }

  #releaseDropped (): void {
    const { catalog, members } = this.#membership
    for (const [name, { generation }] of this.#caches) {
      const isConfigured = members.values()
        .some(({ caches: { [name]: it } }) => it !== undefined && it.generation === undefined)
      if (catalog.isDropped(name, generation) && !isConfigured) this.release(name)
    }
  }

  /** Closes a cache, so that the next `get` makes a new one. Its unanswered writes fail. */
  release (name: string): void {
    const open = this.#caches.get(name)
    if (open === undefined) return
    this.#caches.delete(name)
    void open.cache.close()
    open.forwarder.close()
    // The next one numbers its batches from 1 again. Nodes would take them for repeats.
    this.#writer = drawIncarnation(this.#context.ports)
  }

  /** @throws TypeError at once; rejects with ClosedError, TimeoutError, UnavailableError */
  statusOf (node: string, options: StatusOptions = {}): Promise<NodeStatus> {
    assertNodeName(node)
    checkStatusOptions(options)
    return timeSlicerOf(this.#context.ports).atEnd(this.#statusOf(node, options))
  }

  async #statusOf (node: string, options: StatusOptions): Promise<NodeStatus> {
    const { maxCountAgeMs } = options
    const request = maxCountAgeMs === undefined ? {} : { maxCountAgeMs }
    return await this.requests.ask(node, 'status', request, this.requests.begin(options))
  }

  /** See MillpondClient.place. */
  place (node: string, change: PlaceChange, options: CallOptions = {}): Promise<NodePlace> {
    assertNodeName(node)
    checkCallOptions(options, 'place')
    const asked = { change: checkPlaceChange(change, this.#context.limits) }
    const { requests } = this
    const ask = async () => await requests.ask(node, 'place', asked, requests.begin(options))
    return timeSlicerOf(this.#context.ports).atEnd(ask())
  }

  /** See MillpondClient.setReplicas. */
  setReplicas (cache: string, replicas: number, options: CallOptions = {}): Promise<void> {
    assertCacheName(cache)
    checkCallOptions(options, 'setReplicas')
    const { limits: { maxReplicas }, ports } = this.#context
    if (!Number.isInteger(replicas) || replicas < 1 || replicas > maxReplicas) {
      throw new TypeError(
        `setReplicas takes a whole number from 1 to ${maxReplicas}, got ${describe(replicas)}`
      )
    }
    return timeSlicerOf(ports).atEnd(this.#setReplicas({ cache, replicas }, options))
  }

  /** See MillpondClient.createCache, and the three methods after it. */
  changeCatalog (call: string, change: CatalogChange, options: CatalogOptions = {}): Promise<void> {
    const { cache, type } = change
    const { limits, ports } = this.#context
    assertCacheName(cache)
    assertKnown(options, new Set(['onWait', 'signal']), call)
    assertFunctions({ onWait: options.onWait })
    if (options.signal !== undefined) assertSignal(options.signal)
    const indexes = type === 'index' && { [change.field]: change.kind ?? 'equality' }
    const given = type === 'create' ? change.config : { ...indexes && { indexes } }
    const checked = checkCacheConfig(cache, given, limits)
    // Messages cannot contain undefined.
    const config = Object.fromEntries(Object.entries(checked).filter(([, it]) => it !== undefined))
    const changing = async (): Promise<void> => {
      const nodes = this.#running(cache, type !== 'index').map(({ id }) => id)
      const context = { requests: this.requests, membership: this.#membership, ...ports }
      const asked = type === 'create' ? { ...change, config } : change
      await changeCatalog(context, nodes, asked, options)
    }
    return timeSlicerOf(ports).atEnd(changing())
  }

  /** See MillpondClient.purge. */
  purge (cache: string, options: PurgeOptions = {}): Promise<void> {
    assertCacheName(cache)
    assertKnown(options, new Set(['force', 'onProgress', 'signal']), 'purge')
    const { force = false, onProgress = () => {}, signal } = options
    assertBooleans({ force })
    assertFunctions({ onProgress })
    if (signal !== undefined) assertSignal(signal)
    const [{ requests }, { ports }] = [this, this.#context]
    const nodes = () => this.#running(cache).map(({ id }) => id)
    return timeSlicerOf(ports).atEnd(purge({ requests, ports, nodes }, cache, options))
  }

  /** See MillpondClient.split and MillpondClient.merge. */
  changeShards (
    how: 'split' | 'merge',
    cache: string,
    shards: number,
    options: CallOptions = {}
  ): Promise<void> {
    assertCacheName(cache)
    checkCallOptions(options, how)
    if (!Number.isSafeInteger(shards) || shards < 1) {
      throw new TypeError(`${how} takes the new number of shards, got ${describe(shards)}`)
    }
    const changing = this.#changeShards({ how, asked: { cache, shards } }, options)
    return timeSlicerOf(this.#context.ports).atEnd(changing)
  }

  async #changeShards (change: Omit<ShardChange, 'nodes'>, options: CallOptions): Promise<void> {
    const [nodes, { timers }] = [this.#running(change.asked.cache), this.#context.ports]
    await changeShards(this.requests, timers, { ...change, nodes }, this.requests.begin(options))
  }

  async #setReplicas (asked: RequestBody<'replicas'>, options: CallOptions): Promise<void> {
    const [{ id }] = this.#running(asked.cache)
    await this.requests.ask(id, 'replicas', asked, this.requests.begin(options))
  }

  /**
   * The nodes that run a cache, the best one to ask first.
   * @param orAny whether to include the other nodes
   * @throws UnavailableError for none
   */
  #running (cache: string, orAny = false) {
    this.requests.assertOpen()
    const running = [...this.#membership.members.values()]
      .filter(({ caches }) => orAny || cache in caches)
    // The node with the latest heartbeat is the least likely to be dead. A leaving node is skipped,
    // because it would not pass the change on.
    const [first, ...others] = running.filter(({ weight }) => weight > 0)
      .sort((a, b) => b.lastHeardMs - a.lastHeardMs)
    if (first === undefined) throw this.#route(cache, undefined).unheard()
    return [first, ...others] as const
  }

  /** @throws TypeError at once; rejects with ClosedError, TimeoutError, UnavailableError */
  forget (store: string, options: CallOptions = {}): Promise<ForgottenStore[]> {
    if (typeof store !== 'string' || store === '') {
      throw new TypeError(
        `forget takes the id of a store or the name of its node, got ${describe(store)}`
      )
    }
    checkCallOptions(options, 'forget')
    return timeSlicerOf(this.#context.ports).atEnd(this.#forget(store, options))
  }

  async #forget (store: string, options: CallOptions): Promise<ForgottenStore[]> {
    this.requests.assertOpen()
    const call = this.requests.begin(options)
    const asked = [...this.#membership.members.values()].flatMap(({ id, caches }) =>
      Object.keys(caches).map(async cache =>
        (await this.requests.ask(id, 'forget', { cache, store }, call))
          .map(given => ({ ...given, cache: given.cache ?? cache }))
      )
    )
    if (asked.length === 0) {
      throw new UnavailableError('forget: no node that runs a cache is reachable')
    }
    const given = await allOf(asked, 'other nodes have already given up the store')
    return [...new Map(given.flat().map(each => [`${each.cache} ${each.id}`, each])).values()]
  }

  /**
   * A cache that is first requested after `close` is created closed.
   * @throws ConfigError if the schema is invalid, or contradicts an earlier declaration
   */
  get<S extends Schema> (name: string, schema?: S): Cache<S> {
    const { cache, kinds } = this.#caches.get(name) ?? this.#make(name)
    if (schema !== undefined) kinds.declare(schema)
    return cache as unknown as Cache<S> // a schema adds types to the cache, and nothing else
  }

  #make (name: string): { readonly cache: Cache, readonly kinds: FieldKinds } {
    const { limits, tracing } = this.#context
    const local = this.#self?.replicators.get(name)
    const router = this.#route(name, local)
    const generation = this.#membership.catalog.generationOf(name)
    const requests = this.requests.forGeneration(generation)
    const forwarder = new WriteForwarder(
      { ...this.#context, cache: name, generation },
      router,
      this.#clock,
      this.#writer
    )
    const kinds = new FieldKinds(name, limits)
    const cache = new Cache({
      kinds,
      clock: this.#clock,
      forwarder,
      defaultTimeoutMs: () => defaultWriteTimeoutMs(this.#membership.pace),
      dispatcherOf: tracing && (options => new TracedDispatcher(options, tracing)),
      writer: this.#writer,
      nextOperation: () => ++this.#operations,
      readers: {
        ...this.#readers(router, requests),
        replicaToRead: key => forwarder.replicaToRead(key)
      },
      meter: this.#context.metering?.of(name).put,
      onWriteFailed: this.#failures.add,
      ...local === undefined ? {} : { local }
    })
    if (this.#closed) void cache.close()
    const made = { cache, forwarder, kinds, generation }
    this.#caches.set(name, made)
    return made
  }

  #readers (router: Router, requests: RequestClient): ConsumerContext {
    const { messenger, subjects, ports, limits, onEvent } = this.#context
    const { consumers } = this
    const pace = (): Pace => this.#membership.pace
    const slots = new RequestSlots({ ports, limits, consumers, requests })
    const shared = { router, requests, ports, limits, pace, onEvent, consumers, slots }
    const watch = new CacheWatch({ ...shared, messenger, subjects })
    const [meters, { tracing }] = [this.#context.metering?.of(router.cache), this.#context]
    const withNewClient = this.#context.withNewClient?.bind(undefined, router.cache)
    return { ...shared, watch, keepAlive: new KeepAlive(shared), meters, tracing, withNewClient }
  }

  #route (name: string, local: Replicator | undefined): Router {
    const { transport } = this.#context.messenger
    const distances = this.#distances
    const common = { membership: this.#membership, cache: name, transport, distances }
    const self = this.#self
    if (local === undefined || self === undefined) return new Router(common)
    return new Router({
      ...common,
      shape: local.shape,
      self: {
        id: self.id,
        incarnation: self.incarnation,
        ...local.maintenance.idleGroups.wish,
        phase: group => local.held.phase(group),
        root: group => local.shards.loggedRoot(group)
      }
    })
  }

  /** The number of forwarded writes that have no answer yet, over all caches. */
  get writesInFlight (): number {
    let count = 0
    for (const { forwarder } of this.#caches.values()) count += forwarder.pendingCalls
    return count
  }

  /**
   * Rejects new calls, and resolves when the writes in flight have finished. Pending reads then
   * fail.
   * @param waitMs how long to wait for writes. Default: until their own timeouts
   */
  async close (waitMs = Infinity): Promise<void> {
    const { timers } = this.#context.ports
    this.#closed = true
    this.#failures.close()
    const all = [...this.#caches.values()]
    const ended = Promise.all(all.map(({ cache }) => cache.close()))
      .then(() => Promise.all(all.map(({ forwarder }) => forwarder.idle())))
    await runAllStepsInOrder([
      async () => {
        if (waitMs === Infinity) await ended
        else await settledWithin(ended, timers, waitMs)
      },
      ...all.map(({ forwarder }) => () => forwarder.close()),
      () => this.requests.close()
    ])
  }
}

const STATUS_OPTIONS = new Set(['timeoutMs', 'signal', 'maxCountAgeMs'])

function checkStatusOptions (options: StatusOptions): void {
  assertKnown(options, STATUS_OPTIONS, 'statusOf')
  checkCall(options)
  const { maxCountAgeMs = 0 } = options
  assertInteger('maxCountAgeMs', maxCountAgeMs, 0, Infinity, TypeError)
}
