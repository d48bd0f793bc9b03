/** Changes that operators make to nodes in memory (SPEC R23, R24). */
import type { Scenario } from '../scenario.js'

const NAMES = ['a', 'b', 'c']

export const changes: readonly Scenario[] = [
  {
    name: 'memory-rolled',
    shows: 'nodes in memory are restarted one after the other, and lose nothing',
    nodes: NAMES,
    replicas: 2,
    inMemory: true,
    ack: 'majority',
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
    ack: 'majority',
    run: async ({ cluster, sleep }) => {
      await sleep(1000)
      await Promise.all([cluster.startNode('d'), cluster.startNode('e')])
      await sleep(2000)
      await Promise.all(NAMES.map(name => cluster.stop(name)))
      await sleep(2000)
    }
  }
]
