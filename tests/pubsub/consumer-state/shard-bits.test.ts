import test from 'ava'
import { ShardBits } from '../../../pubsub/consumer/positions.js'

test('each shard counts once, also at the ends of a word', t => {
  const bits = new ShardBits()
  for (const shard of [65_535, 0, 31, 32, 63, 31]) bits.add(shard)
  for (const shard of [63, 63, 1, 5000]) bits.delete(shard)
  t.deepEqual([...Array(65_536).keys()].filter(shard => bits.has(shard)), [0, 31, 32, 65_535])
  t.is(bits.size, 4)
})
