/** A target that compares tokens ends with each key's final state. Virtual time. */
import test, { type ExecutionContext } from 'ava'
import type { Change } from '../../../engine/changes.js'
import type { Cache } from '../../../node/cache/cache.js'
import { CACHE, startCluster, type ClusterOptions } from '../../support/cluster.js'

const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`)
const DAY_MS = 86_400_000

async function open (t: ExecutionContext, nodes: string[], options: ClusterOptions = {}) {
  const cluster = await startCluster(t, nodes, { shards: 2, groups: 1, ...options })
  const rows = new Map<string, Change>()
  const ignored: string[] = []
  const store = (change: Change): void => {
    if (change.token > (rows.get(change.key)?.token ?? '')) rows.set(change.key, change)
    else ignored.push(change.key)
  }
  const { time } = cluster
  return {
    cluster,
    time,
    ignored,
    store,
    values: () => KEYS.map(key => rows.get(key)?.fields['n']),
    put: (cache: Cache, n: number, keys = KEYS) =>
      time.wait(cache.putMany(keys.map(key => [key, { n }]))),
    copy: (cache: Cache) =>
      time.wait(cache.handle({ group: 'g', stopWhenIdleMs: 200, onReset () {} }, store).ended)
  }
}

test('tokens grow across consumers, resets, a split and a forgotten group (SPEC C38)', async t => {
  const { cluster, time, put, copy, values, ignored } = await open(t, ['a', 'b'])
  const client = await cluster.connect('own')
  const cache = client.cache(CACHE)
  const steps = [
    async () => {},
    () => cache.resetGroup('g', 'earliest'),
    () => client.split(CACHE, 4),
    () => cache.forgetGroup('g')
  ]
  await put(cache, 0)
  await copy(cache)
  for (const [n, step] of steps.entries()) {
    await time.wait<unknown>(step())
    await put(cache, n + 1)
    await copy(cache)
    t.deepEqual([values(), ignored], [KEYS.map(() => n + 1), []])
  }
})

for (const between of ['nothing', 'forgetGroup'] as const) {
  test(`tokens grow after ${between} and a restart with the clock a day back`, async t => {
    const { cluster, time, put, copy, values, ignored } = await open(t, ['a'], { replicas: 1 })
    await put(cluster.cache('a'), 1)
    time.setWrong('a', DAY_MS)
    await copy(cluster.cache('a'))
    if (between === 'forgetGroup') await time.wait(cluster.cache('a').forgetGroup('g'))
    await time.advance(1000)
    cluster.kill('a')
    time.setWrong('a', 0)
    await cluster.start('a')
    await put(cluster.cache('a'), 2)
    await copy(cluster.cache('a'))
    t.deepEqual([values(), ignored], [KEYS.map(() => 2), []])
  })
}

for (const [busy, quiet] of [['a', 'b'], ['b', 'a']] as const) {
  test(`after a partition the highest token has what ${busy} alone took (SPEC C38)`, async t => {
    const { cluster, time, put, copy, values } = await open(t, ['a', 'b'])
    await put(cluster.cache('a'), 1)
    await copy(cluster.cache('a'))
    cluster.network.partition('a', 'b')
    await time.advance(5000)
    // Consumers come and go on both sides, so their terms would interleave if they were times.
    for (const n of [2, 3]) {
      await put(cluster.cache(quiet), n)
      await time.advance(10)
      for (let i = 0; i < 3; i++) await put(cluster.cache(busy), n * 10)
      for (const side of [busy, quiet, busy]) {
        await copy(cluster.cache(side))
        await time.advance(2000)
      }
    }
    cluster.network.heal()
    await cluster.untilSettled()
    await copy(cluster.cache('a'))
    t.deepEqual(values(), KEYS.map(() => 30))
  })

  /** In a partition, `busy` delivers 3 for each key, and then `quiet` delivers the older 2. */
  async function deliverOnBothSides (t: ExecutionContext) {
    const opened = await open(t, ['a', 'b'], { shards: 1 })
    const { cluster, time, put, copy, store } = opened
    const client = await cluster.client('c')
    const isolate = (node: string): void => {
      cluster.network.heal()
      for (const name of ['a', 'b', 'c']) if (name !== node) cluster.network.partition(name, node)
    }
    await put(cluster.cache('a'), 1)
    const first = cluster.cache(busy).handle({ group: 'g' }, store)
    await time.advance(2000)
    first.pause()
    await put(cluster.cache('a'), 2, ['slow'])
    await time.advance(1000)
    await put(cluster.cache('a'), 2) // the backlog of both sides
    isolate(quiet)
    await time.advance(10_000)
    await put(cluster.cache(busy), 3)
    first.resume()
    await time.advance(1000)
    await time.wait(first.drain())
    await copy(cluster.cache(quiet))
    await put(cluster.cache(busy), 3, ['other'])
    return { ...opened, client, isolate }
  }

  test(`a backlog that ${quiet} delivers late does not outrank ${busy} (SPEC C38)`, async t => {
    const { cluster, copy, values } = await deliverOnBothSides(t)
    await copy(cluster.cache(busy))
    cluster.network.heal()
    await cluster.untilSettled()
    await copy(cluster.cache('a'))
    t.deepEqual(values(), KEYS.map(() => 3))
  })

  test(`a member that commits on the side of ${quiet} hides no token (SPEC C38)`, async t => {
    const { cluster, time, copy, store, values, client, isolate } = await deliverOnBothSides(t)
    const batches = client.consume({ group: 'g' })
    const { value: batch } = await time.wait(batches.next())
    batch?.changes.forEach(store)
    isolate(busy)
    await time.advance(4000)
    await time.wait(Promise.allSettled([batch?.commit()]))
    await time.wait(batches.return())
    cluster.network.heal()
    await cluster.untilSettled()
    await time.advance(5000)
    await copy(cluster.cache('a'))
    t.deepEqual(values(), KEYS.map(() => 3))
  })

  test(`late work after a partition does not skip what ${quiet} took (SPEC C38)`, async t => {
    const { cluster, time, put, store, values } = await open(t, ['a', 'b'], { shards: 1 })
    await put(cluster.cache('a'), 1)
    const { promise: released, resolve: release } = Promise.withResolvers<undefined>()
    const members = [busy, quiet].map(side =>
      cluster.cache(side).handle({ group: 'g' }, async change => {
        if (change.key === 'slow') await released
        store(change)
      })
    )
    await time.advance(2000)
    cluster.network.partition('a', 'b')
    await time.advance(10_000)
    for (let i = 0; i < 5; i++) await put(cluster.cache(busy), 2)
    await time.advance(1000)
    await put(cluster.cache(quiet), 3)
    await time.advance(1000)
    await put(cluster.cache(quiet), 3, ['slow'])
    await put(cluster.cache(busy), 3, ['slow'])
    await time.advance(1000)
    cluster.network.heal()
    await cluster.untilSettled()
    await time.advance(5000)
    // The late member goes back before the other one has handled what the partition hid from it.
    for (const member of members) member.pause()
    release(undefined)
    await time.advance(10_000)
    for (const member of members) member.resume()
    await time.advance(10_000)
    t.deepEqual(values(), KEYS.map(() => 3))
  })
}

test('the deletes of knownKeys have tokens too (SPEC C35, C38)', async t => {
  const { cluster, time, put, copy, store, values } = await open(t, ['a'], { replicas: 1 })
  const cache = cluster.cache('a')
  await put(cache, 1, KEYS.slice(1))
  await copy(cache)
  const [row] = await time.wait(Array.fromAsync(cache.consume({ group: 'h', stopWhenIdleMs: 0 })))
  store({ ...row?.changes[0] as Change, key: 'k0', token: '0' })
  await time.wait(cache.resetGroup('g', 'earliest'))
  await time.wait(
    cache.handle({ group: 'g', stopWhenIdleMs: 0, knownKeys: () => KEYS }, store).ended
  )
  t.deepEqual(values(), KEYS.map(key => key === 'k0' ? undefined : 1))
})
