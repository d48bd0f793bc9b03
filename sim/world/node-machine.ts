/**
 * A machine that runs a node. It tracks since when the node has held writes that are not on its
 * disk, and reports to the model what a crash may have lost.
 */
import { ConfigConflictError } from '../../engine/errors.js'
import type { MillpondNode } from '../../node/life/local-node.js'
import { openNode } from '../../node/open-node.js'
import type { NodeConfig } from '../../node/config.js'
import type { MillpondEvent } from '../../node/events.js'
import { isInSync } from '../../replication/membership/phase-names.js'
import { checkBounds } from '../checkers/bounds.js'
import { SimDisk } from './disk.js'
import type { Loss } from '../model.js'
import { Machine } from './machine.js'
import type { SimProcess } from './process.js'
import type { Host, Environment } from './surroundings.js'
import { noteDisk } from '../checkers/shard-contents.js'
import { soleKeys } from '../checkers/sole-copies.js'

/** Less than the TTL of the records that outlive a run. */
const FAR_AHEAD_MS = 600_000
/** Pause before a node that could not be started is started again. */
const RESTART_MS = 400
/** How often a supervisor tries to start a process under a name that is taken. */
const MAX_REFUSALS = 8

export class NodeMachine extends Machine {
  node: MillpondNode | undefined
  readonly disks: ReadonlyMap<string, SimDisk>
  anewSinceMs = -1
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
    this.anewSinceMs = this.#startsNewCluster ? world.scheduler.nowMs : -1
    if (this.anewSinceMs >= 0) world.model.fields.noteNewCluster(this.cluster)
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
    const { inside, life, clock, world, cluster } = this
    if (inside === undefined || this.#sawPeerInIncarnation === life) return
    if (inside.membership.members.size > 0) this.#sawPeerInIncarnation = life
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
