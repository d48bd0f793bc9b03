/**
 * Monitors a world while it runs. It checks every event that a node or client reports, and every
 * acknowledged write. Four times a second it also runs the checks that are too slow for every step.
 */
import { covers } from '../../engine/base/state-vector.js'
import { messageOf } from '../../engine/base/thrown.js'
import { comparePositions, decodeCursor, isStart, type Cursor } from '../../engine/cursor.js'
import { RemoteError, StoreError } from '../../engine/errors.js'
import { shiftedVector } from '../../engine/split.js'
import type { Timing } from '../../engine/timing.js'
import type { HorizonBounds } from '../../engine/tombstones/horizon.js'
import { expandWriterSummaries, membersOf,
  writerSummaryOf } from '../../engine/tombstones/writer-summaries.js'
import type { MillpondEvent } from '../../node/events.js'
import { checkAcknowledged, checkEqualDigests, checkExpired, checkOrigins, checkPublishedBatches,
  checkSums, missingAfterFetch, NO_FALSE_ALARM } from './checks-replicas.js'
import type { HostileMessages } from './faults-hostile.js'
import { stackOf, Violation } from './findings.js'
import type { Op } from './oracle-registers.js'
import { PACES, type Plan } from './plan.js'
import type { Environment, Host } from './world-interfaces.js'
import { NodeMachine, type Machines } from './world-machines.js'

/*
 * While a node holds a placement group, its committed cursors never go back in the order by which
 * cursors are merged (SPEC C3, C8).
 */

interface SeenCursor {
  readonly bytes: Uint8Array
  readonly cursor: Cursor
}

class CursorWatch {
  /**
   * For each incarnation, cache and placement group: the cursors found by the last check, by shard
   * and consumer group.
   */
  readonly #seen = new Map<string, Map<string, SeenCursor>>()

  /**
   * Notes that a process dropped a placement group. If it acquires the group again, the cursors may
   * come from another node.
   */
  dropped (process: string | undefined, cache: string, group: number): void {
    this.#seen.delete(`${process} ${cache} ${group}`)
  }

  check ({ inside, process, world }: NodeMachine, cache: string): void {
    const replicator = inside?.replicas.get(cache)?.replicator
    for (const group of replicator?.held.all ?? []) {
      const id = `${process?.label} ${cache} ${group}`
      const seen = this.#seen.get(id) ?? new Map<string, SeenCursor>()
      this.#seen.set(id, seen)
      const { shards } = replicator as NonNullable<typeof replicator>
      for (
        const [shard, consumerGroup, bytes] of shards.cursors.of(shards.topology.shardsOf(group))
      ) {
        const name = `${shard} ${consumerGroup}`
        const before = seen.get(name)
        if (before?.bytes === bytes) continue
        const cursor = decodeCursor(bytes, shard, world.limits)
        if (before !== undefined && !isNoEarlier(cursor, before.cursor, shards.horizon(shard))) {
          throw new Violation(
            'a committed cursor never goes back',
            `${process?.label} ${cache} ${name}`
          )
        }
        seen.set(name, { bytes, cursor })
      }
      // SPEC R64: the cursor of each child shard is at least as far as that of its parent was.
      for (const [name, { cursor }] of seen) {
        if (!shards.topology.isParent(cursor.shard)) continue
        seen.delete(name)
        const consumerGroup = name.slice(name.indexOf(' ') + 1)
        const { generations } = shards.topology
        for (const [child, shift] of generations.routesOf(cursor.shard)) {
          const now = seen.get(`${child} ${consumerGroup}`)?.cursor
          const isKept = generations.isMergedSince(cursor.shard) ? isMergedInto : isNoEarlier
          const before = { ...cursor, readDependency: shiftedVector(cursor.readDependency, shift) }
          if (
            now !== undefined &&
            isKept(now, before, withShiftedWriterSummaries(shards.horizon(child), shift))
          ) continue
          throw new Violation(
            'a committed cursor never goes back',
            `${process?.label} ${cache} ${name}, in its child ${child}`
          )
        }
      }
    }
  }
}

/**
 * After a shard merge, a cursor refers to a writer summary of the second sibling by its shifted id,
 * while the GC horizon lists the shifted members under another id. The hash of the members shows
 * which id means them.
 */
function withShiftedWriterSummaries (horizon: HorizonBounds, shift: number): HorizonBounds {
  const eras = horizon.eras.flatMap(writerSummary => [
    writerSummary,
    ...Array.from({ length: shift }, (_, less) => {
      const by = shift - less
      return {
        ...writerSummary,
        id: writerSummaryOf(shiftedVector(membersOf([writerSummary]), -by)).id + by
      }
    })
  ])
  return { ...horizon, eras }
}

/**
 * After a shard merge, a cursor may be back at the start, or may have lost to a cursor of the other
 * sibling. The shard is then read again.
 */
function isMergedInto (now: Cursor, before: Cursor, { eras }: HorizonBounds): boolean {
  if (now.generation !== before.generation) return now.generation > before.generation
  return (now.generation > 0 && isStart(now)) ||
    covers(expandWriterSummaries(eras, now.readDependency), before.readDependency)
}

function isNoEarlier (now: Cursor, before: Cursor, { eras }: HorizonBounds): boolean {
  if (now.generation !== before.generation) return now.generation > before.generation
  // The position of a later member wins, even if an earlier member had come further (SPEC C38).
  const order = (now.term ?? 0) - (before.term ?? 0) || comparePositions(now, before)
  return order >= 0 &&
    covers(expandWriterSummaries(eras, now.readDependency), before.readDependency)
}

/*
 * No store is declared lost too early (SPEC R22). Other checks excuse missing data once a node has
 * reported a loss, so a premature report would hide every bug behind it.
 *
 * This covers only nodes in their first incarnation whose name no other process has used, because
 * only a timeout can make their stores lost. Nodes pass losses on to each other, so it is enough
 * that any one node missed the store for that long.
 */

/** Membership views are only sampled, so only this share of a wait is certain to be observed. */
const SEEN_SHARE = 0.5

class LossWatch {
  readonly #lostAfterMs: number
  /** Keyed by the observing machine and the machine that is missing from its view. */
  readonly #missedMs = new Map<string, number>()
  /** By machine, the longest that any other one has missed it. */
  readonly #longestMs = new Map<string, number>()

  constructor (timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>) {
    this.#lostAfterMs = Math.min(timing.memoryLostAfterMs, timing.diskLostAfterMs)
  }

  /** Adds the time since the last sample to each pair of nodes of which one misses the other. */
  check (all: readonly Host[], sinceLastMs: number): void {
    const nodes = all.filter(host => host instanceof NodeMachine)
    for (const { name, process, inside } of nodes) {
      if (process === undefined) continue
      for (const other of nodes) {
        if (other.name === name || inside?.membership.members.has(other.nodeName) === true) continue
        const id = `${name} ${other.name}`
        const ms = (this.#missedMs.get(id) ?? 0) + sinceLastMs
        this.#missedMs.set(id, ms)
        this.#longestMs.set(other.name, Math.max(ms, this.#longestMs.get(other.name) ?? 0))
      }
    }
  }

  /** @returns a description of the first loss that was declared too early */
  prematureLoss (machines: Machines, lost: readonly string[]): string | undefined {
    for (const name of lost) {
      const machine = machines.byName.get(name)
      if (machine?.starts !== 1 || machines.doubled.has(name)) continue
      if (machine instanceof NodeMachine && machine.isDamageAccepted) continue
      const ms = this.#longestMs.get(name) ?? 0
      if (ms >= this.#lostAfterMs * SEEN_SHARE) continue
      return `the store of ${name}, which no node has missed for more than about ${ms} ms`
    }
    return undefined
  }
}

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
  /** Whether a replica has a value that was never written (faults-corruption.ts). */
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
        this.#losses.check(this.#world.hostsOf(name), CHECK_EVERY_MS)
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
      this.#failUnlessLossReported(
        id,
        missingAfterFetch(this.#world, host, event.cache, event.group)
      )
      if (this.#world.isCalm) {
        checkPublishedBatches(this.#world, host, event.cache, event.group, wasLeaving)
      }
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

function idOf ({ name, starts }: Host, cache: string, group: number): string {
  return `${name} ${starts} ${cache} ${group}`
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
        ? { invariant: 'maintenance asks only what a peer can read', detail: stackOf(event.error) }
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
