/** The surroundings of a node or client that a program may replace, and their defaults. */
import { assertSignal } from '../engine/calls/call.js'
import type { Metering } from '../engine/calls/meters.js'
import { assertCalls } from '../engine/checks/has-calls.js'
import { assertKnown } from '../engine/checks/known.js'
import { describe } from '../engine/checks/plain.js'
import { messageOf } from '../engine/base/thrown.js'
import { assertLimits, limits as usualLimits, type Limits } from '../engine/limits.js'
import type { Ports } from '../engine/ports.js'
import type { Store } from '../storage/store.js'
import type { OnMillpondEvent } from './events.js'
import type { Inside } from './inside.js'
import type { Network } from './network.js'
import { whenRejected } from './guards/checks.js'
import { guardedPorts } from './guards/guarded-ports.js'
import { systemPorts } from './system-ports.js'
import { checkMetrics, type Metrics, type ProcessMetrics } from './observe/process-metrics.js'
import { warn, warningOfLosses } from './observe/warnings.js'

/** Bounds, ports and listener that a program gives its node or client, defaults included. */
export interface Surroundings {
  readonly limits: Limits
  readonly ports: Ports
  readonly onEvent: OnMillpondEvent
  readonly isTraced: boolean
  readonly connectSignal?: AbortSignal | undefined
  readonly metrics?: ProcessMetrics
  readonly metering?: Metering
}

/** The parts of a node or client that tests and embedders may replace. */
export interface Wiring {
  /**
   * Connects nodes and clients without NATS: createNetwork(), or a transport of one's own. Not used
   * where the configuration has `nats`. Default: for a node a network of its own; a client needs
   * one or the other.
   */
  readonly network?: Network
  /**
   * Time, timers and chance. One that cannot be is a TypeError of openNode or connect; the first
   * failure of each afterwards is a warning of the process, and the system's stands in. Default:
   * those of the system. With others SQLite runs on the event loop, not on a thread (SPEC S8).
   */
  readonly ports?: Ports
  /**
   * The bounds of everything in the node or client (limitsWith): the same for all of a cluster, for
   * a node refuses what another one wrote under larger bounds. Default: `limits`. A value that
   * cannot be is a TypeError of openNode or connect.
   */
  readonly limits?: Limits
  /**
   * Opens the store of a cache, which the node closes; a client opens none. Not together with
   * `dataDir` or `durability`. An error fails openNode: as it is with a code (StoreError), else as
   * the cause of a StoreError; a TypeError stays one. Default: SQLite in `dataDir`, or memory
   * without one.
   */
  readonly openStore?: (cache: string) => Store
  /**
   * Hears everything the node or client reports, in order, each in a microtask of its own. It may
   * call the node and its caches. A mistake in it, an exception or a promise that rejects, is told
   * once as a warning of the process and changes nothing else. Default: the first write that fails
   * with a code is told as a warning of the process, and nothing else listens.
   */
  readonly onEvent?: OnMillpondEvent
  /**
   * Whether writes and deliveries have spans, by the OpenTelemetry SDK that the program has
   * registered (docs/tracing.md). A node passes contexts on without it. Default: false.
   */
  readonly tracing?: boolean
  /**
   * From createMetrics(): they count the events of the node or client, measure its work and show
   * its status (docs/operations.md). A TypeError while another one that is open has them. Default:
   * nothing is measured.
   */
  readonly metrics?: Metrics
  /**
   * Ends the wait for the first connection to NATS: openNode or connect rejects with AbortedError.
   * It has no effect once there is a connection.
   */
  readonly signal?: AbortSignal
  /** Is handed the parts of the node or client before it joins: for simulations and tests. */
  readonly onInside?: (inside: Inside) => void
}

const KNOWN: ReadonlySet<string> = new Set<keyof Wiring>(['network', 'ports', 'limits', 'openStore',
  'onEvent', 'tracing', 'metrics', 'signal', 'onInside'])

/** The calls that each part must have, for a mistake to be found before it is met by a timer. */
const CALLS = [
  ['network', ['connect']],
  ['ports', ['clock.wallMs', 'clock.monotonicMs', 'timers.after', 'random.uint32']],
  ['openStore', []],
  ['onEvent', []],
  ['onInside', []]
] as const satisfies ReadonlyArray<readonly [part: keyof Wiring, calls: readonly string[]]>

/**
 * @param call the function that was given the wiring
 * @throws TypeError when the limits cannot be, on a part that there is not, or on one that lacks
 *   what it must have
 */
export function surroundingsOf (wiring: Wiring, call: 'openNode' | 'connect'): Surroundings {
  assertKnown(wiring, KNOWN, call)
  for (const [part, calls] of CALLS) {
    if (wiring[part] !== undefined) assertCalls(part, wiring[part], calls)
  }
  const { limits = usualLimits, ports, onEvent, tracing = false, signal } = wiring
  if (signal !== undefined) assertSignal(signal)
  assertLimits(limits)
  if (typeof tracing !== 'boolean') {
    throw new TypeError(`tracing must be true or false, got ${describe(tracing)}`)
  }
  const surroundings = {
    limits,
    isTraced: tracing,
    connectSignal: signal,
    ports: ports === undefined ? systemPorts : guardedPorts(ports),
    onEvent: onEvent === undefined ? warningOfLosses(limits) : guardedListener(onEvent)
  }
  return wiring.metrics === undefined ? surroundings : measured(surroundings, wiring.metrics)
}

function measured (surroundings: Surroundings, given: Metrics): Surroundings {
  const metrics = checkMetrics(given)
  const count = guardedListener(metrics.onEvent)
  return {
    ...surroundings,
    metrics,
    metering: metrics.begin(surroundings.ports.clock),
    onEvent (event) {
      count(event)
      surroundings.onEvent(event)
    }
  }
}

/** Hands the parts of a node or client to a program that wants them. @throws what it throws */
export function tellInside (onInside: Wiring['onInside'], inside: Inside): void {
  whenRejected(onInside?.(inside), error => warn(`onInside failed: ${messageOf(error)}`))
}

/**
 * A listener is no part of the work, and must not break it. So it runs afterwards: events arise in
 * the middle of a merge or a move, where a call of the cache would meet half a change.
 */
function guardedListener (onEvent: OnMillpondEvent): OnMillpondEvent {
  let hasWarned = false
  const failed = (type: string, thrown: unknown): void => {
    if (hasWarned) return
    hasWarned = true
    warn(
      `onEvent failed at an event ${type}: ${messageOf(thrown)}; later failures of it are not told`
    )
  }
  const tell: OnMillpondEvent = event => {
    try {
      whenRejected(onEvent(event), thrown => failed(event.type, thrown))
    } catch (thrown) {
      failed(event.type, thrown)
    }
  }
  return event => void Promise.resolve(event).then(tell)
}
