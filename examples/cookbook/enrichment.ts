// A service that allows 50 calls a second enriches records that change far more often than that.
import { openNode } from '../../index.js'

const node = await openNode({
  cluster: 'shop',
  caches: { offers: { shards: 16 }, enriched: { shards: 16 }, failed: { shards: 1 } }
})
const [offers, enriched] = [node.cache('offers'), node.cache('enriched')]

let calls = 0
/** Stands for the remote service. It never has an answer for one of the offers. */
function quoteShipping (key: string, grams: number): Promise<number> {
  calls++
  return key === 'offer-9' ? Promise.reject(new Error('no carrier')) : Promise.resolve(grams / 100)
}

for (let event = 0; event < 5000; event++) void offers.put(`offer-${event % 10}`, { grams: event })
await offers.flush()

const handling = offers.handle({
  group: 'shipping',
  ratePerSecond: 50,
  concurrency: 4,
  attempts: 2,
  deadLetters: node.cache('failed'),
  stopWhenIdleMs: 300 // a service leaves this out, and calls handling.drain() on SIGTERM
}, async ({ key, deleted, fields }) => {
  if (deleted) return await enriched.delete(key)
  const shipping = await quoteShipping(key, Number(fields['grams']))
  await enriched.put(key, { shipping })
})
await handling.ended

console.log(calls, 'calls for 5000 events')
console.log(await enriched.get('offer-0'))
console.log((await node.cache('failed').get('offer-9'))?.['reason'])

await node.close()
