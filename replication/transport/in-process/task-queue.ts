/**
 * The delivery queue. Tasks run in order, one slice at a time, so that timers and I/O can run
 * between two slices.
 */
import type { Timers } from '../../../engine/ports.js'

const TASKS_PER_SLICE = 256

export class TaskQueue {
  readonly #timers: Timers
  /** `#queue` is being drained, and `#next` collects the tasks that are added meanwhile. */
  #queue: (() => void)[] = []
  #next: (() => void)[] = []
  #at = 0
  #draining = false

  constructor (timers: Timers) {
    this.#timers = timers
  }

  /** Runs `task` after all that were added before, and never before this returns. */
  add (task: () => void): void {
    this.#next.push(task)
    this.#schedule()
  }

  #schedule (): void {
    if (this.#draining) return
    this.#draining = true
    this.#timers.after(0, () => {
      this.#draining = false
      this.#drain()
    })
  }

  #drain (): void {
    if (this.#at === this.#queue.length) {
      this.#queue = this.#next
      this.#next = []
      this.#at = 0
    }
    const end = Math.min(this.#at + TASKS_PER_SLICE, this.#queue.length)
    // Schedule first, so that the remaining tasks still run if one throws.
    if (end < this.#queue.length) this.#schedule()
    while (this.#at < end) this.#queue[this.#at++]?.()
    if (this.#next.length > 0) this.#schedule()
  }
}
