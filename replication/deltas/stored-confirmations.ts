/**
 * Confirms to peers which of their batches the store of this node has. One wait for the store
 * serves all peers and placement groups that ask meanwhile:
 *
 *   want --> wanted --the store has it all--> Confirmations
 *               ^            |
 *               +-- pause <--+ failed: it stays queued there, and is asked again
 */
import type { Timer } from '../../engine/ports.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { Confirmations } from './confirmations.js'

/** A placement group of a life of a peer, and up to which sequence it is to be confirmed. */
interface Wanted {
  readonly node: string
  readonly incarnation: number
  readonly group: number
  readonly sequence: number
}

export class StoredConfirmations {
  readonly #context: Pick<CacheContext, 'ports' | 'timing' | 'membership'>
  readonly #persister: Pick<Persister, 'synced'>
  readonly #confirmations: Pick<Confirmations, 'send'>
  /** At most one of each placement group of a life of a peer. */
  #wanted = new Map<string, Wanted>()
  #isWaiting = false
  #again: Timer | undefined
  #closed = false

  constructor (
    context: Pick<CacheContext, 'ports' | 'timing' | 'membership'>,
    persister: Pick<Persister, 'synced'>,
    confirmations: Pick<Confirmations, 'send'>
  ) {
    this.#context = context
    this.#persister = persister
    this.#confirmations = confirmations
  }

  /**
   * The store has been given the batches of a group up to `sequence`. They are confirmed once it
   * has committed them.
   */
  want (node: string, incarnation: number, group: number, sequence: number): void {
    this.#wanted.set(`${node} ${incarnation} ${group}`, { node, incarnation, group, sequence })
    if (!this.#isWaiting && this.#again === undefined) void this.#confirm()
  }

  /** Resolves when the store has all that it was given. */
  stored (): Promise<void> {
    return this.#persister.synced()
  }

  async #confirm (): Promise<void> {
    this.#isWaiting = true
    while (this.#wanted.size > 0 && !this.#closed) {
      const wanted = this.#wanted
      this.#wanted = new Map()
      try {
        await this.stored()
      } catch {
        // The persister reports it, and tries again. Of two sequences of a group the later counts.
        const left = [...wanted, ...this.#wanted].filter(([, { node, incarnation }]) =>
          !this.#isReplaced(node, incarnation)
        )
        this.#wanted = new Map(left)
        this.#pause()
        break
      }
      if (this.#closed) break
      for (const { node, incarnation, group, sequence } of wanted.values()) {
        this.#confirmations.send(node, incarnation, group, sequence)
      }
    }
    this.#isWaiting = false
  }

  /** A life that another one of its name has followed waits for nothing. */
  #isReplaced (node: string, incarnation: number): boolean {
    const member = this.#context.membership.members.get(node)
    return member !== undefined && member.incarnation !== incarnation
  }

  #pause (): void {
    if (this.#closed) return
    const { ports, timing } = this.#context
    this.#again = ports.timers.after(timing.heartbeatMs, () => {
      this.#again = undefined
      void this.#confirm()
    })
  }

  close (): void {
    this.#closed = true
    this.#again?.cancel()
  }
}
