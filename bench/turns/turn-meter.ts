/**
 * How long the event loop of this process keeps timers and messages waiting: the gaps between
 * looks that are one turn apart.
 */
import { existsSync, openSync, readSync } from 'node:fs'

/** A stretch of time, in milliseconds of the machine's monotonic clock, which processes share. */
export interface Gap {
  readonly fromMs: number
  readonly toMs: number
}

export interface Turn extends Gap {
  /** How long the event loop could have run, and others had the processors. */
  readonly queuedMs: number
  /** How long it waited for a disk, or for the collector's threads. */
  readonly asleepMs: number
}

type ThreadTimes = Omit<Turn, keyof Gap>

/** Shorter gaps are of no interest, and there are millions of them. */
const LEAST_GAP_MS = 2
/** Linux's; nanoseconds on a processor, then in the run queue (scheduler/sched-stats.rst). */
const SCHEDULER_FILE = '/proc/thread-self/schedstat'

export class TurnMeter {
  readonly #turns: Turn[] = []
  readonly #timesSoFar = threadClock()
  #last = this.#timesSoFar()
  #lastMs = now()

  /**
   * @param everyMs how often to look; 0 is at every turn, and takes a whole processor. Default: its
   *   caller looks
   * @param leastMs of the turns that are kept
   */
  constructor (everyMs?: number, private readonly leastMs = LEAST_GAP_MS) {
    const again = (): void => {
      this.look(everyMs)
      if (everyMs === 0) setImmediate(again)
      else setTimeout(again, everyMs)
    }
    if (everyMs !== undefined) again()
  }

  /** @param waitedMs of the time since the last look, which is no part of a turn */
  look (waitedMs = 0): void {
    const [fromMs, toMs] = [this.#lastMs + waitedMs, now()]
    const times = this.#timesSoFar()
    if (toMs - fromMs >= this.leastMs) {
      const queuedMs = times.queuedMs - this.#last.queuedMs
      const asleepMs = Math.max(0, times.asleepMs - this.#last.asleepMs)
      this.#turns.push({ fromMs, toMs, queuedMs, asleepMs })
    }
    this.#lastMs = toMs
    this.#last = times
  }

  /** The turns that touch the stretch. Call it a turn after the end of the stretch. */
  turnsIn (stretch: Gap): Turn[] {
    return this.#turns.filter(turn => overlapMs(turn, stretch) > 0)
  }
}

export function now (): number {
  return Number(process.hrtime.bigint()) / 1e6
}

export function lengthMs ({ fromMs, toMs }: Gap): number {
  return toMs - fromMs
}

export function overlapMs (a: Gap, b: Gap): number {
  return Math.max(0, Math.min(a.toMs, b.toMs) - Math.max(a.fromMs, b.fromMs))
}

/** On other systems it is constant, so that the time of other processes counts as a turn's own. */
function threadClock (): () => ThreadTimes {
  if (!existsSync(SCHEDULER_FILE)) return () => ({ queuedMs: 0, asleepMs: 0 })
  const file = openSync(SCHEDULER_FILE, 'r')
  const bytes = Buffer.alloc(128)
  return () => {
    const text = bytes.toString('latin1', 0, readSync(file, bytes, 0, bytes.length, 0))
    const [ranMs = 0, queuedMs = 0] = text.split(' ').map(ns => Number(ns) / 1e6)
    return { queuedMs, asleepMs: now() - ranMs - queuedMs }
  }
}
