/** All nodes are killed, and a disk is lost with them (SPEC R22, K6). */
import type { Scenario } from '../scenario.js'

const NAMES = ['a', 'b', 'c']

export const killScenarios: readonly Scenario[] = [
  {
    name: 'one-back-first',
    shows: 'after all nodes were killed, one that returns long before the others waits for them',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep }) => {
      await sleep(3000)
      await Promise.all(NAMES.map(name => cluster.kill(name)))
      await Promise.all([cluster.startNode('b'),
        sleep(6000).then(() => Promise.all([cluster.startNode('a'), cluster.startNode('c')]))])
      await sleep(2000)
    }
  },
  {
    name: 'power-cut-and-one-wiped',
    shows: 'a write synced to two disks survives a power cut and the loss of one disk',
    nodes: NAMES,
    smallDisks: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, chance, truth }) => {
      await sleep(4000)
      await Promise.all(NAMES.map(name => cluster.kill(name)))
      for (const name of NAMES) {
        if (cluster.disks.canFail(name)) await cluster.disks.losePower(name)
        else truth.cannotDo('power-cut')
      }
      await cluster.wipe(chance.pick(NAMES))
      await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
      await sleep(2000)
    }
  },
  {
    name: 'killed-and-one-wiped',
    shows: 'a write stored on two disks survives a kill of all nodes and the loss of one disk',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, chance }) => {
      await sleep(4000)
      await Promise.all(NAMES.map(name => cluster.kill(name)))
      await cluster.wipe(chance.pick(NAMES))
      await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
      await sleep(2000)
    }
  }
]
