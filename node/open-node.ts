/**
 * Opens a node. The stores are opened first, so that data of another cluster or cache config is
 * found before anything is sent. Then the node connects and joins (node/lifecycle/local-node.ts).
 * If a step fails, the earlier steps are undone.
 *
 * The steps yield to the event loop between them. In a new process each takes tens of milliseconds,
 * because its code runs for the first time (SPEC B6).
 */
import { resolve } from 'node:path'
import { ConfigError } from '../engine/errors.js'
import { timeSlicerOf } from '../engine/time-slices.js'
import { NodeStores } from './replica/node-stores.js'
import { newClientsOf } from './client.js'
import { checkNodeConfig, type CheckedNodeConfig, type NodeConfig } from './config.js'
import { openContext, environmentOf, notifyInside, type Wiring } from './wiring.js'
import { listenForOtherRelease, LocalNode, type MillpondNode } from './lifecycle/local-node.js'
import { nodeVitals } from './lifecycle/vitals.js'
import { vitalsOf } from './observe/metrics.js'
import { createNetwork } from './system.js'
import { type NodeContext, undoAll } from './context.js'

/**
 * Opens a node and joins the cluster. Without `connectTimeoutMs` it waits until a NATS server is
 * reachable, or `wiring.signal` is aborted.
 * @throws ConfigError; ConfigConflictError if the settings contradict those of the cluster or the
 *   data directory, or the name is taken; ConnectionError, PermissionError, StoreError,
 *   AbortedError
 */
export async function openNode (config: NodeConfig, wiring: Wiring = {}): Promise<MillpondNode> {
  const environment = environmentOf(wiring, 'openNode')
  const { limits, ports } = environment
  const slicer = timeSlicerOf(ports)
  // Capture these now, because the program may change its wiring or working directory while this
  // function yields.
  const { openStore: openOwn, removeStore: removeOwn, network: givenNetwork, onInside } = wiring
  const checked = withAbsoluteDir(checkNodeConfig(config, limits))
  if (openOwn !== undefined) assertOneStore(config)
  const { cluster, nats } = checked
  // A private network has no other node to listen for.
  const isAlone = nats === undefined && givenNetwork === undefined
  const timing = isAlone ? { ...checked.timing, joinWaitMs: 0 } : checked.timing
  let name = checked.name ?? `node-${ports.random.uint32().toString(36)}`
  const network = givenNetwork ?? (nats === undefined ? createNetwork(ports, limits) : undefined)
  const connectTimeoutMs = nats && checked.connectTimeoutMs
  const waitsForNats = connectTimeoutMs === undefined
  const connect = (): Promise<NodeContext> =>
    openContext(
      { cluster, name, timing, nats, network, connectTimeoutMs, waitsForNats },
      environment
    )
  // A migration cannot be undone, so a start that the cluster will reject must not begin one.
  async function beforeMigration (): Promise<void> {
    const context = await connect()
    try {
      await listenForOtherRelease(context)
    } finally {
      await context.messenger.transport.close()
    }
  }
  const stores = new NodeStores(checked, environment, { openOwn, removeOwn, beforeMigration })
  const undo: Array<() => Promise<void> | void> = []
  try {
    await stores.openAll()
    const named = stores.open.values().find(({ lastNode }) => lastNode !== undefined)
    name = checked.name ?? named?.lastNode ?? name
    const context = await slicer.run(connect)
    undo.push(() => context.messenger.transport.close())
    if (slicer.isOver()) await slicer.next()
    const withNewClient = isAlone ? undefined : newClientsOf(config, { ...environment, network })
    const node = new LocalNode(name, checked, stores, { ...context, withNewClient })
    undo.push(() => node.abandon())
    notifyInside(onInside, node.inside)
    await node.join()
    vitalsOf.set(node, nodeVitals(node, stores.open, environment))
    environment.metrics?.show(node)
    return node
  } catch (error) {
    await undoAll(undo.reverse(), ports.timers)
    const open = [...stores.open.keys()].reverse()
    await undoAll(open.map(cache => () => stores.close(cache)), ports.timers)
    throw error
  }
}

function withAbsoluteDir (config: CheckedNodeConfig): CheckedNodeConfig {
  return config.dataDir === undefined ? config : { ...config, dataDir: resolve(config.dataDir) }
}

/** @throws ConfigError if a setting of the SQLite store is combined with a user-supplied store */
function assertOneStore (config: NodeConfig): void {
  for (const setting of ['dataDir', 'durability'] as const) {
    if (config[setting] === undefined) continue
    throw new ConfigError(
      `${setting} and Wiring.openStore are both set, but a node can have only one kind of ` +
        'store. Remove one of them'
    )
  }
}
