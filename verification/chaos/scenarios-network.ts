/**
 * Scripted scenarios about lost contact between servers, nodes, zones and regions. The first one
 * cuts the route between two nats-servers that each have nodes and clients (SPEC R18, R19, K2).
 */
import { join } from 'node:path'
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { groupsThatDiffer } from '../../pubsub/protocol/status.js'
import { nodeArgs, startNode, type MillpondProcess } from './cluster-nodes.js'
import { CHAOS_CACHE, connectClient } from './cluster.js'
import { writeBallast } from './faults-common.js'
import { LOAD_GENERATOR } from './load-workloads.js'
import { CHAOS, FAR_REGION, startLeafNode } from './network-nats.js'
import { otherReadings, scanned } from './oracle-final-checks.js'
import type { Scenario, ScenarioContext } from './runner.js'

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

/* Nodes that are unreachable for a while, but still alive (SPEC R18 to R20). */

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

/*
 * A node that has missed many writes is repaired over a slow link, under a rate limit (SPEC R30,
 * R42).
 */

const LINK = { latencyMs: 20, bytesPerSecond: 1_000_000 }
const PEER_BYTES_PER_SECOND = 500_000
/** Records of 200,000 bytes. */
const MISSED_RECORDS = 25
/** The repair is under way by then, and not over. */
const BREAK_AFTER_BYTES = 2_000_000
const TIMEOUT_MS = 60_000

export const slowLinkScenarios: readonly Scenario[] = [{
  name: 'narrow-repair',
  shows: 'a node catches up over a slow link that drops, under a repair rate limit',
  nodes: ['a', 'b', 'c'],
  replicas: 3,
  ack: 'majority',
  run: async context => {
    const { cluster, until, expect } = context
    await context.sleep(1500)
    await cluster.kill('c')
    const deleteBallast = await writeBallast(context, MISSED_RECORDS, () => false)
    const links = cluster.linksOf('c')
    cluster.onFault('1 MB/s to c')
    for (const link of links) link.slow(LINK)
    const traffic = links.map(link => link.watch())
    const bytes = (): number => traffic.reduce((sum, each) => sum + each.bytes.back, 0)
    let isReady = false
    const breakOff = async (): Promise<void> => {
      await until(() => bytes() > BREAK_AFTER_BYTES, 'the repair to be under way', TIMEOUT_MS)
      expect(!isReady, 'the link breaks off before c is ready')
      cluster.onFault('the connections of c drop')
      for (const link of links) link.reset()
    }
    const starting = cluster.startNode('c', 1, { repairPeerRate: PEER_BYTES_PER_SECOND })
    await Promise.all([starting.then(() => isReady = true), breakOff()])
    await deleteBallast()
    for (const link of links) link.mend()
    cluster.onFault('ended: 1 MB/s to c', 'mend')
    await cluster.outlook.settled()
    await context.sleep(2000) // reads are checked for staleness only outside faults
  }
}]

/* A whole zone is lost, and comes back (SPEC R40, R41). */

/** Zones a and b have a node each. Zone c has two, on two hosts, and a server of its own. */
const LOST = ['c1', 'c2']
/** Longer than the failure timeout, so each side declares the other dead. */
const AWAY_MS = 5000

/** Each placement group has a copy in each zone, and no zone has two. */
async function expectSpread (
  { cluster, expect, pauseLoadFor }: ScenarioContext,
  when: string
): Promise<void> {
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

/*
 * A second region behind a leaf node (SPEC R51, R52, R58). The load writes into the first region,
 * as in every scenario. In addition, both regions add to one counter and one set, and delete each
 * other's records.
 */

const FAR_NODES = ['far1', 'far2']
const SHAPE = { shards: 16, groups: 8, replicas: 2 }
/** Longer than three heartbeats between regions, so each side considers the other silent. */
const CUT_MS = 4000
const CAUGHT_UP_MS = 90_000
const MAX_COMPARISONS = 5
/** The load ignores keys with the prefix of the load generator. */
const KEY = `${LOAD_GENERATOR}-regions`

async function startFarRegion ({ cluster, scope }: ScenarioContext) {
  const { server, link } = await startLeafNode(scope, cluster.nats.leafPort)
  const nodes = new Map<string, MillpondProcess>()
  const start = async (name: string): Promise<void> => {
    const args = nodeArgs({
      ...SHAPE,
      name,
      cluster: FAR_REGION,
      regions: CHAOS,
      cache: CHAOS_CACHE,
      servers: [server.url],
      expectNodes: FAR_NODES.length,
      data: join(cluster.folder, name)
    })
    nodes.set(name, await startNode(scope, args, [], [], text => cluster.onLog(name, text)))
  }
  await Promise.all(FAR_NODES.map(start))
  const nats = { servers: [server.url] }
  const client = await connectClient(scope, { name: 'far-client' }, FAR_REGION, nats, cluster)
  return { link, nodes, start, client, cache: client.cache(CHAOS_CACHE) }
}
type FarRegion = Awaited<ReturnType<typeof startFarRegion>>

/** Writes into both regions, each until it is durable. Every third increment is made in both. */
class BothWriters {
  rounds = 0
  isOver = false
  readonly deleted: string[] = []

  constructor (readonly context: ScenarioContext, readonly caches: readonly [Cache, Cache]) {}

  async run (): Promise<void> {
    for (let n = 0; !this.isOver; this.rounds = ++n) {
      const [here, there] = n % 2 === 0 ? this.caches : this.caches.toReversed() as [Cache, Cache]
      for (const cache of n % 3 === 0 ? [here, there] : [here]) {
        await this.#retry(() => cache.increment(KEY, 'sum', 1, { id: `${n}` }))
      }
      await this.#retry(() => here.addToSet(KEY, 'rounds', n))
      await this.#retry(() => here.put(`${KEY}-${n}`, { n }))
      if (n % 4 > 1) {
        const key = `${KEY}-${n - 1}`
        await this.#retry(() => here.delete(key))
        this.deleted.push(key)
      }
      await this.context.sleep(40)
    }
  }

  async #retry (write: () => Promise<void>): Promise<void> {
    const isDone = (): Promise<boolean> =>
      write().then(() => true, async (error: unknown) => {
        if (!(error instanceof MillpondError)) throw error
        await this.context.sleep(100)
        return false
      })
    await this.context.until(isDone, 'a write in a region', CAUGHT_UP_MS)
  }
}

async function statusesOf ({ cluster }: ScenarioContext, far: FarRegion) {
  const all = await Promise.all([
    ...[...cluster.nodes.keys()].map(node => cluster.client.statusOf(node)),
    ...FAR_NODES.map(node => far.client.statusOf(node))
  ])
  return all.flatMap(({ caches }) => caches[CHAOS_CACHE] ?? [])
}

async function untilLinks (context: ScenarioContext, far: FarRegion, state: string): Promise<void> {
  await context.until(
    async () => {
      await context.sleep(200)
      const statuses = await statusesOf(context, far).catch(() => undefined)
      return statuses?.every(({ regions }) => regions?.[0]?.state === state) === true
    },
    `all links to be ${state}`,
    CAUGHT_UP_MS
  )
}

async function compareBoth (context: ScenarioContext, far: FarRegion) {
  const { cluster, until, sleep } = context
  await until(
    async () => {
      await sleep(200)
      const statuses = await statusesOf(context, far)
      return groupsThatDiffer(statuses).length === 0 &&
        statuses.every(({ held }) => held.every(({ phase }) => phase === 'ready'))
    },
    'both regions to have seen the same',
    CAUGHT_UP_MS
  )
  const wrong: string[] = []
  const [here, there] = [await scanned(cluster.cache, wrong), await scanned(far.cache, wrong)]
  wrong.push(...otherReadings(FAR_REGION, there, here))
  if (here.size !== there.size) {
    wrong.push(`this region has ${here.size} records, and the other ${there.size}`)
  }
  return { wrong, there }
}

async function checkBothRegions (
  context: ScenarioContext,
  far: FarRegion,
  writers: BothWriters
): Promise<void> {
  const { expect } = context
  let compared = await compareBoth(context, far)
  // A call that was in flight when the load paused may complete between the two scans.
  for (let attempts = 1; compared.wrong.length > 0 && attempts < MAX_COMPARISONS; attempts++) {
    await context.sleep(1000)
    compared = await compareBoth(context, far)
  }
  const { wrong, there } = compared
  expect(wrong.length === 0, `the regions have the same records: ${wrong.join()}`, 'at the end')
  const { sum, rounds } = there.get(KEY) ?? {}
  const { length } = [rounds].flat()
  const counts = `${writers.rounds} rounds made a sum of ${JSON.stringify(sum)}, ${length} elements`
  expect(sum === writers.rounds && length === writers.rounds, counts, 'at the end')
  const kept = [...there.keys()].filter(key => key.startsWith(`${KEY}-`))
  expect(
    kept.length === writers.rounds - writers.deleted.length &&
      !writers.deleted.some(key => there.has(key)),
    `${kept.length} records are left of ${writers.rounds}, after ${writers.deleted.length} deletes`,
    'at the end'
  )
}

export const regions: readonly Scenario[] = [{
  name: 'region-cut',
  shows: 'two regions keep working while their link is cut and nodes are killed, and converge ' +
    'afterwards',
  nodes: ['a', 'b'],
  ...SHAPE,
  hasFarRegion: true,
  isSecure: true,
  run: async context => {
    const { cluster, sleep, chance } = context
    const far = await startFarRegion(context)
    await untilLinks(context, far, 'linked')
    const writers = new BothWriters(context, [cluster.cache, far.cache])
    const writing = writers.run()
    writing.catch(() => {}) // it is awaited below
    try {
      await sleep(1500)
      cluster.onFault('cut the link between the regions', 'cut')
      far.link.cut()
      await untilLinks(context, far, 'silent')
      const [before, farNode] = [writers.rounds, chance.pick(FAR_NODES)]
      await far.nodes.get(farNode)?.end('SIGKILL')
      await sleep(CUT_MS)
      await context.until(() => writers.rounds > before + 2, 'writes during the cut', CAUGHT_UP_MS)
      far.link.mend()
      cluster.onFault('the regions are linked again', 'mend')
      // Kill a forwarder at about the time when the regions catch up.
      await sleep(chance.between(500, 2000))
      const node = chance.pick(cluster.options.nodes)
      await cluster.kill(node)
      await Promise.all([far.start(farNode), cluster.startNode(node)])
      await untilLinks(context, far, 'linked')
    } finally {
      writers.isOver = true
    }
    await writing
    await context.pauseLoadFor(sleep(0).then(() => checkBothRegions(context, far, writers)))
    // The final check of the first region follows, and nothing else may change its nodes.
    await far.client.close()
    await Promise.all([...far.nodes.values()].map(node => node.end('SIGKILL')))
  }
}]
