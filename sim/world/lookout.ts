/**
 * Looks in on a world while it runs: every event that a node or client reports, every write that is
 * acknowledged, and, four times a second, everything that is too slow to check after each step.
 */
import { RemoteError, StoreError } from '../../engine/errors.js'
import type { MillpondEvent } from '../../node/events.js'
import { checkEqualDigests } from '../checkers/convergence.js'
import { CursorWatch } from '../checkers/cursors.js'
import { checkExpired } from '../checkers/expiry.js'
import { LossWatch } from '../checkers/losses.js'
import { checkPublishedBatches, missingAfterFetch } from '../checkers/ready.js'
import { checkSums, NO_FALSE_ALARM } from '../scrub/sums.js'
import { checkAcknowledged, checkOrigins } from '../checkers/truth.js'
import type { HostileMessages } from '../hostile/hostile.js'
import type { Op } from '../model.js'
import { PACES, type Plan } from '../plan/plan.js'
import { stackOf, type Violation } from '../violation.js'
import type { Machines } from './machines.js'
import type { NodeMachine } from './node-machine.js'
import type { Host, Environment } from './surroundings.js'
import { messageOf } from '../../engine/base/thrown.js'

const CHECK_EVERY_MS = 250
/**
 * States that passed are checked again after this time, because contents may change under an equal
 * digest.
 */
const TRUSTED_MS = 2000

/** A machine's memory was lost, its disk was lost, or the machine gave a placement group up. */
interface Gone {
  readonly machine: string
  readonly atMs: number
}

export interface MonitoredWorld extends Environment {
  readonly hostile: HostileMessages
  readonly machines: Machines
  /** Whether every message arrives, and every running process answers promptly. */
  readonly isCalm: boolean
  /** Whether no disk is ever slow or full. */
  readonly hasSoundDisks: boolean
  /** How long a change may take until every node knows of it. */
  readonly lagMs: number
  /** Whether records of this world expire. */
  readonly expires: boolean
  /** Whether a replica has a value that was never written (scrub/silent-damage.ts). */
  readonly hasSilentDamage: boolean
  nodesOf(cluster: string): NodeMachine[]
}

export class Monitor {
  readonly #world: MonitoredWorld
  readonly #clusters: Plan['clusters']
  readonly #gone: Gone[] = []
  readonly #cursors = new CursorWatch()
  readonly #losses: LossWatch
  readonly #syncingSinceMs = new Map<string, number>()
  readonly #leaving = new Set<string>()
  /** Placement groups that became ready in the current step and lack data. */
  readonly #lacking = new Set<string>()
  /** The states that have passed, identified by their digests. */
  readonly #passed = new Set<string>()
  #trustedSinceMs = 0
  /** When a placement group last changed its phase at any node. */
  #movedMs = 0

  constructor (world: MonitoredWorld, { clusters, pace }: Pick<Plan, 'clusters' | 'pace'>) {
    this.#world = world
    this.#clusters = clusters
    this.#losses = new LossWatch(PACES[pace])
  }

  /** Schedules the periodic checks, which then repeat. A violation ends the run. */
  scheduleChecks (): void {
    this.#world.scheduler.after(CHECK_EVERY_MS, 'look', () => {
      const { nowMs } = this.#world.scheduler
      if (nowMs - this.#trustedSinceMs >= TRUSTED_MS) {
        this.#trustedSinceMs = nowMs
        this.#passed.clear()
      }
      for (const { name, caches } of this.#clusters) {
        this.#losses.look(this.#world.hostsOf(name), CHECK_EVERY_MS)
        for (const cache of Object.keys(caches)) this.#checkCache(name, cache)
      }
      this.scheduleChecks()
    })
  }

  #checkCache (cluster: string, cache: string): void {
    const { model, expires, hasSilentDamage } = this.#world
    if (hasSilentDamage) return
    const nodes = this.#world.nodesOf(cluster)
    checkEqualDigests(nodes, `${cluster}/${cache}`, cache, this.#passed)
    checkSums(nodes, `${cluster}/${cache}`, cache, this.#passed)
    for (const node of nodes) {
      this.#cursors.check(node, cache)
      checkOrigins(model, `${cluster}/${cache}`, node, cache, this.#passed)
      if (expires) checkExpired(model, `${cluster}/${cache}`, node, cache)
    }
  }

  /** The machine lost its memory. */
  gone ({ name }: Host): void {
    this.#gone.push({ machine: name, atMs: this.#world.scheduler.nowMs })
  }

  /** @throws Violation when too few nodes hold a write that was just acknowledged */
  acknowledged (op: Op, cluster: string): void {
    if (op.concern === 'in-sync') op.needed = Math.max(1, this.#surelyInSync(op, cluster))
    checkAcknowledged(
      this.#world.model,
      op,
      this.#world.nodesOf(cluster),
      sinceMs =>
        new Set(this.#gone.filter(({ atMs }) => atMs >= sinceMs).map(({ machine }) => machine))
    )
  }

  /** How many replicas a write had to wait for. Under faults any but one may have dropped out. */
  #surelyInSync ({ place, key, submittedMs }: Op, cluster: string): number {
    const { isCalm, hasSoundDisks, lagMs } = this.#world
    if (!isCalm || !hasSoundDisks || submittedMs < this.#movedMs + lagMs) return 0
    return this.#world.nodesOf(cluster).filter(({ inside }) => {
      const replicator = inside?.replicas.get(place.slice(cluster.length + 1))?.replicator
      return replicator?.held.phase(replicator.topology.groupOfKey(key)) === 'ready'
    }).length
  }

  reported (host: Host, event: MillpondEvent): void {
    const { coverage, hostile } = this.#world
    coverage.take(event)
    if (event.type === 'member-joined') hostile.met(event.incarnation)
    if (event.type === 'group-phase') this.#phase(host, event)
    if (event.type === 'data-lost') {
      for (const group of event.groups) this.#lacking.delete(idOf(host, event.cache, group))
      const early = this.#losses.prematureLoss(this.#world.machines, event.nodes)
      if (early !== undefined) {
        this.#world.fail('no store is declared lost early', `${host.name} gave up ${early}`)
      }
    }
    if (event.type === 'scrub-differs' && !this.#world.hasSilentDamage) {
      this.#world.fail(NO_FALSE_ALARM, `${host.name}: ${JSON.stringify(event)}`)
    }
    const problem = problemOf(event)
    if (problem !== null) this.#world.fail(problem.invariant, `${host.name}: ${problem.detail}`)
  }

  #phase (host: Host, event: Extract<MillpondEvent, { readonly type: 'group-phase' }>): void {
    const { coverage, scheduler } = this.#world
    const id = idOf(host, event.cache, event.group)
    this.#movedMs = scheduler.nowMs
    if (event.phase === 'dropped') {
      this.gone(host)
      this.#cursors.dropped(host.process?.label, event.cache, event.group)
    }
    const wasLeaving = this.#leaving.delete(id)
    if (event.phase === 'leaving') this.#leaving.add(id)
    if (event.phase === 'syncing') this.#syncingSinceMs.set(id, scheduler.nowMs)
    // If it became ready at once, there was no replica to fetch from.
    if (event.phase === 'ready' && scheduler.nowMs > (this.#syncingSinceMs.get(id) ?? Infinity)) {
      coverage.hit('bootstrap')
      this.#failUnlessLossReported(id, missingAfterFetch(this.#world, host, event.cache, event.group))
      if (this.#world.isCalm) checkPublishedBatches(this.#world, host, event.cache, event.group, wasLeaving)
    }
  }

  /**
   * Fails unless a loss is reported. A placement group that starts without one of its stores
   * reports that right after it becomes ready (SPEC R22).
   */
  #failUnlessLossReported (id: string, lack: string | undefined): void {
    if (lack === undefined) return
    this.#lacking.add(id)
    queueMicrotask(() => {
      if (this.#lacking.delete(id)) {
        this.#world.fail('a placement group is ready once it has all', lack)
      }
    })
  }
}

function idOf ({ name, life }: Host, cache: string, group: number): string {
  return `${name} ${life} ${cache} ${group}`
}

/** Returns the invariant that is broken if this event occurs at all, or null. */
function problemOf (event: MillpondEvent): Pick<Violation, 'invariant' | 'detail'> | null {
  if ('error' in event && messageOf(event.error).includes('its records were not loaded')) {
    return {
      invariant: 'records of a cold shard are asked for in a visit',
      detail: stackOf(event.error)
    }
  }
  switch (event.type) {
    case 'handler-failed':
    case 'connection-problem':
      return { invariant: 'handlers never fail', detail: stackOf(event.error) }
    case 'cold-work-failed':
      return event.error instanceof StoreError
        ? null
        : {
          invariant: 'only a disk keeps a cold shard from being read',
          detail: stackOf(event.error)
        }
    case 'upkeep-failed':
      if (event.work === 'scrub' && !(event.error instanceof StoreError)) {
        return { invariant: 'only a disk makes a scrub fail', detail: stackOf(event.error) }
      }
      return event.error instanceof RemoteError && event.error.code === 'ENVELOPE_REFUSED'
        ? { invariant: 'upkeep asks only what a peer can read', detail: stackOf(event.error) }
        : null
    case 'own-incarnation':
      return {
        invariant: 'an incarnation id is used once',
        detail: `shard ${event.shard} of ${event.cache}`
      }
    case 'config-conflict':
      return { invariant: 'settings agree', detail: event.detail }
    default:
      return null
  }
}
