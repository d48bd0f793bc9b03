/**
 * A cluster of whole nodes in one process, on virtual time and a network with faults: what a seeded
 * test of the system runs on. Every node has a disk that outlives it, so it can be killed and
 * started again on what it left.
 *
 * At the end of a test everything is closed, and whatever no fault can excuse (an exception in a
 * handler, an update that was refused, an incarnation used twice) fails it, however well the test
 * itself went.
 */
import type { ExecutionContext } from 'ava'
import { limits, type Limits } from '../../engine/limits.js'
import type { Fields } from '../../engine/base/values.js'
import type { Cache } from '../../node/cache/cache.js'
import type { ClientConfig, NodeConfig } from '../../node/config.js'
import { connect, type MillpondClient } from '../../node/client.js'
import type { MillpondEvent } from '../../node/events.js'
import type { MillpondNode } from '../../node/lifecycle/local-node.js'
import type { Metrics } from '../../node/observe/metrics.js'
import { openNode } from '../../node/open-node.js'
import { type Faults, InProcessNetwork } from '../../replication/transport/in-process-network.js'
import type { Transport } from '../../replication/transport/transport.js'
import { pause } from '../../engine/async/timers.js'
import type { Timers } from '../../engine/ports.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'
import type { Inside } from '../../node/wiring.js'
import type { Store } from '../../storage/store.js'
import { describeSeed, pickSeed } from './ports.js'
import { narrow, type SlowLink } from './links/slow-link.js'
import { VirtualTime } from './virtual-time.js'

export interface ClusterOptions {
  readonly seed?: number
  readonly faults?: Partial<Faults>
  readonly maxMessageBytes?: number
  readonly shards?: number
  readonly groups?: number
  readonly replicas?: number
  readonly timing?: NodeConfig['timing']
  readonly limits?: Limits
  readonly expectNodes?: number
  /** Whether nodes keep their data in memory, and lose it when they end. */
  readonly inMemory?: boolean
  /** Event types that this test provokes. */
  readonly expect?: ReadonlyArray<MillpondEvent['type']>
}

export const CACHE = 'prices'
const NEVER: ReadonlyArray<MillpondEvent['type']> = ['handler-failed', 'own-incarnation',
  'update-refused', 'newer-release', 'message-refused', 'connection-problem', 'name-taken',
  'config-conflict', 'clock-ahead', 'store-commit-failed', 'shard-damaged']

export class Cluster {
  readonly time: VirtualTime
  readonly network: InProcessNetwork
  readonly nodes = new Map<string, MillpondNode>()
  readonly clients = new Map<string, MillpondClient>()
  readonly insides = new Map<string, Inside>()
  readonly disks = new Map<string, MemoryDisk>()
  readonly events: Array<{ readonly node: string, readonly event: MillpondEvent }> = []
  /** The transport of each connection, for tests that listen in or interfere. */
  readonly transports = new Map<string, Transport>()
  /** For processes that start from now on, by their names. */
  readonly slowLinks = new Map<string, SlowLink>()
  readonly metrics = new Map<string, Metrics>()
  /** How long a commit takes that begins from now on, at any store. */
  commitMs = 0
  /** Is given each store that is opened from now on. */
  onStore: (store: Store, node: string) => Store = store => store
  /** Is given the parts of each node or client that opens from now on, before it asks anybody. */
  onInside: (inside: Inside, node: string) => void = () => {}
  readonly #options: ClusterOptions

  constructor (t: ExecutionContext, options: ClusterOptions = {}) {
    const seed = options.seed ?? pickSeed()
    t.log(describeSeed(seed))
    this.#options = options
    this.time = new VirtualTime(seed)
    this.network = new InProcessNetwork({
      limits,
      ...this.time.ports('network'),
      maxMessageBytes: options.maxMessageBytes ?? limits.maxPartBytes,
      ...options.faults === undefined ? {} : { faults: options.faults }
    })
    t.teardown(() => this.#end(t))
  }

  async #end (t: ExecutionContext): Promise<void> {
    this.network.heal()
    for (const name of [...this.nodes.keys(), ...this.clients.keys()]) await this.close(name)
    const bad = this.events.filter(({ event }) =>
      NEVER.includes(event.type) && this.#options.expect?.includes(event.type) !== true
    )
    if (bad.length > 0) {
      t.fail(
        `${bad.length} events that must never be: ${
          JSON.stringify(
            bad.slice(0, 3),
            (_, value: unknown) => value instanceof Error ? String(value.stack) : value
          )
        }`
      )
    }
  }

  #wiring (name: string) {
    const ports = this.time.ports(name)
    const network = {
      connect: (
        _: string,
        options: { onProblem: (error: unknown) => void }
      ): Transport => {
        const transport = this.network.connect(name, options)
        const link = this.slowLinks.get(name)
        if (link !== undefined) narrow(transport, link, ports)
        this.transports.set(name, transport)
        return transport
      }
    }
    const metrics = this.metrics.get(name)
    return {
      ...metrics && { metrics },
      network,
      ports,
      limits: this.#options.limits ?? limits,
      onEvent: (event: MillpondEvent) => {
        this.events.push({ node: name, event })
      }
    }
  }

  #slowed (store: Store, timers: Timers): Store {
    const commit = store.commit.bind(store)
    store.commit = batch =>
      this.commitMs === 0 ? commit(batch) : pause(timers, this.commitMs).then(() => commit(batch))
    return store
  }

  /** Starts nodes, all at the same time. */
  async start (...names: string[]): Promise<void> {
    await Promise.all(names.map(name => this.startNode(name)))
  }

  async startNode (name: string, config: Partial<NodeConfig> = {}): Promise<MillpondNode> {
    const {
      shards = 16,
      groups = 8,
      replicas = 2,
      timing = {},
      expectNodes = 1,
      inMemory = false
    } = this.#options
    const wiring = this.#wiring(name)
    const pathOf = (cache: string): string => cache === CACHE ? name : `${name} ${cache}`
    const removeStore = (cache: string): void => void this.disks.delete(pathOf(cache))
    const openStore = (cache: string): Store => {
      const path = pathOf(cache)
      const disk = this.disks.get(path) ?? new MemoryDisk()
      this.disks.set(path, disk)
      return this.onStore(this.#slowed(disk.open(), wiring.ports.timers), name)
    }
    const opening = openNode({
      cluster: 'test',
      name,
      caches: { [CACHE]: { shards, groups, replicas } },
      timing,
      expectNodes,
      ...config
    }, {
      ...wiring,
      onInside: inside => {
        this.insides.set(name, inside)
        this.onInside(inside, name)
      },
      ...inMemory ? {} : { openStore, removeStore }
    })
    const node = await this.time.wait(opening, `${name} to open`)
    this.nodes.set(name, node)
    return node
  }

  async client (name: string, config: Partial<ClientConfig> = {}): Promise<Cache> {
    return (await this.connect(name, config)).cache(CACHE)
  }

  /** A client that no cache was asked of yet. */
  async connect (name: string, config: Partial<ClientConfig> = {}): Promise<MillpondClient> {
    const client = await this.time.wait(
      connect(
        { cluster: 'test', name, timing: this.#options.timing, ...config },
        { ...this.#wiring(name), onInside: inside => this.onInside(inside, name) }
      ),
      `${name} to connect`
    )
    this.clients.set(name, client)
    return client
  }

  node (name: string): MillpondNode {
    const node = this.nodes.get(name)
    if (node === undefined) throw new Error(`no node ${name} runs`)
    return node
  }

  cache (name: string): Cache {
    return this.node(name).cache(CACHE)
  }

  /** Ends a node in the way its operator would. */
  async close (name: string): Promise<void> {
    const closing = (this.nodes.get(name) ?? this.clients.get(name))?.close()
    this.nodes.delete(name)
    this.clients.delete(name)
    if (closing !== undefined) await this.time.wait(closing, `${name} to close`)
  }

  /** Ends a process as a power cut would; what its disk has stays. */
  kill (name: string): void {
    this.network.kill(name)
    this.time.kill(name)
    for (const [path, disk] of this.disks) if (path.split(' ')[0] === name) disk.crash()
    this.nodes.delete(name)
    this.clients.delete(name)
  }

  /** Gives a store up as an operator would, once the nodes have had time to wait for it. */
  async forget (store: string): Promise<void> {
    const operator = await this.connect('forgetter')
    await this.time.advance(10_000)
    await this.time.wait(operator.forget(store), `${store} to be given up`)
    await this.close('forgetter')
  }

  /**
   * Waits for all writes that entered at nodes. Replicas may be equal before: a write whose message
   * was lost is on its way until it is sent again.
   */
  async flush (): Promise<void> {
    const names = [...this.nodes.keys()]
    await this.time.wait(Promise.all(names.map(name => this.cache(name).flush())), 'the writes')
  }

  /** Everything a reader sees. */
  async scan (cache: Cache, node?: string): Promise<Map<string, Fields>> {
    const read = async (): Promise<Map<string, Fields>> => {
      const records = new Map<string, Fields>()
      for await (const { key, fields } of cache.scan(node === undefined ? {} : { node })) {
        records.set(key, fields)
      }
      return records
    }
    return await this.time.wait(read(), 'a scan')
  }

  /** Whether every group has exactly its owners as replicas, all ready and with equal roots. */
  get settled (): boolean {
    const byGroup = new Map<number, Array<{ phase: string, root: string, owners: string }>>()
    for (const node of this.nodes.values()) {
      const status = node.status()
      if (status.members.length !== this.nodes.size) return false
      for (const { group, phase, root, owners } of status.caches[CACHE]?.held ?? []) {
        byGroup.set(group, [...byGroup.get(group) ?? [], { phase, root, owners: owners.join() }])
      }
    }
    const { groups = 8, replicas = 2 } = this.#options
    if (byGroup.size !== groups) return false
    return [...byGroup.values()].every(holders =>
      holders.length === Math.min(replicas, this.nodes.size) &&
      holders.every(({ phase, root, owners }) =>
        phase === 'ready' && root === holders[0]?.root && owners === holders[0].owners
      )
    )
  }

  async untilSettled (limitMs = 60_000): Promise<void> {
    await this.time.until(() => this.settled, 'the cluster to settle', limitMs)
  }

  /** Names of the nodes that hold a group, as they say themselves. */
  replicas (group: number): string[] {
    return [...this.nodes].filter(([, node]) =>
      node.status().caches[CACHE]?.held.some(held => held.group === group) === true
    ).map(([name]) => name)
  }

  eventsOf (type: MillpondEvent['type']): MillpondEvent[] {
    return this.events.filter(({ event }) => event.type === type).map(({ event }) => event)
  }
}

export async function startCluster (
  t: ExecutionContext,
  names: readonly string[],
  options: ClusterOptions = {}
): Promise<Cluster> {
  const cluster = new Cluster(t, options)
  await cluster.start(...names)
  await cluster.untilSettled()
  return cluster
}
