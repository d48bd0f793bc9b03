// Orders, executions and cancels arrive in any order, and each execution ends up with its order.
// A lookup alone would miss an order that comes late. So the events of an order merge into its
// record by event time, and each change of that record enriches its executions again.
import { pipeline } from 'node:stream/promises'
import { AsyncMap, childrenOf, Sink, Source, type SourceRecord } from '../connectors/index.js'
import { openNode } from '../index.js'

const at = Date.now() - 60_000
const EVENTS = [
  { key: 'o1', at, fields: { account: 'a7', status: 'open' } }, // the order
  { key: 'o1', at: at + 1, fields: { 'executed:e1': 40 } },
  { key: 'o1', at: at + 2, fields: { 'executed:e2': 10 } },
  { key: 'o1', at: at + 3, fields: { status: 'cancelled' } }
]

/** @param arrival indexes into EVENTS. The pipeline finishes each event before the next one */
async function enrich (arrival: readonly number[]): Promise<string> {
  const caches = { orders: { shards: 4 }, accounts: { shards: 4 }, enriched: { shards: 4 } }
  const node = await openNode({ cluster: 'trading', caches })
  const [orders, enriched] = [node.cache('orders'), node.cache('enriched')]
  await node.cache('accounts').put('a7', { owner: 'Ada' })
  for (const place of arrival) {
    await pipeline(EVENTS.slice(place, place + 1), new Sink(orders))
    const withOwners = new AsyncMap(node.cache('accounts'), {
      key: ({ fields }: SourceRecord) => fields['account'] as string | undefined,
      map: ({ key, fields }, account) => {
        const [status, owner] = [fields['status'] ?? null, account?.['owner'] ?? null]
        const executions = [...childrenOf(fields, 'executed')].sort(([a], [b]) => a < b ? -1 : 1)
        const rows = executions.map(([id, units]) =>
          `${id} ${JSON.stringify([units, status, owner])}`
        )
        return { key, fields: { rows } }
      }
    })
    const changed = new Source(orders, { group: 'enrich', stopWhenIdleMs: 10 })
    await pipeline(changed, withOwners, new Sink(enriched))
  }
  const result = await enriched.get('o1')
  await node.close()
  return (result?.['rows'] as string[] | undefined ?? []).join('; ')
}

const ordersOf = (all: readonly number[]): number[][] =>
  all.length === 0
    ? [[]]
    : all.flatMap(first => ordersOf(all.filter(it => it !== first)).map(rest => [first, ...rest]))

const ends = await Promise.all(ordersOf([0, 1, 2, 3]).map(enrich))
console.log(ends.length, 'orders of arrival') // 24
for (const end of new Set(ends)) console.log(end) // e1 [40,"cancelled","Ada"]; e2 [10,…]
