/**
 * The stores of one node: those of the caches in its settings, and those of the caches in the
 * catalog (SPEC R70). Each open store has a copy of the catalog, so it survives a change of the
 * settings and is part of every backup.
 */
import * as v from '../../engine/checks/schema.js'
import { ConfigConflictError, ConfigError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { defaultGroups, type CacheShape } from '../../replication/membership/cache-config.js'
import { Catalog, CatalogEntries, type CatalogEntry,
  type CreatedCache } from '../../replication/membership/catalog.js'
import { removeStoreFiles } from '../../storage/stores/files.js'
import type { CheckedNodeConfig } from '../config.js'
import type { Environment } from '../wiring.js'
import { GENERATION, offlineCaches, offlineSetting, openStore, storePathOf, type OpenedStore,
  type OpenStoreHooks } from './open-store.js'

const CATALOG = 'catalog'

export interface NodeStore extends OpenedStore {
  readonly shape: CacheShape
  /** Undefined for a cache in the settings of the node. */
  readonly generation: number | undefined
}

export interface NodeStoreHooks extends OpenStoreHooks {
  /** Deletes a user-supplied store. */
  readonly removeOwn: ((cache: string) => void | Promise<void>) | undefined
}

export class NodeStores {
  readonly #config: CheckedNodeConfig
  readonly #environment: Environment
  readonly #hooks: NodeStoreHooks
  readonly #open = new Map<string, NodeStore>()
  /** The catalog in each open store, as text. */
  readonly #saved = new Map<string, string | undefined>()
  #shelved: Array<[cache: string, store: string]> | undefined
  #savedCatalog: readonly CatalogEntry[] = []

  constructor (config: CheckedNodeConfig, environment: Environment, hooks: NodeStoreHooks) {
    this.#config = config
    this.#environment = environment
    this.#hooks = hooks
  }

  /** By cache. */
  get open (): ReadonlyMap<string, NodeStore> {
    return this.#open
  }

  /** The store must be open. */
  get (cache: string): NodeStore {
    return this.#open.get(cache) as NodeStore
  }

  /**
   * The caches that have a store here but do not run, each with the id of that store. Undefined if
   * they cannot be determined.
   */
  get shelved (): Array<[cache: string, store: string]> | undefined {
    return this.#shelved
  }

  /** The catalog as it was found at the start. */
  get savedCatalog (): readonly CatalogEntry[] {
    return this.#savedCatalog
  }

  /** Opens the stores of the settings and of the saved catalog. @throws what openStore throws */
  async openAll (): Promise<void> {
    const { caches } = this.#config
    const { limits, ports } = this.#environment
    for (const [cache, { shards, replicas, groups }] of Object.entries(caches)) {
      const shape = { shards, replicas, groups: groups ?? defaultGroups(shards) }
      await timeSlicerOf(ports).run(() => this.#openOne(cache, shape, undefined))
    }
    this.#shelved = this.#hooks.openOwn ? undefined : offlineCaches(this.#config, limits)
    const catalog = new Catalog()
    const ofShelved = this.#shelved?.map(([cache]) => offlineSetting(this.#config, cache, CATALOG))
    for (const text of [...this.#saved.values(), ...ofShelved ?? []]) catalog.merge(entriesIn(text))
    this.#savedCatalog = catalog.entries
    for (const cache of catalog.names) {
      const created = catalog.created(cache)
      if (created === undefined || this.#open.has(cache)) continue
      if (this.#open.size >= limits.maxCaches) {
        throw new ConfigError(
          `the caches in the settings and those that were created are more than ${limits.maxCaches}`
        )
      }
      await this.removeBefore(cache, created.generation)
      await this.openCreated(cache, created).catch((error: unknown) => {
        // Two creations have differed. The node must start, or it could never hear of the drop.
        if (!(error instanceof ConfigConflictError)) throw error
      })
    }
  }

  /** @throws what openStore throws */
  openCreated (cache: string, { generation, ...shape }: CreatedCache): Promise<NodeStore> {
    return this.#openOne(cache, shape, generation)
  }

  async #openOne (
    cache: string,
    shape: CacheShape,
    generation: number | undefined
  ): Promise<NodeStore> {
    const [config, environment] = [this.#config, this.#environment]
    environment.metering?.of(cache) // creates its counters before the first event
    const opened = await openStore(
      config,
      cache,
      { ...shape, generation },
      environment,
      this.#hooks
    )
    const { store, identity } = opened
    this.#open.set(cache, { ...opened, shape, generation })
    this.#unshelve(cache)
    if (config.memoryBudgetBytes !== undefined && (!identity.durable || store.cold === undefined)) {
      throw new ConfigError(
        'memoryBudgetBytes is set, but the node has no disk to evict shards to. Give the node a ' +
          'dataDir or a store with `cold`, or remove the budget'
      )
    }
    this.#saved.set(cache, store.getMeta(CATALOG))
    return this.get(cache)
  }

  #unshelve (cache: string): void {
    this.#shelved = this.#shelved?.filter(([name]) => name !== cache)
  }

  /**
   * Saves the catalog in each open store that has another one. One copy is enough, so a single
   * failing store does not block a change.
   * @throws StoreError if no store has it afterwards
   */
  saveCatalog (entries: readonly CatalogEntry[]): void {
    const text = JSON.stringify(entries)
    let failure: unknown
    for (const [cache, { store }] of this.#open) {
      try {
        if (this.#saved.get(cache) !== text) store.setMeta(CATALOG, text)
        this.#saved.set(cache, text)
      } catch (error) {
        failure = error
      }
    }
    if (!this.#saved.values().some(saved => saved === text)) throw failure
  }

  /**
   * Deletes the store of a cache that is not open, if it belongs to an earlier generation. A store
   * that only a node's settings have named has none, and is never deleted.
   * @throws StoreError; what `removeStore` of the wiring throws
   */
  async removeBefore (cache: string, generation: number): Promise<void> {
    const { openOwn, removeOwn } = this.#hooks
    if (generation === 0) return
    let stored = offlineSetting(this.#config, cache, GENERATION)
    if (openOwn !== undefined && removeOwn !== undefined) {
      const store = openOwn(cache)
      try {
        stored = store.getMeta(GENERATION)
      } finally {
        await store.close()
      }
    }
    if (stored === undefined || Number(stored) >= generation) return
    const path = storePathOf(this.#config, cache)
    if (path === undefined) await removeOwn?.(cache)
    else removeStoreFiles(path)
    this.#environment.onEvent({ type: 'store-deleted', cache })
    this.#unshelve(cache)
  }

  /** @throws StoreError */
  async close (cache: string): Promise<void> {
    const opened = this.#open.get(cache)
    this.#open.delete(cache)
    this.#saved.delete(cache)
    await opened?.store.close()
  }
}

function entriesIn (text: string | undefined): CatalogEntry[] {
  try {
    return text === undefined ? [] : v.parse(CatalogEntries, JSON.parse(text))
  } catch {
    return [] // the other stores and the peers have copies
  }
}
