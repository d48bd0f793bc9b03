/** The real clock, timers and randomness. Everything else gets them as ports. */
import { randomBytes } from 'node:crypto'
import { uptime } from 'node:os'
import { performance } from 'node:perf_hooks' // the global one is behind a getter
import type { Ports, Timer } from '../engine/ports.js'
import { intervals } from '../engine/timing.js'

/** The longest delay that setTimeout takes: a longer one would fire at once. */
const MAX_DELAY_MS = 2 ** 31 - 1

export const systemPorts: Ports = {
  clock: {
    wallMs,
    monotonicMs: () => performance.now(),
    suspendedMs
  },
  timers: { after },
  random: { uint32: () => randomBytes(4).readUInt32LE() }
}

/** The largest fraction that is added to a millisecond, so that it never reaches the next one. */
const LAST_PART_MS = 0.999
/** The offset from monotonic time to wall time, as of the last reading. */
let originMs = performance.timeOrigin

/**
 * Wall time with fractions of a millisecond. It reads the wall clock on every call, because the
 * monotonic clock stops while the machine is suspended and does not follow clock adjustments. The
 * monotonic clock only supplies the fraction, so the whole milliseconds always match `Date.now()`.
 */
function wallMs (): number {
  const shownMs = Date.now()
  const sinceMs = performance.now()
  const partMs = originMs + sinceMs - shownMs
  const keptMs = Math.min(LAST_PART_MS, Math.max(0, partMs))
  if (keptMs !== partMs) originMs = shownMs + keptMs - sinceMs
  return shownMs + keptMs
}

const upBeforeMs = upMs() - performance.now()
/** Wall time minus monotonic time, as of the last check for a suspension. */
let offsetMs = performance.timeOrigin
let suspendedForMs = 0
/**
 * The wall time of the last call. Every put makes one, so repeats within a millisecond return
 * early.
 */
let lastCheckMs = 0

/**
 * The total time for which the machine was suspended. If the wall clock has jumped against the
 * monotonic one, either it was set or the machine was suspended. Only after a suspension has the
 * uptime grown by more than the monotonic clock.
 */
function suspendedMs (): number {
  const shownMs = Date.now()
  if (shownMs === lastCheckMs) return suspendedForMs
  lastCheckMs = shownMs
  const currentOffsetMs = shownMs - performance.now()
  if (Math.abs(currentOffsetMs - offsetMs) > intervals.clockStepMs) {
    offsetMs = currentOffsetMs
    const forMs = upMs() - performance.now() - upBeforeMs
    if (forMs > suspendedForMs + intervals.clockStepMs) suspendedForMs = forMs
  }
  return suspendedForMs
}

/** The machine's uptime including suspensions, or NaN if it is not available. */
function upMs (): number {
  try {
    return uptime() * 1000
  } catch {
    return NaN
  }
}

function after (delayMs: number, fn: () => void): Timer {
  if (delayMs <= 0) {
    const immediate = setImmediate(fn)
    return { cancel: () => clearImmediate(immediate) }
  }
  if (delayMs <= MAX_DELAY_MS) {
    const timeout = setTimeout(fn, delayMs)
    return { cancel: () => clearTimeout(timeout) }
  }
  let timer = after(MAX_DELAY_MS, () => {
    timer = after(delayMs - MAX_DELAY_MS, fn)
  })
  return { cancel: () => timer.cancel() }
}
