/**
 * Runs a task that many callers trigger, one run at a time. A trigger during a run causes one more
 * run, because the current run may have missed its reason.
 */
export class CoalescingRunner {
  readonly #work: () => Promise<void>
  #isRunning = false
  #isDue = false

  /** @param work must not reject */
  constructor (work: () => Promise<void>) {
    this.#work = work
  }

  ask (): void {
    this.#isDue = true
    if (!this.#isRunning) void this.#run()
  }

  async #run (): Promise<void> {
    this.#isRunning = true
    while (this.#isDue) {
      this.#isDue = false
      await this.#work()
    }
    this.#isRunning = false
  }
}
