/** Exponential backoff by id: each pause after a failure is twice the last, up to a bound. */
import { regionHeartbeatMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'

export class KeyedBackoff {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  readonly #maxHeartbeats: number
  readonly #pauses = new Map<number, { readonly heartbeats: number, readonly untilMs: number }>()

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>, maxHeartbeats: number) {
    this.#context = context
    this.#maxHeartbeats = maxHeartbeats
  }

  hasFailed (id: number): boolean {
    return this.#pauses.has(id)
  }

  isInBackoff (id: number): boolean {
    const current = this.#pauses.get(id)
    return current !== undefined && current.untilMs > this.#context.ports.clock.monotonicMs()
  }

  failed (id: number): void {
    const { ports, timing } = this.#context
    const heartbeats = Math.min(this.#maxHeartbeats, 2 * (this.#pauses.get(id)?.heartbeats ?? 0.25))
    this.#pauses.set(id, {
      heartbeats,
      untilMs: ports.clock.monotonicMs() + heartbeats * regionHeartbeatMs(timing)
    })
  }

  succeeded (id: number): void {
    this.#pauses.delete(id)
  }

  keepOnly (stays: (id: number) => boolean): void {
    for (const id of this.#pauses.keys()) if (!stays(id)) this.#pauses.delete(id)
  }
}
