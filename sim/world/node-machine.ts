/**
 * A machine that runs a node. The machine remembers since when the node holds writes that are not
 * on its disk.
 */
import { ConfigConflictError } from '../../engine/errors.js'
import type { MillpondNode } from '../../node/life/local-node.js'
import { openNode } from '../../node/open-node.js'
import type { NodeConfig } from '../../node/config.js'
import type { MillpondEvent } from '../../node/events.js'
import { isProven } from '../../replication/membership/phase-names.js'
import { checkBounds } from '../checkers/bounds.js'
import { SimDisk } from './disk.js'
import type { Loss } from '../model.js'
import { Machine } from './machine.js'
import type { SimProcess } from './process.js'
import type { Host, Surroundings } from './surroundings.js'
import { noteDisk } from '../checkers/shard-contents.js'
import { soleKeys } from '../checkers/sole-copies.js'

/** Less than the time that a record of a run has, if that does not end within the run. */
const FAR_AHEAD_MS = 600_000
/** Pause before a node that could not be started is started again. */
const RESTART_MS = 400
/** So often a supervisor tries to start a process under a name that another one has. */
const MAX_REFUSALS = 8

export class NodeMachine extends Machine {
  node: MillpondNode | undefined
  readonly disks: ReadonlyMap<string, SimDisk>
  anewSinceMs = -1
  /** Whether the node should run in the end; others are gone for good. */
  wanted = true
  readonly #config: NodeConfig
  /** The machine that runs another process under this name: one of the two is to stay. */
  rival: NodeMachine | undefined
  /** The time on this machine's clock when its last process began ... */
  #beganWallMs = 0
  /** ... and the latest that it has shown when one was up. */
  #upWallMs = -Infinity
  /** Whether the process that runs was told that it could not hand everything over. */
  #handedOver = true
  /** Losses that are none once this machine has handed over. */
  #saidLost: Loss[] = []
  /** Since when writes are in memory that are not on disk. */
  #dirtySinceMs: number | undefined
  /** The last life in which this node heard another. */
  #heardInLife = 0

  /** Called once, as soon as a node is open. */
  whenOpen: (() => void) | undefined
  /** Whether the process that runs has closed in order, with nodes in view that stay. */
  #isClosed = false
  /** Whether nobody counts on the disks once the process that runs has ended. */
  #givesUpDisks = false

  /**
   * @param isInMemory whether the disks are not used, and the data ends with the process
   * @param nodeName the name of the node, which a second machine may use too by mistake
   */
  constructor (
    world: Surroundings,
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

  /** Whether it begins with nothing, where nobody runs who began with something. */
  get #isAnew (): boolean {
    return [...this.disks.values()].every(disk => disk.isEmpty) &&
      this.world.hostsOf(this.cluster).every(host =>
        !(host instanceof NodeMachine) || host === this || host.process?.alive !== true ||
        host.anewSinceMs >= 0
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
    this.anewSinceMs = this.#isAnew ? world.scheduler.nowMs : -1
    if (this.anewSinceMs >= 0) world.model.fields.beginsAnew(this.cluster)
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
          onInside: inside => this.lookInside(inside)
        })
        this.node = node
        this.#upWallMs = Math.max(this.#upWallMs, this.clock.wallMs())
        void node.ended.then(why => {
          this.#isClosed = this.#isAnyoneStaying
          if (why !== undefined) this.#gaveWay(process)
        })
        this.cacheOf = name => node.cache(name)
        world.wentUp(this)
        this.whenOpen?.()
        this.whenOpen = undefined
        return
      } catch (error) {
        // Another process has the name, or heartbeats of the last life are still under way: the
        // node cannot start yet.
        if (!(error instanceof ConfigConflictError)) throw error
        world.coverage.hit('start-refused')
        this.inside = undefined
        if (this.rival?.up === true && ++refusals >= MAX_REFUSALS) {
          // The first one went on before this one had begun: it was never replaced.
          this.#endFor(this.rival, false)
          return
        }
        await process.sleep(RESTART_MS)
      }
    }
  }

  /** Another machine has the name: a supervisor starts this one again, until it gets it. */
  #gaveWay (process: SimProcess): void {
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
    this.#endFor(rival, this.#handedOver)
  }

  /** The other process of this name stays, and this machine is gone for good. */
  #endFor (rival: NodeMachine, handedOver: boolean): void {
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

  /** All that came behind the damage is lost with it, and only now. A start finds torn deltas. */
  #damaged (cache: string, shard: number): void {
    if (this.disk(cache).hasRotted) {
      this.lose(0, true)
      this.world.gone(this)
    } else if (this.node !== undefined) {
      this.world.fail('a cold shard comes back as its row says', `${this.name}: shard ${shard}`)
    }
  }

  disk (cache: string): SimDisk {
    const disk = this.disks.get(cache)
    if (disk === undefined) throw new TypeError(`${this.name} has no disk for ${cache}`)
    return disk
  }

  override afterRun (): void {
    checkBounds(this.name, this.inside, this.world.limits)
    this.#lookForOthers()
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

  /** A node that has heard no other has its own clock alone (SPEC T3): what it ends has ended. */
  #lookForOthers (): void {
    const { inside, life, clock, world, cluster } = this
    if (inside === undefined || this.#heardInLife === life) return
    if (inside.membership.members.size > 0) this.#heardInLife = life
    else if (clock.aheadMs > FAR_AHEAD_MS) {
      for (const [cache, { replicator: { held } }] of inside.replicas) {
        const place = `${cluster}/${cache}`
        world.model.isAhead(place, world.scheduler.nowMs)
        if (held.all.some(group => isProven(held.phase(group)))) {
          world.model.fields.endsEarly.add(place)
        }
      }
    }
  }

  protected override beforeCrash (): void {
    if (this.rival !== undefined && !this.wanted) {
      // Another process has its name: nobody starts this one again.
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

  /** Whether others are in view that could have taken over: not those that leave as well. */
  get #isAnyoneStaying (): boolean {
    return [...this.inside?.membership.members.values() ?? []].some(({ weight }) => weight > 0)
  }

  /** Notes that writes which this machine took since then may be lost. Call it before they are. */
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
   * Nodes say that what this machine had may be lost. While another process has its name, it may
   * still hand everything over. Where a store ends with its process, the end of the process
   * decides: one that was handed over is no loss, whoever misses it, unless the process that runs
   * is out of sight, also behind its rival.
   */
  saidLost ({ inside }: Host): void {
    const seen = inside?.membership.members.get(this.nodeName)?.incarnation
    const isSeen = !this.up || inside === this.inside ||
      (seen !== undefined && seen !== this.rival?.node?.status().incarnation)
    if (this.#endsWithProcess && isSeen) return
    const losses = this.lose(0, true)
    if (this.rival !== undefined && !this.wanted) this.#saidLost.push(...losses)
  }

  /** Closes the node in good order, for good: all that counts afterwards is what it hands over. */
  leaveForGood (): void {
    if (this.process?.alive === true) this.#givesUpDisks = true
    else this.lose(0, true)
    this.leave()
  }

  /** Closes the node in good order, then the process ends. */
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
        // The world was healed while the node was still leaving: it has to be there again.
        if (this.world.winding && this.wanted) this.start()
      })
    })
  }
}
