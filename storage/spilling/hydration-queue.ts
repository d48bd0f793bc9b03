/**
 * The order in which cold shards are read back (SPEC S18): each once, however many ask for it; some
 * at a time; and first those that a caller waits for.
 */
import type { Limits } from '../../engine/limits.js'

interface Hydration {
  readonly done: Promise<void>
  readonly begin: (work: Promise<void>) => void
  readonly bytes: number
}

export interface HydrationQueueOptions {
  readonly limits: Limits
  readonly hydrate: (shard: number) => Promise<void>
  /** About what a shard will take in memory. */
  readonly bytesOf: (shard: number) => number
  /** Whether spills are behind. Call `next` when that has ended. */
  readonly isPressed: () => boolean
}

export class HydrationQueue {
  readonly #options: HydrationQueueOptions
  readonly #all = new Map<number, Hydration>()
  readonly #urgent = new Set<number>()
  readonly #others = new Set<number>()
  #running = 0
  #runningBytes = 0

  constructor (options: HydrationQueueOptions) {
    this.#options = options
  }

  /** Those that wait, and those under way. */
  get size (): number {
    return this.#all.size
  }

  has (shard: number): boolean {
    return this.#all.has(shard)
  }

  /** @throws what `hydrate` throws */
  add (shard: number, isUrgent: boolean): Promise<void> {
    let hydration = this.#all.get(shard)
    if (hydration === undefined) {
      let begin: Hydration['begin'] = () => {}
      const done = new Promise<void>(resolve => begin = resolve)
      this.#all.set(shard, hydration = { done, begin, bytes: this.#options.bytesOf(shard) })
      this.#others.add(shard)
    }
    if (isUrgent && this.#others.delete(shard)) this.#urgent.add(shard)
    this.next()
    return hydration.done
  }

  /** Begins as many as may. */
  next (): void {
    const { limits: { maxHydrations, maxHydratingBytes }, isPressed } = this.#options
    for (const shard of this.#urgent) {
      // One large shard that no caller waits for must not keep all callers waiting.
      const isFull = this.#runningBytes >= maxHydratingBytes || isPressed()
      if (this.#running >= maxHydrations || (isFull && this.#running > 1)) return
      this.#begin(shard)
    }
    for (const shard of this.#others) {
      const isFull = this.#runningBytes >= maxHydratingBytes || isPressed()
      if (isFull || this.#running >= maxHydrations / 2) return
      this.#begin(shard)
    }
  }

  #begin (shard: number): void {
    const { begin, bytes } = this.#all.get(shard) as Hydration
    this.#urgent.delete(shard)
    this.#others.delete(shard)
    this.#running++
    this.#runningBytes += bytes
    begin(
      this.#options.hydrate(shard).finally(() => {
        this.#running--
        this.#runningBytes -= bytes
        this.#all.delete(shard)
        this.next()
      })
    )
  }
}
