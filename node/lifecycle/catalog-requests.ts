/**
 * Answers requests to create or drop a cache or an index (SPEC R70). It checks a change against
 * this node's settings and view, and enters it into the catalog. Repeating a change does nothing.
 */
import { ConfigError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { IndexKind } from '../../engine/query/query.js'
import type { CatalogChange, ReadReply, RequestBody } from '../../pubsub/protocol/requests.js'
import { defaultGroups } from '../../replication/membership/cache-config.js'
import type { CatalogEntry } from '../../replication/membership/catalog.js'
import type { Membership } from '../../replication/membership/membership.js'
import { checkCacheConfig, type CheckedNodeConfig } from '../config.js'
import type { NodeStores } from '../replica/node-stores.js'
import type { NodeSelf } from './node-state.js'
import type { RunningCaches } from './running-caches.js'

export interface CatalogRequestParts {
  readonly config: CheckedNodeConfig
  readonly limits: Limits
  readonly self: NodeSelf
  readonly membership: Membership
  readonly running: RunningCaches
  readonly stores: NodeStores
}

/** A node, as far as it decides whether a change is allowed. */
interface NodeCaches {
  readonly id: string
  readonly caches: Readonly<Record<string, { readonly generation?: number | undefined }>>
  readonly shelved?: ReadonlyArray<readonly [cache: string, store: string]> | undefined
}

export class CatalogRequests {
  readonly #parts: CatalogRequestParts

  constructor (parts: CatalogRequestParts) {
    this.#parts = parts
  }

  /** @throws ConfigError; UnavailableError if the node is leaving. Nothing has changed then */
  answer ({ cache, change, entries = [] }: RequestBody<'catalog'>): ReadReply<'catalog'> {
    const { self, membership: { catalog }, running } = this.#parts
    if (self.weight === 0) throw new UnavailableError(`${self.name} is shutting down`)
    catalog.merge(change === undefined ? entries : this.#entriesFor(change))
    return {
      entries: catalog.entries,
      work: running.workOn(cache) ?? null,
      lack: running.replicators.get(cache)?.readiness.waitsFor ?? null
    }
  }

  #entriesFor (change: CatalogChange): CatalogEntry[] {
    const { catalog, time } = this.#parts.membership
    const revision = catalog.nextRevision(time.nowMs())
    switch (change.type) {
      case 'create':
        return this.#create(change.cache, change.config, revision)
      case 'drop':
        return this.#drop(change.cache, revision)
      case 'index':
        return this.#index(change, revision)
    }
  }

  get #nodes (): NodeCaches[] {
    const { self, membership, running, stores } = this.#parts
    const own = { id: self.name, caches: running.describe(), shelved: stores.shelved }
    return [own, ...membership.members.values().filter(({ weight }) => weight > 0)]
  }

  #create (cache: string, given: unknown, revision: number): CatalogEntry[] {
    const { config, limits, membership: { catalog } } = this.#parts
    const { shards, groups = defaultGroups(shards), replicas, indexes = {} } = checkCacheConfig(
      cache,
      given,
      limits
    )
    const existing = catalog.created(cache)
    const value = { generation: catalog.generationOf(cache), shards, groups, replicas }
    if (existing === undefined) {
      this.#assertCanCreate(cache, config.expectNodes ?? (config.nats ? replicas : 1))
    } else if (JSON.stringify(existing) !== JSON.stringify(value)) {
      throw new ConfigError(
        `cache ${cache} already exists, and was created with ${existing.shards} shards, ` +
          `${existing.groups} placement groups and ${existing.replicas} replicas`
      )
    }
    return [
      ...existing === undefined ? [{ cache, field: null, revision, value }] : [],
      ...this.#addIndexes(cache, indexes, revision)
    ]
  }

  #assertCanCreate (cache: string, expectedNodes: number): void {
    const { maxCaches } = this.#parts.limits
    const nodes = this.#nodes
    this.#assertNotConfigured(cache, 'already exists')
    for (const { id, caches, shelved } of nodes) {
      if (shelved?.some(([name]) => name === cache) === true) {
        throw new ConfigError(
          `${id} has the files of an earlier cache ${cache}. Choose another name, or delete ` +
            `${cache}.sqlite* from the data directories and restart those nodes`
        )
      }
      if (Object.keys(caches).length >= maxCaches) {
        throw new ConfigError(`${id} runs ${maxCaches} caches, and that is the most. Drop one`)
      }
    }
    if (nodes.length >= expectedNodes) return
    throw new ConfigError(
      `cache ${cache} would wait for ${expectedNodes} nodes, and ${nodes.length} can be reached. ` +
        'Start more nodes, or lower replicas or expectNodes'
    )
  }

  #drop (cache: string, revision: number): CatalogEntry[] {
    const { catalog } = this.#parts.membership
    this.#assertNotConfigured(cache, 'cannot be dropped')
    if (!catalog.names.includes(cache)) throw new ConfigError(`there is no cache ${cache}`)
    return catalog.created(cache) ? [{ cache, field: null, revision, value: null }] : []
  }

  #assertNotConfigured (cache: string, consequence: string): void {
    const node = this.#nodes.find(({ caches }) =>
      Object.hasOwn(caches, cache) && caches[cache]?.generation === undefined
    )
    if (node === undefined) return
    throw new ConfigError(`cache ${cache} ${consequence}: it is in the settings of ${node.id}`)
  }

  #index (
    { cache, field, kind }: Extract<CatalogChange, { type: 'index' }>,
    revision: number
  ): CatalogEntry[] {
    const { config, self, membership: { catalog }, running } = this.#parts
    if (!running.replicas.has(cache)) {
      throw new UnavailableError(`${self.name} does not run cache ${JSON.stringify(cache)}`)
    }
    if (kind !== null) return this.#addIndexes(cache, { [field]: kind }, revision)
    const what = `index on ${JSON.stringify(field)}`
    if (Object.hasOwn(config.caches[cache]?.indexes ?? {}, field)) {
      throw new ConfigError(`the ${what} cannot be dropped: it is in the settings of ${self.name}`)
    }
    const entry = catalog.entries.find(each => each.cache === cache && each.field === field)
    if (entry === undefined) throw new ConfigError(`cache ${cache} has no ${what}`)
    return entry.value === null ? [] : [{ cache, field, revision, value: null }]
  }

  #addIndexes (
    cache: string,
    wanted: Readonly<Record<string, IndexKind>>,
    revision: number
  ): CatalogEntry[] {
    const { config, limits, membership: { catalog } } = this.#parts
    const added = catalog.indexesOf(cache)
    const all = { ...added, ...config.caches[cache]?.indexes }
    checkCacheConfig(cache, { indexes: { ...all, ...wanted } }, limits)
    return Object.entries(wanted).flatMap(([field, value]) => {
      if (Object.hasOwn(all, field) && all[field] !== value) {
        throw new ConfigError(
          `${JSON.stringify(field)} already has an index of the kind ${all[field]}. Drop it first`
        )
      }
      return Object.hasOwn(added, field) ? [] : [{ cache, field, revision, value }]
    })
  }
}
