/**
 * The queue of hydrations (SPEC S18). A shard is hydrated once however many callers ask for it,
 * only a few run at a time, and those that a caller waits for go first.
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
  /** Estimates the memory that a shard will take. */
  readonly bytesOf: (shard: number) => number
  /** Whether spilling is behind. Call `next` once it has caught up. */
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

  /** The number of queued and running hydrations. */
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

  /** Starts as many hydrations as the limits allow. */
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
