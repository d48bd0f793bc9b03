/** The pause of a consumer group: at all replicas, over restarts and resets. */
import test from 'ava'
import * as fc from 'fast-check'
import { decodeCursor, encodeCursor, forgottenAt, joinCursors, startOf,
  type Cursor } from '../../../engine/cursor.js'
import { limits } from '../../../engine/limits.js'
import type { Inside } from '../../../node/wiring.js'
import type { CacheReplica } from '../../../node/replica/cache-replica.js'
import { commitCursors } from '../../../pubsub/server/group-cursors.js'
import { startCluster } from '../../support/cluster.js'
import { fill, keysOf, lastCursor, read } from '../cursors/reading.js'

test('a paused group is given nothing, also by nodes that restart (SPEC C30)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [await cluster.client('w'), cluster]
  const delivered: string[] = []
  const handling = cache.handle({ group: 'g' }, ({ key }) => delivered.push(key))
  await time.advance(1000)
  t.false(await time.wait(cache.pauseGroup('typo')))
  const keys = await fill(cluster, cache, 'first', 50)
  await time.advance(1000)
  t.true(await time.wait(cache.pauseGroup('g')))
  for (const node of ['a', 'b']) cluster.kill(node)
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  await time.advance(1000)
  keys.push(...await fill(cluster, cache, 'second', 50))
  await time.advance(3000)
  t.deepEqual(
    [delivered.length, cluster.clients.get('w')?.consumers[0]?.lastError?.code],
    [50, 'GROUP_PAUSED']
  )
  t.like(await time.wait(cache.describeGroup('g')), { pausedShards: 16, lag: { keys: 50 } })
  t.is(keysOf(await read(cluster, cache, { group: 'other' })).length, 100)
  t.true(await time.wait(cache.resumeGroup('g')))
  await time.advance(1000)
  await time.wait(handling.drain())
  t.deepEqual(delivered.sort(), keys.sort())
})

test('a reset keeps a pause, and to forget the group ends it (SPEC C30)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [cluster.cache('a'), cluster]
  const keys = await fill(cluster, cache, 'k', 50)
  await read(cluster, cache, {})
  await time.wait(cache.pauseGroup('g'))
  await time.wait(cache.resetGroup('g', 'earliest'))
  t.deepEqual(await read(cluster, cache, {}), [])
  t.like(cluster.eventsOf('consumer-ended').at(-1), { why: 'stalled' })
  await time.wait(cache.forgetGroup('g'))
  await time.advance(100)
  t.deepEqual(keysOf(await read(cluster, cache, {})), keys)
})

test('no commit ends a pause, unless it is asked as an administrator (SPEC C30, N5)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [cluster.cache('a'), cluster]
  await fill(cluster, cache, 'k', 50)
  await read(cluster, cache, {})
  await time.wait(cache.pauseGroup('g'))
  await time.advance(1000)
  const { replicator } = (cluster.insides.get('a') as Inside).replicas.get('prices') as CacheReplica
  const later = 2 ** 52
  for (const cursor of [forgottenAt(0, later), startOf(0, later)]) {
    const cursors: Array<[number, Uint8Array]> = [[0, encodeCursor(cursor)]]
    const commit = {
      cache: 'prices',
      shape: replicator.topology.shape,
      consumerGroup: 'g',
      cursors
    }
    t.throws(() => commitCursors(replicator, commit, limits), { code: 'GROUP_PAUSED' })
  }
  t.like(await time.wait(cache.describeGroup('g')), { pausedShards: 16 })
})

test('the later switch stands, in any order and over new starts (SPEC C30)', async t => {
  const cursors = fc.tuple(fc.nat(3), fc.integer({ min: 100, max: 105 }), fc.boolean())
    .map(([generation, switchedAt, has]): Cursor => (
      { ...startOf(0, generation), ...has && { switchedAt } }
    ))
  await fc.assert(fc.property(fc.array(cursors, { minLength: 1 }), all => {
    const joined = all.reduce((a, b) => joinCursors(a, b))
    t.is(joined.switchedAt ?? 0, Math.max(...all.map(({ switchedAt = 0 }) => switchedAt)))
    t.deepEqual(all.reduceRight((a, b) => joinCursors(a, b)), joined)
    t.deepEqual(decodeCursor(encodeCursor(joined), 0, limits), joined)
  }))
})

test('a pause outlasts an import, and a reset to a later generation (SPEC C30)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [cluster.cache('a'), cluster]
  await fill(cluster, cache, 'k', 50)
  for (const group of ['g', 'h']) await read(cluster, cache, { group })
  await time.wait(cache.pauseGroup('g'))
  await time.advance(1000)
  await time.wait(cache.forgetGroup('h')) // its generation is a date from now on
  await fill(cluster, cache, 'later', 50)
  await time.wait(cache.resetGroup('g', lastCursor(await read(cluster, cache, { group: 'h' }))))
  t.like(await time.wait(cache.describeGroup('g')), { pausedShards: 16, lag: { keys: 0 } })
  t.like(await time.wait(cache.import(cache.export({ groups: ['g'] }))), { resetGroups: ['g'] })
  t.like(await time.wait(cache.describeGroup('g')), { pausedShards: 16, lag: { keys: 100 } })
})

test('a paused group is forgotten also over slow links and stores (SPEC C30)', async t => {
  const faults = { delayMs: [40, 40] as const }
  const cluster = await startCluster(t, ['a', 'b'], { shards: 64, groups: 64, faults })
  const [cache, { time }] = [await cluster.client('w'), cluster]
  await fill(cluster, cache, 'k', 50)
  await read(cluster, cache, {})
  await time.wait(cache.pauseGroup('g'))
  cluster.commitMs = 30
  t.true(await time.wait(cache.forgetGroup('g')))
  await time.advance(1000)
  t.is(await time.wait(cache.describeGroup('g')), undefined)
})
