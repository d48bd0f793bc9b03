/**
 * Runs the changes of many keys concurrently, and those of one key in order (SPEC C29).
 *
 *   a key   ready --> running --done--> removed, or ready with its next change
 *             ^          '--failed--> backoff --'
 *
 * - A key has at most one waiting change. A later change replaces it, as in the cache.
 * - A replaced change is done when its replacement is.
 */
import type { Change } from '../../engine/changes.js'
import type { Timer, Timers } from '../../engine/ports.js'
import type { Terms } from '../consumer-state/share.js'
import type { ReplayedLetter } from '../groups/member-protocol.js'

export interface KeyedJob<Ticket> {
  readonly change: Change
  /** The member's terms at the time when the change was read. */
  readonly terms: Terms | undefined
  /** The ticket of the earliest change that this job stands for. */
  readonly ticket: Ticket
  /** For a replay: the dead letter to delete if the job succeeds. */
  readonly letter?: ReplayedLetter | undefined
}

interface KeyState<Ticket> {
  waiting: KeyedJob<Ticket> | undefined
  failures: number
  rest: Timer | undefined
}

/**
 * A number is the backoff before the next attempt. A `put-off` run does not count as an attempt.
 */
export type JobOutcome = 'done' | 'put-off' | number

export interface KeyedWorkOptions<Ticket> {
  readonly concurrency: number
  readonly timers: Timers
  readonly maxTraces: number
  /** Must never reject, and may put a job off only while the work is paused or stopped. */
  readonly run: (job: KeyedJob<Ticket>, attempt: number) => Promise<JobOutcome>
  /** Called once for each job that was added, unless the work stops. */
  readonly onDone: (ticket: Ticket) => void
  /** Called when a run has ended. */
  readonly onProgress: () => void
}

export class KeyedWork<Ticket> {
  readonly #options: KeyedWorkOptions<Ticket>
  readonly #keys = new Map<string, KeyState<Ticket>>()
  /** The longest waiting first. */
  readonly #ready = new Set<string>()
  readonly #running = new Set<KeyedJob<Ticket>>()
  #state: 'going' | 'paused' | 'stopped' = 'going'

  constructor (options: KeyedWorkOptions<Ticket>) {
    this.#options = options
  }

  /** The number of keys that are not done. */
  get size (): number {
    return this.#keys.size
  }

  get running (): number {
    return this.#running.size
  }

  /**
   * Whether a job with a matching ticket is running or about to run. Jobs in backoff or paused do
   * not count.
   */
  isAtWork (isWanted: (ticket: Ticket) => boolean): boolean {
    for (const { ticket } of this.#running) if (isWanted(ticket)) return true
    for (const key of this.isRunning ? this.#ready : []) {
      const job = this.#keys.get(key)?.waiting
      if (job !== undefined && isWanted(job.ticket)) return true
    }
    return false
  }

  /** The number of keys that are only waiting for a free slot. */
  get ready (): number {
    return this.#ready.size
  }

  get isRunning (): boolean {
    return this.#state === 'going'
  }

  add (jobs: readonly KeyedJob<Ticket>[]): void {
    for (const job of jobs) {
      const { key } = job.change
      const state = this.#keys.get(key)
      if (state === undefined) {
        this.#keys.set(key, { waiting: job, failures: 0, rest: undefined })
        this.#ready.add(key)
      } else state.waiting = state.waiting === undefined ? job : this.#joined(state.waiting, job)
    }
    this.#start()
  }

  #joined (earlier: KeyedJob<Ticket>, later: KeyedJob<Ticket>): KeyedJob<Ticket> {
    this.#options.onDone(later.ticket) // safe, because no commit can pass the earlier ticket
    const change = joinChanges(earlier.change, later.change, this.#options.maxTraces)
    return { ...later, change, ticket: earlier.ticket, letter: later.letter ?? earlier.letter }
  }

  /** A stop is final. */
  become (state: 'going' | 'paused' | 'stopped'): void {
    if (this.#state === 'stopped') return
    this.#state = state
    if (state === 'stopped') { for (const { rest } of this.#keys.values()) rest?.cancel() }
    this.#start()
  }

  #start (): void {
    for (const key of this.#ready) {
      if (this.#state !== 'going' || this.running >= this.#options.concurrency) return
      this.#ready.delete(key)
      void this.#run(key, this.#keys.get(key) as KeyState<Ticket>)
    }
  }

  async #run (key: string, state: KeyState<Ticket>): Promise<void> {
    const { run, onDone, onProgress, timers } = this.#options
    const job = state.waiting as KeyedJob<Ticket>
    state.waiting = undefined as KeyedJob<Ticket> | undefined
    this.#running.add(job)
    const outcome = await run(job, state.failures + 1)
    this.#running.delete(job)
    const later = state.waiting
    if (outcome === 'done') {
      state.failures = 0
      if (later === undefined) this.#keys.delete(key)
      else this.#ready.add(key)
      onDone(job.ticket)
    } else if (this.#state !== 'stopped') {
      state.waiting = later === undefined ? job : this.#joined(job, later)
      if (outcome === 'put-off') this.#ready.add(key)
      else {
        state.failures++
        state.rest = timers.after(outcome, () => {
          this.#ready.add(key)
          this.#start()
        })
      }
    }
    this.#start()
    onProgress()
  }
}

/** Merges two changes of a key into one. */
export function joinChanges (earlier: Change, later: Change, maxTraces: number): Change {
  const change = joinFields(earlier, later)
  const traceparents = earlier.traceparents?.concat(later.traceparents ?? []).slice(-maxTraces)
  return traceparents === undefined ? change : { ...change, traceparents }
}

function joinFields (earlier: Change, { isPartial, ...later }: Change): Change {
  const changed = [...new Set([...earlier.changed, ...later.changed])]
  if (isPartial === undefined) return { ...later, changed }
  const fields = { ...earlier.fields, ...later.fields }
  return { ...later, changed, fields, ...earlier.isPartial && { isPartial } }
}
