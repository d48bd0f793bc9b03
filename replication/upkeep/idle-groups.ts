/**
 * Consumer groups that nobody uses expire (SPEC C18). Each placement group decides by itself. One
 * committed cursor in it has the date on which the consumer group was in use, and that travels and
 * rests with the cursor.
 *
 *   undated --a sweep--> dated --a consumer starts, commits or says that it runs--> dated anew
 *                          +--a sweep after timing.consumerGroupIdleMs--> forgotten
 *
 * A date is renewed only once it is an eighth of that time old, so it may be older than the last
 * use by as much: the sweep waits that much longer. Consumers cannot say anything while no node
 * runs, and a clock may jump. So two sweeps in a row have to find a group overdue.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { piecesOf } from '../../engine/base/pieces.js'
import { forgottenAt } from '../../engine/cursor.js'
import { groupAliveMs, groupRenewalMs, groupSweepMs, intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import type { CommittedCursors } from '../../storage/committed-cursors.js'
import type { CacheContext } from '../contexts.js'
import { isOutOfReach } from '../peers/peer-client.js'
import type { LocalWrites } from '../writes/local-writes.js'
import { hasOwnTimeOnly, isFirstOwner, type FirstOwnerParts } from './first-owner.js'
import { Periodic } from './periodic.js'

export interface IdleGroupsParts extends FirstOwnerParts {
  readonly cursors: CommittedCursors
  readonly writes: Pick<LocalWrites, 'commitCursor'>
}

export class IdleGroups {
  readonly #context: CacheContext
  readonly #parts: IdleGroupsParts
  /** At the last sweep and at this one: a placement group and a name each. */
  #wereOverdue = new Set<string>()
  #overdue = new Set<string>()
  readonly #rounds: Periodic

  constructor (context: CacheContext, parts: IdleGroupsParts) {
    this.#context = context
    this.#parts = parts
    this.#rounds = new Periodic(
      context.ports.timers,
      groupSweepMs(context.timing),
      () => this.#sweepAll()
    )
  }

  /** For heartbeats. */
  get wish (): { readonly aliveMs?: number } {
    const aliveMs = groupAliveMs(this.#context.timing)
    return aliveMs < intervals.maxAliveMs ? { aliveMs } : {}
  }

  /** A consumer of this group runs. */
  heard (consumerGroup: string): void {
    const { cursors, held } = this.#parts
    const due = this.#versionAgo(groupRenewalMs(this.#context.timing))
    for (const group of cursors.datedUpTo(consumerGroup, due)) {
      if (held.has(group) && !held.isParting(group) && cursors.isRead(group)) {
        this.#date(group, consumerGroup)
      }
    }
  }

  #date (group: number, consumerGroup: string): void {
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
      if (!isOutOfReach(error)) onEvent({ type: 'upkeep-failed', cache, work: 'groups', error })
    }
    for (const [consumerGroup, groups] of expired) {
      onEvent({ type: 'consumer-group-expired', cache, consumerGroup, groups })
    }
  }

  /** @param expired by consumer group, in how many placement groups */
  async #sweep (group: number, expired: Map<string, number>): Promise<void> {
    const { timing, ports } = this.#context
    const uses = this.#parts.cursors.usesOf(group)
    const turns = turnsOf(ports)
    for (const consumerGroup of [...uses.keys()]) {
      if (turns.isOver()) await turns.next()
      if (!this.#decides(group)) return
      const usedAt = uses.get(consumerGroup)?.usedAt ?? Infinity
      if (usedAt === 0) this.#date(group, consumerGroup)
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

  /** Every shard gets a mark, also those without a cursor: a replica that is away may have one. */
  async #forget (group: number, consumerGroup: string): Promise<void> {
    const { topology, limits, ports } = this.#context
    const { cursors, writes } = this.#parts
    const now = this.#versionAgo(0)
    for (const some of piecesOf(topology.shardsOf(group), limits.maxCursorsPerCommit)) {
      await turnsOf(ports).run(() => {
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
