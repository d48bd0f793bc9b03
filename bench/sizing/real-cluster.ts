/**
 * Processes of `millpond node` with SQLite and a memory budget, on a real nats-server, which
 * regions share. They are filled, and then work in steps. The figures are processor time, bytes and
 * memory. Where the machine cannot keep up with a load, the rates that it has reached are noted.
 */
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import Database from 'better-sqlite3'
import { startNatsServer } from '../../verification/chaos/network-nats.js'
import { removeOnTeardown, RunScope, type Scope } from '../../verification/chaos/scope.js'
import type { NodeResources } from '../../cli/commands/size.js'
import { connect, type MillpondClient } from '../../index.js'
import { groupsThatDiffer } from '../../pubsub/protocol/status.js'
import { waitFor } from '../../verification/testing/support.js'
import { BenchProcess } from '../engine/engine-rounds.js'
import { INDEXED_FIELDS, SteppedLoad } from './stepped-load.js'
import { NO_LOAD, othersOf, regionNames, SIZING_CACHE, type Observation, type RealScene,
  type SceneLoad } from './scenes.js'
import type { SizingRequest } from './sizing-process.js'

export const SIZING_PROGRAM = fileURLToPath(
  import.meta.url.replace(/real-cluster(\.\w+)$/, 'sizing-process$1')
)
/** No scene reaches it. A node with a budget keeps its heap tight, as a sized one does. */
const BUDGET_MIB = 1500
const WITHIN_MS = 240_000

interface RealNode {
  readonly cluster: string
  readonly name: string
  readonly folder: string
  readonly child: BenchProcess<SizingRequest, NodeResources>
}

function startNodes (scope: Scope, scene: RealScene, nats: string): RealNode[] {
  const root = mkdtempSync(join(tmpdir(), 'millpond-sizing-'))
  removeOnTeardown(scope, () => rmSync(root, { recursive: true, force: true, maxRetries: 20 }))
  const { nodes, shards, groups, replicas, indexes } = scene
  const index = INDEXED_FIELDS.slice(0, indexes).map(field => `${field}=range`).join()
  const clusters = regionNames(scene).flatMap(cluster => Array<string>(nodes).fill(cluster))
  return clusters.map((cluster, i) => {
    const [name, folder, regions] = [`n${i}`, join(root, `n${i}`), othersOf(scene, cluster)]
    const flags = {
      ...{ name, nats, shards, groups, replicas, data: folder, ...indexes > 0 && { index } },
      ...{ cluster, cache: SIZING_CACHE, 'log-level': 'error', ...regions && { regions } },
      ...{ 'expect-nodes': nodes, 'memory-mib': BUDGET_MIB }
    }
    const args = Object.entries(flags).flatMap(([flag, value]) => [`--${flag}`, String(value)])
    const child: RealNode['child'] = new BenchProcess(SIZING_PROGRAM, ['node', ...args], [], true)
    scope.teardown(() => child.stop('SIGKILL'))
    return { cluster, name, folder, child }
  })
}

/** @returns the placement groups of each node, once all are the same, and at their owners alone */
async function untilSame (
  clients: ReadonlyMap<string, MillpondClient>,
  nodes: readonly RealNode[],
  { regions, groups, replicas }: RealScene
): Promise<number[]> {
  const statusOf = async ({ cluster, name }: RealNode) =>
    (await clients.get(cluster)?.statusOf(name).catch(() => undefined))?.caches[SIZING_CACHE] ?? []
  let counts: number[] = []
  await waitFor(
    async () => {
      await sleep(300)
      const statuses = (await Promise.all(nodes.map(statusOf))).flat()
      const all = statuses.flatMap(({ held }) => held)
      counts = statuses.map(({ held }) => held.length)
      return statuses.length === nodes.length && all.length === regions * groups * replicas &&
        all.every(({ phase }) => phase === 'ready') && groupsThatDiffer(statuses).length === 0
    },
    'the placement groups to be ready and the same',
    WITHIN_MS
  )
  return counts
}

/**
 * The bytes of a node's database. Its write-ahead log is left out: that file stays as long as the
 * largest burst has made it, up to 16 MiB. The node has a lock on the database, so a copy is asked.
 */
function storedBytesIn (folder: string): number {
  const copy = `${folder}-copy`
  cpSync(folder, copy, { recursive: true })
  const file = readdirSync(copy, { recursive: true, encoding: 'utf8' })
    .find(name => name.endsWith(`${SIZING_CACHE}.sqlite`))
  if (file === undefined) throw new Error(`${folder} has no store`)
  const db = new Database(join(copy, file))
  const asked = (name: string): number => Number(db.pragma(name, { simple: true }))
  const bytes = asked('page_count') * asked('page_size')
  db.close()
  rmSync(copy, { recursive: true })
  return bytes
}

/**
 * Heartbeats, offers and commits go by the clock, however long the steps take.
 * @returns the work of each node in a second of the clock, and how many such seconds one of `pass`
 *   has taken
 */
async function workOf (
  nodes: readonly RealNode[],
  seconds: number,
  pass: (seconds: number) => Promise<void>
) {
  const ask = () => Promise.all(nodes.map(({ child }) => child.ask({ type: 'work' })))
  const before = await ask()
  const startedMs = performance.now()
  await pass(seconds)
  const tookSeconds = (performance.now() - startedMs) / 1000
  const work = (await ask()).map(({ cpuUs, networkBytes }, i) => ({
    cpuUs: (cpuUs - (before[i]?.cpuUs ?? NaN)) / tookSeconds,
    networkBytes: (networkBytes - (before[i]?.networkBytes ?? NaN)) / tookSeconds
  }))
  return { work, stretch: tookSeconds / seconds }
}

/**
 * @param seconds of each load that are measured
 * @returns for each node the same moments: its work when it is idle and empty; its heap when it is
 *   half full; its work under each load; its memory in the end, with its disk before the loads
 */
export async function observeReal (scene: RealScene, seconds: number): Promise<Observation[][]> {
  const scope = new RunScope(console.error, new AbortController().signal)
  try {
    const server = await startNatsServer()
    scope.teardown(() => server.stop())
    const nodes = startNodes(scope, scene, server.url)
    const nats = { servers: server.url }
    const clients = new Map<string, MillpondClient>()
    for (const cluster of regionNames(scene)) {
      const client = await connect({ cluster, nats, connectTimeoutMs: WITHIN_MS })
      scope.teardown(() => client.close())
      clients.set(cluster, client)
    }
    const held = await untilSame(clients, nodes, scene)
    const { loads, ...given } = scene
    const observed = nodes.map((): Observation[] => [])
    const note = (figures: Array<Partial<NodeResources>>, when: Partial<SceneLoad & RealScene>) =>
      figures.forEach((each, i) => {
        const situation = {
          ...given,
          ...NO_LOAD,
          residentShare: 1,
          heldGroups: held[i] ?? 0,
          ...when
        }
        observed[i]?.push({ situation, ...each })
      })
    const memory = () => Promise.all(nodes.map(({ child }) => child.ask({ type: 'memory' })))
    const stepped = new SteppedLoad([...clients.values()].map(it => it.cache(SIZING_CACHE)), scene)
    const rest = (forSeconds: number): Promise<void> => sleep(forSeconds * 1000)
    await rest(seconds / 2)
    note((await workOf(nodes, seconds, rest)).work, { records: 0 })
    const records = Math.floor(scene.records / 2)
    await stepped.fill(0, records)
    await untilSame(clients, nodes, scene)
    await rest(seconds / 3)
    note((await memory()).map(({ heapBytes }) => ({ heapBytes })), { records })
    await stepped.fill(records, scene.records)
    await untilSame(clients, nodes, scene)
    // Overwrites would add what has yet to be folded: the more, the longer a scene is loaded.
    await rest(seconds / 3)
    const disks = nodes.map(({ folder }) => storedBytesIn(folder))
    for (const [i, load] of loads.entries()) {
      const { work, stretch } = await stepped.during(load, async pass => {
        await pass(i === 0 ? seconds * 1.5 : seconds / 2) // for the compiler
        return await workOf(nodes, seconds, pass)
      })
      note(work, {
        ...load,
        stepMs: scene.stepMs * stretch,
        writesPerSecond: load.writesPerSecond / stretch,
        getsPerSecond: load.getsPerSecond / stretch
      })
      await untilSame(clients, nodes, scene)
    }
    note((await memory()).map((each, i) => ({ ...each, diskBytes: disks[i] ?? 0 })), {})
    return observed
  } finally {
    await scope.end()
  }
}
