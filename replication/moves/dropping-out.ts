/**
 * Drops the stores of dead peers from the roster of the placement groups that this node serves
 * without them, so that it does not wait for them after its own restart (SPEC R22).
 *
 * After a restart this node must answer as it would have without one. So a store is dropped only
 * after two things have happened since it was found missing:
 * - A heartbeat has arrived. Otherwise this node may be the one that is cut off, while the peer
 *   goes on. A node that reconnects after that is no longer in sync (SPEC R19).
 * - A commit has finished. Otherwise writes that the peer has acknowledged may be only in memory
 *   here, for example if the disk is full.
 */
import { elapsedWithSuspendMs, type Timer } from '../../engine/ports.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isInSync } from '../membership/phase-names.js'
import type { Roster } from '../roster/roster.js'

export interface DeadStoreDropperParts {
  readonly roster: Pick<Roster, 'droppable' | 'drop'>
  readonly held: Pick<HeldGroups, 'phase'>
  readonly persister: Pick<Persister, 'lastCommit' | 'isDurable'>
  /** Whether the store of this node has what it has fetched. */
  readonly keepsFetched: () => boolean
}

export class DeadStoreDropper {
  readonly #context: CacheContext
  readonly #parts: DeadStoreDropperParts
  readonly #onDropped: () => void
  /**
   * By store: when it was found missing (elapsedWithSuspendMs), and the commit that has all it
   * sent.
   */
  #found = new Map<string, { readonly atMs: number, readonly commit: number }>()
  #timer: Timer | undefined
  #closed = false

  constructor (context: CacheContext, parts: DeadStoreDropperParts, onDropped: () => void) {
    this.#context = context
    this.#parts = parts
    this.#onDropped = onDropped
  }

  /** Call it whenever the roster or the phase of a group may have changed. */
  look (): void {
    const { membership, messenger, ports: { clock, timers }, timing } = this.#context
    const { roster, held, persister, keepsFetched } = this.#parts
    const isServed = (group: number): boolean => isInSync(held.phase(group))
    const found = new Map(
      roster.droppable(isServed).map(store => [
        store,
        this.#found.get(store) ?? { atMs: elapsedWithSuspendMs(clock), commit: persister.lastCommit }
      ])
    )
    this.#found = found
    for (const [store, { atMs, commit }] of found) {
      const hasHeard = messenger.transport.connected && membership.heardMs > atMs
      if (!hasHeard || !persister.isDurable(commit) || !keepsFetched()) continue
      found.delete(store)
      roster.drop(store, isServed)
      this.#onDropped()
    }
    // A node that is alone gets no peer heartbeat that would trigger the next check.
    if (found.size === 0 || this.#closed) return
    this.#timer ??= timers.after(timing.heartbeatMs, () => {
      this.#timer = undefined
      this.look()
    })
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}
