/**
 * Cooperative time slicing, which keeps long work from blocking the event loop.
 *
 * Awaiting a resolved promise does not yield to the event loop. So a loop of awaited writes, or of
 * pages that this node has in memory, would run to its end without any timers or messages. There
 * would be no flush and no heartbeat, and other nodes would declare this one down. Such work
 * therefore checks here between its chunks. A slice begins at the first check, and is used up after
 * TURN_BUDGET_MS. The next one begins when the event loop has had a turn.
 *
 * All work on one event loop shares the budget. Only flushes and the processing of heartbeats have
 * their own (replication/deltas/flush.ts, replication/membership/failure-detector.ts). There are
 * three queues:
 * - Requests are many, and each is one chunk.
 * - A commit or a fetch has many chunks, each of which would wait behind all requests, so it gets
 *   priority.
 * - The program's puts and gets take microseconds, and wait behind neither
 *   (engine/async/concurrency.ts).
 *
 * Incoming messages have no budget. If they make a turn of the event loop long, one slice may be
 * only a fiftieth of the time, and a recovery takes as many turns as it has chunks. So after a long
 * turn, priority work gets a credit of half the time that it waited.
 *
 * A chunk is never interrupted. The longest slice is thus the budget or the credit plus one chunk,
 * whose size has its own limits (limits.ts).
 */
import { PacedQueue } from './async/concurrency.js'
import type { Limits } from './limits.js'
import type { Ports } from './ports.js'

/** Small chunks between two clock reads. A read costs a twentieth of a buffered write. */
const SMALL_CHUNKS_PER_CHECK = 32

export type SlicerPorts = Pick<Ports, 'clock' | 'timers'>

/** The callers that wait for the next time slice. They resume in order of arrival. */
class WaitQueue {
  #woken: Promise<void> | undefined
  #resolve: () => void = () => {}

  wait (): Promise<void> {
    return this.#woken ??= new Promise(resolve => {
      this.#resolve = resolve
    })
  }

  wake (): void {
    this.#woken = undefined
    this.#resolve()
  }
}

/**
 * The length of a time slice: how long work may run before timers and messages get to run. One turn
 * of the event loop may hold several such budgets plus a chunk of 20 ms, and must end within 50 ms
 * even on a slow machine. Yielding costs only a few microseconds.
 */
export const TURN_BUDGET_MS = 5
/**
 * A turn of the event loop that takes longer was prolonged by work without a budget: messages, or
 * the program.
 */
const LONG_TURN_MS = 50
/**
 * The most extra time that commits and repairs get after a long turn: a fifth of the default
 * heartbeat interval.
 */
const MAX_TURN_CREDIT_MS = 100
/**
 * How long work that is written as steps keeps its place on a busy event loop. With one step at a
 * time, fifty tiny steps would wait for fifty large chunks of other work, which takes seconds.
 */
const QUANTUM_MS = 1

export class TimeSlicer {
  readonly #ports: SlicerPorts
  /** When the current slice began, which is at the first call. Undefined before that. */
  #beganMs: number | undefined
  #chunks = 0
  /**
   * Set once a small chunk has found this slice used up, so that later ones need not read the
   * clock.
   */
  #isFull = false
  readonly #calls = new PacedQueue()
  readonly #priority = new WaitQueue()
  readonly #normal = new WaitQueue()
  /**
   * Whether priority work has used up this slice. If so, the other work goes first in the next one.
   */
  #isFilledByPriority = false
  /** When the last priority chunk ended. */
  #priorityEndedMs = -Infinity
  /** Until this time, priority work runs even if the slice is used up. */
  #creditEndsMs = -Infinity

  constructor (ports: SlicerPorts) {
    this.#ports = ports
  }

  /**
   * Whether the current slice has used up its budget.
   * @param dueMs the monotonic time of a timer that must not be late. The slice also ends then
   */
  isOver (dueMs = Infinity): boolean {
    const nowMs = this.#ports.clock.monotonicMs()
    this.#beganMs ??= this.#begin(nowMs)
    return nowMs - this.#beganMs >= TURN_BUDGET_MS || nowMs >= dueMs
  }

  /** Like `isOver`, but it begins no slice. */
  get isUsedUp (): boolean {
    return this.#beganMs !== undefined && this.isOver()
  }

  /**
   * Like `isOver`, for chunks that take microseconds. It reads the clock only once in a few calls.
   */
  isOverSampled (dueMs?: number): boolean {
    if (this.#isFull) return true
    if (++this.#chunks < SMALL_CHUNKS_PER_CHECK) return false
    this.#chunks = 0
    return this.#isFull = this.isOver(dueMs)
  }

  /**
   * Announces that a supposedly small chunk will take long, so that the next check reads the clock.
   */
  beforeLargeChunk (): void {
    this.isOver()
    this.#chunks = SMALL_CHUNKS_PER_CHECK
  }

  #begin (nowMs: number): number {
    this.#ports.timers.after(0, () => {
      this.#giveCredit(Math.max(nowMs, this.#priorityEndedMs))
      this.#beganMs = undefined
      this.#isFull = false
      if (this.#isFilledByPriority) this.#normal.wake()
      this.#isFilledByPriority = false
      this.#priority.wake()
      this.#normal.wake()
      if (!this.#calls.isEmpty) void this.#releaseCalls()
    })
    return nowMs
  }

  #giveCredit (waitsSinceMs: number): void {
    const nowMs = this.#ports.clock.monotonicMs()
    const waitedMs = nowMs - waitsSinceMs
    this.#creditEndsMs = waitedMs > LONG_TURN_MS
      ? nowMs + Math.min(waitedMs / 2, MAX_TURN_CREDIT_MS)
      : -Infinity
  }

  /**
   * Queued calls get their own budget after the waiting chunks, which might otherwise use up every
   * slice.
   */
  async #releaseCalls (): Promise<void> {
    const { clock } = this.#ports
    await Promise.resolve()
    const fromMs = clock.monotonicMs()
    const isFull = (): boolean => this.#isFull || clock.monotonicMs() - fromMs >= TURN_BUDGET_MS
    await this.#calls.releaseWaiting(fromMs, isFull)
    if (!this.#calls.isEmpty) this.#beganMs ??= this.#begin(fromMs)
  }

  /**
   * Like `next`, for a small API call. If many are waiting, it may resolve several slices later.
   * @param timeoutMs the timeout of the call. It waits at most half of that, plus the remainder of
   *   a slice
   */
  nextForCall (timeoutMs: number): Promise<void> {
    const nowMs = this.#ports.clock.monotonicMs()
    this.#beganMs ??= this.#begin(nowMs)
    return this.#calls.wait(nowMs + timeoutMs / 2)
  }

  /** Waits like `nextForCall` if the slice is used up, and otherwise resolves at once. */
  async giveWay (timeoutMs: number): Promise<void> {
    if (this.isOver()) await this.nextForCall(timeoutMs)
  }

  /**
   * Settles like `call`, but first yields if the slice is used up. A call can finish in many ways
   * without ever having waited, and the program may repeat it at once.
   * @param timeoutMs as for `nextForCall`. Default: 0, since the call may have used up its time
   */
  async atEnd<T> (call: Promise<T>, timeoutMs = 0): Promise<T> {
    try {
      return await call
    } finally {
      await this.giveWay(timeoutMs)
    }
  }

  /** Resolves in the next slice, after the messages and timers that are already due. */
  next (): Promise<void> {
    this.#beganMs ??= this.#begin(this.#ports.clock.monotonicMs())
    return this.#normal.wait()
  }

  /**
   * Runs a chunk of work now, or in the first slice that has budget left. Waiting chunks run in
   * order of arrival.
   * @param waitsOn called in each later slice that has no budget left. It may throw to end the wait
   * @throws whatever the chunk or `waitsOn` throws
   */
  async run<T> (chunk: () => T, waitsOn?: () => void): Promise<T> {
    for (let waits = 0; this.isOver(); waits++) {
      if (waits > 0) waitsOn?.()
      await this.next()
    }
    return chunk()
  }

  /**
   * Like `run`, but ahead of the chunks that wait there. Those still get at least every other
   * slice.
   * @throws whatever the chunk throws
   */
  async runWithPriority<T> (chunk: () => T): Promise<T> {
    const { clock } = this.#ports
    while (this.isOver() && clock.monotonicMs() >= this.#creditEndsMs) await this.#priority.wait()
    const result = chunk()
    this.#priorityEndedMs = clock.monotonicMs()
    this.#isFilledByPriority ||= this.isOver()
    return result
  }
}

const slicers = new WeakMap<SlicerPorts, TimeSlicer>()

/** The time slicer of the event loop behind these ports. */
export function timeSlicerOf (ports: SlicerPorts): TimeSlicer {
  let slicer = slicers.get(ports)
  if (slicer === undefined) slicers.set(ports, slicer = new TimeSlicer(ports))
  return slicer
}

/*
 * Steps. Work that grows with the size of a shard is written once, as a generator that yields
 * between steps. The caller either runs all steps at once, or spreads them over time slices (SPEC
 * B10).
 */

export type Steps<T = void> = Generator<void, T, undefined>

/** Runs all remaining steps at once. */
export function finish<T> (steps: Steps<T>): T {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

/** @param weightOf how many items one item counts as. Default: 1 */
export function* eachInSteps<T> (
  items: Iterable<T>,
  { maxItemsPerStep }: Limits,
  visit: (item: T) => unknown,
  weightOf?: (item: T) => number
): Steps {
  let done = 0
  for (const item of items) {
    done += weightOf?.(item) ?? 1
    visit(item)
    if (done < maxItemsPerStep) continue
    done = 0
    yield
  }
}

export function* inSequence (works: readonly Steps[]): Steps {
  for (const steps of works) yield* steps
}

export interface StepOptions {
  /** Checked before each step. If it returns false, the work is abandoned. */
  readonly isWanted?: () => boolean
  /** Whether the steps run with priority (`TimeSlicer.runWithPriority`). Default: false. */
  readonly hasPriority?: boolean
  /** Runs each step instead of `TimeSlicer.run`. If this is set, `hasPriority` is ignored. */
  readonly inTurn?: <T>(chunk: () => T) => Promise<T>
}

/**
 * Runs steps spread over time slices.
 * @returns undefined if the work was abandoned
 * @throws whatever a step throws
 */
export async function runInSlices<T> (
  steps: Steps<T | undefined>,
  { ports, limits }: { readonly ports: SlicerPorts, readonly limits: Limits },
  { isWanted, hasPriority = false, inTurn }: StepOptions = {}
): Promise<T | undefined> {
  const slicer = timeSlicerOf(ports)
  const next = () => isWanted?.() === false ? steps.return(undefined) : steps.next()
  const quantum = () => {
    const untilMs = ports.clock.monotonicMs() + QUANTUM_MS
    for (let left = limits.maxStepsPerTurn;; left--) {
      const step = next()
      if (step.done === true || left === 1 || ports.clock.monotonicMs() >= untilMs) return step
    }
  }
  for (let count = 1;; count++) {
    const chunk = slicer.isUsedUp ? quantum : next
    const step =
      await (inTurn?.(chunk) ?? (hasPriority ? slicer.runWithPriority(chunk) : slicer.run(chunk)))
    if (step.done === true) return step.value
    if (count % limits.maxStepsPerTurn === 0) await slicer.next()
  }
}
