// A Source whose state and cursor are saved together. Its second run continues from there.
import { Mark, Source } from '../connectors/index.js' // millpond/connectors
import { openNode } from '../index.js'

const node = await openNode({ cluster: 'pricing', caches: { offers: { shards: 16 } } })
const offers = node.cache('offers')

/** Stands for a file, or a row of a database. */
let saved = { changes: 0, cursors: [] as string[] }

async function count (): Promise<void> {
  let { changes } = saved
  const source = new Source(offers, { group: 'counting', stopWhenIdleMs: 100 })
  for await (const item of source.restore(saved.cursors)) {
    if (item instanceof Mark) {
      saved = { changes, cursors: [item.cursor] }
      await item.commit()
    } else changes++
  }
}

await offers.putMany([['85123A', { price: 2.55 }], ['71053', { price: 3.39 }]])
await count()
await offers.put('71053', { price: 2.95 })
await count()
console.log(saved.changes) // 3

await node.close()
