/**
 * A cluster as it is run: nats-servers, and a process of its own for each node, with its data in a
 * directory that outlives it. Faults are signals to these processes, files that are removed, and
 * the links over which nodes reach their servers.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { runAllStepsConcurrently } from '../../engine/base/every-step.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondClient } from '../../node/client.js'
import { removeOnTeardown, type Scope } from '../scope.js'
import { connectClient, type ClientOptions } from './clients.js'
import { Disks } from './disks.js'
import { Link } from '../network/link.js'
import { answerOf, startMillpond, startNode, stopped, type Ended,
  type MillpondProcess } from './millpond.js'
import { CHAOS, FAR_REGION } from '../network/logins.js'
import { DEFAULT_CLIENTS, usersOf, type ClusterOptions,
  type StartOptions } from '../cluster-options.js'
import { NatsCluster } from '../network/nats-cluster.js'
import { startNeighbourNode } from './neighbour-node.js'
import { faultInjectorUrl, nodeArgs } from './node-command.js'
import { ClusterHealth } from './outlook.js'
import { NetworkNamespace } from '../network/own-network.js'
import type { FaultStep } from '../fault-step.js'
import type { ShardEncodings } from '../../sim/judges/encodings.js'
import { InProcessFaults } from './programs.js'
import { NodeStarts } from './starts.js'
import { usageOf, type Usage } from './usage.js'

export const CHAOS_CACHE = 'offers'
/** How long the simulated operator lets nodes start before it forgets a wiped disk. */
const OPERATOR_MS = 4000

export class Cluster {
  readonly nodes = new Map<string, MillpondProcess>()
  readonly nats: NatsCluster
  readonly options: ClusterOptions
  readonly folder: string
  /** Nodes that exited unexpectedly, and handlers of clients that threw. */
  readonly crashes: string[] = []
  /** The state of the cluster, as its nodes report it. */
  readonly outlook: ClusterHealth
  readonly disks = new Disks({
    pidOf: node => this.nodes.get(node)?.child.pid,
    onFault: (what, step) => this.onFault(what, step)
  })
  readonly programs = new InProcessFaults({
    processOf: node => this.nodes.get(node),
    onFault: (what, step) => this.onFault(what, step)
  })
  /** Called for each step of a fault. */
  onFault: (what: string, step?: FaultStep) => void = () => {}
  /** Called with the logs of the nodes, which have only warnings, and with the events of links. */
  onLog: (name: string, text: string) => void = () => {}
  readonly starts = new NodeStarts()
  readonly #scope: Scope
  readonly #networks = new Map<string, NetworkNamespace>()
  readonly #links = new Map<string, Link[]>()
  readonly #clients: MillpondClient[] = []
  /** Nodes of other caches, which faults do not target. */
  readonly #neighbours = new Set<string>()
  /** Nodes that have not been started since their data was removed. */
  readonly #wiped = new Set<string>()

  private constructor (scope: Scope, options: ClusterOptions, folder: string, nats: NatsCluster) {
    this.#scope = scope
    this.options = options
    this.folder = folder
    this.nats = nats
    this.outlook = new ClusterHealth({
      cache: CHAOS_CACHE,
      nodes: () => [...this.nodes.keys(), ...this.#neighbours],
      starting: this.starts.open,
      statusOf: (node, asked) => this.client.statusOf(node, asked)
    })
  }

  /** Starts a cluster; it ends with the scope. */
  static async start (scope: Scope, options: ClusterOptions): Promise<Cluster> {
    const folder = mkdtempSync(join(tmpdir(), 'millpond-chaos-'))
    removeOnTeardown(scope, () => rmSync(folder, { recursive: true, force: true }))
    const { nodes, smallDisks = [], cabled, clients = DEFAULT_CLIENTS, servers = 1 } = options
    const network = cabled === undefined ? undefined : await NetworkNamespace.make(scope)
    const users = usersOf(options)
    const nats = await NatsCluster.start(scope, servers, users, network?.host, options.hasFarRegion)
    const cluster = new Cluster(scope, options, folder, nats)
    if (cabled !== undefined && network !== undefined) cluster.#networks.set(cabled, network)
    for (const name of smallDisks) await cluster.disks.make(scope, name)
    await Promise.all(nodes.map(name => cluster.startNode(name, nodes.length)))
    for (const client of clients) await cluster.#connect(client)
    return cluster
  }

  async #connect (options: ClientOptions): Promise<void> {
    const { name, isLinked = false } = options
    const servers = isLinked
      ? await this.#linked(name)
      : this.#serversOf(name).map(n => this.nats.urls[n] as string)
    const nats = { servers, ...this.nats.accessOf(name) }
    this.#clients.push(await connectClient(this.#scope, options, CHAOS, nats, this))
  }

  /** The part of a child process's configuration that follows from the cluster. */
  childConfig () {
    const { replicas = 2 } = this.options
    const folder = join(this.folder, 'history')
    const [servers, access] = [this.nats.urls, this.nats.accessOf('crew')]
    return { cluster: CHAOS, cache: CHAOS_CACHE, servers, access, replicas, folder }
  }

  #serversOf (name: string): readonly number[] {
    const { serverOf } = this.options
    return serverOf === undefined ? [...this.nats.ports.keys()] : [serverOf(name)]
  }

  get client (): MillpondClient {
    const [client] = this.#clients
    if (client === undefined) throw new Error('the cluster has not started')
    return client
  }

  get cache (): Cache {
    return this.client.cache(CHAOS_CACHE)
  }

  /** The cache handle of each client. */
  get caches (): Cache[] {
    return this.#clients.map(client => client.cache(CHAOS_CACHE))
  }

  /** The links from a node to its servers. */
  linksOf (name: string): readonly Link[] {
    return this.#links.get(name) ?? []
  }

  async #linked (name: string): Promise<string[]> {
    const address = this.#networks.get(name)?.host
    const links = this.#links.get(name) ??
      await Promise.all(
        this.#serversOf(name).map(n => Link.to(this.#scope, this.nats.ports[n] as number, address))
      )
    this.#links.set(name, links)
    for (const [n, link] of links.entries()) link.onEvent = what => this.onLog(`${name} ${n}`, what)
    return links.map(({ url }) => url)
  }

  /**
   * The data directory of a node.
   * @param folder the name of the directory
   */
  dataOf (name: string, folder = name): string {
    const disk = folder === name ? this.disks.folderOf(name) : undefined
    return disk ?? join(this.folder, folder)
  }

  /** Starts a node on any data left under its name, and waits until it reports ready. */
  async startNode (
    name: string,
    expectNodes = 1,
    { folder = name, slowMs = 0, repairPeerRate }: StartOptions = {}
  ): Promise<MillpondProcess> {
    const { inMemory = false, durability = 'sync', clocks = {}, imports = [] } = this.options
    this.onFault(`start ${name}`, 'mend')
    const { clock, under } = this.programs.clockOf(name, clocks[name], this.dataOf(`${name}.clock`))
    const starting = this.starts.timed(name, slowMs, async onSpawn => {
      const args = nodeArgs({
        name,
        ...this.#cacheSettings,
        ...this.options.placeOf?.(name),
        servers: await this.#linked(name),
        access: this.nats.accessOf(name, 'nodes'),
        expectNodes,
        data: inMemory ? undefined : this.dataOf(name, folder),
        'repair-peer-rate': repairPeerRate,
        'memory-mib': inMemory ? undefined : this.options.memoryMib,
        'scrub-period-ms': this.options.scrubPeriodMs,
        durability: inMemory ? undefined : this.disks.has(name) ? 'sync' : durability
      })
      const modules = [faultInjectorUrl({ clock, slow: slowMs }), ...imports]
      const before = [...this.nats.trusting, ...this.#networks.get(name)?.command ?? [], ...under]
      const onLog = (text: string): void => this.onLog(name, text)
      return await startNode(this.#scope, args, modules, before, onLog, onSpawn)
    })
    if (this.#wiped.delete(name)) void this.#forgetWhileStarting(name)
    const node = await starting
    this.nodes.set(name, node)
    void node.ended.then(({ status, signal, stderr }) => {
      if (this.nodes.get(name) !== node) return
      this.nodes.delete(name)
      if (this.#scope.signal?.aborted === true) return // Ctrl-C reaches the nodes too
      this.#crashed(name, `exited unexpectedly with ${status ?? signal}: ${stderr.slice(-500)}`)
    })
    return node
  }

  /** Nodes may wait for a wiped disk, and only an operator can declare it lost. */
  async #forgetWhileStarting (name: string): Promise<void> {
    for (;;) {
      await sleep(OPERATOR_MS, undefined, { ref: false })
      if (this.starts.open.size === 0) return
      await this.client.forget(name).catch(() => {}) // a node that is starting may not answer yet
    }
  }

  get #cacheSettings () {
    const { replicas = 2, shards, groups, hasFarRegion } = this.options
    const regions = hasFarRegion === true ? FAR_REGION : undefined
    return { cache: CHAOS_CACHE, replicas, shards, groups, regions }
  }

  /**
   * Starts a node that is not expected to join.
   * @param module is loaded before the command
   */
  startIntruder (name: string, module: string): MillpondProcess {
    const access = this.nats.accessOf('nodes')
    const args = nodeArgs({ name, ...this.#cacheSettings, servers: this.nats.urls, access })
    const imports = [faultInjectorUrl({ clock: 0, slow: 0 }), module]
    return startMillpond(this.#scope, ['node', ...args], imports)
  }

  /** The nodes and clients that reach their servers over links. */
  get linked (): string[] {
    return [...this.#links.keys()]
  }

  #crashed (name: string, how: string): void {
    this.crashes.push(`${name} ${how}`)
  }

  /** Starts each node that should run, and has crashed or was left out. */
  async startMissing (): Promise<void> {
    const missing = this.options.nodes.filter(name =>
      !this.nodes.has(name) && !this.starts.open.has(name)
    )
    await runAllStepsConcurrently(missing.map(name => () => this.startNode(name)))
  }

  /**
   * Starts one node that runs other caches.
   * @returns those caches by name, and a function that kills and restarts the node
   */
  async startNeighbour (names: readonly string[]) {
    const name = 'neighbour'
    const [servers, access, data] = [this.nats.urls, this.nats.accessOf('nodes'), this.dataOf(name)]
    const config = { name, cluster: CHAOS, caches: names, servers, access, data }
    const start = () => startNeighbourNode(this.#scope, config, how => this.crashes.push(how))
    let kill = await start()
    this.#neighbours.add(name)
    const restart = async (): Promise<void> => {
      await kill()
      kill = await start()
    }
    return { caches: new Map(names.map(cache => [cache, this.client.cache(cache)])), restart }
  }

  /** Ends a node without warning. */
  async kill (name: string): Promise<void> {
    this.onFault(`kill ${name}`)
    await this.leaveOut(name).end('SIGKILL')
  }

  /** Stops a node as its operator would. A failed or late exit counts as a crash. */
  async stop (name: string): Promise<Ended> {
    this.onFault(`stop ${name}`)
    const ended = await stopped(this.leaveOut(name))
    const how = ended.signal === 'SIGKILL' ? 'too late' : `with ${ended.status ?? ended.signal}`
    if (ended.status !== 0) this.#crashed(name, `was stopped, and ended ${how}`)
    return ended
  }

  /** Removes the data of a node, which must not run. */
  async wipe (name: string): Promise<void> {
    this.onFault(`wipe ${name}`)
    this.#wiped.add(name)
    const folder = this.dataOf(name)
    // The folder itself stays, because it may be a mount point.
    for (const file of await readdir(folder).catch(() => [])) {
      await rm(join(folder, file), { recursive: true, force: true })
    }
  }

  signal (name: string, signal: 'SIGSTOP' | 'SIGCONT'): void {
    this.onFault(`${signal} ${name}`, signal === 'SIGCONT' ? 'mend' : 'harm')
    this.nodes.get(name)?.child.kill(signal)
  }

  /**
   * Drops all packets to and from the node.
   * @returns false if the node has no cable
   */
  async pullCable (name: string): Promise<boolean> {
    if (this.#networks.has(name)) this.onFault(`the cable of ${name} is pulled`, 'cut')
    await this.#networks.get(name)?.pull()
    return this.#networks.has(name)
  }

  async plugIn (name: string): Promise<void> {
    await this.#networks.get(name)?.plugIn()
    for (const link of this.linksOf(name)) link.mend()
    this.onFault(`the cable of ${name} is plugged in`, 'mend')
  }

  /** The memory, descriptors, timers and files of a node that runs. */
  usageOf (name: string): Promise<Usage> {
    return usageOf(this.#running(name), this.dataOf(name))
  }

  /** Digests of the canonical encodings of shards at a node. */
  async encodingsOf (name: string): Promise<readonly ShardEncodings[]> {
    return await answerOf(this.#running(name), 'encodings') as ShardEncodings[]
  }

  /** How often a node wrote an event into its log. */
  eventsOf (name: string, event: string): number {
    return (this.nodes.get(name)?.stderr ?? '').split(`"${event}"`).length - 1
  }

  #running (name: string): MillpondProcess {
    const node = this.nodes.get(name)
    if (node === undefined) throw new Error(`no node ${name} runs`)
    return node
  }

  /** Stops tracking a node as one that should run. Its process keeps running. */
  leaveOut (name: string): MillpondProcess {
    const node = this.#running(name)
    this.nodes.delete(name)
    return node
  }

  async killServer (n: number): Promise<void> {
    this.onFault(`kill nats-server ${n}`)
    await this.nats.at(n).kill()
  }

  async startServer (n: number): Promise<void> {
    await this.nats.restart(n)
    this.onFault(`nats-server ${n} runs`, 'mend')
  }
}
