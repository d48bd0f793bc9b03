/**
 * What a node takes from its process: the real clock, timers and randomness, the in-process
 * network, and the size and settings of the heap. All other code gets time and randomness through
 * ports.
 */
import { randomBytes } from 'node:crypto'
import { totalmem, uptime } from 'node:os'
import { performance } from 'node:perf_hooks'
import { getHeapStatistics, setFlagsFromString } from 'node:v8'
import { assertMethods } from '../engine/checks/arguments.js'
import { assertLimits, limits as usualLimits, type Limits } from '../engine/limits.js'
import type { Ports, Timer } from '../engine/ports.js'
import { InProcessNetwork } from '../replication/transport/in-process-network.js'
import type { Transport } from '../replication/transport/transport.js'

// the global one is behind a getter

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
 * A shorter jump of the wall clock, or suspension of the machine, cannot be distinguished from
 * the rounding of the clocks.
 */
const CLOCK_STEP_MS = 100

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
  if (Math.abs(currentOffsetMs - offsetMs) > CLOCK_STEP_MS) {
    offsetMs = currentOffsetMs
    const forMs = upMs() - performance.now() - upBeforeMs
    if (forMs > suspendedForMs + CLOCK_STEP_MS) suspendedForMs = forMs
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

/**
 * Connects nodes and clients without NATS. Use `createNetwork()` within one process, or return your
 * own Transport (see `millpond/adapters`) from `connect`.
 */
export interface Network {
  /**
   * Opens a connection, which its node or client closes. `name` is the name of that node or client.
   * `onProblem` receives exceptions of message handlers, and problems that no call reports. Limits
   * are not passed here: give the network the same ones as `Wiring.limits` (the second argument of
   * `createNetwork`). It uses maxPartBytes, maxUnflushedBytes and maxSubjectBytes.
   *
   * `openNode` and `connect` rethrow a TypeError or an error with a `code`, and wrap any other
   * error in a ConnectionError. The same applies to every call of the Transport except `publish`.
   * `connect` gives up after `connectTimeoutMs`, while `openNode` waits.
   * @throws ConfigConflictError if the name is taken; ConnectionError if it cannot connect
   */
  connect(
    name: string,
    options: { readonly onProblem: (error: unknown) => void }
  ): Transport | Promise<Transport>
}

/**
 * Creates a network within this process. Pass it as `network` to every `openNode` and `connect`
 * that should see each other.
 * @param ports its timers deliver messages, and its randomness decides faults. Default: those of
 *   the system
 * @param limits maxPartBytes limits a message, and maxUnflushedBytes a sender. Default: `limits`
 * @throws TypeError that names the invalid argument
 */
export function createNetwork (
  ports: Pick<Ports, 'timers' | 'random'> = systemPorts,
  limits: Limits = usualLimits
): InProcessNetwork {
  assertLimits(limits)
  assertMethods('ports', ports, ['timers.after', 'random.uint32'])
  return new InProcessNetwork({ limits, timers: ports.timers, random: ports.random })
}

/*
 * `keepHeapTight` makes V8 collect its old generation sooner, and compact it. By default V8 lets it
 * grow to four times its live bytes, and evicted shards are all garbage there. New entries are
 * scattered among that garbage, so no page becomes free without compaction.
 *
 * The flags affect the whole process. So only commands set them, and the library never does.
 */

/** A smaller budget leaves little to compact, and compacting doubles the time of collections. */
const COMPACTED_BUDGET_BYTES = 16 * 2 ** 20

/**
 * Leaves out each flag that the user has set or switched off. Call it once the node is open: a
 * start makes little garbage, and would take longer.
 */
export function keepHeapTight (budgetBytes: number): void {
  const given = process.execArgv.join(' ').replaceAll('_', '-')
  const set = (flag: string, value = ''): void => {
    if (!given.includes(flag)) setFlagsFromString(`--${flag}${value}`)
  }
  set('heap-growing-percent', '=25')
  if (budgetBytes >= COMPACTED_BUDGET_BYTES) set('optimize-for-size')
}

/**
 * The default memory budget: half of the lowest of these limits. A cgroup without a limit reports
 * 0, undefined or 2^64.
 */
export function defaultBudgetBytes (
  limitsBytes = [process.constrainedMemory(), totalmem()]
): number {
  return Math.floor(Math.min(...limitsBytes.filter(bytes => bytes > 0)) / 2)
}

/** How much of any budget may lie in V8's heap, which by default ends at 4 GiB on any machine. */
export function heapBudgetBytes (): number {
  return Math.floor(getHeapStatistics().heap_size_limit / 2)
}
