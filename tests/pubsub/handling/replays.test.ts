/** Replays of dead letters, from the request at the coordinator to the handler of a member. */
import test, { type ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import type { Change } from '../../../engine/changes.js'
import { consumerPartsOf, type ConsumerParts } from '../../../node/cache/internals.js'
import type { HandleOptions } from '../../../pubsub/consumer/handle.js'
import { coordinatorsOf } from '../../../pubsub/consumer/member.js'
import { ColdCluster } from '../../storage/spilling/cold-cluster.js'
import { CACHE } from '../../support/cluster.js'

const SHAPE = { shards: 8, groups: 4, replicas: 2 }

/** Two members of `g` on three nodes. Their handler fails until `isFailing` is set to false. */
async function start (t: ExecutionContext, options: Partial<HandleOptions> = {}, budget = 2 ** 30) {
  const cluster = new ColdCluster(t, SHAPE)
  const { time } = cluster
  const caches = { [CACHE]: SHAPE, letters: { shards: 1, replicas: 2 } }
  await Promise.all(['a', 'b', 'c'].map(name => cluster.up(name, budget, { caches })))
  const admin = await cluster.connect('admin')
  const [cache, letters] = [admin.cache(CACHE), admin.cache('letters')]
  const state = { isFailing: true, workMs: 0, given: [] as Change[] }
  for (const name of ['m1', 'm2']) {
    const client = await cluster.connect(name)
    const own = { group: 'g', attempts: 1, deadLetters: client.cache('letters'), ...options }
    client.cache(CACHE).handle(own, async change => {
      state.given.push(change)
      await pause(time.ports(name).timers, state.workMs)
      if (state.isFailing) throw new Error('refused')
    })
  }
  await time.advance(5000)
  const versionOf = async (key: string) =>
    (await time.wait(letters.versionsOf(key)))?.['reason']?.version
  const replay = async (key: string): Promise<boolean> => {
    const { router, requests } = (consumerPartsOf.get(cache) as ConsumerParts).readers
    const version = await versionOf(key) ?? 0
    const isDelete = (await time.wait(letters.get(key)))?.['deleted'] === true
    const letter = { version, isDelete }
    const request = { cache: CACHE, consumerGroup: 'g', deadLetters: 'letters', key, letter }
    return await time.wait(requests.ask(coordinatorsOf(router, 'g')[0] ?? '', 'replay', request))
  }
  return { cluster, time, cache, state, versionOf, replay }
}

test('each kind of record is replayed whole, once, also from a cold shard (SPEC W8)', async t => {
  const { cluster, time, cache, state, versionOf, replay } = await start(t, {
    filter: { changedOnly: true }
  }, 1024)
  const keys = ['counted', 'gone', 'partial']
  await time.wait(cache.putMany([['gone', { n: 1 }], ['partial', { a: 1, b: 1 }]]))
  await time.advance(1000)
  await time.wait(
    Promise.all([cache.increment('counted', 'n'), cache.delete('gone'),
      cache.put('partial', { b: 2 })])
  )
  await time.advance(2000)
  await cluster.cool()
  const tokens = new Map(state.given.splice(0).map(({ key, token }) => [key, token]))
  state.isFailing = false
  for (const key of keys) t.true(await replay(key))
  await time.advance(3000)
  t.like(state.given.sort((a, b) => a.key < b.key ? -1 : 1), [
    { key: 'counted', fields: { n: 1 } },
    { key: 'gone', deleted: true },
    { key: 'partial', fields: { a: 1, b: 2 }, isPartial: undefined },
    undefined
  ])
  for (const { key, token } of state.given) t.true(token > String(tokens.get(key)), key)
  for (const key of keys) t.is(await versionOf(key), undefined, key)
})

test('a replay is neither skipped as unchanged nor delayed (SPEC W8, C40, C41)', async t => {
  const options = { skipUnchanged: true, minIntervalMs: 60_000 }
  const { time, cache, state, versionOf, replay } = await start(t, options)
  await time.wait(cache.put('k', { n: 1 }))
  await time.advance(1000)
  state.isFailing = false
  t.true(await replay('k'))
  await time.advance(3000)
  t.deepEqual([state.given.length, await versionOf('k')], [2, undefined])
})

test('a replay among writes never gives an older state than before (SPEC C29, W8)', async t => {
  const { time, cache, state, versionOf, replay } = await start(t)
  await time.wait(cache.put('k', { n: 0 }))
  await time.advance(1000)
  Object.assign(state, { isFailing: false, workMs: 30 })
  for (let n = 1; n <= 200; n++) {
    void cache.put('k', { n })
    if (n % 10 === 0) await replay('k')
    await time.advance(n % 7 * 10)
  }
  await time.advance(2000)
  const values = state.given.map(({ fields }) => Number(fields['n']))
  t.deepEqual(values, values.toSorted((a, b) => a - b))
  t.is(values.at(-1), 200)
  t.is(await versionOf('k'), undefined)
})

test('a letter stays if its member is killed in the middle of the replay (SPEC W8)', async t => {
  const { cluster, time, cache, state, versionOf, replay } = await start(t)
  await time.wait(cache.put('k', { n: 1 }))
  await time.advance(1000)
  const version = await versionOf('k')
  Object.assign(state, { isFailing: false, workMs: 60_000 })
  t.true(await replay('k'))
  await time.until(() => state.given.length === 2, 'the replay to begin')
  for (const name of ['m1', 'm2']) cluster.kill(name)
  await time.advance(10_000)
  t.not(version, undefined)
  t.is(await versionOf('k'), version)
  t.false(await replay('k'))
})

test('a record with a write above the cursor is left to an ordinary poll (SPEC W8)', async t => {
  const { time, cache } = await start(t)
  const { router, requests } = (consumerPartsOf.get(cache) as ConsumerParts).readers
  const { topology, topology: { shape } } = router
  const [group, shards] = [topology.groupOfKey('k'), [topology.shardOf('k')]]
  await time.wait(cache.put('k', { n: 1 }))
  const ends = requests.askReplica(router, group, 'ends', { cache: CACHE, shape, shards })
  const cursor = (await time.wait(ends))[0]?.[1] as Uint8Array
  const asked = { key: 'k', isDelete: false, cursor, filter: {} }
  const request = { cache: CACHE, shape, consumerGroup: 'g', ...asked }
  const redeliver = () => time.wait(requests.askReplica(router, group, 'redeliver', request))
  t.not(await redeliver(), null)
  await time.wait(cache.put('k', { n: 2 }))
  t.is(await redeliver(), null)
})

test('a delete that overtakes a replay leaves the letter of the record (SPEC W8)', async t => {
  const { time, cache, state, versionOf, replay } = await start(t, { attempts: 2, backoffMs: 2000 })
  await time.wait(cache.put('k', { n: 1 }))
  await time.advance(5000)
  const version = await versionOf('k')
  state.given.length = 0
  t.true(await replay('k'))
  await time.until(() => state.given.length === 1, 'the first attempt')
  await time.wait(cache.delete('k'))
  await time.advance(200)
  state.isFailing = false
  await time.advance(5000)
  t.like(state.given, [{ deleted: false }, { deleted: true }, undefined])
  t.not(version, undefined)
  t.is(await versionOf('k'), version)
})
