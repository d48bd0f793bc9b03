/** Limits how many tasks run at once. Waiting tasks start in arrival order. */
export class Semaphore {
  /** The caller must bound the length of this queue. */
  readonly #waiting: Array<() => void> = []
  #free: number

  constructor (most: number) {
    this.#free = most
  }

  /** @throws whatever `work` throws */
  async run<T> (work: () => Promise<T>): Promise<T> {
    if (this.#free > 0) this.#free--
    else await new Promise<void>(resolve => this.#waiting.push(resolve))
    try {
      return await work()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#free++
      else next()
    }
  }
}
