/**
 * Samples a run once a second: acknowledged writes, failed calls, consumer lag, and cluster health.
 */
import { availableParallelism, loadavg } from 'node:os'
import type { ClusterHealth } from '../machines/outlook.js'
import type { LoadOracle } from '../work/truth.js'

const SAMPLE_MS = 1000
const ANSWERED_MS = 1000

export interface LoadSample {
  readonly atMs: number
  /** The time since the sample before this one: timers are late on a busy machine. */
  readonly forMs: number
  /** Writes that were acknowledged since the sample before this one. */
  readonly written: number
  /** Calls that failed since then, by code. */
  readonly failed: Readonly<Record<string, number>>
  /** The highest p99 write latency of any load generator process, or 0 if no write ended. */
  readonly p99Ms: number
  /** Whether all nodes that should run see each other, and none lacks anything. */
  readonly isWhole: boolean
  /** Batches that replicas know of, but have not merged. */
  readonly lag: number
  /** When the nodes were asked for `isWhole`. */
  readonly askedMs: number
  /** Shards that may have unread changes for consumer groups. */
  readonly behind: number
  /** The load average of the last minute, with the run's own share. Windows has 0. */
  readonly loadPerProcessor?: number
}

export interface TimelineParts {
  readonly outlook: ClusterHealth
  readonly truth: LoadOracle
  readonly behind: () => number
}

export class Timeline {
  readonly samples: LoadSample[] = []
  readonly #parts: TimelineParts
  #timer: NodeJS.Timeout | undefined
  /** When the pending health check began, or Infinity if there is none. */
  #openMs = Infinity
  #last = { isWhole: true, lag: 0, askedMs: 0 }
  #atMs = 0
  #written = 0
  #errors: ReadonlyMap<string, number> = new Map()

  constructor (parts: TimelineParts) {
    this.#parts = parts
  }

  start (): void {
    const { truth } = this.#parts
    this.#atMs = truth.nowMs
    this.#written = truth.written
    this.#errors = truth.failed.counts
    this.#timer = setInterval(() => this.#take(), SAMPLE_MS)
  }

  #take (): void {
    const { outlook, truth, behind } = this.#parts
    const { nowMs, written, failed: { counts: errors } } = truth
    const failed = [...errors].map(([code, count]) =>
      [code, count - (this.#errors.get(code) ?? 0)] as const
    )
    this.samples.push({
      ...this.#last,
      atMs: nowMs,
      forMs: nowMs - this.#atMs,
      written: written - this.#written,
      failed: Object.fromEntries(failed.filter(([, count]) => count > 0)),
      p99Ms: truth.takeP99(),
      // A paused node does not answer.
      isWhole: this.#last.isWhole && nowMs - this.#openMs < ANSWERED_MS,
      behind: behind(),
      loadPerProcessor: (loadavg()[0] ?? 0) / availableParallelism()
    })
    this.#atMs = nowMs
    this.#written = written
    this.#errors = errors
    if (this.#openMs !== Infinity) return
    this.#openMs = nowMs
    void outlook.look().then(({ lacks, lag }) => {
      this.#openMs = Infinity
      this.#last = { isWhole: lacks === '', lag, askedMs: nowMs }
    })
  }

  end (): void {
    clearInterval(this.#timer)
  }
}
