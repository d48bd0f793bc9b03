/** Lets so many works run at once. The others begin in the order in which they came. */
export class Semaphore {
  /** Its caller bounds them. */
  readonly #waiting: Array<() => void> = []
  #free: number

  constructor (most: number) {
    this.#free = most
  }

  /** @throws what the work throws */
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
