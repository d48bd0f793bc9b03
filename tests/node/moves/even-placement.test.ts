/** The cap on each node's load also moves placement groups between the nodes that stay. */
import test, { type ExecutionContext } from 'ava'
import { Placement } from '../../../replication/membership/placement.js'
import { CACHE, Cluster } from '../../support/cluster.js'

const SHAPE = { shards: 64, groups: 64, replicas: 2 }
const NAMES = ['s1', 's2', 's3', 's4', 's5']
const KEYS = Array.from({ length: 200 }, (_, i) => `key-${i}`)

const ownersAmong = (names: readonly string[]): string[][] =>
  new Placement(CACHE, SHAPE).among(names.map(id => ({ id })))

/** A node whose death also takes a placement group from the only other replica of that group. */
function worstDeath (): { dead: string, survivor: string, group: number } {
  for (const dead of NAMES) {
    const after = ownersAmong(NAMES.filter(name => name !== dead))
    for (const [group, owners] of ownersAmong(NAMES).entries()) {
      const survivor = owners.find(name => name !== dead) as string
      if (owners.includes(dead) && !after[group]?.includes(survivor)) {
        return { dead, survivor, group }
      }
    }
  }
  throw new Error('no death replaces both owners of a group with these names; choose others')
}

/** Cluster.untilSettled reads each status after every event, which is slow with 64 groups. */
async function untilSettled (cluster: Cluster): Promise<void> {
  for (let waitedMs = 0; !cluster.settled; waitedMs += 250) {
    if (waitedMs > 60_000) throw new Error('the cluster did not settle')
    await cluster.time.advance(250)
  }
}

async function running (t: ExecutionContext) {
  const cluster = new Cluster(t, SHAPE)
  await cluster.start(...NAMES)
  await untilSettled(cluster)
  const cache = await cluster.client('client')
  let rounds = 0
  const count = async (): Promise<void> => {
    await cluster.time.wait(Promise.all(KEYS.map(key => cache.increment(key, 'n', 1))))
    rounds++
  }
  await count()
  return {
    cluster,
    cache,
    /** Writes while the groups move, and then checks the records and the loads. */
    settle: async (): Promise<void> => {
      for (let i = 0; i < 3; i++) {
        await count()
        await cluster.time.advance(50)
      }
      await untilSettled(cluster)
      const records = [...(await cluster.scan(cache)).values()]
      t.is(records.filter(({ n }) => n === rounds).length, KEYS.length)
      const loads = [...cluster.nodes.values()].map(it =>
        it.status().caches[CACHE]?.held.length ?? 0
      )
      t.true(Math.max(...loads) <= 1.1 * SHAPE.groups * SHAPE.replicas / loads.length, loads.join())
      t.deepEqual(cluster.eventsOf('data-lost'), [])
    }
  }
}

test('a death and a join under writes lose nothing, and end even (SPEC R48)', async t => {
  const { cluster, settle } = await running(t)
  const { dead, survivor, group } = worstDeath()
  const before = cluster.events.length
  cluster.kill(dead)
  await settle()
  const phases = cluster.events.slice(before).flatMap(({ node, event }) =>
    event.type === 'group-phase' && event.group === group
      ? [`${node === survivor ? 'survivor' : 'owner'} ${event.phase}`]
      : []
  )
  t.true(phases.includes('survivor leaving'))
  t.deepEqual(
    phases.filter(phase => /ready|dropped/.test(phase)),
    ['owner ready', 'owner ready', 'survivor dropped']
  )
  await cluster.startNode('s6')
  await settle()
})

test('new owners wait for the last replica if it dies while it is leaving (SPEC R22)', async t => {
  const { cluster, cache, settle } = await running(t)
  const { dead, survivor, group } = worstDeath()
  const held = cluster.insides.get(survivor)?.replicas.get(CACHE)?.replicator.held
  // Slow commits keep the new owners from getting ready before the second death.
  cluster.commitMs = 1000
  cluster.kill(dead)
  await cluster.time.until(() => held?.phase(group) === 'leaving', 'the survivor to be leaving')
  cluster.kill(survivor)
  cluster.commitMs = 0
  await cluster.time.advance(6000)
  await t.throwsAsync(cluster.scan(cache), { code: 'UNAVAILABLE' })
  await Promise.all([cluster.startNode(survivor), cluster.startNode(dead)])
  await untilSettled(cluster)
  await settle()
})
