/**
 * The catalog lists the caches and indexes that were created on the running cluster, as opposed to
 * those in the settings of its nodes (SPEC R70). It is a last-writer-wins map. Heartbeats carry all
 * of it, and every process merges what it hears.
 *
 * A name can be dropped and created again while a node is away, and that node's records must not
 * reach the new cache. So a created cache has a generation, which is the revision of the drop
 * before it. Concurrent creations follow the same drop, and so make one cache.
 */
import { isToken } from '../../engine/checks/arguments.js'
import * as v from '../../engine/checks/schema.js'
import type { IndexDeclaration, IndexKind } from '../../engine/query/query.js'

/** A node that misses this many drops may bring back what the oldest of them removed. */
const MAX_REMEMBERED_DROPS = 128

/** A name becomes that of a file and of a property, so it is checked in every message. */
const Name = v.pipe(v.string(), v.check(name => isToken(name) && !(name in Object.prototype)))
const positive = v.pipe(v.count, v.minValue(1))
const CreatedCache = v.object({
  generation: v.count,
  shards: positive,
  groups: positive,
  replicas: positive
})
export type CreatedCache = v.InferOutput<typeof CreatedCache>

const Kind = v.picklist(['equality', 'range'])

/** `value` is null for a cache or an index that was dropped. */
export const CatalogEntries = v.array(v.union([
  v.object({ cache: Name, field: v.null(), revision: v.count, value: v.nullable(CreatedCache) }),
  v.object({ cache: Name, field: v.string(), revision: v.count, value: v.nullable(Kind) })
]))
export type CatalogEntry = v.InferOutput<typeof CatalogEntries>[number]

/** Marks a request to a node with the generation of its cache. Most caches have 0, or none. */
export function withGeneration<T extends object> (request: T, generation = 0): T {
  return generation === 0 ? request : { ...request, cacheGeneration: generation }
}

function keyOf ({ cache, field }: Pick<CatalogEntry, 'cache' | 'field'>): string {
  return field === null ? cache : `${cache} ${field}`
}

function isNewer (a: CatalogEntry, b: CatalogEntry | undefined): boolean {
  if (a.revision !== b?.revision) return a.revision > (b?.revision ?? -1)
  return JSON.stringify(a.value) > JSON.stringify(b.value)
}

export class Catalog {
  #byKey: ReadonlyMap<string, CatalogEntry> = new Map()
  #entries: CatalogEntry[] = []
  readonly #listeners = new Set<() => void>()

  /** Sorted. Each change makes a new array. */
  get entries (): CatalogEntry[] {
    return this.#entries
  }

  /** The names of all caches that have an entry, dropped ones included. */
  get names (): string[] {
    return this.#entries.filter(({ field }) => field === null).map(({ cache }) => cache)
  }

  /** Undefined if the cache was dropped or never created. */
  created (cache: string): CreatedCache | undefined {
    const entry = this.#byKey.get(cache)
    return entry?.field === null ? entry.value ?? undefined : undefined
  }

  /** The generation that the cache has, or would get if it were created now. */
  generationOf (cache: string): number {
    return this.created(cache)?.generation ?? this.#byKey.get(cache)?.revision ?? 0
  }

  /** @param generation undefined for a cache in the settings of its node, which is never dropped */
  isDropped (cache: string, generation: number | undefined): boolean {
    return generation !== undefined && generation < this.generationOf(cache)
  }

  indexesOf (name: string): IndexDeclaration {
    const indexes = this.#entries.flatMap(({ cache, field, value }): Array<[string, IndexKind]> =>
      cache === name && field !== null && value !== null ? [[field, value]] : []
    )
    return Object.fromEntries(indexes)
  }

  /** A revision that wins against every entry here. @param nowMs cluster time */
  nextRevision (nowMs: number): number {
    return Math.max(Math.floor(nowMs), 1, ...this.#entries.map(({ revision }) => revision + 1))
  }

  onChange (listener: () => void): void {
    this.#listeners.add(listener)
  }

  merge (entries: readonly CatalogEntry[]): void {
    const news = entries.filter(entry => isNewer(entry, this.#byKey.get(keyOf(entry))))
    if (news.length === 0) return
    const before = JSON.stringify(this.#entries)
    this.#keep([...this.#entries, ...news.sort((a, b) => a.revision - b.revision)])
    const drops = this.#entries.filter(({ value }) => value === null)
    const forgotten = drops.sort((a, b) => b.revision - a.revision).slice(MAX_REMEMBERED_DROPS)
    // An index belongs to the generation in which it was added.
    this.#keep(this.#entries.filter(entry =>
      !forgotten.includes(entry) &&
      (entry.field === null || entry.revision > this.generationOf(entry.cache))
    ))
    if (JSON.stringify(this.#entries) === before) return
    for (const listener of this.#listeners) listener()
  }

  /** Of several entries with one key, the last is kept. */
  #keep (entries: readonly CatalogEntry[]): void {
    this.#byKey = new Map(entries.map(entry => [keyOf(entry), entry]))
    this.#entries = [...this.#byKey.values()].sort((a, b) => keyOf(a) < keyOf(b) ? -1 : 1)
  }
}
