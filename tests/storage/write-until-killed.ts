/**
 * A node that writes numbered rounds until it is killed, and prints each number once its round is
 * durable. Arguments: its data directory, and the last round that an earlier incarnation printed.
 * It first makes sure that nothing of that is missing. Blocks are small, so that it is mostly in a
 * compaction. With `spilling` as a third argument it has memory for a tenth of its records.
 */
import assert from 'node:assert/strict'
import { limitsWith, openNode } from '../../index.js'

const KEYS_PER_ROUND = 40
/** Round n writes the keys of round n - CYCLE again. */
const CYCLE = 50

const [dataDir = '', printed = '0', mode] = process.argv.slice(2)
const node = await openNode({
  cluster: 'killed',
  name: 'n1',
  dataDir,
  caches: { items: { shards: mode === 'spilling' ? 40 : 2, groups: 1, replicas: 1 } },
  ...mode === 'spilling' ? { memoryBudgetBytes: 64 * 1024 } : {}
}, {
  limits: limitsWith({ maxBlockBytes: 2048, maxCommitBytes: 4096, maxColdDeltas: 8 }),
  onEvent: ({ type }) => {
    if (type === 'shard-damaged') process.exit(3)
  }
})
await node.whenReady()
const items = node.cache('items')
const keysOf = (round: number): string[] =>
  Array.from({ length: KEYS_PER_ROUND }, (_, i) => `${round % CYCLE}:${i}`)

for (let round = Math.max(1, Number(printed) - CYCLE + 1); round <= Number(printed); round++) {
  for (const key of keysOf(round)) {
    assert.ok(Number((await items.get(key))?.['round']) >= round, `${key} lacks round ${round}`)
  }
}
if (mode === 'spilling' && Number(printed) > CYCLE) {
  assert.ok(Number(node.status().caches['items']?.residency?.misses) > 0, 'no shard was cold')
}
for (let round = Number(printed) + 1; round < Number(printed) + 10_000; round++) {
  const fields = { round, text: 'x'.repeat(80) }
  await Promise.all(keysOf(round).map(key => items.put(key, fields, { ack: 'durable' })))
  await new Promise(resolve => process.stdout.write(`${round}\n`, resolve))
}
await node.close()
