/** The environment of a node or client that a program may replace, and their defaults. */
import { assertSignal } from '../engine/calls/call.js'
import type { Metering } from '../engine/calls/meters.js'
import { assertMethods } from '../engine/checks/has-calls.js'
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
import { warn, warningListener } from './observe/warnings.js'

/** The limits, ports and listener of a node or client, with defaults applied. */
export interface Environment {
  readonly limits: Limits
  readonly ports: Ports
  readonly onEvent: OnMillpondEvent
  readonly isTraced: boolean
  readonly connectSignal?: AbortSignal | undefined
  readonly metrics?: ProcessMetrics
  readonly metering?: Metering
}

/**
 * The second argument of `openNode` and `connect`: event listeners, metrics and replaceable parts.
 */
export interface Wiring {
  /**
   * Connects nodes and clients without NATS: `createNetwork()`, or your own transport. Ignored if
   * the configuration has `nats`. Default: a node gets a private network, and a client needs
   * `nats`.
   */
  readonly network?: Network
  /**
   * The clock, timers and randomness. An invalid port makes `openNode` or `connect` throw a
   * TypeError. If a port fails later, the system's is used instead, with one process warning.
   * Default: those of the system. With custom ports, SQLite runs on the event loop instead of a
   * worker thread.
   */
  readonly ports?: Ports
  /**
   * The limits of the node or client, from `limitsWith`. Use the same in the whole cluster, because
   * a node refuses what another one wrote under larger limits. An invalid value makes `openNode` or
   * `connect` throw a TypeError. Default: `limits`.
   */
  readonly limits?: Limits
  /**
   * Opens the store of a cache. The node closes it, and a client opens none. Cannot be combined
   * with `dataDir` or `durability`. If it throws, `openNode` fails: a TypeError or an error with a
   * `code` is rethrown, and any other is wrapped in a StoreError. Default: SQLite in `dataDir`, or
   * memory without one.
   */
  readonly openStore?: (cache: string) => Store
  /**
   * Receives every event of the node or client, in order, each in its own microtask. It may call
   * the node and its caches. If it throws or rejects, that is reported once as a process warning
   * and has no other effect. Default: no listener, and the first failed write of each error code is
   * reported as a process warning.
   */
  readonly onEvent?: OnMillpondEvent
  /**
   * Whether to create spans for writes and deliveries, with the OpenTelemetry SDK that your program
   * has registered. A node passes trace contexts on even without it. Default: false.
   */
  readonly tracing?: boolean
  /**
   * Metrics from `createMetrics()`, which then cover this node or client. It is a TypeError if
   * another open node or client uses them. Default: nothing is measured.
   */
  readonly metrics?: Metrics
  /**
   * Aborts the wait for the first connection to NATS, so that `openNode` or `connect` rejects with
   * AbortedError. It has no effect once there is a connection.
   */
  readonly signal?: AbortSignal
  /** Receives the internals of the node or client before it joins. For simulations and tests. */
  readonly onInside?: (inside: Inside) => void
}

const KNOWN: ReadonlySet<string> = new Set<keyof Wiring>(['network', 'ports', 'limits', 'openStore',
  'onEvent', 'tracing', 'metrics', 'signal', 'onInside'])

/**
 * The methods that each part must have. They are checked up front, so that a mistake does not
 * surface later in a timer.
 */
const CALLS = [
  ['network', ['connect']],
  ['ports', ['clock.wallMs', 'clock.monotonicMs', 'timers.after', 'random.uint32']],
  ['openStore', []],
  ['onEvent', []],
  ['onInside', []]
] as const satisfies ReadonlyArray<readonly [part: keyof Wiring, calls: readonly string[]]>

/**
 * @param call the function that received the wiring
 * @throws TypeError for invalid limits, an unknown option, or a part that lacks a required method
 */
export function environmentOf (wiring: Wiring, call: 'openNode' | 'connect'): Environment {
  assertKnown(wiring, KNOWN, call)
  for (const [part, calls] of CALLS) {
    if (wiring[part] !== undefined) assertMethods(part, wiring[part], calls)
  }
  const { limits = usualLimits, ports, onEvent, tracing = false, signal } = wiring
  if (signal !== undefined) assertSignal(signal)
  assertLimits(limits)
  if (typeof tracing !== 'boolean') {
    throw new TypeError(`tracing must be true or false, got ${describe(tracing)}`)
  }
  const environment = {
    limits,
    isTraced: tracing,
    connectSignal: signal,
    ports: ports === undefined ? systemPorts : guardedPorts(ports),
    onEvent: onEvent === undefined ? warningListener(limits) : guardedListener(onEvent)
  }
  return wiring.metrics === undefined ? environment : measured(environment, wiring.metrics)
}

function measured (environment: Environment, given: Metrics): Environment {
  const metrics = checkMetrics(given)
  const count = guardedListener(metrics.onEvent)
  return {
    ...environment,
    metrics,
    metering: metrics.begin(environment.ports.clock),
    onEvent (event) {
      count(event)
      environment.onEvent(event)
    }
  }
}

/** Passes the internals of a node or client to `onInside`. @throws what that throws */
export function notifyInside (onInside: Wiring['onInside'], inside: Inside): void {
  whenRejected(onInside?.(inside), error => warn(`onInside failed: ${messageOf(error)}`))
}

/**
 * Keeps a listener from breaking the node. It runs in a later microtask, because events are emitted
 * in the middle of a merge or a move, when a call to the cache would see a half-applied change.
 */
function guardedListener (onEvent: OnMillpondEvent): OnMillpondEvent {
  let hasWarned = false
  const failed = (type: string, thrown: unknown): void => {
    if (hasWarned) return
    hasWarned = true
    warn(
      `onEvent threw at the event ${type}: ${messageOf(thrown)}; further failures of it are ` +
        'not reported'
    )
  }
  const deliver: OnMillpondEvent = event => {
    try {
      whenRejected(onEvent(event), thrown => failed(event.type, thrown))
    } catch (thrown) {
      failed(event.type, thrown)
    }
  }
  return event => void Promise.resolve(event).then(deliver)
}
