/**
 * Opens a node: stores first, so that data of another cluster or shape is found before anything is
 * sent; then the connection; then the node joins (local-node.ts). When a step fails, the steps
 * before it are undone. The steps give way to each other: in a new process each takes tens of
 * milliseconds, because its code runs for the first time (SPEC B6).
 */
import { resolve } from 'node:path'
import { ConfigError } from '../engine/errors.js'
import { turnsOf } from '../engine/turns.js'
import { defaultGroups, type CacheShape } from '../replication/membership/cache-shape.js'
import { openStore, shelvedCaches, type OpenedStore } from './replica/open-store.js'
import { newClientsOf } from './client.js'
import { checkNodeConfig, type CheckedNodeConfig, type NodeConfig } from './config.js'
import { openContext } from './connection.js'
import { listenForOtherRelease } from './life/joining.js'
import { LocalNode, type MillpondNode } from './life/local-node.js'
import { nodeVitals } from './life/vitals.js'
import { vitalsOf } from './observe/health.js'
import { createNetwork } from './network.js'
import type { NodeContext } from './node-context.js'
import { undoAll } from './undoing.js'
import { surroundingsOf, tellInside, type Wiring } from './wiring.js'

/**
 * Opens a node and joins the cluster. Without `connectTimeoutMs` it waits until a NATS server is
 * reachable, or `wiring.signal` is aborted.
 * @throws ConfigError; ConfigConflictError if the settings contradict those of the cluster or the
 *   data directory, or the name is taken; ConnectionError, PermissionError, StoreError,
 *   AbortedError
 */
export async function openNode (config: NodeConfig, wiring: Wiring = {}): Promise<MillpondNode> {
  const surroundings = surroundingsOf(wiring, 'openNode')
  const { limits, ports } = surroundings
  const turns = turnsOf(ports)
  // As they are now: the program may change its wiring, or its directory, while this gives way.
  const { openStore: openOwn, network: givenNetwork, onInside } = wiring
  const checked = withAbsoluteDir(checkNodeConfig(config, limits))
  if (openOwn !== undefined) assertOneStore(config)
  const { cluster, nats } = checked
  // On a network of its own there is no other node to listen for.
  const isAlone = nats === undefined && givenNetwork === undefined
  const timing = isAlone ? { ...checked.timing, joinWaitMs: 0 } : checked.timing
  let name = checked.name ?? `node-${ports.random.uint32().toString(36)}`
  const network = givenNetwork ?? (nats === undefined ? createNetwork(ports, limits) : undefined)
  const connectTimeoutMs = nats && checked.connectTimeoutMs
  const waitsForNats = connectTimeoutMs === undefined
  const connect = (): Promise<NodeContext> =>
    openContext(
      { cluster, name, timing, nats, network, connectTimeoutMs, waitsForNats },
      surroundings
    )
  // A migration cannot be undone, so a start that the cluster will refuse must not begin one.
  async function beforeMigration (): Promise<void> {
    const context = await connect()
    try {
      await listenForOtherRelease(context)
    } finally {
      await context.messenger.transport.close()
    }
  }
  const own = new Map<string, OpenedStore & { readonly shape: CacheShape }>()
  const undo: Array<() => Promise<void> | void> = []
  try {
    for (const [cache, shape] of shapesOf(checked)) {
      surroundings.metering?.of(cache) // its counters are there before anything counts
      const opened = await turns.run(() =>
        openStore(checked, cache, shape, surroundings, { openOwn, beforeMigration })
      )
      own.set(cache, { ...opened, shape })
      undo.push(() => opened.store.close())
      if (checked.memoryBudgetBytes !== undefined) assertSpills(opened)
    }
    name = checked.name ?? own.values().find(it => it.lastNode !== undefined)?.lastNode ?? name
    const context = await turns.run(connect)
    undo.push(() => context.messenger.transport.close())
    if (turns.isOver()) await turns.next()
    const shelved = openOwn === undefined ? shelvedCaches(checked, limits) : undefined
    const withNewClient = isAlone ? undefined : newClientsOf(config, { ...surroundings, network })
    const node = new LocalNode(name, { ...checked, shelved }, own, { ...context, withNewClient })
    undo.push(() => node.abandon())
    tellInside(onInside, node.inside)
    await node.join()
    vitalsOf.set(node, nodeVitals(node, own, surroundings))
    surroundings.metrics?.show(node)
    return node
  } catch (error) {
    await undoAll(undo.reverse(), ports.timers)
    throw error
  }
}

function withAbsoluteDir (config: CheckedNodeConfig): CheckedNodeConfig {
  return config.dataDir === undefined ? config : { ...config, dataDir: resolve(config.dataDir) }
}

/** @throws ConfigError on a setting of the store that is not opened */
function assertOneStore (config: NodeConfig): void {
  for (const setting of ['dataDir', 'durability'] as const) {
    if (config[setting] === undefined) continue
    throw new ConfigError(
      `${setting} and Wiring.openStore are both set, but a node can have only one kind of ` +
        'store. Remove one of them'
    )
  }
}

/** @throws ConfigError where a budget could not be kept */
function assertSpills ({ store, identity }: OpenedStore): void {
  if (identity.durable && store.cold !== undefined) return
  throw new ConfigError(
    'memoryBudgetBytes is set, but the node has no disk to evict shards to. Give the node a ' +
      'dataDir or a store with `cold`, or remove the budget'
  )
}

function shapesOf ({ caches }: CheckedNodeConfig): Array<[cache: string, shape: CacheShape]> {
  return Object.entries(caches).map(([cache, { shards, replicas, groups }]) => [cache, {
    shards,
    replicas,
    groups: groups ?? defaultGroups(shards)
  }])
}
