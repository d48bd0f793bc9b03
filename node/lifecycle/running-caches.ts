/**
 * The caches that a node runs: those in its settings, and those in the catalog
 * (replication/membership/catalog.ts). It starts them when the node joins, and from then on opens,
 * removes and indexes caches as the catalog changes (SPEC R70).
 *
 * Invariants:
 * - A dropped cache stops within the call that merges the drop, so it never sees a peer's later
 *   generation.
 * - The catalog is saved before a store is created or deleted for it.
 */
import type { HybridClock } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import { LimitError, UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import type { IndexDeclaration } from '../../engine/query/query.js'
import { runInSlices } from '../../engine/time-slices.js'
import { Topology } from '../../engine/topology/topology.js'
import { CacheView } from '../../replication/membership/cache-view.js'
import type { CreatedCache } from '../../replication/membership/catalog.js'
import type { CacheState } from '../../replication/membership/heartbeat.js'
import type { Membership } from '../../replication/membership/membership.js'
import { repairRateLimiterOf,
  type RepairRateLimiter } from '../../replication/peers/repair-rate-limiter.js'
import type { Replicator } from '../../replication/replicator.js'
import { MemoryBudget } from '../../storage/spilling/memory-budget.js'
import { storeRetryMs } from '../../storage/write-behind.js'
import { regionsOf, type CheckedNodeConfig } from '../config.js'
import { drawIncarnation, undoAll, type NodeContext } from '../context.js'
import type { MillpondEvent } from '../events.js'
import { CacheReplica } from '../replica/cache-replica.js'
import type { NodeStores } from '../replica/node-stores.js'
import { defaultBudgetBytes, heapBudgetBytes } from '../system.js'
import type { NodeSelf } from './node-state.js'

export interface RunningCachesParts {
  readonly config: CheckedNodeConfig
  readonly stores: NodeStores
  readonly self: NodeSelf
  readonly membership: Membership
  readonly clock: HybridClock
  /** Called after each successful commit of a store. */
  readonly onCommit: () => void
  /** Called when a cache may have become ready. */
  readonly onProgress: () => void
  /** Called when a cache was added to `replicas`, or removed. */
  readonly onChange: (cache: string) => void
}

export class RunningCaches {
  readonly replicas = new Map<string, CacheReplica>()
  readonly replicators = new Map<string, Replicator>()
  readonly #context: NodeContext
  readonly #parts: RunningCachesParts
  readonly #budget: MemoryBudget
  readonly #rates: RepairRateLimiter | undefined
  readonly #views = new Map<string, CacheView>()
  /** Dropped caches whose stores have yet to be closed. */
  readonly #stopped = new Map<string, CacheReplica>()
  /** The caches that may differ from the catalog, each with its last failure if it had one. */
  readonly #unfinished = new Map<string, string | undefined>()
  /** The caches that were added to this running node, and have not been ready yet. */
  readonly #starting = new Set<string>()
  #state: 'joining' | 'running' | 'closed' = 'joining'
  #work: Promise<void> = Promise.resolve()
  /** Grows with each change of the catalog. */
  #changes = 0
  #failures = 0
  #retry: Timer | undefined

  constructor (context: NodeContext, parts: RunningCachesParts) {
    const { config, stores, membership: { catalog } } = this.#parts = parts
    this.#context = context
    this.#budget = new MemoryBudget(
      config.memoryBudgetBytes ?? defaultBudgetBytes(),
      heapBudgetBytes()
    )
    this.#rates = repairRateLimiterOf(context, config.repair)
    catalog.onChange(() => this.#onCatalogChange())
    catalog.merge(stores.savedCatalog)
  }

  /** Creates the replicas of the open stores, and begins to read them. @throws StoreError */
  prepare (): void {
    for (const cache of this.#parts.stores.open.keys()) this.#show(cache, this.#make(cache))
    for (const replica of this.replicas.values()) replica.readMetadata()
  }

  /**
   * Loads the stores, and applies what the node has heard of the catalog.
   * @throws StoreError
   */
  async load (): Promise<void> {
    for (const [cache, replica] of this.replicas) {
      try {
        await replica.load()
      } catch (error) {
        if (this.replicas.has(cache)) throw error // otherwise it was dropped meanwhile
      }
    }
    await this.#applyEach()
  }

  /** Call it once the cluster can no longer reject this node. @throws StoreError */
  resume (): void {
    for (const replica of this.replicas.values()) replica.resumeGroups()
  }

  start (): void {
    this.#state = 'running'
    for (const replicator of this.replicators.values()) replicator.start()
    if (this.#unfinished.size > 0) this.#applySoon()
  }

  /** The caches as the heartbeats of this node describe them. */
  describe (): Record<string, CacheState> {
    return Object.fromEntries(
      [...this.replicas].map(([cache, { replicator, splits, stats }]) => {
        const generation = this.#generationOf(cache)
        const state = { ...replicator.describe(), ...splits.heartbeatFields, stats }
        return [cache, generation === undefined ? state : { ...state, generation }]
      })
    )
  }

  /** Says what this node has yet to do for the catalog's entries of a cache, if anything. */
  workOn (cache: string): string | undefined {
    if (!this.#unfinished.has(cache)) return undefined
    const failure = this.#unfinished.get(cache)
    const { name } = this.#parts.self
    return failure === undefined
      ? `${name} is applying the change to ${cache}`
      : `${name} cannot apply the change to ${cache}: ${failure}`
  }

  /**
   * Why the node is not ready. A new cache that cannot start must not make all nodes unready at
   * once, so it counts only from when it was first ready.
   */
  get waitsFor (): string | undefined {
    for (const [cache, { readiness: { waitsFor } }] of this.replicators) {
      if (waitsFor !== undefined && !this.#starting.has(cache)) return waitsFor
    }
    return undefined
  }

  #onProgress (cache: string): void {
    const replicator = this.#starting.has(cache) ? this.replicators.get(cache) : undefined
    if (replicator && replicator.readiness.waitsFor === undefined) this.#starting.delete(cache)
    this.#parts.onProgress()
  }

  /**
   * Refuses a message from a process that has missed a drop, or that is ahead of this node.
   * @throws UnavailableError
   */
  assertGeneration (request: unknown): void {
    const { op, cache, cacheGeneration = 0 } = Object(request) as Record<string, unknown>
    const own = this.#generationOf(cache as string)
    if (own === undefined || own === cacheGeneration || op === 'catalog') return
    throw new UnavailableError(`cache ${cache as string} was dropped and created again`)
  }

  #generationOf (cache: string): number | undefined {
    return this.#parts.stores.open.get(cache)?.generation
  }

  #onCatalogChange (): void {
    const { membership, membership: { catalog } } = this.#parts
    this.#changes++
    for (const cache of [...this.replicas.keys(), ...catalog.entries.map(it => it.cache)]) {
      if (!this.#unfinished.has(cache)) this.#unfinished.set(cache, undefined)
    }
    for (const cache of this.replicas.keys()) {
      if (catalog.isDropped(cache, this.#generationOf(cache))) this.#stop(cache)
    }
    if (this.#state !== 'running') return
    membership.selfChanged()
    this.#applySoon()
  }

  #stop (cache: string): void {
    const replica = this.replicas.get(cache) as CacheReplica
    this.replicas.delete(cache)
    this.replicators.delete(cache)
    this.#starting.delete(cache)
    // A node that is closing closes this store with the others.
    if (this.#state !== 'closed') this.#stopped.set(cache, replica)
    this.#closeView(cache)
    replica.discard()
    this.#parts.onChange(cache)
  }

  #closeView (cache: string): void {
    this.#views.get(cache)?.close()
    this.#views.delete(cache)
  }

  #applySoon (): void {
    const { timers } = this.#context.ports
    this.#work = this.#work.then(async () => {
      this.#retry?.cancel()
      await this.#applyEach()
      const hasFailed = this.#unfinished.values().some(failure => failure !== undefined)
      this.#failures = hasFailed ? this.#failures + 1 : 0
      if (!hasFailed || this.#state === 'closed') return
      this.#retry = timers.after(storeRetryMs(this.#failures), () => this.#applySoon())
    })
  }

  async #applyEach (): Promise<void> {
    for (const cache of [...this.#unfinished.keys()]) {
      if (this.#state === 'closed') return
      const changes = this.#changes
      try {
        await this.#apply(cache)
        if (changes === this.#changes) this.#unfinished.delete(cache)
      } catch (error) {
        this.#unfinished.set(cache, messageOf(error))
        this.#context.onEvent({ type: 'upkeep-failed', cache, work: 'catalog', error })
      }
    }
  }

  async #apply (cache: string): Promise<void> {
    const { config, stores, membership: { catalog } } = this.#parts
    const [created, generation] = [catalog.created(cache), catalog.generationOf(cache)]
    const stopped = this.#stopped.get(cache)
    if (stopped !== undefined) {
      this.#stopped.delete(cache)
      await undoAll(
        [() => stopped.abandon(), () => stores.close(cache)],
        this.#context.ports.timers
      )
      this.#context.onEvent({ type: 'cache-dropped', cache })
    }
    stores.saveCatalog(catalog.entries)
    if (!Object.hasOwn(config.caches, cache) && !this.replicas.has(cache)) {
      await stores.removeBefore(cache, generation)
      if (created !== undefined) await this.#open(cache, created)
    }
    const replica = this.replicas.get(cache)
    if (replica === undefined) return
    const isWanted = () => this.#state !== 'closed' && this.replicas.get(cache) === replica
    const building = replica.replicator.shards.indexes.declare(this.#indexesOf(cache))
    await runInSlices(building, this.#context, { isWanted })
  }

  /** The steps of a join, for one cache. */
  async #open (cache: string, created: CreatedCache): Promise<void> {
    const { stores, self, membership } = this.#parts
    const { limits: { maxCaches }, ports } = this.#context
    if (this.replicas.size >= maxCaches) {
      throw new LimitError(`a node runs at most ${maxCaches} caches. Drop one`)
    }
    const undo: Array<() => Promise<void> | void> = [
      () => this.#closeView(cache),
      () => stores.close(cache)
    ]
    try {
      const { writeSettings } = await stores.openCreated(cache, created)
      stores.saveCatalog(membership.catalog.entries)
      // An earlier generation may have used the id of this process, and saved cursors would then
      // skip new entries.
      const replica = this.#make(cache, drawIncarnation(ports))
      undo.unshift(() => replica.discard(), () => replica.abandon())
      replica.readMetadata()
      await replica.load()
      if (this.#state === 'closed' || membership.catalog.isDropped(cache, created.generation)) {
        return await undoAll(undo, ports.timers)
      }
      if (this.#state === 'running') {
        writeSettings(self.name)
        replica.resumeGroups()
        replica.replicator.start()
        this.#starting.add(cache)
      }
      this.#show(cache, replica)
    } catch (error) {
      await undoAll(undo, ports.timers)
      throw error
    }
    if (this.#state === 'running') membership.heartbeatNow()
    this.#context.onEvent({ type: 'cache-created', cache })
  }

  #show (cache: string, replica: CacheReplica): void {
    this.replicas.set(cache, replica)
    this.replicators.set(cache, replica.replicator)
    this.#parts.onChange(cache)
  }

  #indexesOf (cache: string): IndexDeclaration {
    const { config, membership: { catalog } } = this.#parts
    return { ...catalog.indexesOf(cache), ...config.caches[cache]?.indexes }
  }

  /** @param writer the incarnation id of new entries. Default: that of this process */
  #make (cache: string, writer?: number): CacheReplica {
    const { config, stores, self, membership, clock, onCommit } = this.#parts
    const { shape, store, identity, migrated, generation } = stores.get(cache)
    const view = new CacheView(membership)
    this.#views.set(cache, view)
    // A migrated store is not a new cache, and has its own rule for which nodes it waits for.
    const defaultNodes = config.nats === undefined || migrated !== undefined ? 1 : shape.replicas
    const context = {
      ...this.#context,
      onEvent: (event: MillpondEvent) => {
        this.#context.onEvent(event)
        if (event.type === 'store-committed') onCommit()
        if (event.type === 'store-committed' || event.type === 'group-phase') {
          this.#onProgress(cache)
        }
      },
      cache,
      generation,
      shape,
      topology: new Topology(shape),
      self,
      store: identity,
      expectNodes: config.expectNodes ?? defaultNodes,
      migrated,
      membership: view,
      rates: this.#rates,
      // Another region has its own catalog, and would send back the records of a dropped cache.
      regions: generation === undefined ? regionsOf(config, cache) : undefined
    }
    const budget = identity.durable ? this.#budget : undefined
    const indexes = this.#indexesOf(cache)
    return new CacheReplica(context, { store, clock, indexes, budget, writer })
  }

  /** No cache is added from this call on. Resolves once the change in progress has ended. */
  async close (): Promise<void> {
    const { stores } = this.#parts
    this.#state = 'closed'
    this.#retry?.cancel()
    await this.#work
    const left = [...this.#stopped]
      .flatMap(([cache, replica]) => [() => replica.abandon(), () => stores.close(cache)])
    this.#stopped.clear()
    await undoAll(left, this.#context.ports.timers)
  }
}
