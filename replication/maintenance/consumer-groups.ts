/**
 * Maintenance of committed cursors: expires unused consumer groups, and resets all groups after
 * data loss.
 *
 * Each placement group decides on expiry on its own (SPEC C18). One of its committed cursors
 * carries the time at which the consumer group was last used, and that time is replicated and
 * stored with the cursor.
 *
 *   no timestamp --sweep--> timestamped --a consumer starts, commits or reports in--> renewed
 *                             +--sweep after timing.consumerGroupIdleMs--> forgotten
 *
 * A timestamp is renewed only once its age is an eighth of that period. It may lag the last use by
 * as much, so the sweep waits that much longer. Consumers cannot report while no node runs, and a
 * clock may jump, so two consecutive sweeps must find a group overdue.
 */
import { chunksOf } from '../../engine/base/collections.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { forgottenAt, startOf } from '../../engine/cursor.js'
import { eachInSteps, runInSlices, timeSlicerOf } from '../../engine/time-slices.js'
import { groupAliveMs, groupRenewalMs, groupSweepMs, intervals } from '../../engine/timing.js'
import type { CommittedCursors } from '../../storage/committed-cursors.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { StoredSetting } from '../../storage/store.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import type { LocalWrites } from '../writes/local-writes.js'
import { hasOwnTimeOnly, isFirstOwner, PeriodicTask, type FirstOwnerParts } from './stability.js'

export interface IdleGroupsParts extends FirstOwnerParts {
  readonly cursors: CommittedCursors
  readonly writes: Pick<LocalWrites, 'commitCursor'>
}

export class IdleGroups {
  readonly #context: CacheContext
  readonly #parts: IdleGroupsParts
  /** Overdue at the last sweep and at this one. Each key is a placement group and a name. */
  #wereOverdue = new Set<string>()
  #overdue = new Set<string>()
  readonly #rounds: PeriodicTask

  constructor (context: CacheContext, parts: IdleGroupsParts) {
    this.#context = context
    this.#parts = parts
    this.#rounds = new PeriodicTask(
      context.ports.timers,
      groupSweepMs(context.timing),
      () => this.#sweepAll()
    )
  }

  /** The heartbeat field that tells consumers how often to report that they are running. */
  get wish (): { readonly aliveMs?: number } {
    const aliveMs = groupAliveMs(this.#context.timing)
    return aliveMs < intervals.maxAliveMs ? { aliveMs } : {}
  }

  /** Records that a consumer of this group is running. */
  heard (consumerGroup: string): void {
    const { cursors, held } = this.#parts
    const due = this.#versionAgo(groupRenewalMs(this.#context.timing))
    for (const group of cursors.lastUsedUpTo(consumerGroup, due)) {
      if (held.has(group) && !held.isAboutToDrop(group) && cursors.isRead(group)) {
        this.#stampUse(group, consumerGroup)
      }
    }
  }

  #stampUse (group: number, consumerGroup: string): void {
    const { cursors, writes } = this.#parts
    for (const shard of this.#context.topology.shardsOf(group)) {
      const cursor = cursors.standing(shard, consumerGroup)
      if (cursor === undefined || cursor.isForgotten === true) continue
      return writes.commitCursor(shard, consumerGroup, { ...cursor, usedAt: this.#versionAgo(0) })
    }
  }

  #versionAgo (agoMs: number): number {
    return Math.floor(this.#context.membership.time.nowMs() - agoMs) * VERSION_UNITS_PER_MS
  }

  /** Never rejects: what fails is reported, and the next sweep tries again. */
  async #sweepAll (): Promise<void> {
    const { cache, onEvent } = this.#context
    this.#wereOverdue = this.#overdue
    this.#overdue = new Set()
    const expired = new Map<string, number>()
    try {
      for (const group of this.#parts.held.in('ready')) await this.#sweep(group, expired)
    } catch (error) {
      if (!isUnreachable(error)) onEvent({ type: 'upkeep-failed', cache, work: 'groups', error })
    }
    for (const [consumerGroup, groups] of expired) {
      onEvent({ type: 'consumer-group-expired', cache, consumerGroup, groups })
    }
  }

  /** @param expired counts, for each consumer group, the placement groups in which it expired */
  async #sweep (group: number, expired: Map<string, number>): Promise<void> {
    const { timing, ports } = this.#context
    const uses = this.#parts.cursors.usesOf(group)
    const slicer = timeSlicerOf(ports)
    for (const consumerGroup of [...uses.keys()]) {
      if (slicer.isOver()) await slicer.next()
      if (!this.#decides(group)) return
      const usedAt = uses.get(consumerGroup)?.usedAt ?? Infinity
      if (usedAt === 0) this.#stampUse(group, consumerGroup)
      else if (usedAt < this.#versionAgo(timing.consumerGroupIdleMs + groupRenewalMs(timing))) {
        const name = `${group} ${consumerGroup}`
        this.#overdue.add(name)
        if (!this.#wereOverdue.has(name)) continue
        await this.#forget(group, consumerGroup)
        expired.set(consumerGroup, (expired.get(consumerGroup) ?? 0) + 1)
      }
    }
  }

  #decides (group: number): boolean {
    return !this.#rounds.isClosed && this.#parts.cursors.isRead(group) &&
      isFirstOwner(this.#context, this.#parts, group) &&
      !hasOwnTimeOnly(this.#context, this.#parts)
  }

  /**
   * Writes a marker to every shard, even without a cursor, because an offline replica may have one.
   */
  async #forget (group: number, consumerGroup: string): Promise<void> {
    const { topology, limits, ports } = this.#context
    const { cursors, writes } = this.#parts
    const now = this.#versionAgo(0)
    for (const some of chunksOf(topology.shardsOf(group), limits.maxCursorsPerCommit)) {
      await timeSlicerOf(ports).run(() => {
        for (const shard of this.#decides(group) ? some : []) {
          const standing = cursors.standing(shard, consumerGroup)?.generation ?? 0
          const mark = forgottenAt(shard, Math.max(now, standing + 1))
          writes.commitCursor(shard, consumerGroup, { ...mark, isExpired: true })
        }
      })
    }
  }

  close (): void {
    this.#rounds.close()
  }
}

/*
 * Resets the cursors of all consumer groups in placement groups whose data was rolled back (SPEC
 * C39).
 *
 * A consumer's copy may then have records that the cache no longer has, and no delete will ever
 * come for them. The cursors cannot show that, because they were lost or restored along with the
 * data.
 */

export interface ForcedResetsParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly client: PeerClient
  readonly persister: Persister
  readonly writes: Pick<LocalWrites, 'commitCursor'>
}

/** The consumer groups that have cursors on this node. */
export function consumerGroupNames (
  { shards, held }: Pick<ForcedResetsParts, 'shards' | 'held'>
): string[] | Promise<string[]> {
  return shards.withCursors(held.all, () => [...shards.cursors.consumerGroups().keys()])
}

export class ForcedResets {
  #closed = false

  constructor (private readonly context: CacheContext, private readonly parts: ForcedResetsParts) {}

  /** Call it for placement groups that have gone on without a store that had them. */
  afterLoss (groups: readonly number[]): void {
    const { peers, client } = this.parts
    this.#run(async () => {
      // This node may have no cursors left. Any single peer knows nearly all the names.
      const answers = await Promise.allSettled(
        peers.all().map(async ({ id }) =>
          await client.ask(client.incarnationOf(id), 'consumerGroups', {})
        )
      )
      await this.#reset(groups, answers.flatMap(it => it.status === 'fulfilled' ? it.value : []))
    })
  }

  /**
   * Call it at startup. @param mark set in a restored backup, until its cursor resets are stored
   */
  afterRestore (mark: StoredSetting): void {
    if ((mark.read() ?? '') === '') return
    this.#run(async () => {
      await this.#reset(this.parts.held.all, [])
      await this.parts.persister.synced()
      if (!this.#closed) mark.write('')
    })
  }

  #run (work: () => Promise<void>): void {
    const { cache, onEvent } = this.context
    work().catch((error: unknown) => {
      if (!this.#closed) onEvent({ type: 'upkeep-failed', cache, work: 'groups', error })
    })
  }

  async #reset (groups: readonly number[], otherNames: readonly string[]): Promise<void> {
    const { topology, limits, membership } = this.context
    const { shards: { cursors }, held, writes } = this.parts
    const names = new Set([...await consumerGroupNames(this.parts), ...otherNames])
    // Without a cursor the last generation is unknown. A timestamp exceeds any count of starts.
    const date = Math.floor(membership.time.nowMs()) * VERSION_UNITS_PER_MS
    const reset = (shard: number): void => {
      const group = topology.groupOf(shard)
      if (this.#closed || !held.has(group) || held.isAboutToDrop(group)) return
      for (const name of names) {
        const generation = (cursors.standing(shard, name)?.generation ?? date) + 1
        writes.commitCursor(shard, name, startOf(shard, generation))
      }
    }
    const shards = groups.flatMap(group => topology.shardsOf(group))
    await runInSlices(eachInSteps(shards, limits, reset, () => names.size), this.context)
  }

  close (): void {
    this.#closed = true
  }
}
