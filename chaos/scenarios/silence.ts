/** Nodes that are unreachable for a while, but still alive (SPEC R18 to R20). */
import type { Scenario } from '../scenario.js'

export const silenceScenarios: readonly Scenario[] = [
  ...[1, 2].map((replicas): Scenario => ({
    name: `server-away-${replicas}`,
    shows: `the only NATS server goes down repeatedly, with ${replicas} replicas`,
    nodes: ['a', 'b', 'c'].slice(0, replicas + 1),
    replicas,
    run: async ({ cluster, sleep, chance }) => {
      for (const awayMs of [300, 1500, 5000]) {
        await sleep(chance.between(1500, 2000))
        await cluster.killServer(0)
        await sleep(awayMs)
        await cluster.startServer(0)
      }
      await sleep(3000)
    }
  })),
  ...[1, 2].map((replicas): Scenario => ({
    name: `nodes-still-${replicas}`,
    shows: `nodes are paused for short and long times, with ${replicas} replicas`,
    nodes: ['a', 'b', 'c'],
    replicas,
    run: async ({ cluster, sleep, chance }) => {
      for (const stillMs of [400, 1500, 5500]) {
        const name = chance.pick(['a', 'b', 'c'])
        cluster.signal(name, 'SIGSTOP')
        await sleep(stillMs)
        cluster.signal(name, 'SIGCONT')
        await sleep(2500)
      }
    }
  })),
  {
    name: 'join-beside-silence',
    shows: 'a node that joins while the only replica is paused is not ready until it has all data',
    nodes: ['a'],
    replicas: 2,
    run: async ({ cluster, sleep, until }) => {
      await sleep(1000)
      for (const [name, stillMs] of [['b', 1500], ['c', 5500]] as const) {
        cluster.signal('a', 'SIGSTOP')
        const ready = cluster.startNode(name)
        // Count the pause from the connection, so that the start-up time does not affect what the
        // node finds.
        await until(() => cluster.linksOf(name).some(link => link.isUsed), `${name} to connect`)
        await sleep(stillMs)
        cluster.signal('a', 'SIGCONT')
        await ready
        await sleep(2000)
      }
    }
  }
]
