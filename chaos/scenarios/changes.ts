/** Changes that operators make to nodes in memory (SPEC R23, R24), and to the places of nodes. */
import { CHAOS_CACHE } from '../machines/cluster.js'
import type { Scenario } from '../scenario.js'

const NAMES = ['a', 'b', 'c']

export const changeScenarios: readonly Scenario[] = [
  {
    name: 'memory-rolled',
    shows: 'nodes in memory are restarted one after the other, and lose nothing',
    nodes: NAMES,
    replicas: 2,
    inMemory: true,
    run: async ({ cluster, sleep }) => {
      for (const name of NAMES) {
        await sleep(1000)
        await cluster.stop(name)
        await cluster.startNode(name)
      }
      await sleep(1000)
    }
  },
  {
    name: 'five-to-two',
    shows: 'three nodes become five, and five become two, with all their data',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep }) => {
      await sleep(1000)
      await Promise.all([cluster.startNode('d'), cluster.startNode('e')])
      await sleep(2000)
      await Promise.all(NAMES.map(name => cluster.stop(name)))
      await sleep(2000)
    }
  },
  {
    name: 'drained',
    shows: 'weights and zones change, and a drained node can be removed without loss',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, until }) => {
      await sleep(1500)
      await cluster.client.place('c', { weight: 10, zone: 'west' })
      await sleep(1500)
      await cluster.client.place('c', { isDrained: true })
      await until(async () => {
        const { caches } = await cluster.client.statusOf('c')
        return Object.values(caches).every(({ held }) => held.length === 0)
      }, 'c to hold nothing')
      await cluster.kill('c')
      await cluster.wipe('c')
      await cluster.startNode('c')
      await sleep(2000)
    }
  },
  {
    name: 'replicas-changed',
    shows: 'replicas go from two to three and back, while a node is killed during each change',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, until }) => {
      const followed = (replicas: number) =>
        until(async () => {
          const statuses = await Promise.all(NAMES.map(name => cluster.client.statusOf(name)))
          return statuses.every(({ caches }) => caches[CHAOS_CACHE]?.replicas === replicas)
        }, `${replicas} replicas`)
      for (const [replicas, killed] of [[3, 'b'], [2, 'c']] as const) {
        await sleep(1500)
        await cluster.client.setReplicas(CHAOS_CACHE, replicas)
        await cluster.kill(killed)
        await cluster.startNode(killed)
        await followed(replicas)
      }
      await sleep(1500)
    }
  },
  {
    name: 'split-under-kills',
    shows: 'the shards are doubled twice and halved, while nodes are down or killed',
    nodes: NAMES,
    replicas: 3,
    run: async ({ cluster, sleep, until }) => {
      const statuses = () =>
        Promise.all(
          NAMES.map(async name => (await cluster.client.statusOf(name)).caches[CHAOS_CACHE])
        )
      await sleep(1500)
      const first = (await statuses())[0]?.shards ?? 0
      await cluster.kill('c') // it misses both splits
      await until(async () => !cluster.client.nodes.includes('c'), 'c to be gone')
      await cluster.client.split(CHAOS_CACHE, 2 * first)
      await cluster.kill('b')
      await cluster.startNode('b')
      await sleep(1000)
      await cluster.client.split(CHAOS_CACHE, 4 * first)
      await Promise.all([cluster.kill('a'), cluster.kill('b')])
      await Promise.all(NAMES.map(name => cluster.startNode(name)))
      await until(
        async () =>
          (await statuses()).every(it => it?.shards === 4 * first && it.parentsLeft === 0),
        'all old shards to be split'
      )
      await sleep(1000)
      await until(
        () => cluster.client.merge(CHAOS_CACHE, 2 * first).then(() => true, () => false),
        'a node to accept the merge'
      )
      await Promise.all([cluster.kill('b'), cluster.kill('c')])
      await Promise.all(['b', 'c'].map(name => cluster.startNode(name)))
      await until(
        async () =>
          (await statuses()).every(it => it?.shards === 2 * first && it.parentsLeft === 0),
        'all old shards to be merged'
      )
      await sleep(1500)
    }
  }
]
