/** Pauses after failures, by a number: each is twice as long as the last, up to a bound. */
import { regionBeatMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'

export class Rests {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  readonly #mostBeats: number
  readonly #rests = new Map<number, { readonly beats: number, readonly untilMs: number }>()

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>, mostBeats: number) {
    this.#context = context
    this.#mostBeats = mostBeats
  }

  hasFailed (id: number): boolean {
    return this.#rests.has(id)
  }

  isResting (id: number): boolean {
    const rest = this.#rests.get(id)
    return rest !== undefined && rest.untilMs > this.#context.ports.clock.monotonicMs()
  }

  failed (id: number): void {
    const { ports, timing } = this.#context
    const beats = Math.min(this.#mostBeats, 2 * (this.#rests.get(id)?.beats ?? 0.25))
    this.#rests.set(id, {
      beats,
      untilMs: ports.clock.monotonicMs() + beats * regionBeatMs(timing)
    })
  }

  succeeded (id: number): void {
    this.#rests.delete(id)
  }

  keepOnly (stays: (id: number) => boolean): void {
    for (const id of this.#rests.keys()) if (!stays(id)) this.#rests.delete(id)
  }
}
