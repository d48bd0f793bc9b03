/**
 * A second region behind a leaf node (SPEC R51, R52, R58). The load writes into the first region,
 * as in every scenario. In addition, both regions add to one counter and one set, and delete each
 * other's records.
 */
import { join } from 'node:path'
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { groupsThatDiffer } from '../../pubsub/requests/status-protocol.js'
import { LOAD_GENERATOR } from '../crew/chapter.js'
import { connectClient } from '../machines/clients.js'
import { CHAOS_CACHE } from '../machines/cluster.js'
import { startNode, type MillpondProcess } from '../machines/millpond.js'
import { nodeArgs } from '../machines/node-command.js'
import { startLeafNode } from '../network/leaf-node.js'
import { CHAOS, FAR_REGION } from '../network/logins.js'
import type { ScenarioContext, Scenario } from '../scenario.js'
import { otherReadings, scanned } from '../work/final-reads.js'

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

async function checkBothRegions (context: ScenarioContext, far: FarRegion, writers: BothWriters): Promise<void> {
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
