/** A whole zone is lost, and comes back (SPEC R40, R41). */
import type { ScenarioContext, Scenario } from '../scenario.js'

/** Zones a and b have a node each. Zone c has two, on two hosts, and a server of its own. */
const LOST = ['c1', 'c2']
/** Longer than the failure timeout, so each side declares the other dead. */
const AWAY_MS = 5000

/** Each placement group has a copy in each zone, and no zone has two. */
async function expectSpread ({ cluster, expect, pauseLoadFor }: ScenarioContext, when: string): Promise<void> {
  await pauseLoadFor(cluster.outlook.settled())
  const zones = new Map<number, string[]>()
  for (const node of cluster.nodes.keys()) {
    const { zone = 'none', caches } = await cluster.client.statusOf(node)
    for (const { group } of caches[cluster.cache.name]?.held ?? []) {
      zones.set(group, [...zones.get(group) ?? [], zone])
    }
  }
  const found = [...new Set([...zones.values()].map(all => all.sort().join()))]
  expect(found.join() === 'a,b,c', `${when}, placement groups lie in zones ${found.join('; ')}`)
}

export const zones: readonly Scenario[] = [{
  name: 'zone-lost',
  shows: 'a zone is killed, and later partitioned; nothing is lost, and it gets its replicas back',
  nodes: ['a1', 'b1', ...LOST],
  placeOf: name => ({ zone: name.slice(0, 1), host: name }),
  servers: 2,
  serverOf: name => LOST.includes(name) ? 1 : 0,
  replicas: 3,
  run: async context => {
    const { cluster, sleep } = context
    await sleep(1500)
    await Promise.all(LOST.map(name => cluster.kill(name)))
    await sleep(AWAY_MS)
    await Promise.all(LOST.map(name => cluster.startNode(name)))
    await expectSpread(context, 'after the restart')
    const [route] = cluster.nats.routesOf(0)
    cluster.onFault('cut zone c off', 'cut')
    route?.cut()
    await sleep(AWAY_MS)
    route?.mend()
    cluster.onFault('zone c is reachable again', 'mend')
    await expectSpread(context, 'after the cut')
  }
}]
