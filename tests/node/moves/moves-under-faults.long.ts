/**
 * Placement groups that move while links are cut, disks are full and processes die: a node that
 * says it is ready has what the others had.
 */
import test from 'ava'
import { Topology } from '../../../engine/topology/topology.js'
import type { Store } from '../../../storage/store.js'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const SHAPE = { shards: 64, groups: 32 }
const topology = new Topology(SHAPE)
const keys = Array.from({ length: 200 }, (_, i) => `k${i}`)
const FAST = { heartbeatMs: 100, failureTimeoutMs: 400, flushIntervalMs: 1, storeIntervalMs: 1 }

async function fill (cluster: Cluster, name: string): Promise<void> {
  const cache = cluster.cache(name)
  await cluster.time.wait(Promise.all(keys.map(key => cache.put(key, { n: 1 }, { ack: 'all' }))))
}

const readyAt = (cluster: Cluster, name: string): Set<number> =>
  new Set(
    (cluster.node(name).status().caches[CACHE]?.held ?? [])
      .filter(({ phase }) => phase === 'ready').map(({ group }) => group)
  )

/** The keys of groups that the node holds ready, and says do not exist. */
async function notFound (cluster: Cluster, name: string): Promise<string[]> {
  const ready = readyAt(cluster, name)
  const there = keys.filter(key => ready.has(topology.groupOfKey(key)))
  const found = await cluster.time.wait(
    Promise.all(there.map(key => cluster.cache(name).get(key).catch(String)))
  )
  return there.filter((_, i) => found[i] === undefined)
}

const members = (cluster: Cluster, name: string): number =>
  cluster.node(name).status().members.length

test('a replica that gives a group up during a fetch proves nothing (SPEC R18)', async t => {
  const cluster = await startCluster(t, ['a'], {
    ...SHAPE,
    replicas: 1,
    expect: ['repair-failed']
  })
  await fill(cluster, 'a')
  const { network, time } = cluster
  const connect = network.connect.bind(network)
  network.connect = (...args) => {
    const transport = connect(...args)
    if (args[0] !== 'n') return transport
    const publish = transport.publish.bind(transport)
    let requests = 0
    transport.publish = (subject, ...rest) => {
      if (!subject.includes('.ae.') || ++requests === 1) return publish(subject, ...rest)
      time.ports('late').timers.after(1000, () => publish(subject, ...rest))
      return true
    }
    return transport
  }
  const opening = Promise.all([cluster.startNode('o'), cluster.startNode('n')])
  network.partition('o', 'n')
  await opening
  for (let i = 0; i < 30; i++) {
    await time.advance(200)
    t.deepEqual(await notFound(cluster, 'n'), [])
  }
})

for (const isCollected of [false, true]) {
  const deleted = isCollected ? ', deletes or not' : ''
  test(`an owner hears what a node took that was cut off and not ready${deleted}`, async t => {
    const cluster = await startCluster(t, ['a', 'b'], {
      ...SHAPE,
      replicas: 1,
      timing: { tombstoneMinAgeMs: 0, collectIntervalMs: 500 }
    })
    const { time, network } = cluster
    const ofB = readyAt(cluster, 'b')
    const late = keys.filter(key => ofB.has(topology.groupOfKey(key)))
    if (isCollected) {
      const b = cluster.cache('b')
      await time.wait(Promise.all(late.map(key => b.put(`${key}.old`, { n: 1 }))))
      await time.wait(Promise.all(late.map(key => b.delete(`${key}.old`))))
      await time.advance(2000)
      t.true(cluster.eventsOf('tombstones-collected').length > 0)
    }
    network.partition('a', 'b')
    await time.until(() => members(cluster, 'a') === 1, 'a to miss b')
    const writes = late.map(key => cluster.cache('a').put(key, { n: 1 }, { timeoutMs: 2000 }))
    await time.wait(Promise.all(writes))
    await time.advance(5000)
    network.heal()
    await time.until(() => members(cluster, 'b') === 2, 'b to see a')
    t.deepEqual(await notFound(cluster, 'b'), [])
    const metMs = time.nowMs
    await time.until(() => readyAt(cluster, 'b').size === ofB.size, 'b to be ready again')
    t.true(time.nowMs - metMs < 3500, `${time.nowMs - metMs} ms`)
    await cluster.untilSettled()
    t.deepEqual(await notFound(cluster, 'b'), [])
  })
}

test('a replica whose disk has not taken the group replaces no other store (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a'], {
    ...SHAPE,
    replicas: 1,
    expect: ['store-commit-failed', 'repair-failed']
  })
  const { time } = cluster
  await fill(cluster, 'a')
  let isFull = false
  await cluster.startNode('b')
  await cluster.close('b')
  const disk = cluster.disks.get('b')
  if (disk === undefined) throw new Error('b has no disk')
  const open = disk.open.bind(disk)
  disk.open = () => {
    const store: Store = open()
    const commit = store.commit.bind(store)
    store.commit = async batch => {
      if (isFull) throw new Error('no space left')
      await commit(batch)
    }
    return store
  }
  isFull = true
  await cluster.startNode('b')
  await time.until(() => readyAt(cluster, 'b').size > 0, 'b to fetch its groups')
  cluster.kill('a')
  await time.advance(5000)
  cluster.kill('b')
  isFull = false
  await cluster.startNode('b')
  for (let i = 0; i < 20; i++) {
    await time.advance(500)
    t.deepEqual(await notFound(cluster, 'b'), [])
  }
  await cluster.startNode('a')
  await cluster.untilSettled()
  t.deepEqual([...await notFound(cluster, 'b'), ...await notFound(cluster, 'a')], [])
})

// The fetch was some hundred milliseconds old, and its replica had not been heard since.
test('a replica that is silent after a fetch may have taken more (SPEC R20)', async t => {
  const cluster = await startCluster(t, ['a'], {
    ...SHAPE,
    replicas: 1,
    timing: { requestTimeoutMs: 200 },
    expect: ['repair-failed', 'write-failed']
  })
  await fill(cluster, 'a')
  const { network, time } = cluster
  const connect = network.connect.bind(network)
  network.connect = (...args) => {
    const transport = connect(...args)
    if (args[0] !== 'b') return transport
    const publish = transport.publish.bind(transport)
    let requests = 0
    transport.publish = (subject, ...rest) => {
      if (subject.includes('.ae.') && ++requests === 4) network.partition('a', 'b')
      return publish(subject, ...rest)
    }
    return transport
  }
  const opening = cluster.startNode('b')
  await time.until(() => cluster.nodes.has('b'), 'b to open')
  await opening
  const beganMs = time.nowMs
  const late: string[] = []
  while (time.nowMs - beganMs < 2500) {
    const key = `late ${late.length}`
    await time.wait(
      cluster.cache('a').put(key, { n: 1 }, { timeoutMs: 100 }).then(() => late.push(key), () => {})
    )
    await time.advance(50)
    const ready = readyAt(cluster, 'b')
    const there = late.filter(each => ready.has(topology.groupOfKey(each)))
    const found = await time.wait(
      Promise.all(there.map(each => cluster.cache('b').get(each, { timeoutMs: 50 }).catch(String)))
    )
    t.deepEqual(there.filter((_, i) => found[i] === undefined), [])
  }
  t.true(late.length > 10)
})

test('a node that gave groups up knows after a restart who has them (SPEC R22)', async t => {
  for (const afterMs of [0, 3, 20, 60]) {
    const cluster = await startCluster(t, ['a'], { ...SHAPE, replicas: 1, timing: FAST })
    await fill(cluster, 'a')
    const opening = cluster.startNode('b')
    await cluster.time.until(
      () =>
        cluster.eventsOf('group-phase').some(event =>
          event.type === 'group-phase' && event.phase === 'dropped'
        ),
      'the first group to move'
    )
    await opening
    await cluster.time.advance(afterMs)
    cluster.kill('a')
    cluster.kill('b')
    await cluster.startNode('a')
    await cluster.time.advance(3000)
    t.deepEqual(await notFound(cluster, 'a'), [], `${afterMs} ms after the first`)
    await cluster.startNode('b')
    await cluster.untilSettled()
    for (const name of ['a', 'b']) {
      t.deepEqual(await notFound(cluster, name), [])
      await cluster.close(name)
    }
  }
})

test('a node that leaves confirms nothing after its last check (SPEC R23)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], {
    ...SHAPE,
    replicas: 2,
    inMemory: true,
    expect: ['repair-failed', 'write-failed']
  })
  const { time, network } = cluster
  const both = new Set([...readyAt(cluster, 'a')].filter(group => readyAt(cluster, 'c').has(group)))
  const late = keys.filter(key => both.has(topology.groupOfKey(key)))
  // The requests of c are lost, so groups that it takes over keep a from leaving.
  const transport = cluster.transports.get('c')
  if (transport === undefined) throw new Error('c has no transport')
  const publish = transport.publish.bind(transport)
  transport.publish = (subject, ...rest) => subject.includes('.ae.') || publish(subject, ...rest)
  const closing = cluster.close('a')
  await time.advance(7000)
  network.partition('b', 'c', 'one-way')
  const b = cluster.cache('b')
  const acked: string[] = []
  const writes = late.map(async key => {
    await b.put(key, { n: 1 }, { ack: 'all', timeoutMs: 500 }).then(() => acked.push(key), () => {})
  })
  await time.wait(Promise.all(writes))
  await closing
  cluster.kill('b')
  transport.publish = publish
  network.heal()
  await time.advance(2000)
  const found = await time.wait(
    Promise.all(acked.map(key => cluster.cache('c').get(key).catch(String)))
  )
  t.deepEqual(acked.filter((_, i) => found[i] === undefined), [])
})

test('nodes that meet again are ready though another one starts again and again', async t => {
  const cluster = await startCluster(t, ['a', 'b'], {
    shards: 64,
    groups: 64,
    faults: { delayMs: [25, 25] },
    expect: ['name-taken']
  })
  const { time } = cluster
  const client = await cluster.client('client')
  await time.wait(client.put('k', { n: 1 }, { ack: 'all' }))
  let isOver = false
  const crashing = (async () => {
    while (!isOver) {
      await cluster.startNode('c', { weight: 0.001 })
      cluster.kill('c')
    }
  })()
  cluster.network.partition('a', 'b')
  const haveMet = (): boolean =>
    cluster.node('a').status().members.includes('b') &&
    cluster.node('b').status().members.includes('a')
  const areReady = (): boolean => ['a', 'b'].every(name => readyAt(cluster, name).size === 64)
  try {
    await time.until(() => !haveMet(), 'the cut')
    cluster.network.heal()
    await time.until(haveMet, 'the nodes to meet')
    await time.until(areReady, 'all groups to be ready', 12_000)
  } finally {
    isOver = true
    await crashing
  }
  t.deepEqual(await time.wait(client.get('k')), { n: 1 })
})
