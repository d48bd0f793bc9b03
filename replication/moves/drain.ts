/**
 * The work of a node before it leaves in good order: the others take over its placement groups, as
 * many of them as there should be replicas, or all that are left (SPEC R23).
 *
 *   weight 0 -> owners elsewhere fetch -> each group is covered there
 *            -> writes are refused here, so that holders that stay take them
 *            -> what these take is not confirmed here any more
 *            -> each group is covered once more -> goodbye
 *
 * The last heartbeat before the goodbye names only the groups that were not handed over. For each
 * group that it no longer names, the others take this store off their rosters. The node keeps what
 * it has: started again, it fetches only what changed meanwhile. The time is bounded: for a group
 * that is not handed over by then, the store stays on the rosters of the others, which wait for it.
 */
import { pause } from '../../engine/base/pause.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { CacheContext } from '../contexts.js'
import type { Confirmations } from '../deltas/confirmations.js'
import type { LocalWrites } from '../writes/local-writes.js'
import { flushedMs, intervals } from '../../engine/timing.js'
import type { GroupMoves } from './group-moves.js'
import type { HandOver } from './hand-over.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { Strangers } from '../membership/strangers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Roster } from '../roster/roster.js'
import { isOutOfReach } from '../peers/peer-client.js'

export interface DrainParts {
  readonly held: HeldGroups
  readonly handOver: HandOver
  readonly moves: Pick<GroupMoves, 'keepAll'>
  readonly writes: Pick<LocalWrites, 'close' | 'finish'>
  readonly confirmations: Pick<Confirmations, 'mute'>
  readonly peers: Pick<CachePeers, 'all'>
  readonly strangers: Pick<Strangers, 'find'>
  readonly roster: Pick<Roster, 'missing'>
  /** Logs and publishes what is buffered. */
  readonly flush: () => void
}

export class Drain {
  readonly #context: CacheContext
  readonly #parts: DrainParts
  readonly #covered = new Set<number>()
  /** The last nodes that left in good order: they are not about to come back. */
  readonly #farewells = new Set<string>()
  #waitsForTakers = false
  #isOver = false

  constructor (context: CacheContext, parts: DrainParts) {
    this.#context = context
    this.#parts = parts
    context.membership.onLeft(({ id }, why) => {
      this.#farewells.delete(id)
      if (why === 'goodbye') this.#farewells.add(id)
      const [oldest = id] = this.#farewells
      if (this.#farewells.size > context.limits.maxMembers) this.#farewells.delete(oldest)
    })
  }

  /**
   * @param waitsForTakers whether there are others although none may be in view: another process
   *   has the name of this one, and nobody will start this one again
   * @returns the groups that the others may not have all of; none where there are no others
   */
  async run (timeoutMs: number, waitsForTakers: boolean): Promise<number[]> {
    const { held, moves } = this.#parts
    const { timers } = this.#context.ports
    this.#waitsForTakers = waitsForTakers
    moves.keepAll()
    let isAlone = false
    await new Promise<void>(resolve => {
      const timer = timers.after(timeoutMs, resolve)
      void this.#all(this.#context.ports.clock.monotonicMs() + timeoutMs / 2).then(alone => {
        isAlone = alone
      }, (error: unknown) => this.#failed(error)).finally(() => {
        timer.cancel()
        resolve()
      })
    })
    this.#isOver = true
    await this.#parts.writes.finish()
    return isAlone && !this.#isMissed() ? [] : held.all.filter(each => !this.#covered.has(each))
  }

  /** Whether a node is away that had some of it, and may come back to take the rest. */
  #isMissed (): boolean {
    const { held, roster } = this.#parts
    return held.all.some(group =>
      roster.missing(group).some(({ node }) => !this.#farewells.has(node))
    )
  }

  /**
   * @param refusesAtMs writes are refused from then on at the latest: under load the others may
   *   never have all that there is
   * @returns whether nobody is left to take anything
   */
  async #all (refusesAtMs: number): Promise<boolean> {
    const { writes, confirmations, flush } = this.#parts
    if (await this.#cover(refusesAtMs)) {
      this.#covered.clear() // writes went on meanwhile
      return true
    }
    if (this.#isOver) return false
    writes.close()
    // This node vouches for nothing that is not part of the proof which follows.
    confirmations.mute()
    flush()
    this.#covered.clear()
    // Deletes that others have taken are on their way, and may end what was counted here.
    await pause(this.#context.ports.timers, flushedMs(this.#context.timing))
    return await this.#cover()
  }

  /**
   * Ends when every group is covered, nobody is left to take any, or the time is up.
   * @returns whether nobody is left
   */
  async #cover (untilMs = Infinity): Promise<boolean> {
    const { held } = this.#parts
    const { ports: { timers, clock }, limits } = this.#context
    for (;;) {
      const left = held.all.filter(group => !this.#covered.has(group))
      // One after the other, a thousand groups would take longer than a node may take to leave.
      for (const some of piecesOf(left, limits.maxHandOversPerStep)) {
        if (this.#isOver || clock.monotonicMs() >= untilMs) return false
        if (await this.#isAlone()) return true
        await Promise.all(some.map(async group => {
          if (await this.#isCovered(group)) this.#covered.add(group)
        }))
      }
      if (this.#isOver || held.all.every(group => this.#covered.has(group))) return false
      await pause(timers, intervals.drainLookMs)
    }
  }

  /**
   * Whether nobody is left to take anything. Where this node hears no other one, or only some that
   * leave as well, another one may be about to join: the network knows. Where that cannot be asked,
   * or where one is away and may come back, a node on disk leaves; the data of one in memory would
   * end with it.
   */
  async #isAlone (): Promise<boolean> {
    const { handOver, peers, strangers } = this.#parts
    const { store: { durable }, messenger: { transport } } = this.#context
    if (this.#waitsForTakers || handOver.takers().length > 0) return false
    if (durable && !transport.connected) return true
    if (!durable && this.#isMissed()) return false
    const known = peers.all().map(({ incarnation }) => incarnation)
    return await strangers.find(known, { once: true })
      .then(found => found === 'nobody', () => durable)
  }

  async #isCovered (group: number): Promise<boolean> {
    try {
      // Once writes are refused here, all that still comes is with the holders that took it.
      return await this.#parts.handOver.hadAll(group)
    } catch (error) {
      if (!this.#isOver && !isOutOfReach(error)) this.#failed(error)
      return false
    }
  }

  #failed (error: unknown): void {
    const { cache, self, onEvent } = this.#context
    onEvent({ type: 'repair-failed', cache, node: self.id, error })
  }

  /** Whether others have all of a group, and this node is about to say goodbye. */
  gaveUp (group: number): boolean {
    return this.#isOver && this.#covered.has(group)
  }

  close (): void {
    this.#isOver = true
  }
}
