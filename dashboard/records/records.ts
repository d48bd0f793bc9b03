/**
 * Reads records for display, from any replica: pages of a cache, and the details of one record. The
 * node keeps no state between pages. As in a scan, the position is a shard and a key.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields, Value } from '../../engine/base/values.js'
import type { FieldKind } from '../../engine/fields/registry.js'
import { limits, type Limits } from '../../engine/limits.js'
import type { Entry } from '../../engine/record/entry.js'
import { entriesOf, fieldsWithStates } from '../../engine/record/record.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/internals.js'
import type { LocalNode } from '../../node/lifecycle/local-node.js'
import { readEntries, versionsIn, type FieldVersions } from '../../pubsub/client/key-reads.js'
import type { ReadContext } from '../../pubsub/context.js'
import { decodeRecords, type FoundRecord } from '../../pubsub/protocol/codecs.js'
import { RefusedRequest } from '../http.js'

/*
 * Formats fields as text of bounded length. A record may have megabytes, and a set a million
 * elements, so a value is serialized only as far as it is shown (SPEC W4).
 */

interface ShownFields {
  /** Sorted by name. Each text is JSON, except for bytes, and ends in … if it is truncated. */
  readonly fields: ReadonlyArray<readonly [name: string, text: string]>
  readonly unlisted: number
}

function* chunksOfValue (value: Value, mostChars: number): Generator<string> {
  if (typeof value === 'string') yield JSON.stringify(value.slice(0, mostChars))
  else if (typeof value !== 'object' || value === null) yield String(value)
  else if (value instanceof Uint8Array) {
    yield `<${value.length} bytes: ${Buffer.from(value.subarray(0, mostChars)).toString('hex')}>`
  } else {
    const isList = Array.isArray(value)
    const parts = isList ? (value as Value[]).entries() : Object.entries(value as Fields)
    let comma = ''
    yield isList ? '[' : '{'
    for (const [name, part] of parts) {
      yield isList ? comma : `${comma}${JSON.stringify(name)}: `
      yield* chunksOfValue(part, mostChars)
      comma = ', '
    }
    yield isList ? ']' : '}'
  }
}

function textOfValue (value: Value, mostChars: number): string {
  let text = ''
  for (const chunk of chunksOfValue(value, mostChars)) {
    text += chunk
    if (text.length > mostChars) return `${text.slice(0, mostChars).toWellFormed()}…`
  }
  return text
}

/** Fields of a record that a dashboard shows. A list of records has a tenth of them. */
const MAX_DASHBOARD_FIELDS = 200
/** Characters of a value that a dashboard shows. A list of records has a tenth of them. */
export const MAX_DASHBOARD_VALUE_CHARS = 1000

/** For a line in a list: a tenth of the fields and characters that one record may show. */
function briefFields (fields: Fields): ShownFields {
  const names = Object.keys(fields).sort()
  const shown = names.slice(0, MAX_DASHBOARD_FIELDS / 10)
  const maxChars = MAX_DASHBOARD_VALUE_CHARS / 10
  return {
    fields: shown.map(name => [name, textOfValue(fields[name] as Value, maxChars)]),
    unlisted: names.length - shown.length
  }
}

export interface BrowsePosition {
  readonly shard: number
  /** A key of that shard; null for its beginning. */
  readonly after: string | null
}

export interface BrowseOptions {
  /** Default: the beginning of the cache. */
  readonly from?: BrowsePosition | undefined
  /** Whether it ends with the shard of `from`. */
  readonly isOneShard?: boolean
  readonly keeps?: (record: FoundRecord) => boolean
  readonly signal: AbortSignal
}

export interface BrowsedPage<T> {
  /** May be short or empty if the limit on scan requests was reached first. */
  readonly records: readonly T[]
  /** Null at the end. */
  readonly next: BrowsePosition | null
}

export type ListedRecord = ShownFields & Pick<FoundRecord, 'key' | 'version'>

export function listedRecord ({ key, version, fields }: FoundRecord): ListedRecord {
  return { key, version, ...briefFields(fields) }
}

/** @throws RefusedRequest for an unknown shard; the errors of a scan */
export async function browse (
  { router, requests, limits: ofNode }: ReadContext,
  { from, isOneShard = false, keeps = () => true, signal }: BrowseOptions,
  { maxDashboardRecords, maxDashboardScans }: Limits
): Promise<BrowsedPage<FoundRecord>> {
  if (router.isUndiscovered) await requests.untilDiscovered(router, requests.begin({ signal }))
  const { cache, topology, topology: { shape } } = router
  const startOf = (shard: number | undefined) => shard === undefined ? null : { shard, after: null }
  let next: BrowsePosition | null = from ?? startOf(topology.shardsOf(0)[0])
  if (from !== undefined && !topology.includes(from.shard)) {
    const [least, most] = [topology.shardAt(0), topology.numbers - 1]
    throw new RefusedRequest(404, `${cache} has the shards ${least} to ${most}`)
  }
  const records: FoundRecord[] = []
  const mostShards = isOneShard ? 1 : Math.min(ofNode.maxShardsPerPoll, ofNode.maxItemsPerRequest)
  for (let asked = 0; asked < maxDashboardScans && next !== null; asked++) {
    const limit = Math.min(maxDashboardRecords - records.length, ofNode.maxScanPage)
    if (limit === 0) break
    const position: BrowsePosition = next
    const group = topology.groupOf(position.shard)
    const [shards, at] = [topology.shardsOf(group), topology.placeInGroup(position.shard)]
    const request = {
      cache,
      shape,
      ...position,
      limit,
      following: shards.slice(at + 1, at + mostShards)
    }
    const reply = await requests.askReplica(
      router,
      group,
      'scan',
      request,
      requests.begin({ signal })
    )
    if (reply.isReading === true) continue
    const found = decodeRecords(reply.records, limit, ofNode)
    records.push(...found.filter(keeps))
    const last = at + reply.followed
    if (reply.more) {
      next = { shard: shards[last] as number, after: reply.next }
    } else next = isOneShard ? null : startOf(shards[last + 1] ?? topology.shardsOf(group + 1)[0])
  }
  return { records, next }
}

/*
 * `readersOf` returns the router and request client behind a cache, for requests that have no
 * public call.
 */

export function readersOf (cache: Cache): ReadContext {
  return (consumerPartsOf.get(cache) as ConsumerParts).readers
}

/*
 * Resolves incarnation ids to node names (SPEC W9). This node knows most of them. For the rest it
 * asks the nodes of the cache, and caches their answers.
 */

/** By cache and id: a name, or the time at which an unknown id may be asked for again. */
const learned = new WeakMap<Cache, Map<number, string | number>>()

/**
 * @returns no name for the ids of imports, of other regions, and of nodes that no node remembers
 */
async function writerNamesOf (
  node: LocalNode,
  cache: Cache,
  ids: readonly number[]
): Promise<Map<number, string>> {
  const { router, requests, ports: { clock } } = readersOf(cache)
  const own = node.inside.replicas.get(cache.name)?.writers
  const known = learned.get(cache) ?? new Map<number, string | number>()
  learned.set(cache, known)
  const lookUp = (id: number) => own?.nameOf(id) ?? known.get(id) ?? -Infinity
  const asked = ids.filter(id => {
    const found = lookUp(id)
    return typeof found === 'number' && found < clock.monotonicMs()
  }).slice(0, Math.min(limits.maxItemsPerRequest, limits.maxWriterNames))
  if (asked.length > 0) {
    const call = requests.begin({ timeoutMs: intervals.dashboardTickMs })
    const replies = await Promise.all(
      router.nodes.map(name =>
        requests.ask(name, 'writers', { cache: cache.name, ids: asked }, call).catch(() => [])
      )
    )
    if (known.size > limits.maxWriterNames) known.clear()
    const againMs = clock.monotonicMs() + intervals.dashboardIdleMs
    asked.forEach((id, at) => known.set(id, replies.map(it => it[at]).find(Boolean) ?? againMs))
  }
  return new Map(ids.flatMap(id => {
    const found = lookUp(id)
    return typeof found === 'string' ? [[id, found] as const] : []
  }))
}

/*
 * The details of one record: each field with its kind, its times and its writers. The writer of a
 * field is the node that accepted the write, because an entry does not identify the calling
 * program.
 *
 * A record is followed as a stream of full states, and the page shows the differences. So the page
 * also finds what changed while it was disconnected.
 */

/** Enough for a human reader. A record that changes faster is sent in its latest state. */
const STATES_PER_SECOND = 4

/** Times are microseconds since 1970. */
export interface DetailedField {
  readonly name: string
  readonly text: string
  readonly kind: FieldKind
  readonly version: number
  /** The time of its last write. */
  readonly writtenAt: number
  readonly expires: number | undefined
  /** Null stands for a writer whose name no node knows. */
  readonly writers: ReadonlyArray<string | null>
}

/** A field that the record no longer has, for as long as its tombstone is kept. */
export interface EndedField {
  readonly name: string
  readonly endedAt: number
  readonly hasExpired: boolean
}

export interface DetailedRecord {
  readonly key: string
  readonly shard: number
  readonly group: number
  /** Empty if there is no such record. */
  readonly fields: readonly DetailedField[]
  readonly unlisted: number
  readonly ended: readonly EndedField[]
  /** The time of its last delete or replacement, for as long as that is kept. */
  readonly clearedAt: number | undefined
  /** The time of its last write, also to a field that is not listed. */
  readonly writtenAt: number
}

/** @throws the errors of Cache.versionsOf */
export async function detailsOf (
  node: LocalNode,
  cache: Cache,
  key: string,
  signal: AbortSignal
): Promise<DetailedRecord> {
  const readers = readersOf(cache)
  const head = await readEntries(readers, key, { signal })
  const [entries, now] = [entriesOf(head), readers.ports.clock.wallMs() * 1000]
  const versions = (head && versionsIn(head, now)) ?? {}
  const all = Object.entries(versions).sort(([a], [b]) => a < b ? -1 : 1)
  const shown = all.slice(0, MAX_DASHBOARD_FIELDS)
  const origins = originsOf(entries, shown.map(([name]) => name))
  const ids = new Set(origins.values().flatMap(({ writers }) => writers))
  const names = await writerNamesOf(node, cache, [...ids])
  const fields = shown.map(([name, { value, kind, version, expires }]): DetailedField => {
    const { writtenAt = 0, writers: its = [] } = origins.get(name) ?? {}
    const text = textOfValue(value, MAX_DASHBOARD_VALUE_CHARS)
    const writers = [...new Set([...its].map(id => names.get(id) ?? null))]
      .sort((a, b) => String(a).localeCompare(String(b)))
    return { name, text, kind, version, writtenAt, expires, writers }
  })
  const { topology } = readers.router
  const shard = topology.shardOf(key)
  return {
    key,
    shard,
    group: topology.groupOf(shard),
    fields,
    unlisted: all.length - shown.length,
    ended: endedFieldsOf(entries, versions, now).slice(0, MAX_DASHBOARD_FIELDS),
    clearedAt: entries.find(({ clears }) => clears)?.stamp,
    writtenAt: entries.reduce((latest, { writtenAt }) => Math.max(latest, writtenAt), 0)
  }
}

/** By field, the time of its last write, and the incarnations that wrote it. */
function originsOf (entries: readonly Entry[], names: readonly string[]) {
  const origins = new Map(names.map(name => [name, { writtenAt: 0, writers: new Set<number>() }]))
  for (const entry of entries) {
    for (
      const name of [...entry.shape.names.slice(0, entry.shape.set), ...fieldsWithStates(entry)]
    ) {
      const origin = origins.get(name)
      if (origin === undefined) continue
      origin.writtenAt = Math.max(origin.writtenAt, entry.writtenAt)
      if (origin.writers.size < limits.maxNodesNamed) origin.writers.add(entry.lineage.of)
    }
  }
  return origins
}

/**
 * The tombstone of an expired field carries the time of its write, so `expires` is used as its end
 * instead.
 */
function endedFieldsOf (entries: readonly Entry[], live: FieldVersions, now: number): EndedField[] {
  return entries.flatMap(({ shape, stamp, extra }) => {
    const expires = extra?.expires ?? 0
    return shape.names.flatMap((name, at) => {
      if (Object.hasOwn(live, name)) return []
      const hasExpired = expires > 0 && (shape.set === 0 || (at < shape.set && expires <= now))
      return { name, endedAt: hasExpired ? expires : stamp, hasExpired }
    })
  }).sort((a, b) => b.endedAt - a.endedAt)
}

/**
 * Yields the current record, and again whenever it may have changed, until the signal is aborted.
 * It also reads the record every few seconds, because the watch starts after the first read and
 * could miss a change.
 * @throws the errors of `watch` and `detailsOf`
 */
export async function* statesOf (
  node: LocalNode,
  cache: Cache,
  key: string,
  signal: AbortSignal
): AsyncGenerator<DetailedRecord, void, undefined> {
  const batches = cache.watch({ key, signal })
  const nextBatch = () => {
    const next = batches.next()
    next.catch(() => {}) // the race below throws it
    return next
  }
  for (let next = nextBatch(); !signal.aborted;) {
    yield await detailsOf(node, cache, key, signal)
    await sleep(1000 / STATES_PER_SECOND, undefined, { ref: false })
    const woke = await Promise.race([next, sleep(intervals.dashboardPollMs, null, { ref: false })])
    if (woke?.done === true) return
    if (woke !== null) next = nextBatch()
  }
}
