/**
 * The collector's share of a turn, read from V8's trace. The `gc` entries of `perf_hooks` do not
 * suffice: they leave out marking in steps, and sweeping at an allocation.
 */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setFlagsFromString } from 'node:v8'
import { lengthMs, overlapMs, type Gap, type Turn } from './turn-meter.js'

/** An event of Chromium's Trace Event Format. Times are microseconds of the monotonic clock. */
export interface V8TraceEvent {
  readonly name?: string
  readonly tid: number
  readonly ts: number
  /** Absent where the event is a moment, and no stretch of work. */
  readonly dur?: number
  /** The processor time of the thread. */
  readonly tdur?: number
  readonly args?: { readonly name?: string }
}

export interface CollectorWork extends Gap {
  readonly cpuMs: number
}

/** The flags with which a process of Node writes the trace into `dir`. It ends by `exitTraced`. */
export function traceFlags (dir: string): string[] {
  return [
    '--expose-gc',
    '--trace-event-categories=disabled-by-default-v8.gc',
    `--trace-event-file-pattern=${join(dir, '${rotation}.json')}`
  ]
}

/**
 * Ends a traced process. At an exit Node writes out the trace while V8's sweeper threads may still
 * add to it, and dies of SIGSEGV (of the kind of nodejs/node#25007). One more collection waits for
 * those threads, and starts none.
 */
export function exitTraced (): never {
  setFlagsFromString('--no-concurrent-sweeping')
  setFlagsFromString('--no-concurrent-array-buffer-sweeping')
  globalThis.gc?.()
  process.exit(0)
}

/** The trace is whole only when its process has ended. */
export async function readTrace (dir: string): Promise<V8TraceEvent[]> {
  const files = await readdir(dir)
  const texts = await Promise.all(files.map(file => readFile(join(dir, file), 'utf8')))
  return texts.flatMap(text => (JSON.parse(text) as { traceEvents: V8TraceEvent[] }).traceEvents)
}

/** The outermost events in the event loop's thread: the phases within them must not count again. */
export function collectorWorkOf (events: readonly V8TraceEvent[]): CollectorWork[] {
  const loop = events.find(({ args }) => args?.name === 'JavaScriptMainThread')?.tid
  const outerFirst = events.filter(({ tid }) => tid === loop)
    .sort((a, b) => a.ts - b.ts || (b.dur ?? 0) - (a.dur ?? 0))
  const work: CollectorWork[] = []
  let busyUntil = 0
  for (const { ts, dur, tdur = 0 } of outerFirst) {
    if (dur === undefined || ts < busyUntil) continue
    busyUntil = ts + dur
    work.push({ fromMs: ts / 1e3, toMs: busyUntil / 1e3, cpuMs: tdur / 1e3 })
  }
  return work
}

/**
 * A turn without the collector, and without the time in which others had the processors. A wait for
 * the disk stays in it. The collector may have been queued too, so of the queued time only that
 * part is taken off which cannot lie within a collection.
 */
export function ownMsOf (turn: Turn, work: readonly CollectorWork[]): number {
  let collectorMs = 0
  let idleInCollectorMs = 0
  for (const chunk of work) {
    const ms = overlapMs(turn, chunk)
    if (ms === 0) continue
    collectorMs += ms
    idleInCollectorMs += ms * Math.max(0, 1 - chunk.cpuMs / lengthMs(chunk))
  }
  return Math.max(0, lengthMs(turn) - collectorMs - Math.max(0, turn.queuedMs - idleInCollectorMs))
}
