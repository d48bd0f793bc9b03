/**
 * The order in which a busy node runs the work that waits for its event loop (SPEC B11).
 *
 *   writes     in order of arrival -------------------------+
 *                                                           +--> half of the time for each
 *   requests   one queue for each process, round robin -----+
 *
 * This is fair queuing (Nagle, RFC 970). If one process runs a thousand consumers, a get from
 * another process waits for one poll, not for a thousand.
 */
import { timeSlicerOf, type SlicerPorts } from '../../engine/turns.js'
import { asError } from '../../engine/base/thrown.js'
import { BusyError } from '../../engine/errors.js'

/**
 * The minimum time that is charged for a task, because the clock may be too coarse to measure it.
 */
const MIN_TASK_MS = 0.01

interface Job {
  readonly run: () => void
  readonly refuse: (error: Error) => void
}

export class FairQueue {
  readonly #ports: SlicerPorts
  /**
   * The caller bounds requests and writes. No sender's queue is empty, and the first one is served
   * next.
   */
  readonly #requestsBySender = new Map<string, Job[]>()
  readonly #writes: Job[] = []
  /** How much more time writes have had than requests, while both waited. */
  #leadMs = 0
  #isWorking = false

  constructor (ports: SlicerPorts) {
    this.#ports = ports
  }

  /** Whether a task may run at once, without being queued. */
  get isFree (): boolean {
    return this.#isEmpty && !timeSlicerOf(this.#ports).isOver()
  }

  get #isEmpty (): boolean {
    return this.#requestsBySender.size + this.#writes.length === 0
  }

  /** @throws what the task throws */
  write (task: () => unknown): Promise<unknown> {
    return this.#add(this.#writes, task)
  }

  /** @throws BusyError if it is evicted by `freeCapacityFor`; what the task throws */
  request (sender: string, task: () => unknown): Promise<unknown> {
    const requests = this.#requestsBySender.get(sender) ?? []
    this.#requestsBySender.set(sender, requests)
    return this.#add(requests, task)
  }

  /**
   * Rejects the newest request of the process with the longest queue, unless that is at most one
   * longer than the sender's.
   * @returns whether a request was rejected
   */
  freeCapacityFor (sender: string): boolean {
    let longest: Job[] = []
    for (const requests of this.#requestsBySender.values()) if (requests.length > longest.length) longest = requests
    const { length } = longest
    if (length <= (this.#requestsBySender.get(sender)?.length ?? 0) + 1) return false
    longest.pop()?.refuse(
      new BusyError(
        `${length} requests of this process are already queued on the node. Make fewer calls ` +
          'at a time'
      )
    )
    return true
  }

  #add (jobs: Job[], task: () => unknown): Promise<unknown> {
    return new Promise((resolve, refuse) => {
      jobs.push({ run: () => resolve(task()), refuse })
      if (!this.#isWorking) void this.#work()
    })
  }

  async #work (): Promise<void> {
    const turns = timeSlicerOf(this.#ports)
    this.#isWorking = true
    while (!this.#isEmpty) {
      await turns.run(() => {
        do this.#doNext()
        while (!this.#isEmpty && !turns.isOver())
      })
    }
    this.#isWorking = false
  }

  #doNext (): void {
    const { clock } = this.#ports
    const isShared = this.#requestsBySender.size > 0 && this.#writes.length > 0
    const isWrite = isShared ? this.#leadMs <= 0 : this.#requestsBySender.size === 0
    const job = isWrite ? this.#writes.shift() : this.#nextRequest()
    const fromMs = clock.monotonicMs()
    try {
      job?.run()
    } catch (error) {
      job?.refuse(asError(error))
    }
    const tookMs = Math.max(MIN_TASK_MS, clock.monotonicMs() - fromMs)
    this.#leadMs = isShared ? this.#leadMs + (isWrite ? tookMs : -tookMs) : 0
  }

  #nextRequest (): Job | undefined {
    const [sender, requests] = this.#requestsBySender.entries().next().value as [string, Job[]]
    this.#requestsBySender.delete(sender)
    if (requests.length > 1) this.#requestsBySender.set(sender, requests)
    return requests.shift()
  }
}
