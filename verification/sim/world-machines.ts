/**
 * The machines of a world: the nodes, spares and clients of every cluster in its plan, and second
 * processes that run under the name of a node.
 *
 * A machine has a clock, disks, and one process at a time, which runs a node or a client. The
 * process may crash and be restarted, while the clock and the disks persist.
 */
import { ConfigConflictError, MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { connect } from '../../node/client.js'
import type { ClientConfig, NodeConfig } from '../../node/config.js'
import type { MillpondEvent } from '../../node/events.js'
import type { MillpondNode } from '../../node/lifecycle/local-node.js'
import { openNode } from '../../node/open-node.js'
import type { Inside } from '../../node/wiring.js'
import { isInSync } from '../../replication/membership/phases.js'
import { checkBounds, watchHeartbeats } from './checks-per-step.js'
import { noteDisk, soleKeys } from './inspection.js'
import type { Loss } from './oracle-registers.js'
import { timingOf, type ClusterPlan, type Plan } from './plan.js'
import { SimDisk } from './world-disk.js'
import type { Environment, Host } from './world-interfaces.js'
import { MachineClock, SimProcess } from './world-time.js'

/* The base of node and client machines. */

/** The interval between the pauses of a slow start. */
const SLOW_STEP_MS = 20

export abstract class Machine implements Host {
  readonly clock: MachineClock
  process: SimProcess | undefined
  /** The internals of the running node or client, for checkers. Set before it has joined. */
  inside: Inside | undefined
  /** Set while the node or client is open. */
  cacheOf: ((name: string) => Cache) | undefined
  #incarnations = 0

  constructor (readonly world: Environment, readonly cluster: string, readonly name: string) {
    this.clock = new MachineClock(world.scheduler)
  }

  get up (): boolean {
    return this.cacheOf !== undefined && this.process?.alive === true
  }
  get starts (): number {
    return this.#incarnations
  }

  /**
   * The work that each read of the clock represents, in milliseconds. Above 0 on a busy machine.
   */
  clockReadMs = 0

  /** Set on a machine that is gone for good. */
  retired = false

  start (): void {
    if (this.retired || this.process?.alive === true) return
    const starts = ++this.#incarnations
    const process = new SimProcess({
      machine: this.name,
      starts,
      scheduler: this.world.scheduler,
      clock: this.clock,
      random: this.world.random.fork(`process ${this.name} ${starts}`),
      clockReadMs: () => this.clockReadMs,
      onRun: () => this.world.ran(this)
    })
    this.process = process
    process.onEnd(() => {
      this.cacheOf = undefined
      this.inside = undefined
    })
    this.world.startPausesMs(this.name).forEach((pauseMs, i) =>
      process.ports.timers.after(i * SLOW_STEP_MS, () => process.pause(pauseMs))
    )
    process.enter(() => {
      void this.open(process).catch((error: unknown) =>
        this.world.fail('starting', `${process.label}: ${String(error)}`)
      )
    })
  }

  /** Opens the node or client of this machine; resolves when it is up. */
  protected abstract open (process: SimProcess): Promise<void>

  crash (): void {
    if (this.process?.alive !== true) return
    this.beforeCrash()
    this.process.crash()
  }

  abstract afterRun (): void

  /** Notes which writes are about to be lost. */
  protected beforeCrash (): void {}

  protected attachInside (inside: Inside): void {
    this.inside = inside
    watchHeartbeats(this.world, this.name, inside)
  }

  protected onEvent (event: MillpondEvent): void {
    this.world.reported(this, event)
  }
}

/* A machine that runs a client. */

const RECONNECT_MS = 200

class ClientMachine extends Machine {
  readonly #config: ClientConfig
  readonly #caches: readonly string[]

  constructor (
    world: Environment,
    cluster: string,
    name: string,
    config: ClientConfig,
    caches: readonly string[]
  ) {
    super(world, cluster, name)
    this.#config = { ...config, name }
    this.#caches = caches
  }

  override afterRun (): void {
    checkBounds(this.name, this.inside, this.world.limits)
  }

  protected async open (process: SimProcess): Promise<void> {
    const { world } = this
    for (;;) {
      try {
        const client = await connect(this.#config, {
          network: world.network.of(this.name, process),
          limits: world.limits,
          ports: process.ports,
          onEvent: event => this.onEvent(event),
          onInside: inside => this.attachInside(inside)
        })
        if (this.#caches.every(cache => client.caches.includes(cache))) {
          this.cacheOf = name => client.cache(name)
          world.wentUp(this)
          return
        }
        await client.close()
      } catch (error) {
        if (!(error instanceof MillpondError) || !error.retryable) throw error
      }
      await process.sleep(RECONNECT_MS)
    }
  }
}

/*
 * A machine that runs a node. It tracks since when the node has held writes that are not on its
 * disk, and reports to the model what a crash may have lost.
 */

/** Less than the TTL of the records that outlive a run. */
const FAR_AHEAD_MS = 600_000
/** Pause before a node that could not be started is started again. */
const RESTART_MS = 400
/** How often a supervisor tries to start a process under a name that is taken. */
const MAX_REFUSALS = 8

export class NodeMachine extends Machine {
  /** Whether the operator has accepted the loss of damaged records in its store. */
  isDamageAccepted = false
  node: MillpondNode | undefined
  readonly disks: ReadonlyMap<string, SimDisk>
  newClusterSinceMs = -1
  /** Whether the node should run in the end; others are gone for good. */
  wanted = true
  readonly #config: NodeConfig
  /** The machine that runs another process under this name. Only one of the two may stay. */
  rival: NodeMachine | undefined
  /** The wall clock of this machine when its last process started. */
  #beganWallMs = 0
  /** The latest time that the wall clock showed when a node had opened. */
  #upWallMs = -Infinity
  /** False once the running process has reported that it could not hand everything over. */
  #handedOver = true
  /** Losses to withdraw once this machine has handed over its data. */
  #saidLost: Loss[] = []
  /** Since when writes are in memory that are not on disk. */
  #dirtySinceMs: number | undefined
  /** The last incarnation in which this node saw another node. */
  #sawPeerInIncarnation = 0

  /** Called once, as soon as a node is open. */
  whenOpen: (() => void) | undefined
  /** Whether the running process has closed gracefully while it saw nodes that stay. */
  #isClosed = false
  /** Whether the disks are abandoned when the running process ends. */
  #givesUpDisks = false

  /**
   * @param isInMemory whether the disks are not used, and the data ends with the process
   * @param nodeName the name of the node, which a second machine may use too by mistake
   */
  constructor (
    world: Environment,
    cluster: string,
    name: string,
    config: NodeConfig,
    readonly isInMemory: boolean,
    readonly nodeName = name
  ) {
    super(world, cluster, name)
    this.#config = { ...config, name: nodeName }
    this.disks = new Map(
      Object.keys(config.caches).map(
        cache => [cache, new SimDisk(world.random.fork(`disk ${name} ${cache}`))]
      )
    )
  }

  get #spills (): boolean {
    return this.#config.memoryBudgetBytes !== undefined
  }

  /**
   * Whether this node starts a new cluster: its disks are empty, and every other running node
   * started that way too.
   */
  get #startsNewCluster (): boolean {
    return [...this.disks.values()].every(disk => disk.isEmpty) &&
      this.world.hostsOf(this.cluster).every(host =>
        !(host instanceof NodeMachine) || host === this || host.process?.alive !== true ||
        host.newClusterSinceMs >= 0
      )
  }

  protected async open (process: SimProcess): Promise<void> {
    const { world } = this
    this.node = undefined
    this.#dirtySinceMs = undefined
    this.#handedOver = true
    this.#isClosed = false
    this.#givesUpDisks = false
    this.#beganWallMs = this.clock.wallMs()
    this.newClusterSinceMs = this.#startsNewCluster ? world.scheduler.nowMs : -1
    if (this.newClusterSinceMs >= 0) world.model.fields.noteNewCluster(this.cluster)
    for (let refusals = 0;;) {
      try {
        const node = await openNode(this.#config, {
          network: world.network.of(this.name, process),
          limits: world.limits,
          ports: process.ports,
          ...this.isInMemory
            ? {}
            : { openStore: cache => this.disk(cache).open(process, this.#spills) },
          onEvent: event => this.onEvent(event),
          onInside: inside => this.attachInside(inside)
        })
        this.node = node
        this.#upWallMs = Math.max(this.#upWallMs, this.clock.wallMs())
        void node.ended.then(why => {
          this.#isClosed = this.#isAnyoneStaying
          if (why !== undefined) this.#lostName(process)
        })
        this.cacheOf = name => node.cache(name)
        world.wentUp(this)
        this.whenOpen?.()
        this.whenOpen = undefined
        return
      } catch (error) {
        // The node cannot start yet: another process has the name, or heartbeats of the previous
        // incarnation are still in flight.
        if (!(error instanceof ConfigConflictError)) throw error
        world.coverage.hit('start-refused')
        this.inside = undefined
        if (this.rival?.up === true && ++refusals >= MAX_REFUSALS) {
          // The original process resumed before this one had started, so it was never replaced.
          this.#retireFor(this.rival, false)
          return
        }
        await process.sleep(RESTART_MS)
      }
    }
  }

  /**
   * Handles the loss of the name to another process. Unless that one is a running replacement, a
   * supervisor restarts this node until it gets the name.
   */
  #lostName (process: SimProcess): void {
    if (!process.alive) return
    const { world, rival } = this
    world.coverage.hit('gave-way')
    if (rival?.up !== true) {
      this.crash()
      if (this.wanted) this.start()
      return
    }
    if (this.wanted && this.#beganWallMs > rival.#upWallMs) {
      world.fail('of two processes of one name the later one stays', `${this.name} gave way`)
    }
    this.#retireFor(rival, this.#handedOver)
  }

  /** Retires this machine, and lets the other process keep the name. */
  #retireFor (rival: NodeMachine, handedOver: boolean): void {
    this.wanted = false
    this.retired = true
    rival.wanted = true
    rival.rival = undefined
    this.rival = undefined
    if (!handedOver) this.lose(0, true)
    else {
      this.world.model.returned(this.#saidLost)
      this.world.coverage.hit('handed over late')
      if (this.#dirtySinceMs !== undefined) this.lose(this.#dirtySinceMs, true)
    }
    this.crash()
  }

  protected override onEvent (event: MillpondEvent): void {
    if (event.type === 'drain-ended') this.#handedOver = false
    if (event.type === 'shard-damaged' && this.#spills) this.#damaged(event.cache, event.shard)
    super.onEvent(event)
  }

  /**
   * Everything stored after the damage is lost with it, from this moment. Damage found at startup
   * may just be a torn delta.
   */
  #damaged (cache: string, shard: number): void {
    if (this.disk(cache).hasRotted) {
      this.lose(0, true)
      this.world.gone(this)
      this.#joinNewCluster()
    } else if (this.node !== undefined) {
      this.world.fail('a cold shard comes back as its row says', `${this.name}: shard ${shard}`)
    }
  }

  /**
   * If only the nodes of a new cluster are up, they repair the damage, and cannot give older
   * records back. This node then knows as little of those as one that started empty.
   */
  #joinNewCluster (): void {
    const sinceMs = this.world.hostsOf(this.cluster).flatMap(host =>
      host instanceof NodeMachine && host !== this && host.up ? host.newClusterSinceMs : []
    )
    if (sinceMs.length === 0 || this.newClusterSinceMs >= 0) return
    this.newClusterSinceMs = Math.min(...sinceMs)
  }

  disk (cache: string): SimDisk {
    const disk = this.disks.get(cache)
    if (disk === undefined) throw new TypeError(`${this.name} has no disk for ${cache}`)
    return disk
  }

  override afterRun (): void {
    checkBounds(this.name, this.inside, this.world.limits)
    this.#noteIsolatedClock()
    let dirty = false
    for (const [cache, replica] of this.inside?.replicas ?? []) {
      if (this.#spills) noteDisk(replica.replicator.shards, this.disk(cache))
      const suspected = this.#spills ? this.disk(cache).suspected : undefined
      if (suspected !== undefined) {
        this.world.fail(
          'a cold shard comes back as its row says',
          `${this.name}: shard ${suspected}`
        )
      }
      if (this.#spills && this.world.winding) this.disk(cache).undoRot()
      if (replica.unstoredBytes > 0) dirty = true
      else {
        for (const { pendingEntries } of replica.replicator.shards.residents()) {
          if (pendingEntries > 0) dirty = true
        }
      }
    }
    if (!dirty) this.#dirtySinceMs = undefined
    else this.#dirtySinceMs ??= this.world.scheduler.nowMs
  }

  /**
   * A node that has seen no other node has only its own clock (SPEC T3). If that is far ahead,
   * whatever the node expires stays expired.
   */
  #noteIsolatedClock (): void {
    const { inside, starts, clock, world, cluster } = this
    if (inside === undefined || this.#sawPeerInIncarnation === starts) return
    if (inside.membership.members.size > 0) this.#sawPeerInIncarnation = starts
    else if (clock.aheadMs > FAR_AHEAD_MS) {
      for (const [cache, { replicator: { held } }] of inside.replicas) {
        const place = `${cluster}/${cache}`
        world.model.isAhead(place, world.scheduler.nowMs)
        if (held.all.some(group => isInSync(held.phase(group)))) {
          world.model.fields.endsEarly.add(place)
        }
      }
    }
  }

  protected override beforeCrash (): void {
    if (this.rival !== undefined && !this.wanted) {
      // Another process has its name, so this one is never restarted.
      this.retired = true
      this.rival.rival = undefined
      this.rival = undefined
      this.lose(0, true)
    } else if (this.#endsWithProcess) {
      this.lose(0, true, this.#isClosed && this.#handedOver)
    } else if (this.#dirtySinceMs !== undefined) this.lose(this.#dirtySinceMs, false)
    this.world.gone(this)
  }

  get #endsWithProcess (): boolean {
    return this.isInMemory || this.#givesUpDisks
  }

  /**
   * Whether the node sees others that could take over, which excludes those that are leaving too.
   */
  get #isAnyoneStaying (): boolean {
    return [...this.inside?.membership.members.values() ?? []].some(({ weight }) => weight > 0)
  }

  /**
   * Notes that the writes which this machine took since `fromMs` may be lost. Call it before the
   * data is destroyed.
   */
  lose (fromMs: number, destroyed: boolean, isHandedOver = false): Loss[] {
    const losses = [...this.disks.keys()].map(cache => ({
      place: `${this.cluster}/${cache}`,
      machine: this.name,
      fromMs,
      atMs: this.world.scheduler.nowMs,
      destroyed,
      isHandedOver,
      soleKeys: destroyed && !isHandedOver ? this.#soleKeys(cache) : undefined
    }))
    this.world.model.losses.push(...losses)
    return losses
  }

  #soleKeys (cache: string): Set<string> | undefined {
    if (this.isInMemory) return undefined
    const others = this.world.hostsOf(this.cluster).flatMap(host =>
      host instanceof NodeMachine && host !== this && !host.retired &&
        (host.wanted || host.process?.alive === true)
        ? host.disks.get(cache) ?? []
        : []
    )
    const sound = others.filter(({ hasRotted }) => !hasRotted)
    const keys = soleKeys(this.disk(cache), sound, this.world.limits)
    this.world.coverage.hit(keys === undefined ? 'lost disk unread' : 'lost disk compared')
    return keys
  }

  /**
   * Handles a node's report that the data of this machine may be lost. While another process has
   * its name, this one may still hand everything over.
   *
   * If the store ends with its process, the end of the process decides instead: a store that was
   * handed over is no loss, even if a node misses it. The exception is a running process that the
   * reporting node does not see, or in whose place it sees the replacement.
   */
  saidLost ({ inside }: Host): void {
    const seen = inside?.membership.members.get(this.nodeName)?.incarnation
    const isSeen = !this.up || inside === this.inside ||
      (seen !== undefined && seen !== this.rival?.node?.status().incarnation)
    if (this.#endsWithProcess && isSeen) return
    const losses = this.lose(0, true)
    if (this.rival !== undefined && !this.wanted) this.#saidLost.push(...losses)
  }

  /** Closes the node gracefully and permanently. Only the data that it hands over survives. */
  leaveForGood (): void {
    if (this.process?.alive === true) this.#givesUpDisks = true
    else this.lose(0, true)
    this.leave()
  }

  /** Closes the node gracefully, and then ends the process. */
  leave (): void {
    const { process, node } = this
    if (process?.alive !== true || node === undefined) {
      this.crash()
      return
    }
    process.enter(() => {
      void node.close().catch((error: unknown) => {
        this.world.coverage.hit(`close-failed ${(error as Error).name}`)
      }).finally(() => {
        if (process.alive) this.crash()
        // The world was healed while the node was still leaving, so it must start again.
        if (this.world.winding && this.wanted) this.start()
      })
    })
  }
}

/** Clients start later than nodes, so that part of their cluster is up. */
const CLIENT_START_MS = 200

export class Machines {
  readonly byName = new Map<string, Machine>()
  readonly #world: Environment
  readonly #plan: Plan
  /** The names of nodes under which a second machine has run. */
  readonly doubled = new Set<string>()
  #twins = 0

  /** Creates the machines, and schedules the start of those that take part from the beginning. */
  constructor (world: Environment, plan: Plan) {
    this.#world = world
    this.#plan = plan
    for (const cluster of plan.clusters) this.#build(cluster)
  }

  #build (cluster: ClusterPlan): void {
    const { scheduler } = this.#world
    for (const name of [...cluster.nodes, ...cluster.spares]) {
      const machine = this.#node(cluster, name)
      machine.wanted = !cluster.spares.includes(name)
      this.byName.set(name, machine)
      if (machine.wanted) scheduler.at(0, `start ${name}`, () => machine.start())
    }
    for (const name of cluster.clients) {
      const machine = new ClientMachine(this.#world, cluster.name, name, {
        cluster: cluster.name,
        connectTimeoutMs: 1000,
        ...this.#plan.places?.[name],
        timing: timingOf(this.#plan, name, true)
      }, Object.keys(cluster.caches))
      this.byName.set(name, machine)
      scheduler.at(CLIENT_START_MS, `start ${name}`, () => machine.start())
    }
  }

  /**
   * Creates a machine whose process is to take over a node's name permanently.
   * @returns undefined if the node is not running, or is being replaced already
   */
  replace (machine: string, clockByMs: number): NodeMachine | undefined {
    const original = this.byName.get(machine)
    if (!(original instanceof NodeMachine) || !original.up || original.rival !== undefined) {
      return undefined
    }
    const twin = this.#twin(original)
    if (twin === undefined) return undefined
    twin.clock.jump(clockByMs)
    twin.rival = original
    original.rival = twin
    original.wanted = false
    return twin
  }

  #twin (original: NodeMachine): NodeMachine | undefined {
    const name = `${original.name}-twin${++this.#twins}`
    const cluster = this.#plan.clusters.find(plan => plan.name === original.cluster)
    if (cluster === undefined) return undefined
    const twin = this.#node(cluster, name, original.name)
    this.byName.set(name, twin)
    this.doubled.add(original.name)
    return twin
  }

  #node (cluster: ClusterPlan, name: string, nodeName = name): NodeMachine {
    const isInMemory = cluster.inMemory?.includes(nodeName) === true
    const spilling = isInMemory ? undefined : this.#plan.spilling
    const { scrubPeriodMs } = this.#plan
    const timing = {
      ...timingOf(this.#plan, nodeName, false),
      ...scrubPeriodMs !== undefined && { scrubPeriodMs }
    }
    return new NodeMachine(
      this.#world,
      cluster.name,
      name,
      {
        cluster: cluster.name,
        caches: cluster.caches,
        expectNodes: cluster.nodes.length,
        ...cluster.regions && { regions: { with: [...cluster.regions] } },
        ...this.#plan.places?.[nodeName],
        timing,
        ...this.#plan.repair && { repair: this.#plan.repair },
        ...spilling &&
          {
            memoryBudgetBytes: spilling.budgetBytes,
            timing: { ...timing, shardIdleMs: spilling.idleMs }
          }
      },
      isInMemory,
      nodeName
    )
  }

  /** The nodes of a cluster that run, or should run when all is well. */
  nodesOf (cluster: string): NodeMachine[] {
    return [...this.byName.values()].filter((machine): machine is NodeMachine =>
      machine instanceof NodeMachine && machine.cluster === cluster &&
      (machine.wanted || machine.process?.alive === true)
    )
  }

  /** All machines of a cluster, clients included. */
  of (cluster: string): Machine[] {
    return [...this.byName.values()].filter(machine => machine.cluster === cluster)
  }

  /**
   * Starts another process under a node's name, on a new machine.
   * @returns a function that kills the process and removes its machine
   */
  startTwin (machine: string): () => void {
    const original = this.byName.get(machine)
    if (!(original instanceof NodeMachine)) return () => {}
    const twin = this.#twin(original)
    if (twin === undefined) return () => {}
    twin.wanted = false
    twin.start()
    return () => {
      twin.retired = true
      twin.crash()
      twin.lose(0, true)
      this.byName.delete(twin.name)
    }
  }
}

/*
 * A node never gives up a store on disk by itself, so a healed world needs a simulated operator.
 */

/** The operator steps in this long after the world was healed. */
export const OPERATOR_MS = 8000

/**
 * Runs `forget` for each store that a node waits for and no machine has any more, and accepts the
 * damage that no replica can repair.
 * @param nodes all nodes that should run in one cluster
 */
export function giveUpDestroyed (nodes: readonly NodeMachine[]): void {
  if (!nodes.every(({ up }) => up)) return
  for (const { process, inside } of nodes) {
    for (const [cache, { replicator }] of inside?.replicas ?? []) {
      const { roster, held } = replicator
      const existing = nodes.map(it =>
        it.inside?.replicas.get(cache)?.replicator.describe().store.id
      )
      const named = held.all.filter(group => held.waitsEverywhere(group)).flatMap(group => [
        ...roster.awaited(group).filter(({ id, durable }) => durable && !existing.includes(id))
          .map(({ id }) => id),
        ...roster.damagedAt(group)
      ])
      for (const node of nodes) node.isDamageAccepted ||= named.includes(node.nodeName)
      for (const store of new Set(named)) process?.enter(() => void replicator.giveUpStore(store))
    }
  }
}
