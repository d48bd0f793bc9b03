/**
 * Once nothing changes any more, all replicas have the same records and bytes, and a query gives
 * all that a scan finds for it. Under the load a query is judged only by the records that it shows.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import type { Where } from '../../engine/query/query.js'
import type { Cache } from '../../node/cache/cache.js'
import { compareEncodings, type ShardEncodings } from '../../sim/judges/encodings.js'
import { unmetCondition } from '../../sim/judges/matching.js'
import { COUNTRIES } from '../../sim/workloads/fields/dated.js'
import type { Cluster } from '../machines/cluster.js'
import { withExcerpt } from './problem.js'
import { stateOf } from './shown.js'
import type { LoadOracle } from './truth.js'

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
    const [here, there] = [JSON.stringify(fields), JSON.stringify(records.get(key) ?? null)]
    if (here === there) continue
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
