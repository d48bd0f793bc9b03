/** Clocks, deletes and third regions, while a shard travels in blocks over a narrow link. */
import { randomBytes } from 'node:crypto'
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { CHAIN, THREE, TWO, World } from './world.js'

const ONE_SHARD = {
  shards: 1,
  groups: 1,
  limits: limitsWith({ maxRegionAnswerBytes: 4096, minAnswerBytes: 4096, maxBlockBytes: 2048 })
}
const RECORDS = 200
/** The records take 20 s and more. */
const BYTES_PER_SECOND = 10_000

function writeLarge (world: World, node: string): Promise<void> {
  const records = Array.from(
    { length: RECORDS },
    (_, n) => [`k${n}`, { value: new Uint8Array(randomBytes(1000)) }] as const
  )
  return world.time.wait(world.cache(node).putMany(records, { ack: 'durable' }))
}

test('a clock that jumps during a transfer ends no record elsewhere (SPEC R56)', async t => {
  const world = await World.of(t, TWO, { ...ONE_SHARD, expect: ['clock-ahead'] }, 1)
  await world.time.wait(world.cache('us1').put('mine', { n: 1 }, { ttlMs: 600_000 }))
  await world.untilSame()
  const link = world.narrowLinks(BYTES_PER_SECOND)
  await writeLarge(world, 'eu1')
  await world.time.until(() => link.bytes > 50_000, 'a part of the shard')
  world.time.setWrong('eu1', 3_600_000)
  await world.time.advance(40_000)
  t.false((await world.recordsAt('eu1')).has('mine'))
  t.deepEqual([...(await world.recordsAt('us1')).keys()], ['mine'])
})

test('a short diff of a third region passes the transfer of its shard (SPEC R55)', async t => {
  const world = await World.of(t, CHAIN, ONE_SHARD, 1)
  const link = world.narrowLinks(BYTES_PER_SECOND)
  await writeLarge(world, 'ap1')
  await world.time.until(() => link.bytes > 20_000, 'a part of the shard')
  await world.fill('us1', 'short', 1)
  await world.time.until(() => world.sumOf('entries', 'eu') > 0, 'a record')
  t.is(world.sumOf('entries', 'eu'), 1)
  await world.untilSame()
})

test('a long diff that two regions have is fetched from one of them (SPEC R51)', async t => {
  const world = await World.of(t, THREE, ONE_SHARD, 1)
  await world.cutOff('eu')
  await writeLarge(world, 'ap1')
  await world.time.until(() => world.sumOf('entries', 'us') === RECORDS, 'the records')
  const link = world.narrowLinks(BYTES_PER_SECOND)
  world.network.heal()
  await world.untilSame()
  t.true(link.bytes < 1.5 * RECORDS * 1000, `${link.bytes} bytes`)
})

for (const [side, node] of [['sender', 'eu1'], ['receiver', 'us1']] as const) {
  test(`a shard arrives although its ${side} deletes all the while (SPEC R53)`, async t => {
    const timing = { collectIntervalMs: 2000, tombstoneMinAgeMs: 1000, tombstoneMaxAgeMs: 2000 }
    const world = await World.of(t, TWO, { ...ONE_SHARD, timing }, 1)
    world.narrowLinks(BYTES_PER_SECOND)
    await writeLarge(world, 'eu1')
    for (let n = 0; n < 30 && world.sumOf('entries', 'us') === 0; n++) {
      await world.time.wait(world.cache(node).delete(`gone${n}`))
      await world.time.advance(2000)
    }
    t.true(world.sumOf('entries', 'us') > 0, 'it came while deletes went on')
    await world.untilSame()
    t.is((await world.recordsAt('us1')).size, RECORDS)
  })
}
