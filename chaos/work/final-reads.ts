/**
 * Once nothing changes any more, a query gives all that a scan finds for it. Under the load a query
 * is judged only by the records that it shows, and not by those that it leaves out.
 */
import type { Fields } from '../../engine/base/values.js'
import type { Where } from '../../engine/query/query.js'
import type { Cache } from '../../node/cache/cache.js'
import { strangersTo } from '../../sim/judges/matching.js'
import { COUNTRIES } from '../../sim/workloads/fields/dated.js'

/** They use both indexes of the nodes. */
const QUESTIONS: readonly Where[] = [...COUNTRIES.map(country => ({ country })), {
  price: { gte: 10, lt: 40 }
}]

/** Fields that the queries ask for, so that they find something without a crew as well. */
export function offerOf (i: number): Fields {
  return { country: COUNTRIES[i % COUNTRIES.length] as string, price: i }
}

/** @param held the records of the node, by a scan @returns the wrong answers, in words */
export async function wrongQueries (
  cache: Pick<Cache, 'query'>,
  node: string,
  held: ReadonlyMap<string, Fields>
): Promise<string[]> {
  const problems: string[] = []
  for (const where of QUESTIONS) {
    const asked = `the query ${JSON.stringify(where)} at ${node}`
    const due = new Map([...held].filter(([, fields]) => strangersTo(fields, where) === null))
    for await (const { key } of cache.query(where, { node })) {
      if (!due.delete(key)) problems.push(`${asked} gives ${key}, once too often`)
    }
    const [missed] = due.keys()
    if (missed !== undefined) problems.push(`${asked} misses ${due.size}, such as ${missed}`)
  }
  return problems
}
