/** Helpers that control how many asynchronous tasks run at once, and in which order. */
import { abortedBy, onAbort } from './call.js'

/** Limits how many tasks run at once. Waiting tasks start in arrival order. */
export class Semaphore {
  /** The caller must bound the number of waiters. */
  readonly #waiting = new Set<() => void>()
  readonly #slots: () => number
  #taken = 0

  /** @param slots a function if their number changes. A change takes effect at the next release */
  constructor (slots: number | (() => number)) {
    this.#slots = typeof slots === 'number' ? () => slots : slots
  }

  /** @throws whatever `work` throws */
  async run<T> (work: () => Promise<T>): Promise<T> {
    if (!this.tryAcquire()) await this.acquire()
    try {
      return await work()
    } finally {
      this.release()
    }
  }

  /** Takes a slot if that needs no wait. */
  tryAcquire (): boolean {
    if (this.#waiting.size > 0 || this.#taken >= this.#slots()) return false
    this.#taken++
    return true
  }

  /** Waits for a slot. @throws AbortedError, and then holds no slot */
  acquire (signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted === true) return reject(abortedBy(signal, 'no'))
      if (this.tryAcquire()) return resolve()
      const grant = (): void => {
        stopListening?.()
        resolve()
      }
      const stopListening = signal && onAbort(signal, () => {
        this.#waiting.delete(grant)
        reject(abortedBy(signal, 'no'))
      })
      this.#waiting.add(grant)
    })
  }

  /** Call it once for each slot that was taken. */
  release (): void {
    this.#taken--
    for (const grant of this.#waiting) {
      if (this.#taken >= this.#slots()) return
      this.#taken++
      this.#waiting.delete(grant)
      grant()
    }
  }
}

/**
 * Processes items with bounded concurrency, and starts no further item after a failure.
 * @throws the first failure, once all started items have finished
 */
export async function forEachConcurrently<T> (
  items: Iterable<T>,
  concurrency: number,
  work: (item: T) => Promise<unknown>
): Promise<void> {
  const left = [...items].reverse()
  const failures: unknown[] = []
  const worker = async (): Promise<void> => {
    while (left.length > 0 && failures.length === 0) {
      await work(left.pop() as T).catch((error: unknown) => failures.push(error))
    }
  }
  await Promise.all(Array.from({ length: Math.min(concurrency, left.length) }, worker))
  if (failures.length > 0) throw failures[0]
}

/*
 * A queue of application calls that wait for a later time slice (engine/time-slices.ts), and are
 * released a few at a time. Each may belong to one of thousands of loops, and makes its next call
 * as soon as it resumes. If all woke together, they would block the event loop until all those
 * calls had run.
 *
 * Calls resume in arrival order, except for those whose deadline has passed. Each time slice
 * releases at least one batch.
 */

/** Calls that share a promise. About ten batches are released before the first one's work shows. */
const CALLS_PER_BATCH = 8

class WaitingBatch {
  calls = 0
  untilMs = Infinity
  wake = (): void => {}
  readonly woken = new Promise<void>(resolve => {
    this.wake = resolve
  })
}

export class PacedQueue {
  #batches: WaitingBatch[] = []

  get isEmpty (): boolean {
    return this.#batches.length === 0
  }

  /** @param untilMs the time from which the call is released even if the time slice is used up */
  wait (untilMs: number): Promise<void> {
    let batch = this.#batches.at(-1)
    if (batch === undefined || batch.calls === CALLS_PER_BATCH) {
      this.#batches.push(batch = new WaitingBatch())
    }
    batch.calls++
    batch.untilMs = Math.min(batch.untilMs, untilMs)
    return batch.woken
  }

  /** Releases calls until the time slice is used up. New calls wait for a later one. */
  async releaseWaiting (nowMs: number, isFull: () => boolean): Promise<void> {
    const batches = this.#batches
    this.#batches = []
    let woken = 0
    for (const batch of batches) {
      batch.wake()
      woken++
      await batch.woken // lets its calls run first
      if (isFull()) break
    }
    const rest: WaitingBatch[] = []
    for (const batch of batches.slice(woken)) {
      if (batch.untilMs <= nowMs) batch.wake()
      else rest.push(batch)
    }
    this.#batches = rest.concat(this.#batches)
  }
}

/*
 * Running every step even if one fails, as a shutdown must. If the goodbye cannot be sent, the data
 * must still reach the store, and the store must still be unlocked.
 */

/** @throws the first error, after all steps have run */
export function runAllSteps (steps: Iterable<() => void>): void {
  const thrown: unknown[] = []
  for (const step of steps) {
    try {
      step()
    } catch (error) {
      thrown.push(error)
    }
  }
  if (thrown.length > 0) throw thrown[0]
}

/** Like runAllSteps, but awaits each step before it starts the next. */
export async function runAllStepsInOrder (
  steps: Iterable<() => Promise<unknown> | void>
): Promise<void> {
  const thrown: unknown[] = []
  for (const step of steps) {
    try {
      await step()
    } catch (error) {
      thrown.push(error)
    }
  }
  if (thrown.length > 0) throw thrown[0]
}

/** Like runAllSteps, but runs the steps concurrently. */
export async function runAllStepsConcurrently (
  steps: Iterable<() => Promise<unknown>>
): Promise<void> {
  const outcomes = await Promise.allSettled([...steps].map(async step => await step()))
  runAllSteps(outcomes.map(outcome => () => {
    if (outcome.status === 'rejected') throw outcome.reason
  }))
}
