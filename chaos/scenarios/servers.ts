/** Nodes and clients on two nats-servers whose route is cut (SPEC R18, R19, K2). */
import type { Scenario } from '../scenario.js'

/** The others are at the second server. */
const AT_FIRST: readonly string[] = ['a', 'b', 'client-1']

export const routeScenarios: readonly Scenario[] = [{
  name: 'route-between',
  shows: 'two halves of a cluster, each with its own clients, are partitioned and then rejoined',
  nodes: ['a', 'b', 'c', 'd'],
  clients: [{ name: 'client-1' }, { name: 'client-2' }],
  servers: 2,
  serverOf: name => AT_FIRST.includes(name) ? 0 : 1,
  replicas: 2,
  run: async ({ cluster, sleep }) => {
    const [route] = cluster.nats.routesOf(0)
    for (const awayMs of [800, 7000]) {
      await sleep(1500)
      cluster.onFault('cut the route', 'cut')
      route?.cut()
      await sleep(awayMs)
      route?.mend()
      cluster.onFault('restore the route', 'mend')
      await sleep(2500)
    }
  }
}]
