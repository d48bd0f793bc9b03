/**
 * RecentAdds remembers the keys of this process's recent adds to sets. Another replica may not have
 * received such an add yet, but a removal that it accepts must still cancel the add
 * (engine/fields/set.ts).
 */
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'

export class RecentAdds {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #maxKeys: number
  /** By key, when the last add was called or acknowledged. The oldest comes first. */
  readonly #atMs = new Map<string, number>()

  constructor (clock: Pick<Clock, 'monotonicMs'>, maxKeys: number) {
    this.#clock = clock
    this.#maxKeys = maxKeys
  }

  note (key: string): void {
    const nowMs = this.#clock.monotonicMs()
    this.#atMs.delete(key)
    this.#atMs.set(key, nowMs)
    for (const [oldest, atMs] of this.#atMs) {
      if (this.#atMs.size <= this.#maxKeys && nowMs - atMs <= intervals.followMs) return
      this.#atMs.delete(oldest)
    }
  }

  has (key: string): boolean {
    const atMs = this.#atMs.get(key) ?? -Infinity
    return this.#clock.monotonicMs() - atMs <= intervals.followMs
  }
}
