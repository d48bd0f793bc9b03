/**
 * A process that is connected and never answers, as on a frozen machine, is waited for until an
 * operator gives it up.
 */
import test from 'ava'
import { CACHE, Cluster, startCluster } from '../../support/cluster.js'

const LOST_AFTER_MS = 30_000
const OPTIONS = { replicas: 1, timing: { diskLostAfterMs: LOST_AFTER_MS } }

const lostNodes = (cluster: Cluster): string[] => [
  ...new Set(
    cluster.eventsOf('data-lost').flatMap(event => event.type === 'data-lost' ? event.nodes : [])
  )
]

/** Its subscriptions stay, and nothing of it is heard. */
function freeze (cluster: Cluster, name: string): void {
  const transport = cluster.transports.get(name)
  if (transport !== undefined) transport.publish = () => true
  cluster.nodes.delete(name)
}

for (const [who, heardBefore] of [['a', true], ['unknown', false]] as const) {
  const which = heardBefore ? 'a node that froze' : 'a frozen node that was never heard'
  test(`${which} is waited for until it is given up (SPEC R22)`, async t => {
    const cluster = await startCluster(t, heardBefore ? ['a', 'b'] : ['a'], OPTIONS)
    const { time } = cluster
    freeze(cluster, 'a')
    if (!heardBefore) await cluster.startNode('b')
    const operator = await cluster.connect('operator')
    await time.advance(LOST_AFTER_MS * 2)
    t.regex(cluster.node('b').waitsFor ?? '', /millpond forget/)
    t.deepEqual(lostNodes(cluster), [])
    t.is((await time.wait(operator.forget(who))).length, 1)
    await time.until(() => cluster.node('b').waitsFor === undefined, 'b to be ready', 12_000)
    t.deepEqual(lostNodes(cluster), [heardBefore ? 'a' : 'unknown stores'])
  })
}

// A server takes minutes to find that a machine without power has gone.
test('nodes wait for no connection that an earlier incarnation left open (SPEC R20)', async t => {
  // The dead processes of this test still hear, and say that their names are taken.
  const cluster = await startCluster(t, ['a', 'b'], { ...OPTIONS, expect: ['name-taken'] })
  const { time } = cluster
  await time.wait(cluster.cache('a').put('k', { n: 1 }, { ack: 'durable' }))
  for (const life of ['second', 'third']) {
    await time.advance(1000)
    for (const name of [...cluster.nodes.keys()]) {
      freeze(cluster, name)
      time.kill(name)
      cluster.disks.get(name)?.crash()
    }
    const nodes = await Promise.all(['a', 'b'].map(name => {
      const disk = cluster.disks.get(name)
      if (disk !== undefined) cluster.disks.set(`${name}-${life}`, disk)
      return cluster.startNode(`${name}-${life}`, { name })
    }))
    await time.wait(Promise.all(nodes.map(node => node.whenReady())), 'both to be ready', 10_000)
    t.deepEqual(await time.wait(cluster.cache(`a-${life}`).get('k')), { n: 1 })
  }
  t.deepEqual(lostNodes(cluster), [])
})

test('a node learns from its peers which of their incarnations have ended (SPEC R20)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { ...OPTIONS, expect: ['name-taken'] })
  const { time, disks } = cluster
  await time.advance(1000)
  for (const name of ['a', 'b']) cluster.kill(name)
  await cluster.startNode('b') // a never hears of this life
  freeze(cluster, 'b')
  time.kill('b')
  const disk = disks.get('b')
  disk?.crash()
  if (disk !== undefined) disks.set('b-again', disk)
  const [a] = await Promise.all([cluster.startNode('a'),
    cluster.startNode('b-again', { name: 'b' })])
  await time.wait(a.whenReady(), 'a to be ready', LOST_AFTER_MS / 2)
  t.deepEqual(lostNodes(cluster), [])
})

test('giving one frozen process up gives up none that freezes later (SPEC R22)', async t => {
  const cluster = await startCluster(t, ['a'], OPTIONS)
  const { time } = cluster
  freeze(cluster, 'a')
  const b = await cluster.startNode('b')
  await cluster.forget('unknown')
  await time.wait(b.whenReady())
  await cluster.startNode('c')
  await cluster.untilSettled()
  cluster.kill('c')
  const operator = await cluster.connect('operator')
  await time.advance(5000)
  await time.wait(operator.forget('c'))
  await time.advance(10_000)
  t.regex(b.waitsFor ?? '', /millpond forget unknown/)
})

test('nodes that start at once with other settings say so, until one leaves (SPEC R9)', async t => {
  const cluster = new Cluster(t, { expect: ['config-conflict'] })
  const { time } = cluster
  const other = { caches: { [CACHE]: { shards: 32, groups: 8, replicas: 2 } } }
  const [a] = await Promise.all([cluster.startNode('a'), cluster.startNode('b', other)])
  await time.advance(5000)
  t.regex(
    a.waitsFor ?? '',
    /^a is waiting for b, which runs prices with different settings \(shards 16 here/
  )
  await cluster.close('b')
  await time.wait(a.whenReady())
})
