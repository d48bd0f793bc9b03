/**
 * Exchanges the placement groups that were cut off with each holder that was met again (SPEC R19).
 *
 * Among busy nodes a trip takes up to half a second, so a few holders are asked side by side. One
 * of them is fetched from first: the others have mostly the same, and need not send it then.
 * Repairs that run beside this may still fetch it from each of them, unless this node has a zone or
 * host (repair/asked-shards.ts).
 *
 *   first    roster -> fetch -> catch up
 *   others   roster ----------> fetch -> catch up
 *
 * Holders are heard again one by one, and each joins the queue when it is. Behind all the work with
 * the first one, the wait for a later one would run out before it was asked.
 */
import type { Limits } from '../../engine/limits.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { FetchAgain } from '../repair/catch-up.js'
import type { MovingGroups } from '../repair/moving-groups.js'
import type { PieceSize } from './whole-fetch.js'

export interface ReuniteParts {
  readonly held: Pick<HeldGroups, 'reunions' | 'contactLosses'>
  readonly moving: Pick<MovingGroups, 'putOff'>
  /** Whether the peer was heard, this node is not closed, and no more peers are about to be. */
  readonly canAsk: (peer: string) => boolean
  /** @returns whether the peer has told it */
  readonly learnRoster: (peer: string) => Promise<boolean>
  /** @returns the groups that were fetched. The last two are those of fetchWhole */
  readonly fetch: (
    peer: string,
    groups: readonly number[],
    grown: PieceSize,
    putOff?: Set<number>
  ) => Promise<number[]>
  /** @returns those that lack nothing which a holder published meanwhile */
  readonly whole: (
    fetched: readonly number[],
    contactLosses: number,
    fetchAgain: FetchAgain
  ) => Promise<Set<number>>
  readonly onFailed: (error: unknown) => void
  /** The work with a holder has ended. */
  readonly onEnded: () => void
}

export class Reuniter {
  readonly #parts: ReuniteParts
  readonly #limits: Limits
  /** The holders that are being asked or are queued; true where a step came meanwhile. */
  readonly #busy = new Map<string, boolean>()
  readonly #queue: Array<[peer: string, awaited: readonly number[]]> = []
  /** The first fetch since a contact was lost, while it is under way; and that count of losses. */
  #first: Promise<unknown> | undefined
  #firstAt = -1
  /** Large diffs are fetched last, and from one holder at a time (SPEC R31). */
  #large: Promise<unknown> = Promise.resolve()
  #grown = { groups: 0 }

  constructor (parts: ReuniteParts, limits: Limits) {
    this.#parts = parts
    this.#limits = limits
  }

  /** Asks the holders that are waited for. One that is being asked is looked at once more. */
  step (): void {
    for (const peer of this.#busy.keys()) this.#busy.set(peer, true)
    if (this.#busy.size === 0) this.#grown = { groups: 0 }
    this.#enqueue()
    this.#begin()
  }

  #enqueue (): void {
    const { held, canAsk, onFailed } = this.#parts
    try {
      for (const [peer, awaited] of held.reunions.apart(this.#busy)) {
        if (!canAsk(peer)) continue
        this.#busy.set(peer, false)
        this.#queue.push([peer, awaited])
      }
    } catch (error) {
      onFailed(error)
    }
  }

  #begin (): void {
    const room = this.#limits.maxPeersAtOnce - (this.#busy.size - this.#queue.length)
    for (const [peer, awaited] of this.#queue.splice(0, room)) void this.#with(peer, awaited)
  }

  async #with (peer: string, awaited: readonly number[]): Promise<void> {
    const { held, moving, onFailed, onEnded } = this.#parts
    // Another holder that is met meanwhile voids the exchange. That costs this one no time.
    for (let round = 0; round < this.#limits.maxCatchUpRounds; round++) {
      const { contactLosses } = held
      const putOff = new Set<number>()
      moving.putOff.add(putOff)
      await this.#exchange(peer, awaited, putOff).catch(onFailed)
      moving.putOff.delete(putOff)
      if (held.contactLosses === contactLosses) break
    }
    const isDue = this.#busy.get(peer) === true
    this.#busy.delete(peer)
    if (isDue) this.#enqueue()
    this.#begin()
    onEnded()
  }

  async #exchange (peer: string, awaited: readonly number[], putOff: Set<number>): Promise<void> {
    const { held, held: { reunions }, canAsk, learnRoster, whole } = this.#parts
    const fetch: FetchAgain = groups => this.#parts.fetch(peer, groups, this.#grown)
    if (!canAsk(peer)) return
    if (reunions.needsRoster(peer, awaited) && await learnRoster(peer)) reunions.told(peer)
    if (this.#first !== undefined) await this.#first
    const groups = reunions.waitingFor(peer, awaited)
    if (!canAsk(peer) || groups.length === 0 || reunions.needsRoster(peer, groups)) return
    const { contactLosses } = held
    const fetched = this.#parts.fetch(peer, groups, this.#grown, putOff)
    if (this.#firstAt !== contactLosses) {
      this.#firstAt = contactLosses
      this.#first ??= Promise.allSettled([fetched]).then(() => this.#first = undefined)
    }
    const finish = async (some: Promise<readonly number[]>): Promise<void> => {
      for (const group of await whole(await some, contactLosses, fetch)) {
        reunions.exchanged(group, peer)
      }
    }
    await finish(fetched)
    for (const group of putOff) {
      if (held.contactLosses !== contactLosses) return // the small ones have to come first again
      const large = this.#large.then(() => canAsk(peer) ? fetch([group]) : [])
      this.#large = Promise.allSettled([large])
      await finish(large)
      putOff.delete(group)
    }
  }
}
