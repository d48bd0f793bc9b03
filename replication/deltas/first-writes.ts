/**
 * A heartbeat as soon as a placement group that is not proven has logged its first writes. Where no
 * store has had all of the group yet, one that said last that it has nothing is not waited for,
 * should it end now (SPEC R22).
 * The heartbeat leaves in the turn that logged them, and so before any of them is called durable.
 */
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isProven } from '../membership/phase-names.js'

export class FirstWrites {
  readonly #context: CacheContext
  readonly #held: Pick<HeldGroups, 'phase'>
  /** The groups of which the others were told, until they are given up. */
  readonly #told = new Set<number>()
  #isDue = false

  constructor (context: CacheContext, held: Pick<HeldGroups, 'phase' | 'listen'>) {
    this.#context = context
    this.#held = held
    held.listen({ taken: group => this.#told.delete(group), dropped: () => {}, proven: () => {} })
  }

  /** Writes of this node were logged in a shard. */
  logged (shard: number): void {
    const { topology, membership, subjects, onEvent } = this.#context
    const group = topology.groupOf(shard)
    if (this.#told.has(group) || isProven(this.#held.phase(group))) return
    this.#told.add(group)
    if (this.#isDue) return
    this.#isDue = true
    // Behind the flush that is under way: its groups share one heartbeat.
    Promise.resolve().then(() => {
      this.#isDue = false
      membership.beatNow()
    }).catch((error: unknown) => {
      onEvent({ type: 'handler-failed', subject: subjects.heartbeats, error })
    })
  }
}
