/** Nodes that operators add, remove and restart. */
import { anyNode, type Fault } from './fault.js'

/** Allows for the handover that a replaced process makes before it exits. */
const GIVES_WAY_MS = 30_000

export const memberFaults: readonly Fault[] = [
  {
    name: 'nodes-rolled',
    shows: 'a rolling restart of all nodes loses nothing',
    run: async ({ cluster }) => {
      for (const name of [...cluster.nodes.keys()].sort()) {
        await cluster.stop(name)
        await cluster.startNode(name)
      }
    }
  },
  {
    name: 'nodes-scaled',
    shows: 'adding two nodes and removing two moves placement groups, and loses nothing',
    run: async ({ cluster, sleep }) => {
      const more = ['more-1', 'more-2']
      await Promise.all(more.map(name => cluster.startNode(name)))
      await sleep(2000)
      await Promise.all(more.map(name => cluster.stop(name)))
    }
  },
  {
    name: 'join-in-outage',
    shows: 'a node that joins while another is down gets all data of the others',
    needsWholeCluster: true,
    run: async context => {
      const { cluster, sleep } = context
      const name = anyNode(context)
      await cluster.kill(name)
      await cluster.startNode('newcomer')
      await sleep(1000)
      await cluster.startNode(name)
      await cluster.stop('newcomer')
    }
  },
  {
    name: 'name-taken',
    shows: 'of two processes with the same name, the earlier one hands over its data and exits',
    needsWholeCluster: true,
    run: async context => {
      const { cluster, sleep, expect, truth } = context
      const name = anyNode(context)
      cluster.signal(name, 'SIGSTOP')
      await sleep(4000)
      const first = cluster.leaveOut(name)
      await cluster.startNode(name, 1, { folder: `disk ${truth.nowMs} of ${name}` })
      first.child.kill('SIGCONT')
      const ended = await Promise.race([first.ended, sleep(GIVES_WAY_MS)])
      if (ended === undefined) await first.end('SIGKILL')
      const how = ended === undefined ? 'goes on' : `ends with status ${ended.status}`
      expect(ended?.status === 3, `the earlier process ends with status 3; it ${how}`)
      await cluster.stop(name) // it hands over what it has on the other disk
      await cluster.startNode(name)
    }
  }
]
