/**
 * Many whole nodes in one process, on the network and the clock of the simulation, without its
 * faults and checkers. Virtual time waits for the processor, so 200 nodes need no 200 cores.
 *
 * The processor time is that of the process, divided by the nodes. It has the simulated network in
 * place of the NATS client. Bytes are payloads and subjects. Nodes have no store. Regions
 * share the one network, so their links are as near as their own nodes.
 */
import { Topology } from '../../engine/topology/topology.js'
import { connect, openNode, type Cache, type MillpondNode } from '../../index.js'
import { groupsThatDiffer } from '../../pubsub/protocol/status.js'
import { heapBytes } from '../measure.js'
import { FLUSH_STEP_MS, NO_LOAD, othersOf, regionNames, SIZING_CACHE, type Observation,
  type SimulatedScene } from './scenes.js'
import { withShortStart } from './short-start.js'
import { SimulatedMachines } from './simulated-machines.js'

/** Partial heartbeats tell the changes of four seconds, so an idle cluster has to wait longer. */
const SETTLE_MS = { busy: 1500, idle: 4500 }
const WITHIN_MS = 30_000
const LOOK_MS = 500

const statusesOf = (nodes: readonly MillpondNode[]) =>
  nodes.flatMap(node => node.status().caches[SIZING_CACHE] ?? [])

/** Whether each placement group is ready at its owners alone, and followed in the other regions. */
function isPlaced (nodes: readonly MillpondNode[], scene: SimulatedScene): boolean {
  const statuses = statusesOf(nodes)
  const held = statuses.flatMap(status => status.held)
  return held.length === scene.regions * scene.groups * scene.replicas &&
    held.every(({ phase }) => phase === 'ready') &&
    statuses.every(({ regions = [] }) =>
      regions.every(link => link.state === 'linked' && link.unfollowedGroups === 0)
    )
}

async function passUntil (machines: SimulatedMachines, what: string, isSo: () => boolean) {
  for (let ms = 0; ms < WITHIN_MS; ms += LOOK_MS) {
    await machines.pass(LOOK_MS)
    if (isSo()) return
  }
  throw new Error(`after ${WITHIN_MS} virtual ms it is not so that ${what}`)
}

/** The first node of a region begins alone. With no proven replica, each would search for all. */
async function openAll (machines: SimulatedMachines, scene: SimulatedScene) {
  const { shards, groups, replicas } = scene
  const caches = { [SIZING_CACHE]: { shards, groups, replicas } }
  const open = (i: number): Array<Promise<MillpondNode>> =>
    regionNames(scene).map(async cluster => {
      // Heartbeats of real nodes do not fall into one millisecond.
      await machines.scheduler.sleep(machines.random.between(0, 500))
      const [name, others] = [`${cluster}-${i}`, othersOf(scene, cluster)]
      const config = { cluster, name, caches, ...others && { regions: { with: others } } }
      return await openNode(config, machines.wiringOf(name, true))
    })
  const nodes = await machines.until(Promise.all(open(0)))
  await machines.until(Promise.all(nodes.map(node => node.whenReady())))
  await withShortStart(machines.scheduler, async () => {
    const others = Array.from({ length: scene.nodes - 1 }, (_, i) => open(i + 1)).flat()
    nodes.push(...await machines.until(Promise.all(others)))
    await passUntil(machines, 'placement groups are at their owners', () => isPlaced(nodes, scene))
  })
  return nodes
}

/**
 * The first write to a placement group changes the view of every node: it is part of the start.
 * @returns the cache of a client in each region
 */
async function written (machines: SimulatedMachines, scene: SimulatedScene): Promise<Cache[]> {
  const caches = await Promise.all(
    regionNames(scene).map(async cluster =>
      (await connect({ cluster }, machines.wiringOf(`${cluster}-c`, false))).cache(SIZING_CACHE)
    )
  )
  const topology = new Topology(scene)
  const keys = new Map<number, string>()
  for (let i = 0; keys.size < scene.groups; i++) keys.set(topology.groupOfKey(`${i}`), `${i}`)
  await caches[0]?.putMany([...keys.values()].map(key => [key, { n: 0 }] as const), { ack: 'all' })
  return caches
}

/** The regions take turns. @returns ends the writing, and rejects where a write has failed */
function keepWriting (machines: SimulatedMachines, caches: readonly Cache[], perSecond: number) {
  const { scheduler, random } = machines
  let count = 0
  const write = (): void => {
    caches[count % caches.length]?.put(`key-${random.uint32()}`, { n: count }, { ack: 'majority' })
      .catch(() => {}) // the flush tells of it
    count++
    next = scheduler.after(1000 / perSecond, 'write', write)
  }
  let next = perSecond > 0 ? scheduler.after(0, 'write', write) : undefined
  return () => {
    next?.cancel()
    return machines.until(Promise.all(caches.map(cache => cache.flush())))
  }
}

/**
 * @param forMs virtual time of each measurement: a multiple of fullHeartbeatEveryMs
 * @returns the mean node: its heap without records, and its work at each rate
 * @throws Error where a write fails or does not reach all regions, or placement groups move
 */
export async function observeSimulated (
  scene: SimulatedScene,
  forMs: number
): Promise<Observation[]> {
  const { rates, ...given } = scene
  const heldGroups = scene.groups * scene.replicas / scene.nodes
  const data = { records: 0, recordBytes: 0, indexes: 0, residentShare: 0 }
  const situation = { ...given, ...NO_LOAD, ...data, heldGroups, stepMs: FLUSH_STEP_MS }
  const heapBefore = heapBytes()
  const machines = new SimulatedMachines()
  const { scheduler } = machines
  const nodes = await openAll(machines, scene)
  const observed: Observation[] = [{
    situation,
    heapBytes: (heapBytes() - heapBefore) / nodes.length
  }]
  const caches = await withShortStart(scheduler, () => machines.until(written(machines, scene)))
  for (const writesPerSecond of rates.map(rate => rate * scene.groups)) {
    const endWriting = keepWriting(machines, caches, writesPerSecond)
    const settleMs = SETTLE_MS[writesPerSecond > 0 ? 'busy' : 'idle']
    await withShortStart(scheduler, () => machines.pass(settleMs))
    const before = process.cpuUsage()
    machines.bytes = 0
    await machines.pass(forMs)
    const { user, system } = process.cpuUsage(before)
    const nodeSeconds = nodes.length * forMs / 1000
    observed.push({
      situation: { ...situation, writesPerSecond },
      cpuUs: (user + system) / nodeSeconds,
      networkBytes: machines.bytes / nodeSeconds
    })
    await endWriting()
    await passUntil(
      machines,
      'all copies are the same, and at their owners',
      () => isPlaced(nodes, scene) && groupsThatDiffer(statusesOf(nodes)).length === 0
    )
  }
  return observed
}
