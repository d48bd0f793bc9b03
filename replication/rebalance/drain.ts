/**
 * Drains a node before an orderly shutdown. Other nodes take over its placement groups: as many
 * nodes as there should be replicas, or all that remain (SPEC R23).
 *
 *   weight 0 -> the new owners fetch -> each group is covered there
 *            -> this node rejects writes, so that the remaining replicas take them
 *            -> this node stops confirming their writes
 *            -> each group is covered once more -> goodbye
 *
 * The last heartbeat before the goodbye lists only the groups that were not handed over. For each
 * group that it omits, the other nodes remove this store from their rosters. The node keeps its
 * data, so after a restart it fetches only what has changed.
 *
 * The drain has a time limit. For a group that is not handed over by then, the store stays on the
 * rosters of the other nodes, and they wait for it.
 */
import { pause } from '../../engine/async/timers.js'
import { chunksOf, dropOldest } from '../../engine/base/collections.js'
import type { CacheContext } from '../contexts.js'
import type { Confirmations } from '../deltas/acks.js'
import type { LocalWrites } from '../writes/local-writes.js'
import { flushedMs, intervals } from '../../engine/timing.js'
import type { GroupMoves } from './group-moves.js'
import type { HandOver } from './handover.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { UndiscoveredPeers } from '../membership/presence-probe.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../groups/roster.js'
import { isUnreachable } from '../peers/peer-client.js'

export interface DrainParts {
  readonly held: HeldGroups
  readonly handOver: HandOver
  readonly moves: Pick<GroupMoves, 'keepAll'>
  readonly writes: Pick<LocalWrites, 'close' | 'finish'>
  readonly confirmations: Pick<Confirmations, 'mute'>
  readonly peers: Pick<CachePeers, 'all'>
  readonly undiscovered: Pick<UndiscoveredPeers, 'find'>
  readonly roster: Pick<Roster, 'missing'>
  /** Logs and publishes what is buffered. */
  readonly flush: () => void
}

export class Drain {
  readonly #context: CacheContext
  readonly #parts: DrainParts
  readonly #covered = new Set<number>()
  /** The latest nodes that shut down in order. They are not expected back soon. */
  readonly #leftInOrder = new Set<string>()
  #expectsSuccessors = false
  #isOver = false

  constructor (context: CacheContext, parts: DrainParts) {
    this.#context = context
    this.#parts = parts
    context.membership.onLeft(({ id }, why) => {
      this.#leftInOrder.delete(id)
      if (why === 'goodbye') this.#leftInOrder.add(id)
      dropOldest(this.#leftInOrder, context.limits.maxMembers)
    })
  }

  /**
   * @param expectsSuccessors whether other nodes exist even if none is in view. That is so if
   *   another process has taken this node's name, and this one will not be restarted
   * @returns the groups of which the other nodes may lack something; none if there are no other
   *   nodes
   */
  async run (timeoutMs: number, expectsSuccessors: boolean): Promise<number[]> {
    const { held, moves } = this.#parts
    const { timers } = this.#context.ports
    this.#expectsSuccessors = expectsSuccessors
    moves.keepAll()
    let isAlone = false
    await new Promise<void>(resolve => {
      const timer = timers.after(timeoutMs, resolve)
      void this.#handOverAll(this.#context.ports.clock.monotonicMs() + timeoutMs / 2).then(
        alone => {
          isAlone = alone
        },
        (error: unknown) => this.#failed(error)
      ).finally(() => {
        timer.cancel()
        resolve()
      })
    })
    this.#isOver = true
    await this.#parts.writes.finish()
    return isAlone && !this.#hasOfflineReplica()
      ? []
      : held.all.filter(each => !this.#covered.has(each))
  }

  /** Whether an offline node had some of the data, and may come back to take the rest. */
  #hasOfflineReplica (): boolean {
    const { held, roster } = this.#parts
    return held.all.some(group =>
      roster.missing(group).some(({ node }) => !this.#leftInOrder.has(node))
    )
  }

  /**
   * @param refusesAtMs the latest time at which to start rejecting writes. Under load the other
   *   nodes may never catch up otherwise
   * @returns whether no node is left to take over
   */
  async #handOverAll (refusesAtMs: number): Promise<boolean> {
    const { writes, confirmations, flush } = this.#parts
    if (await this.#cover(refusesAtMs)) {
      this.#covered.clear() // writes went on meanwhile
      return true
    }
    if (this.#isOver) return false
    writes.close()
    // This node must confirm nothing that the following coverage check does not include.
    confirmations.mute()
    flush()
    this.#covered.clear()
    // Deletes that other replicas have taken are in flight, and may remove what was counted here.
    await pause(this.#context.ports.timers, flushedMs(this.#context.timing))
    return await this.#cover()
  }

  /**
   * Runs until every group is covered, no node is left to take over, or the time is up.
   * @returns whether no node is left
   */
  async #cover (untilMs = Infinity): Promise<boolean> {
    const { held } = this.#parts
    const { ports: { timers, clock }, limits } = this.#context
    for (;;) {
      const left = held.all.filter(group => !this.#covered.has(group))
      // Checking a thousand groups in sequence would take longer than a shutdown may.
      for (const some of chunksOf(left, limits.maxHandOversPerStep)) {
        if (this.#isOver || clock.monotonicMs() >= untilMs) return false
        if (await this.#isAlone()) return true
        await Promise.all(some.map(async group => {
          if (await this.#isCovered(group)) this.#covered.add(group)
        }))
      }
      if (this.#isOver || held.all.every(group => this.#covered.has(group))) return false
      await pause(timers, intervals.drainCheckMs)
    }
  }

  /**
   * Whether no node is left to take over. If this node sees no peers, or only draining ones,
   * another node may be about to join, so it sends a presence probe. If the probe fails, or an
   * offline node may come back, a node with a disk leaves. An in-memory node keeps waiting, because
   * its data would be lost.
   */
  async #isAlone (): Promise<boolean> {
    const { handOver, peers, undiscovered } = this.#parts
    const { store: { durable }, messenger: { transport } } = this.#context
    if (this.#expectsSuccessors || handOver.successors().length > 0) return false
    if (durable && !transport.connected) return true
    if (!durable && this.#hasOfflineReplica()) return false
    const known = peers.all().map(({ incarnation }) => incarnation)
    return await undiscovered.find(known, { once: true })
      .then(found => found === 'nobody', () => durable)
  }

  async #isCovered (group: number): Promise<boolean> {
    try {
      // Once this node rejects writes, anything that still arrives is on the replica that took it.
      return await this.#parts.handOver.hadAll(group)
    } catch (error) {
      if (!this.#isOver && !isUnreachable(error)) this.#failed(error)
      return false
    }
  }

  #failed (error: unknown): void {
    const { cache, self, onEvent } = this.#context
    onEvent({ type: 'repair-failed', cache, node: self.id, error })
  }

  /** Whether other nodes have all of a group, and this node is about to say goodbye. */
  gaveUp (group: number): boolean {
    return this.#isOver && this.#covered.has(group)
  }

  close (): void {
    this.#isOver = true
  }
}
