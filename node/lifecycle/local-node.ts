/**
 * The public API of a node, the assembly of its parts, and its lifecycle.
 *
 *   join    listen for peers and detect conflicts -> load -> serve -> first heartbeat
 *   close   finish local calls -> hand over -> publish -> goodbye -> make durable -> disconnect
 */
import { abortedBy, assertNoOptions, checkCallOptions, onAbort,
  type CallOptions } from '../../engine/async/call.js'
import { runAllStepsConcurrently, runAllStepsInOrder } from '../../engine/async/concurrency.js'
import { pause } from '../../engine/async/timers.js'
import { HybridClock } from '../../engine/base/hlc.js'
import { describe } from '../../engine/checks/arguments.js'
import { ClosedError, ConfigConflictError, ConfigError, NameTakenError,
  TimeoutError } from '../../engine/errors.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { finish, timeSlicerOf, type SlicerPorts, type Steps,
  type TimeSlicer } from '../../engine/time-slices.js'
import { fullHeartbeatEveryMs, helloLingerMs, joinWaitMs } from '../../engine/timing.js'
import type { RequestClient } from '../../pubsub/client/request-client.js'
import type { NodeStatus } from '../../pubsub/protocol/status.js'
import type { DeadLetterCache } from '../../pubsub/server/dead-letters.js'
import { RequestServer } from '../../pubsub/server/request-server.js'
import type { ClusterContext } from '../../replication/contexts.js'
import { defaultWriteTimeoutMs } from '../../replication/deltas/write-concern.js'
import { conflictBetween, isCompatibleConfig,
  type CacheShape } from '../../replication/membership/cache-config.js'
import type { Member } from '../../replication/membership/heartbeat.js'
import { Membership } from '../../replication/membership/membership.js'
import { natsAccessOf } from '../../replication/nats/nats-transport.js'
import type { SalvagedShard } from '../../replication/repair/salvage.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ApiHost, ApiService } from '../api/nats-service.js'
import type { Cache } from '../cache/cache.js'
import type { Schema } from '../cache/schema.js'
import { assertCacheName, Caches, type StatusOptions } from '../caches.js'
import type { CheckedNodeConfig } from '../config.js'
import { drawIncarnation, undoAll, type NodeContext } from '../context.js'
import type { CacheReplica } from '../replica/cache-replica.js'
import type { NodeStores } from '../replica/node-stores.js'
import type { Inside } from '../wiring.js'
import { CatalogRequests } from './catalog-requests.js'
import { NodeServer, replicatorOf } from './node-server.js'
import { Departures, NodeSelf, nodeStatus, PlaceChanges } from './node-state.js'
import { RunningCaches } from './running-caches.js'

/*
 * Sends the other nodes of a cache the names of the caches in which its consumer groups keep dead
 * letters (SPEC W8). A member reports that name only to its coordinator, which may be gone by the
 * time the name is needed.
 */

interface Peer {
  readonly incarnation: number
  /** By cache, the list that was last sent to this peer. */
  readonly sent: Map<string, readonly DeadLetterCache[]>
  isBusy: boolean
}

function shareDeadLetterCaches (
  membership: Membership,
  replicas: ReadonlyMap<string, CacheReplica>,
  requests: RequestClient
): void {
  const peers = new Map<string, Peer>()

  async function share ({ id, caches }: Member, { sent }: Peer): Promise<void> {
    for (const [cache, { deadLetterCaches: { all } }] of replicas) {
      if (!Object.hasOwn(caches, cache) || sent.get(cache) === all) continue
      for (const named of new Set(all).difference(new Set(sent.get(cache)))) {
        await requests.ask(id, 'addDeadLetters', { cache, ...named })
      }
      sent.set(cache, all)
    }
  }

  membership.onLeft(({ id }) => void peers.delete(id))
  membership.onHeartbeat(member => {
    const { id, incarnation } = member
    if (peers.get(id)?.incarnation !== incarnation) {
      peers.set(id, { incarnation, sent: new Map(), isBusy: false })
    }
    const peer = peers.get(id) as Peer
    if (peer.isBusy) return
    peer.isBusy = true
    // After a failure, the next heartbeat tries again.
    void share(member, peer).catch(() => {}).finally(() => peer.isBusy = false)
  })
}

/*
 * Joining. A node listens before it sends its first heartbeat, so that settings which contradict
 * the cluster are found before the node has any effect.
 */

/**
 * Requests heartbeats, and waits for as long as the heartbeats of the other nodes may be apart. A
 * node that missed the request may send only a partial heartbeat. Its full heartbeat is then
 * awaited too.
 * @throws ConfigConflictError if a node uses another message format
 */
export async function listenForPeers (
  context: ClusterContext,
  membership: Membership
): Promise<void> {
  const { timing, ports: { clock, timers } } = context
  membership.hello()
  const startedMs = clock.monotonicMs()
  let leftMs = timing.joinWaitMs
  do {
    await pause(timers, leftMs)
    leftMs = startedMs + joinWaitMs(timing, membership.pace) - clock.monotonicMs()
  } while (leftMs > 0)
  await membership.readAll(timing.requestTimeoutMs) // this process may have been busy meanwhile
  const untilMs = clock.monotonicMs() + fullHeartbeatEveryMs(membership.pace)
  while (membership.hasUndecoded && clock.monotonicMs() < untilMs) {
    await pause(timers, helloLingerMs(membership.pace))
  }
  assertSameRelease(context)
}

/**
 * Waits for the heartbeats of the running nodes, without joining them.
 * @throws ConfigConflictError if a node uses another message format
 */
export async function listenForOtherRelease (context: ClusterContext): Promise<void> {
  const { messenger, subjects, timing, ports } = context
  const heartbeats = messenger.on(subjects.heartbeats, 'heartbeat', () => {})
  await pause(ports.timers, timing.joinWaitMs)
  heartbeats.close()
  assertSameRelease(context)
}

function assertSameRelease ({ messenger }: ClusterContext): void {
  const otherRelease = messenger.otherRelease()
  if (otherRelease !== undefined) throw new ConfigConflictError(otherRelease)
}

/** A node that is about to join, and the settings of its caches. */
export interface JoiningNode {
  readonly name: string
  readonly cluster: string
  readonly shapes: ReadonlyMap<string, CacheShape>
  /** By cache, the id of its store. */
  readonly stores: ReadonlyMap<string, string>
}

/**
 * @throws ConfigConflictError if the name is taken, or a member runs one of the caches with other
 *   settings or with the same store id. A copied store would be mistaken for its original
 */
function assertCanJoin (
  { name, cluster, shapes, stores }: JoiningNode,
  { takenBy, members }: Membership
): void {
  if (takenBy !== undefined) {
    throw new ConfigConflictError(
      `node name ${name} is already used by another process of cluster ${cluster}. Choose ` +
        'another name, or stop that process'
    )
  }
  for (const { id, caches } of members.values()) {
    for (const [cache, store] of stores) {
      if (id === name || caches[cache]?.store.id !== store) continue
      throw new ConfigConflictError(
        `cache ${cache}: the data directories of ${name} and ${id} are copies of each other, ` +
          `and ${id} is running. If ${name} has the newer copy, stop ${id}. Otherwise give ` +
          `${name} an empty directory, and it fetches the data from the others. (If ${name} is ` +
          `${id} under a new name, wait until ${id} has left the status of the other nodes.)`
      )
    }
    for (const [cache, mine] of shapes) {
      const theirs = caches[cache]
      if (theirs !== undefined && !isCompatibleConfig(mine, theirs)) {
        throw new ConfigConflictError(
          `cache ${cache} has different settings on node ${id}: ` +
            `${conflictBetween(mine, theirs)}. Use the cluster's settings, or another cache ` +
            'name'
        )
      }
    }
  }
}

/*
 * Shutdown. A node closes because its program asks it to, or because another process has taken its
 * name. It accepts the writes of other processes until the handover rejects them
 * (replication/rebalance/drain.ts).
 */

export interface ShutdownParts {
  readonly self: NodeSelf
  readonly membership: Membership
  readonly caches: Caches
  readonly running: RunningCaches
  readonly serving: NodeServer
  readonly readiness: Readiness
  /** Stops taking requests for the public API. */
  readonly stopApi: () => void
}

class Shutdown {
  /** See MillpondNode.ended. */
  readonly ended: Promise<NameTakenError | undefined>
  readonly #context: NodeContext
  readonly #parts: ShutdownParts
  #end: (why: NameTakenError | undefined) => void = () => {}
  /**
   * Set if the node closes because it lost its name. Creates the error, with any failure of the
   * close as its cause.
   */
  #nameTaken: ((cause?: unknown) => NameTakenError) | undefined
  #closing: Promise<void> | undefined
  /** Whether a drain has finished with all data handed over. */
  #handedOver = false

  constructor (context: NodeContext, parts: ShutdownParts) {
    this.#context = context
    this.#parts = parts
    this.ended = new Promise(resolve => {
      this.#end = resolve
    })
  }

  get hasBegun (): boolean {
    return this.#closing !== undefined
  }

  /** See MillpondNode.close. */
  close (): Promise<void> {
    this.#parts.readiness.close()
    if (!this.hasBegun) this.#parts.stopApi()
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close (): Promise<void> {
    const { messenger } = this.#context
    const { caches, membership, running } = this.#parts
    const replicas = [...running.replicas.values()]
    const changesEnded = running.close()
    const steps = runAllStepsInOrder([
      // The wait is bounded, because others wait for the data of this node.
      () => caches.close(defaultWriteTimeoutMs(membership.pace)),
      () => this.#drain(),
      ...replicas.map(replica => () => replica.stop()),
      () => membership.close(),
      () => runAllStepsConcurrently(replicas.map(replica => () => replica.close())),
      () => changesEnded,
      () => messenger.close(),
      () => messenger.transport.close()
    ])
    await steps.then(() => this.#end(this.#nameTaken?.()), (error: unknown) => {
      this.#end(this.#nameTaken?.(error))
      throw error
    })
  }

  /**
   * Another process has taken the name (SPEC R17). Writes that this node accepted may exist nowhere
   * else. So it continues under another id, only to hand over its data, and then closes.
   * @param incarnation that of the other process
   */
  giveWay (incarnation: number): void {
    const { self, membership, running: { replicas }, serving } = this.#parts
    const { name } = self
    if (this.#nameTaken !== undefined || this.hasBegun) return
    this.#nameTaken = cause =>
      new NameTakenError(
        `a newer process took the name ${name}, so this one closed${this.#describeHandover()}. ` +
          'Run only one of the two, or give one another name',
        cause
      )
    this.#context.onEvent({ type: 'name-lost', node: name, incarnation })
    self.giveUpName(this.#context.limits)
    serving.servePeersOnly()
    self.markLeaving()
    for (const { replicator } of replicas.values()) replicator.onNameLost()
    membership.renamed()
    void this.close().catch(() => {}) // reported by `ended` and by a later call of `close`
  }

  /** Says how much of the data was handed over, as the end of a sentence. */
  #describeHandover (): string {
    if (this.#handedOver) return ' after it had handed over its data'
    return '. Data that it could not hand over is only in its data directory, or is lost if it ' +
      'has none'
  }

  /** Lets the others take over what this node holds (SPEC R23). */
  async #drain (): Promise<void> {
    const { timing: { drainTimeoutMs }, onEvent } = this.#context
    const { self, membership, running: { replicas } } = this.#parts
    if (drainTimeoutMs === 0) return
    self.markLeaving()
    membership.heartbeatSoon()
    let handedOver = true
    await runAllStepsConcurrently(
      [...replicas].map(([cache, { replicator }]) => async () => {
        const groups = await replicator.drain(drainTimeoutMs, this.#nameTaken !== undefined)
        if (groups.length === 0 || !replicas.has(cache)) return // it may have been dropped
        handedOver = false
        onEvent({ type: 'drain-ended', cache, groups })
      })
    )
    this.#handedOver = handedOver
    membership.heartbeatNow()
  }

  /**
   * Cleans up after a failed join. The node sends and writes nothing, and frees all that it can.
   */
  async abandon (): Promise<void> {
    const { membership, running } = this.#parts
    await undoAll([
      () => membership.close(),
      () => running.close(),
      ...[...running.replicas.values()].map(replica => () => replica.abandon()),
      () => this.#context.messenger.close()
    ], this.#context.ports.timers)
  }
}

/*
 * Readiness waits until a node has all the data that it should hold. A supervisor that stopped the
 * next node before then could take down the last good copies (SPEC R24).
 */

interface ReadyWaiter {
  readonly resolve: () => void
  readonly reject: (error: Error) => void
}

export class Readiness {
  readonly #timers: Timers
  readonly #turns: TimeSlicer
  readonly #waitsFor: () => string | undefined
  readonly #waiting = new Set<ReadyWaiter>()
  #timer: Timer | undefined
  #closed = false

  /** @param waitsFor what the node waits for, in words; undefined when it is ready */
  constructor (ports: SlicerPorts, waitsFor: () => string | undefined) {
    this.#timers = ports.timers
    this.#turns = timeSlicerOf(ports)
    this.#waitsFor = waitsFor
  }

  /**
   * Call it whenever readiness may have changed. Waiters are resolved only if the node is still
   * ready in the next turn of the event loop: when a member leaves, one cache may look complete
   * while the next is about to get more placement groups.
   */
  check (): void {
    if (this.#waiting.size === 0 || this.#waitsFor() !== undefined) return
    this.#timer ??= this.#timers.after(0, () => {
      this.#timer = undefined
      if (this.#waitsFor() !== undefined) return
      for (const { resolve } of [...this.#waiting]) resolve()
    })
  }

  /**
   * Resolves in the same turn of the event loop in which the node was found ready. It yields before
   * the check and not after it, because a replica may have reappeared a turn later.
   * @throws TypeError; rejects with TimeoutError, AbortedError, ClosedError
   */
  when (options: CallOptions): Promise<void> {
    checkCallOptions(options, 'whenReady')
    return this.#when(options).catch(async (error: unknown) => {
      await this.#turns.giveWay(0)
      throw error
    })
  }

  async #when ({ timeoutMs, signal }: CallOptions): Promise<void> {
    await Promise.resolve() // an event listener may call this in the middle of a state change
    if (this.#closed) throw new ClosedError('node')
    if (signal?.aborted === true) throw abortedBy(signal, 'no')
    if (this.#waitsFor() === undefined && !this.#turns.isOver()) return
    let end = (): void => {}
    try {
      await new Promise<void>((resolve, reject) => {
        const waiting = { resolve, reject }
        this.#waiting.add(waiting)
        this.check()
        const timer = timeoutMs === undefined ? undefined : this.#timers.after(
          timeoutMs,
          () => {
            const waitsFor = this.#waitsFor()
            if (waitsFor === undefined) resolve()
            else {
              reject(
                new TimeoutError(`waiting for the node to be ready (${waitsFor})`, timeoutMs, {
                  changed: 'no'
                })
              )
            }
          }
        )
        const stop = signal === undefined
          ? undefined
          : onAbort(signal, () => reject(abortedBy(signal, 'no')))
        end = () => {
          this.#waiting.delete(waiting)
          timer?.cancel()
          stop?.()
        }
      })
    } finally {
      end()
    }
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
    for (const { reject } of [...this.#waiting]) reject(new ClosedError('node'))
  }
}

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

export class LocalNode implements MillpondNode {
  readonly name: string
  readonly #config: CheckedNodeConfig
  readonly #stores: NodeStores
  readonly #context: NodeContext
  readonly #self: NodeSelf
  readonly #membership: Membership
  readonly #departures: Departures
  readonly #running: RunningCaches
  readonly #caches: Caches
  readonly #readiness: Readiness
  readonly #placeChanges: PlaceChanges
  readonly #server: NodeServer
  readonly #shutdown: Shutdown
  #api: ApiService | undefined

  constructor (name: string, config: CheckedNodeConfig, stores: NodeStores, context: NodeContext) {
    const { limits, ports } = context
    this.name = name
    this.#config = config
    this.#stores = stores
    this.#context = context
    const incarnation = drawIncarnation(ports)
    const self = this.#self = new NodeSelf(name, incarnation, config)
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
        ...stores.shelved === undefined ? {} : { shelved: stores.shelved },
        caches: running.describe()
      })
    })
    this.#departures = new Departures(membership, it => replicas.has(it), ports.clock, limits)
    const clock = new HybridClock(ports.clock, limits, membership.time)
    const readiness = this.#readiness = new Readiness(ports, () => this.waitsFor)
    const running: RunningCaches = this.#running = new RunningCaches(context, {
      config,
      stores,
      self,
      membership,
      clock,
      onCommit: () => placeChanges.save(),
      onProgress: () => readiness.check(),
      onChange: cache => this.#onCacheChange(cache)
    })
    const { replicas, replicators } = running
    // the peer may not run a cache that this node waits for
    membership.onHeartbeat(() => readiness.check())
    const placeChanges = this.#placeChanges = new PlaceChanges(context, {
      self,
      membership,
      replicators,
      // A cache from the catalog may be dropped, and its store with it.
      stores: Object.keys(config.caches).map(cache => stores.get(cache).store)
    })
    const catalog = new CatalogRequests({ config, limits, self, membership, running, stores })
    const reads = new RequestServer({
      replicatorOf: cache => replicatorOf(replicators, name, cache),
      status: maxCountAgeMs => this.#status(maxCountAgeMs),
      place: change => placeChanges.change(change),
      catalog: request => catalog.answer(request),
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
    const assertGeneration = (request: unknown): void => running.assertGeneration(request)
    const answer: RequestServer['answer'] = (request, isLocal) => {
      assertGeneration(request)
      return reads.answer(request, isLocal)
    }
    const caches = this.#caches = new Caches(context, membership, clock, self, {
      id: name,
      incarnation,
      replicators,
      answer: request => answer(request, true)
    })
    const server = this.#server = new NodeServer(context, {
      self,
      clock,
      replicators,
      requests: { answer },
      assertGeneration
    })
    this.#shutdown = new Shutdown(context, {
      self,
      membership,
      caches,
      running,
      serving: server,
      readiness,
      stopApi: () => this.#api?.stop()
    })
  }

  get #replicas (): ReadonlyMap<string, CacheReplica> {
    return this.#running.replicas
  }

  get #replicators (): ReadonlyMap<string, Replicator> {
    return this.#running.replicators
  }

  #onCacheChange (name: string): void {
    const replica = this.#replicas.get(name)
    if (replica === undefined) this.#api?.remove(name)
    this.#caches.release(name)
    if (replica !== undefined) {
      this.#api?.add({ cache: this.#caches.get(name), hints: replica.hints })
    }
    this.#readiness.check()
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
    // Replicas answer presence probes (replication/membership/presence-probe.ts). They are created
    // first, so that a node which is leaving now learns that this one is about to join.
    this.#running.prepare()
    // The modules of the public API are loaded while the node waits anyway.
    const servesApi = this.#config.api && this.#config.nats !== undefined
    const loading = servesApi ? import('../api/nats-service.js') : undefined
    loading?.catch(() => {}) // the error surfaces below
    await listenForPeers(this.#context, this.#membership)
    const api = loading && await loading
    this.#assertCanJoin()
    await this.#running.load()
    this.#assertCanJoin() // others may have joined meanwhile
    // From here on, the cluster can no longer reject this node.
    for (const cache of this.#replicas.keys()) this.#stores.get(cache).writeSettings(this.name)
    this.#placeChanges.save()
    this.#running.resume()
    this.#server.start()
    transport.onConnection(connected => {
      onEvent({ type: 'connection', connected })
      if (!connected) return
      this.#membership.hello() // the next heartbeats show which messages were lost meanwhile
      this.#membership.heartbeatSoon()
    })
    this.#running.start()
    this.#membership.start()
    shareDeadLetterCaches(this.#membership, this.#replicas, this.#caches.requests)
    const anyCount = { maxCountAgeMs: Number.MAX_SAFE_INTEGER }
    void this.#departures.adopt(this.name, peer => this.#caches.statusOf(peer, anyCount))
    this.#readiness.check()
    const nats = natsAccessOf(transport)
    if (nats !== undefined) this.#api = api?.serveApi(nats, this.#apiHost())
  }

  #apiHost (): ApiHost {
    const caches = [...this.#replicas].map(([name, { hints }]) => ({
      cache: this.#caches.get(name),
      hints
    }))
    return { ...this.#context, cluster: this.#config.cluster, node: this.name, caches }
  }

  #assertCanJoin (): void {
    if (this.#context.messenger.denial !== undefined) throw this.#context.messenger.denial
    for (const cache of Object.keys(this.#config.caches)) {
      // Its store has no generation, so it may hold the records of the dropped cache.
      if ((this.#membership.catalog.created(cache)?.generation ?? 0) === 0) continue
      throw new ConfigConflictError(
        `cache ${cache} was dropped and created again on the running cluster. Remove it from the ` +
          'settings of this node, which then runs it like the others'
      )
    }
    const running = [...this.#stores.open].filter(([cache]) => this.#replicas.has(cache))
    assertCanJoin(
      {
        name: this.name,
        cluster: this.#config.cluster,
        shapes: new Map(running.map(([cache, { shape }]) => [cache, shape])),
        stores: new Map(running.map(([cache, { identity }]) => [cache, identity.id]))
      },
      this.#membership
    )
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
      shelved: this.#stores.shelved?.map(([cache]) => cache) ?? []
    }, maxCountAgeMs)
  }

  get waitsFor (): string | undefined {
    if (this.#shutdown.hasBegun) return `${this.name} is closing`
    return this.#running.waitsFor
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
