/** The number of replicas of a cache is changed while it runs, and is written to. */
import test, { type ExecutionContext } from 'ava'
import { isChanged } from '../../../cli/commands/admin.js'
import { StoreError } from '../../../engine/errors.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'
import { keysOf } from '../zones/zoned-cluster.js'

const GROUPS = 8
const KEYS = keysOf(40)
const NAMES = ['a', 'b', 'c', 'd']

async function running (t: ExecutionContext, options: ClusterOptions = {}) {
  const cluster = new Cluster(t, { groups: GROUPS, shards: GROUPS, replicas: 2, ...options })
  await cluster.start(...NAMES)
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  const cache = client.cache(CACHE)
  const set = (replicas: number) => cluster.time.wait(client.setReplicas(CACHE, replicas))
  const statuses = () => [...cluster.nodes.values()].map(node => node.status().caches[CACHE])
  const untilAt = (replicas: number) =>
    cluster.time.until(
      () =>
        statuses().every(it => it?.replicas === replicas) &&
        statuses().flatMap(it => it?.held ?? []).length === GROUPS * replicas &&
        statuses().every(it => it?.held.every(({ phase }) => phase === 'ready')),
      `${replicas} replicas`
    )
  return { cluster, client, cache, set, untilAt }
}

test('replicas rise and fall, and each increment counts once (SPEC R46)', async t => {
  const { cluster, cache, set, untilAt } = await running(t, { replicas: 1 })
  let counted = 0
  for (const replicas of [3, 4, 2, 1, 2]) {
    await set(replicas)
    for (let i = 0; i < 5; i++, counted++) {
      const calls = KEYS.map(key => cache.increment(key, 'n', 1, { ack: 'majority' }))
      await cluster.time.wait(Promise.all(calls))
      await cluster.time.advance(20)
    }
    await untilAt(replicas)
  }
  cluster.kill('a')
  await untilAt(2)
  const records = [...(await cluster.scan(cache)).values()]
  t.is(records.filter(({ n }) => n === counted).length, KEYS.length)
  t.deepEqual(cluster.eventsOf('config-conflict'), [])
})

test('the command does not end while the new copies are in memory only (SPEC R46)', async t => {
  const { cluster, cache, set, untilAt } = await running(t, { replicas: 1 })
  await cluster.time.wait(
    Promise.all(KEYS.map(key => cache.put(key, { n: 1 }, { ack: 'durable' })))
  )
  const isDone = () => isChanged([...cluster.nodes.values()].map(node => node.status()), CACHE, 2)
  cluster.commitMs = 3000
  await set(2)
  await untilAt(2)
  t.false(isDone())
  await cluster.time.until(isDone, 'the stores')
  for (const name of NAMES) cluster.kill(name)
  cluster.disks.delete('a')
  cluster.commitMs = 0
  await cluster.start(...NAMES)
  await cluster.forget('a')
  await untilAt(2)
  t.is((await cluster.scan(cache)).size, KEYS.length)
})

test('the write concerns of a client that runs follow the replicas (SPEC R46)', async t => {
  const { cluster, cache, set, untilAt } = await running(t)
  const put = async () => await cluster.time.wait(cache.put('k', { n: 1 }, { ack: 3 }))
  await t.throwsAsync(put, { message: /from 1 to 2/ })
  await set(3)
  await untilAt(3)
  await put()
  await set(2)
  await untilAt(2)
  await t.throwsAsync(put, { message: /from 1 to 2/ })
})

test('a change outlives a restart of all, and nodes follow that missed it (SPEC R46)', async t => {
  const { cluster, set, untilAt } = await running(t)
  await cluster.close('d')
  await set(3)
  await untilAt(3)
  for (const name of ['a', 'b', 'c']) cluster.kill(name)
  await cluster.start('d')
  t.is(cluster.node('d').status().caches[CACHE]?.replicas, 2)
  await cluster.start('a', 'b', 'c', 'e')
  await untilAt(3)
  const [last] = cluster.eventsOf('replicas-changed').slice(-1)
  t.like(last, { replicas: 3, before: 2 })
})

test('of two changes on the sides of a cut the later one wins (SPEC R46)', async t => {
  const { cluster, untilAt } = await running(t, { replicas: 3 })
  const at = (name: string) => cluster.insides.get(name)?.replicas.get(CACHE)?.replicaChanges
  cluster.network.partition(['a', 'b'], ['c', 'd'])
  at('a')?.change(4)
  at('a')?.change(3)
  await cluster.time.advance(5000)
  at('c')?.change(2)
  await cluster.time.advance(5000)
  cluster.network.heal()
  await untilAt(2)
  t.deepEqual(cluster.eventsOf('config-conflict'), [])
})

test('a change that cannot be is refused, and changes nothing (SPEC R46)', async t => {
  const { cluster, client, set } = await running(t)
  for (const count of [0, 1.5, 100]) {
    t.throws(() => client.setReplicas(CACHE, count), { instanceOf: TypeError })
  }
  await t.throwsAsync(cluster.time.wait(client.setReplicas('x', 2)), { message: /cache "x"/ })
  await cluster.time.wait(client.place('d', { isDrained: true }))
  await cluster.time.advance(1000)
  await t.throwsAsync(set(4), { message: /4 replicas of .* knows only 3. Start more nodes first/ })
  t.deepEqual(cluster.eventsOf('replicas-changed'), [])
})

test('a node whose store was full keeps the change once there is space (SPEC R46)', async t => {
  const { cluster, untilAt } = await running(t)
  let isFull = true
  cluster.onStore = store => {
    const setMeta = store.setMeta.bind(store)
    store.setMeta = (name, value) => {
      if (isFull && name === 'replicas') throw new StoreError('the disk is full')
      setMeta(name, value)
    }
    return store
  }
  await cluster.start('e')
  const at = (name: string) => cluster.insides.get(name)?.replicas.get(CACHE)?.replicaChanges
  t.throws(() => at('e')?.change(3), { message: /the disk is full/ })
  t.deepEqual(cluster.eventsOf('replicas-changed'), [])
  at('a')?.change(3)
  await untilAt(3)
  isFull = false
  await cluster.time.advance(1000)
  for (const name of [...NAMES, 'e']) cluster.kill(name)
  await cluster.start('e')
  t.is(cluster.node('e').status().caches[CACHE]?.replicas, 3)
})
