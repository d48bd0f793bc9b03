/** Links between regions on which one answer takes longer than a request may within a cluster. */
import { randomBytes } from 'node:crypto'
import test from 'ava'
import { Topology } from '../../../engine/topology/topology.js'
import { TWO, World } from './world.js'

const noise = (bytes: number) => ({ value: new Uint8Array(randomBytes(bytes)) })

function write (world: World, keys: readonly string[], bytes: number): Promise<void> {
  const records = keys.map(key => [key, noise(bytes)] as const)
  return world.time.wait(world.cache('eu1').putMany(records, { ack: 'durable' }))
}

const keysOf = (count: number): string[] => Array.from({ length: count }, (_, n) => `k${n}`)

test('a record that takes longer than a request crosses once (SPEC R59)', async t => {
  const world = await World.of(t, TWO, {}, 1)
  const link = world.narrowLinks(16_000)
  await write(world, ['k'], 200_000)
  await world.untilSame()
  t.is(world.sumOf('entries'), 1)
  t.true(link.bytes < 1.1 * 200_000, `${link.bytes} bytes`)
})

test('nodes that share a narrow link ask for nothing twice (SPEC R51, R59)', async t => {
  const world = await World.of(t, TWO, { shards: 16, groups: 16 }, 3)
  await world.cutOff('eu')
  await write(world, keysOf(1200), 1000)
  const link = world.narrowLinks(32_000)
  world.network.heal()
  await world.untilSame()
  t.true(link.bytes < 1.5 * 1_200_000, `${link.bytes} bytes`)
  t.is(world.countOf('gap-repaired') + world.countOf('digest-repaired'), 0, 'they came as deltas')
})

test('a large shard outlasts a cut, and other shards pass it (SPEC R55)', async t => {
  const shape = { shards: 2, groups: 1 }
  const world = await World.of(t, TWO, shape, 1)
  const topology = new Topology(shape)
  const ofShard = (shard: number) => keysOf(500).filter(key => topology.shardOf(key) === shard)
  const link = world.narrowLinks(100_000)
  await write(world, ofShard(0).slice(0, 200), 10_000)
  await world.time.until(() => link.bytes > 500_000, 'a part of the large shard')
  await write(world, ofShard(1).slice(0, 1), 10)
  await world.time.until(() => world.sumOf('entries') > 0, 'a record')
  t.is(world.sumOf('entries'), 1)
  await world.time.until(() => link.bytes > 1_500_000, 'most of the large shard')
  await world.cutOff('us')
  world.network.heal()
  await world.untilSame()
  t.is(world.sumOf('entries'), 201)
  t.true(link.bytes < 1.25 * 2_000_000, `${link.bytes} bytes`)
})
