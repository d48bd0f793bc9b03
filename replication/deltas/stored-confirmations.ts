/**
 * Confirms batches to their senders once this node's store has committed them. One wait for the
 * store serves all peers and placement groups that ask meanwhile:
 *
 *   want --> wanted --the store has committed--> Confirmations
 *               ^            |
 *               +-- pause <--+ the commit failed: the data stays queued, and the wait is retried
 */
import type { Timer } from '../../engine/ports.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { Confirmations } from './confirmations.js'

/** The sequence to confirm to one incarnation of a peer, for one placement group. */
interface WantedConfirmation {
  readonly node: string
  readonly incarnation: number
  readonly group: number
  readonly sequence: number
}

export class StoredConfirmations {
  readonly #context: Pick<CacheContext, 'ports' | 'timing' | 'membership'>
  readonly #persister: Pick<Persister, 'synced'>
  readonly #confirmations: Pick<Confirmations, 'send'>
  /** At most one entry for each incarnation of a peer and placement group. */
  #wanted = new Map<string, WantedConfirmation>()
  #isWaiting = false
  #retryTimer: Timer | undefined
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
    if (!this.#isWaiting && this.#retryTimer === undefined) void this.#confirm()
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
        // The persister reports the error and retries. If a group has two sequences, the later one
        // wins.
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

  /**
   * An incarnation that was replaced by another with the same name no longer waits for
   * confirmations.
   */
  #isReplaced (node: string, incarnation: number): boolean {
    const member = this.#context.membership.members.get(node)
    return member !== undefined && member.incarnation !== incarnation
  }

  #pause (): void {
    if (this.#closed) return
    const { ports, timing } = this.#context
    this.#retryTimer = ports.timers.after(timing.heartbeatMs, () => {
      this.#retryTimer = undefined
      void this.#confirm()
    })
  }

  close (): void {
    this.#closed = true
    this.#retryTimer?.cancel()
  }
}
