/**
 * The checks that run once the cluster has settled. All replicas must have the same records and
 * bytes, and a query must return every match that a scan finds. Under load, a query can be checked
 * only by the records that it returns.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import type { Where } from '../../engine/query/query.js'
import type { Cache } from '../../node/cache/cache.js'
import { compareEncodings, type ShardEncodings } from '../sim/oracle-encodings.js'
import { unmetCondition } from '../sim/oracle-fields.js'
import { COUNTRIES } from '../sim/workload-fields.js'
import type { Cluster } from './cluster.js'
import { withExcerpt } from './findings.js'
import { stateOf } from './oracle-deliveries.js'
import type { LoadOracle } from './oracle.js'

/**
 * A node may write by itself between the reads of two replicas, for example when a record expires.
 */
const ENCODING_ATTEMPTS = 5
const RETRY_MS = 1000
/**
 * A record may have megabytes, so only this much is quoted on each side of the first difference.
 */
const AROUND_CHARS = 80

/** They use both indexes of the nodes. */
const QUERIES: readonly Where[] = [...COUNTRIES.map(country => ({ country })), {
  price: { gte: 10, lt: 40 }
}]

/** Fields that the queries ask for, so that they have results even without a load generator. */
export function offerOf (i: number): Fields {
  return { country: COUNTRIES[i % COUNTRIES.length] as string, price: i }
}

/**
 * @param held the records of the node, from a scan
 * @returns a message for each wrong answer
 */
export async function wrongQueries (
  cache: Pick<Cache, 'query'>,
  node: string,
  held: ReadonlyMap<string, Fields>
): Promise<string[]> {
  const problems: string[] = []
  for (const where of QUERIES) {
    const asked = `the query ${JSON.stringify(where)} at ${node}`
    const due = new Map([...held].filter(([, fields]) => unmetCondition(fields, where) === null))
    for await (const { key, fields } of cache.query(where, { node })) {
      if (!due.delete(key)) problems.push(`${asked} returns ${key} once too often`)
      else if (stateOf(fields) !== stateOf(held.get(key) ?? {})) {
        problems.push(`${asked} returns ${key} as ${JSON.stringify(fields)}`)
      }
    }
    const [missed] = due.keys()
    if (missed !== undefined) problems.push(`${asked} misses ${due.size}, such as ${missed}`)
  }
  return problems
}

/** @param problems receives a message for each record that is returned twice */
export async function scanned (
  cache: Pick<Cache, 'scan'>,
  problems: string[],
  node?: string
): Promise<Map<string, Fields>> {
  const records = new Map<string, Fields>()
  for await (const { key, fields } of cache.scan(node === undefined ? {} : { node })) {
    if (records.has(key)) problems.push(`a scan of ${node ?? 'the cache'} returns ${key} twice`)
    records.set(key, fields)
  }
  return records
}

/** Finds replicas that differ from the records, and records with too few replicas. */
export async function compareReplicas (
  cluster: Cluster,
  truth: LoadOracle,
  records: ReadonlyMap<string, Fields>
) {
  const { cache, nodes, options: { replicas = 2 } } = cluster
  const problems: string[] = []
  const replicaCounts = new Map<string, number>()
  for (const node of nodes.keys()) {
    const held = await scanned(cache, problems, node)
    for (const key of held.keys()) replicaCounts.set(key, (replicaCounts.get(key) ?? 0) + 1)
    problems.push(...otherReadings(node, held, records), ...await wrongQueries(cache, node, held))
  }
  const { pairs, problems: ofEncodings } = await finalEncodings(cluster)
  problems.push(...ofEncodings)
  const least = Math.min(replicas, nodes.size)
  if (least > 1 && pairs.collected === 0) problems.push('no encodings could be compared')
  // Only the load's own records are checked, because others may expire meanwhile.
  const few = truth.keys().find(key => records.has(key) && (replicaCounts.get(key) ?? 0) < least)
  if (few !== undefined) {
    const mistake = `${few} is at ${replicaCounts.get(few) ?? 0} nodes, not ${least}`
    problems.push(truth.log.withWrites(few, mistake))
  }
  return { pairs, problems }
}

/** Describes the first record that differs on the node, with the two reads that show it. */
export function otherReadings (
  node: string,
  held: ReadonlyMap<string, Fields>,
  records: ReadonlyMap<string, Fields>
): string[] {
  for (const [key, fields] of held) {
    const expected = records.get(key)
    if (expected !== undefined && stateOf(fields) === stateOf(expected)) continue
    const [here, there] = [JSON.stringify(fields), JSON.stringify(expected ?? null)]
    let at = 0
    while (here[at] === there[at]) at++
    const around = (text: string) => text.slice(Math.max(0, at - AROUND_CHARS), at + AROUND_CHARS)
    return [withExcerpt(`${node} returns a different value for ${key}`, [
      `a scan of ${node}: ${around(here)}`,
      `a scan of the cache: ${around(there)}`
    ])]
  }
  return []
}

/**
 * Compares the encodings of every pair of replicas. A pair that cannot be compared counts as
 * different.
 */
export async function finalEncodings (cluster: Pick<Cluster, 'nodes' | 'encodingsOf'>) {
  for (let attempt = 1;; attempt++) {
    const encodings = new Map<string, readonly ShardEncodings[]>()
    for (const node of cluster.nodes.keys()) encodings.set(node, await cluster.encodingsOf(node))
    const { pairs, problems } = compareEncodings(encodings)
    const left = pairs.all - pairs.collected
    if (left > 0 && attempt === ENCODING_ATTEMPTS) {
      problems.push(`${left} of ${pairs.all} pairs of replicas have not seen the same writes`)
    }
    if (left === 0 || problems.length > 0) return { pairs, problems }
    await sleep(RETRY_MS)
  }
}

/*
 * A cluster that refuses every call loses nothing, and faults excuse refusals. So once the cluster
 * has settled, it must accept each kind of write, and apply it correctly.
 */

/** They fall into several placement groups. */
const RECORDS = 8
const ALL = { ack: 'all' } as const
const HOUR_MS = 3_600_000

/** `changes` has the fields that the call sets, with undefined for those that it removes. */
type FinalCall = readonly [
  name: string,
  call: (cache: Cache, key: string) => Promise<unknown>,
  changes: Partial<Fields>
]

const stock = (value: number, sequence: number) => ({ stock: { value, sequence } })

const CALLS: readonly FinalCall[] = [
  ['put at 2000', (c, key) => c.put(key, { a: 1 }, { ...ALL, at: 2000 }), { a: 1 }],
  ['put at 1000', (c, key) => c.put(key, { a: 2 }, { ...ALL, at: 1000 }), {}],
  ['delete', (c, key) => c.delete(key, ALL), { a: undefined }],
  ['put', (c, key) => c.put(key, { b: 1 }, ALL), { b: 1 }],
  ['replace', (c, key) => c.replace(key, { c: 1, d: 1 }, ALL), { b: undefined, c: 1, d: 1 }],
  ['unset', (c, key) => c.unset(key, ['d'], ALL), { d: undefined }],
  ['put for an hour', (c, key) => c.put(key, { e: 1 }, { ...ALL, ttlMs: HOUR_MS }), { e: 1 }],
  ['increment', (c, key) => c.increment(key, 'n', 3, ALL), { n: 3 }],
  ['increment with an id', (c, key) => c.increment(key, 'n', 1, { ...ALL, id: 'i' }), { n: 4 }],
  ['the same id', (c, key) => c.increment(key, 'n', 1, { ...ALL, id: 'i' }), {}],
  ['addToSet', (c, key) => c.addToSet(key, 'tags', ['x', 'y'], ALL), { tags: ['x', 'y'] }],
  ['removeFromSet', (c, key) => c.removeFromSet(key, 'tags', ['y'], ALL), { tags: ['x'] }],
  ['raiseTo 4', (c, key) => c.raiseTo(key, 'most', 4, ALL), { most: 4 }],
  ['raiseTo 3', (c, key) => c.raiseTo(key, 'most', 3, ALL), {}],
  ['lowerTo 5', (c, key) => c.lowerTo(key, 'least', 5, ALL), { least: 5 }],
  ['lowerTo 6', (c, key) => c.lowerTo(key, 'least', 6, ALL), {}],
  ['sequence 2', (c, key) => c.patch(key, stock(6, 2), ALL), { stock: 6 }],
  ['sequence 1', (c, key) => c.patch(key, stock(7, 1), ALL), {}],
  ['update', (c, key) => c.update(key, was => ({ c: Number(was?.['c']) + 1 }), ALL), { c: 2 }]
]

/** @param caches the cache handle of each client; they are used in turn */
export async function makeEveryCall (caches: readonly Cache[], truth: LoadOracle): Promise<void> {
  await Promise.all(Array.from({ length: RECORDS }, async (_, record) => {
    const key = `last${record}`
    const mistake = await firstMistake(caches[record % caches.length] as Cache, key, truth)
    if (mistake !== undefined) truth.wrong.push(truth.log.withWrites(key, mistake))
  }))
}

async function firstMistake (
  cache: Cache,
  key: string,
  truth: LoadOracle
): Promise<string | undefined> {
  let due: Fields = {}
  for (const [name, call, changes] of CALLS) {
    if (await truth.write(key, name, ALL.ack, call(cache, key)) !== 'done') {
      return `a recovered cluster refuses ${name}`
    }
    const after = Object.entries({ ...due, ...changes })
    due = Object.fromEntries(after.filter(([, value]) => value !== undefined)) as Fields
    const reading = cache.get(key)
    if (await truth.outcomeOf(`${key} read`, reading) !== 'done') {
      return `a recovered cluster does not return ${key} after ${name}`
    }
    const read = await reading ?? {}
    if (stateOf(read) !== stateOf(due)) return `${key} is ${JSON.stringify(read)} after ${name}`
  }
  truth.keeps(key, due)
  return undefined
}

/*
 * Checks the isolation of caches, with other caches of the same cluster on one node. They use the
 * same keys and the same consumer group name as the main cache, and none may show another's data.
 * They are read before and after their node is killed, so once from memory and once from its
 * stores.
 */

const ISOLATION_RECORDS = 200
const IDLE_MS = 2000

export const OTHER_CACHES = ['left', 'right'] as const

export interface OtherCaches {
  /** By name. */
  readonly caches: ReadonlyMap<string, Cache>
  /** Kills their node, and starts it again. */
  readonly restart: () => Promise<void>
}

export class IsolationCheck {
  readonly #others: OtherCaches
  readonly #group: string

  private constructor (others: OtherCaches, group: string) {
    this.#others = others
    this.#group = group
  }

  /** @param group a consumer group of the first cache */
  static async start (others: OtherCaches, group: string): Promise<IsolationCheck> {
    for (const [name, cache] of others.caches) {
      await Promise.all([...recordsOf(name)].map(async ([key, fields]) => {
        await cache.put(key, fields)
      }))
    }
    return new IsolationCheck(others, group)
  }

  /** @returns a message for each wrong record */
  async verdict (): Promise<string[]> {
    const before = await this.#compare('has', scanAll)
    await this.#others.restart()
    return [
      ...before,
      ...await this.#compare('is back with', scanAll),
      ...await this.#compare('shows', cache => consumed(cache, this.#group))
    ]
  }

  /** Reads one cache after the other, because a commit in one must not affect the next. */
  async #compare (verb: string, read: (cache: Cache) => Promise<Records>): Promise<string[]> {
    const wrong: string[] = []
    for (const [name, cache] of this.#others.caches) {
      wrong.push(...differences(recordsOf(name), await read(cache), `the cache ${name} ${verb}`))
    }
    return wrong
  }
}

type Records = ReadonlyMap<string, Fields>

/**
 * The load uses the same keys. Each cache has its own field, so a merge across caches would show.
 */
function recordsOf (cache: string): Records {
  return new Map(Array.from({ length: ISOLATION_RECORDS }, (_, i) => [`kept${i}`, { [cache]: i }]))
}

async function scanAll (cache: Cache): Promise<Records> {
  const found = new Map<string, Fields>()
  for await (const { key, fields } of cache.scan()) found.set(key, fields)
  return found
}

async function consumed (cache: Cache, group: string): Promise<Records> {
  const shown = new Map<string, Fields>()
  for await (const batch of cache.consume({ group, stopWhenIdleMs: IDLE_MS })) {
    for (const { key, fields } of batch.changes) shown.set(key, fields)
    await batch.commit()
  }
  return shown
}

function differences (wanted: Records, found: Records, subject: string): string[] {
  return [...new Set([...wanted.keys(), ...found.keys()])].flatMap(key => {
    const [should, is] = [wanted.get(key), found.get(key)]
    return should !== undefined && is !== undefined && stateOf(should) === stateOf(is)
      ? []
      : [`${subject} ${key} as ${JSON.stringify(is)}, not ${JSON.stringify(should)}`]
  })
}
