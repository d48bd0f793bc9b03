/**
 * How long the event loop of this process keeps timers and messages waiting: the gaps between
 * looks that are one turn apart, with the share of the collector known.
 */
import { constants, PerformanceObserver, type NodeGCPerformanceDetail,
  type PerformanceEntry } from 'node:perf_hooks'

/** A stretch of time, in milliseconds since 1970. */
export interface Gap {
  readonly fromMs: number
  readonly toMs: number
}

/** A gap between two looks, and the time that all threads of the process worked in it. */
interface Turn extends Gap {
  readonly cpuMs: number
}

interface Collection extends Gap {
  /** Of the turn in which it came, and of no later one. */
  readonly sweepMs: number
}

export interface LongestTurn {
  readonly wholeMs: number
  /**
   * The longest when the time of the collector is left out of each, and the time in which other
   * processes had the processor.
   */
  readonly ownMs: number
}

/** Shorter gaps are of no interest, and there are millions of them. */
const LEAST_GAP_MS = 2
/**
 * The event of a full collection ends before the heap is swept. The next allocation of the same
 * turn may have to sweep, which no event tells. With a million records that took up to a fifth as
 * long again (a native profile shows V8's Sweeper), so this share counts as the collector's.
 */
const SWEEP_SHARE = 0.25

export class TurnMeter {
  readonly #gaps: Turn[] = []
  readonly #collections: Collection[] = []
  readonly #observer = new PerformanceObserver(list => {
    for (const entry of list.getEntries()) {
      const fromMs = performance.timeOrigin + entry.startTime
      const toMs = fromMs + entry.duration
      this.#collections.push({ fromMs, toMs, sweepMs: sweepMsOf(entry) })
    }
  })
  #lastMs = now()
  #lastCpuMs = cpuSoFarMs()

  /**
   * @param everyMs how often to look; 0 is at every turn, and takes a whole processor
   */
  constructor (everyMs: number) {
    this.#observer.observe({ entryTypes: ['gc'] })
    const look = (): void => {
      const atMs = now()
      const fromMs = this.#lastMs + everyMs
      const cpuMs = cpuSoFarMs()
      if (atMs - fromMs >= LEAST_GAP_MS) {
        this.#gaps.push({ fromMs, toMs: atMs, cpuMs: cpuMs - this.#lastCpuMs })
      }
      this.#lastMs = atMs
      this.#lastCpuMs = cpuMs
      if (everyMs === 0) setImmediate(look)
      else setTimeout(look, everyMs)
    }
    look()
  }

  /** Call it a turn after the end of the stretch, when the collector's times are known too. */
  longest (stretch: Gap): LongestTurn {
    const gaps = this.#gaps.filter(gap => overlapMs(gap, stretch) > 0)
    const lengthMs = ({ fromMs, toMs }: Gap): number => toMs - fromMs
    const longest = {
      wholeMs: Math.max(0, ...gaps.map(lengthMs)),
      ownMs: Math.max(
        0,
        ...gaps.map(gap =>
          this.#collections.reduce(
            (ms, collection) => ms - collectorMs(gap, collection),
            Math.min(lengthMs(gap), gap.cpuMs)
          )
        )
      )
    }
    // To find this out takes a turn of its own, of a second where there were many collections.
    this.#lastMs = now()
    this.#lastCpuMs = cpuSoFarMs()
    return longest
  }
}

export function now (): number {
  return performance.timeOrigin + performance.now()
}

function cpuSoFarMs (): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

function sweepMsOf (entry: PerformanceEntry): number {
  const { kind } = (entry as PerformanceEntry & { readonly detail: NodeGCPerformanceDetail }).detail
  return kind === constants.NODE_PERFORMANCE_GC_MAJOR ? entry.duration * SWEEP_SHARE : 0
}

function collectorMs (gap: Gap, collection: Collection): number {
  const ms = overlapMs(gap, collection)
  return ms > 0 ? ms + Math.min(collection.sweepMs, Math.max(0, gap.toMs - collection.toMs)) : 0
}

function overlapMs (a: Gap, b: Gap): number {
  return Math.max(0, Math.min(a.toMs, b.toMs) - Math.max(a.fromMs, b.fromMs))
}
