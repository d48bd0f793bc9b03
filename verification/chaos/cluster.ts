/**
 * A real cluster: nats-servers, clients, and one process per node with a data directory that
 * outlives it. Faults are injected by signalling these processes, by removing files, and through
 * the links between nodes and servers.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { runAllStepsConcurrently } from '../../engine/async/concurrency.js'
import { messageOf } from '../../engine/base/thrown.js'
import type { Cache } from '../../node/cache/cache.js'
import type { StatusOptions } from '../../node/caches.js'
import { connect, type MillpondClient } from '../../node/client.js'
import { systemPorts } from '../../node/system.js'
import { groupsThatDiffer, type NodeStatus } from '../../pubsub/protocol/status.js'
import { isLeavingOrStray, type Phase } from '../../replication/membership/phases.js'
import type { Locality } from '../../replication/membership/placement.js'
import type { ShardEncodings } from '../sim/oracle-encodings.js'
import { Disks } from './cluster-disks.js'
import { answerOf, faultInjectorUrl, fileOf, InProcessFaults, nodeArgs, NodeStarts, READY_MS,
  startMillpond, startNode, stopped, usageOf, type Ended, type MillpondProcess,
  type Usage } from './cluster-nodes.js'
import type { FaultStep } from './findings.js'
import type { NeighbourConfig } from './neighbour-process.js'
import { Link, NetworkNamespace } from './network-links.js'
import { CHAOS, FAR_REGION, NatsCluster, type NatsAccess, type Users } from './network-nats.js'
import { removeOnTeardown, type Scope } from './scope.js'
import { SuiteProcess } from './suite-process.js'

interface ClientOptions {
  readonly name: string
  /** How far its wall clock is ahead, in milliseconds. */
  readonly clockMs?: number
  /** Whether it reaches the servers through links, which can be cut, silenced or slowed. */
  readonly isLinked?: boolean
}

/** Connects a client in this process. It is closed when the scope ends. */
export async function connectClient (
  scope: Scope,
  { name, clockMs = 0 }: ClientOptions,
  cluster: string,
  nats: NatsAccess & { readonly servers: string[] },
  { starts, crashes }: { readonly starts: NodeStarts, readonly crashes: string[] }
): Promise<MillpondClient> {
  const { clock } = systemPorts
  const ports = { ...systemPorts, clock: { ...clock, wallMs: () => clock.wallMs() + clockMs } }
  const client = await connect(
    { cluster, name, nats },
    {
      ports,
      // Failed writes are counted by the load.
      onEvent: event => {
        if (event.type === 'member-joined') starts.joined(event.node)
        if (event.type === 'handler-failed') {
          crashes.push(`a handler of ${name} threw: ${String(event.error)}`)
        }
      }
    }
  )
  scope.teardown(() => client.close())
  return client
}

export interface ClusterOptions {
  readonly nodes: readonly string[]
  readonly replicas?: number
  /** This and the next two default to the values of `millpond node`. */
  readonly shards?: number | undefined
  readonly groups?: number | undefined
  readonly memoryMib?: number | undefined
  /** Default: that of `millpond node`, with which no scrub begins during a run. */
  readonly scrubPeriodMs?: number
  readonly durability?: 'sync' | 'async' | undefined
  /** The zone and host of each node. Default: none. */
  readonly placeOf?: (name: string) => Locality
  /** Whether nodes keep their data in memory only. */
  readonly inMemory?: boolean
  /**
   * Nodes that get their own small disk, which can fill up or fail. They sync each commit, so their
   * durable writes survive a power cut.
   */
  readonly smallDisks?: readonly string[]
  /** A node that gets its own network namespace, if possible, with a cable that can be pulled. */
  readonly cabled?: string
  /** How far the wall clocks of nodes are ahead at their start, in milliseconds, by name. */
  readonly clocks?: Readonly<Record<string, number>>
  /** Modules that each node loads before it starts, which can plant bugs in it. */
  readonly imports?: readonly string[]
  /** Programs that use the cluster; the load is spread over them. Default: one. */
  readonly clients?: readonly ClientOptions[]
  /** Whether the servers require TLS, and give each process minimal permissions. */
  readonly isSecure?: boolean
  /** Whether it shares its cache with a region behind a leaf node, which the scenario starts. */
  readonly hasFarRegion?: boolean
  /** Default 1. */
  readonly servers?: number
  /** The one server that a node or client knows. Default: each knows all of them. */
  readonly serverOf?: (name: string) => number
}

interface StartOptions {
  /** The name of the data directory. Default: the name of the node. */
  readonly folder?: string
  /** For this long, the process gets only a tenth of a processor. Default 0. */
  readonly slowMs?: number
  /** Bytes per second that it fetches from each peer. Default: no limit. */
  readonly repairPeerRate?: number
}

const DEFAULT_CLIENTS: readonly ClientOptions[] = [{ name: 'client' }]

/** The first client is an admin, because it also has to forget stores. */
function usersOf (
  { nodes, clients = DEFAULT_CLIENTS, isSecure }: ClusterOptions
): Users | undefined {
  if (isSecure !== true) return undefined
  const users = new Map(nodes.map(name => [name, ['node']] as const)) as Users
  return new Map([...users,
    ...clients.map(({ name }, i) =>
      [name, i === 0 ? ['admin'] as const : ['writer', 'reader'] as const] as const
    )])
}

/*
 * A node beside those that faults target. Its caches share a process, a connection and a data
 * directory, which is where records could leak from one cache into another.
 */

const FILE = fileOf('./neighbour-process.js')

/**
 * Starts the node, and waits until it is ready. It ends with the scope.
 * @param onCrash is called if the node exits unexpectedly
 * @returns a function that kills the node, and waits for its exit
 */
async function startNeighbourNode (
  scope: Scope,
  config: NeighbourConfig,
  onCrash: (how: string) => void
): Promise<() => Promise<void>> {
  const node = new SuiteProcess(FILE, config)
  void node.ended.then(({ how, wasKilled }) => {
    if (!wasKilled) onCrash(`${config.name} exited unexpectedly with ${how}`)
  })
  const kill = (): Promise<void> => node.kill()
  scope.teardown(kill)
  const late = sleep(READY_MS, 'late', { ref: false, signal: scope.signal })
  if (await Promise.race([node.next(), late]) === 'late') {
    throw new Error(`${config.name} was not ready after ${READY_MS} ms`)
  }
  return kill
}

/* Asks the nodes whether the cluster is healthy and has settled. */

/** How long to wait for the cluster to settle. */
const SETTLED_MS = 90_000
const POLL_MS = 50
/** Nodes recount their records only as often as for a metrics scrape, not for each poll. */
const STATUS_OPTIONS = { maxCountAgeMs: 15_000 }

export interface ClusterHealthParts {
  readonly cache: string
  /** The nodes that run. */
  readonly nodes: () => readonly string[]
  /** Those that are being started, and are not ready. */
  readonly starting: ReadonlySet<string>
  readonly statusOf: (node: string, options: StatusOptions) => Promise<NodeStatus>
}

export interface HealthReport {
  /** Describes the first thing that keeps a node from being ready; empty if there is none. */
  readonly lacks: string
  /**
   * Describes the first placement group that a node has yet to hand over; empty if there is none.
   */
  readonly surplus: string
  /**
   * Describes the first placement group whose replicas differ; empty if there is none. Under write
   * load, replicas always differ by the writes in flight.
   */
  readonly differing: string
  /** Batches that nodes know of, but have not merged. */
  readonly lag: number
}

const UNKNOWN = { surplus: '', differing: '', lag: 0 } as const

export class ClusterHealth {
  readonly #parts: ClusterHealthParts

  constructor (parts: ClusterHealthParts) {
    this.#parts = parts
  }

  async look (): Promise<HealthReport> {
    const { cache, nodes, starting, statusOf } = this.#parts
    const [late] = starting
    if (late !== undefined) return { lacks: `${late} is not ready yet`, ...UNKNOWN }
    try {
      const statuses = await Promise.all(nodes().map(node => statusOf(node, STATUS_OPTIONS)))
      const ofCache = statuses.flatMap(({ caches }) => caches[cache] ?? [])
      const lag = ofCache.reduce((sum, each) => sum + each.lag, 0)
      return {
        lacks: lacking(statuses, cache),
        surplus: firstHeld(statuses, cache, isLeavingOrStray),
        differing: firstDiffering(statuses, cache),
        lag
      }
    } catch (error) {
      return { lacks: messageOf(error), ...UNKNOWN }
    }
  }

  /**
   * This happens with fewer placement groups than nodes. Returns false if the node does not answer.
   */
  async holdsNothing (node: string): Promise<boolean> {
    const { cache, statusOf } = this.#parts
    const status = await statusOf(node, STATUS_OPTIONS).catch(() => undefined)
    return status?.caches[cache]?.held.length === 0
  }

  /**
   * Waits until every node sees all others and holds only its share, and all replicas are
   * identical.
   * @returns how long that took, in milliseconds
   * @throws Error after 90 s, which says what is missing
   */
  async settled (): Promise<number> {
    const fromMs = performance.now()
    for (;;) {
      const { lacks, surplus, differing } = await this.look()
      const why = lacks || surplus || differing
      const tookMs = performance.now() - fromMs
      if (why === '') return tookMs
      if (tookMs > SETTLED_MS) throw new Error(`after ${SETTLED_MS} ms ${why}`)
      await sleep(POLL_MS)
    }
  }
}

/** Describes the first node that does not see all others, or may lack data of a placement group. */
function lacking (statuses: readonly NodeStatus[], cache: string): string {
  for (const { node, members, caches } of statuses) {
    if (members.length !== statuses.length) return `${node} sees ${members.join()}`
    const why = caches[cache]?.waitsFor
    if (why !== undefined) return `${node} is not ready: ${why}`
  }
  return firstHeld(statuses, cache, phase => phase !== 'ready' && !isLeavingOrStray(phase))
}

function firstDiffering (statuses: readonly NodeStatus[], cache: string): string {
  const [group] = groupsThatDiffer(statuses.flatMap(({ caches }) => caches[cache] ?? []))
  if (group === undefined) return ''
  const roots = statuses.flatMap(({ node, caches }) =>
    caches[cache]?.held.filter(held => held.group === group)
      .map(({ root }) => `${root} at ${node}`) ?? []
  )
  return `the replicas of placement group ${group} differ: ${roots.join(', ')}`
}

/** Describes the first placement group whose phase matches. */
function firstHeld (
  statuses: readonly NodeStatus[],
  cache: string,
  isSo: (phase: Phase) => boolean
): string {
  for (const { node, caches } of statuses) {
    const found = caches[cache]?.held.find(({ phase }) => isSo(phase as Phase))
    if (found !== undefined) {
      return `${node} has placement group ${found.group} in the phase ${found.phase}`
    }
  }
  return ''
}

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
