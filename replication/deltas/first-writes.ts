/**
 * Sends a heartbeat as soon as a placement group that is not in sync has logged its first writes.
 * If no store has had the whole group yet, a store that last reported having nothing is not waited
 * for after a crash (SPEC R22). The heartbeat is sent in the tick that logged the writes, and so
 * before any of them is acknowledged as durable.
 */
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isInSync } from '../membership/phase-names.js'

export class FirstWrites {
  readonly #context: CacheContext
  readonly #held: Pick<HeldGroups, 'phase'>
  /** The groups whose first writes were announced. A group is removed when it is taken again. */
  readonly #announced = new Set<number>()
  #isDue = false

  constructor (context: CacheContext, held: Pick<HeldGroups, 'phase' | 'listen'>) {
    this.#context = context
    this.#held = held
    held.listen({ taken: group => this.#announced.delete(group), dropped: () => {}, proven: () => {} })
  }

  /** Call this when local writes were logged in a shard. */
  logged (shard: number): void {
    const { topology, membership, subjects, onEvent } = this.#context
    const group = topology.groupOf(shard)
    if (this.#announced.has(group) || isInSync(this.#held.phase(group))) return
    this.#announced.add(group)
    if (this.#isDue) return
    this.#isDue = true
    // Wait for the running flush to end, so that its groups share one heartbeat.
    Promise.resolve().then(() => {
      this.#isDue = false
      membership.heartbeatNow()
    }).catch((error: unknown) => {
      onEvent({ type: 'handler-failed', subject: subjects.heartbeats, error })
    })
  }
}
