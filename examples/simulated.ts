// Your own consumer under simulated faults: it copies orders into a database, and has all of
// them in the end, whatever was killed or cut off meanwhile.
// In a program of your own, import from 'millpond/sim': the path below is that of the repository.
import { simulate } from '../verification/sim/index.js'

const database = new Map<string, unknown>()

await simulate({
  seeds: 10,
  begin: () => database.clear(),
  programs: {
    writer: async ({ cache, random, sleep, isOver }) => {
      while (!isOver()) {
        await cache.put(`order-${random.int(1, 1e9)}`, { price: random.int(100, 999) })
        await sleep(20)
      }
    },
    copier: async ({ cache }) => {
      // A crash may lose an order that was copied already. `knownKeys` makes a delete of it.
      const knownKeys = () => database.keys()
      for await (const batch of cache.consume({ group: 'copier', knownKeys })) {
        for (const { key, deleted, fields } of batch.changes) {
          if (deleted) database.delete(key)
          else database.set(key, fields['price'])
        }
        await batch.commit()
      }
    }
  },
  check: records => {
    const missed = [...records].find(([key, { price }]) => database.get(key) !== price)
    return missed && `${missed[0]} is ${String(database.get(missed[0]))} in the database`
  }
})
console.log('every order arrived')
