/**
 * Drops the stores of dead peers from the placement groups that this node serves without them, so
 * that it does not wait for them after its own restart (SPEC R22).
 *
 * After a restart this node must answer as it would have without one. So a store is dropped only
 * when two things have happened since it was found missing:
 *
 *   a heartbeat has arrived   Otherwise this node may be the one that is out, and the peer goes on.
 *                             A node that hears again after that is no longer proven (SPEC R19).
 *   a commit has ended        Otherwise writes that the peer has acknowledged may be only in memory
 *                             here, as when the disk is full.
 */
import { goneByMs, type Timer } from '../../engine/ports.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isProven } from '../membership/phase-names.js'
import type { Roster } from '../roster/roster.js'

export interface DroppingOutParts {
  readonly roster: Pick<Roster, 'droppable' | 'drop'>
  readonly held: Pick<HeldGroups, 'phase'>
  readonly persister: Pick<Persister, 'lastCommit' | 'isDurable'>
  /** Whether the store of this node has what it has fetched. */
  readonly keepsFetched: () => boolean
}

export class DroppingOut {
  readonly #context: CacheContext
  readonly #parts: DroppingOutParts
  readonly #onDropped: () => void
  /** By store: when it was found missing (goneByMs), and the commit that has all it sent. */
  #found = new Map<string, { readonly atMs: number, readonly commit: number }>()
  #timer: Timer | undefined
  #closed = false

  constructor (context: CacheContext, parts: DroppingOutParts, onDropped: () => void) {
    this.#context = context
    this.#parts = parts
    this.#onDropped = onDropped
  }

  /** Call it whenever the roster or the phase of a group may have changed. */
  look (): void {
    const { membership, messenger, ports: { clock, timers }, timing } = this.#context
    const { roster, held, persister, keepsFetched } = this.#parts
    const isServed = (group: number): boolean => isProven(held.phase(group))
    const found = new Map(
      roster.droppable(isServed).map(store => [
        store,
        this.#found.get(store) ?? { atMs: goneByMs(clock), commit: persister.lastCommit }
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
    // A node that is alone hears no peer whose heartbeat would cause the next look.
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
