/**
 * Turns the second argument of `openNode` and `connect` into the context of a node or client. It
 * applies defaults, guards what the program supplies, and connects over NATS or a user-supplied
 * network.
 */
import { assertSignal } from '../engine/async/call.js'
import type { Metering } from '../engine/base/meters.js'
import { messageOf } from '../engine/base/thrown.js'
import { assertKnown, assertMethods } from '../engine/checks/arguments.js'
import { assertBooleans, assertFunctions } from '../engine/checks/options.js'
import { ConfigError, PermissionError } from '../engine/errors.js'
import { assertLimits, limits as usualLimits, type Limits } from '../engine/limits.js'
import type { Ports } from '../engine/ports.js'
import type { Timing } from '../engine/timing.js'
import type { Membership } from '../replication/membership/membership.js'
import type { Place } from '../replication/membership/placement.js'
import { NATS_CONNECT_TIMEOUT_MS } from '../replication/nats/dialer.js'
import { connectNats } from '../replication/nats/nats-transport.js'
import { Messenger } from '../replication/transport/messenger.js'
import { subjectsOf } from '../replication/transport/subjects.js'
import type { Transport } from '../replication/transport/transport.js'
import type { Store } from '../storage/store.js'
import type { Caches } from './caches.js'
import type { CheckedClientConfig } from './config.js'
import { undoAll, type NodeContext } from './context.js'
import { warn, warningListener, type OnMillpondEvent } from './events.js'
import { whenRejected } from './guards/checks.js'
import { guardedPorts } from './guards/ports.js'
import { connectOver } from './guards/transport.js'
import type { Departures } from './lifecycle/node-state.js'
import { checkMetrics, type Metrics, type ProcessMetrics } from './observe/metrics.js'
import type { CacheReplica } from './replica/cache-replica.js'
import { systemPorts, type Network } from './system.js'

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
   * Deletes a closed store from `openStore`, because its cache was dropped. Without it, the data
   * stays, and this node cannot run a later cache of that name.
   */
  readonly removeStore?: (cache: string) => void | Promise<void>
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
  'removeStore', 'onEvent', 'tracing', 'metrics', 'signal', 'onInside'])

/**
 * The methods that each part must have. They are checked up front, so that a mistake does not
 * surface later in a timer.
 */
const CALLS = [
  ['network', ['connect']],
  ['ports', ['clock.wallMs', 'clock.monotonicMs', 'timers.after', 'random.uint32']]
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
  const { openStore, removeStore, onInside } = wiring
  assertFunctions({ openStore, removeStore, onEvent, onInside })
  if (signal !== undefined) assertSignal(signal)
  assertLimits(limits)
  assertBooleans({ tracing })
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

export interface ConnectOptions {
  readonly cluster: string
  /** The name of the node or client. */
  readonly name: string
  readonly timing: Timing
  readonly nats: CheckedClientConfig['nats']
  /** Used if no NATS servers are given. */
  readonly network: Network | undefined
  /**
   * The connect timeout, which is at least 3 s over NATS. Default: 3 s over NATS, and no limit over
   * another network.
   */
  readonly connectTimeoutMs?: number | undefined
  /** Whether to wait for NATS without a time limit. */
  readonly waitsForNats?: boolean
}

interface TransportListeners {
  readonly onDenied: (error: PermissionError) => void
  readonly onSocket: (server: string, reason?: string) => void
}

/**
 * Connects, and builds the context of a node or client. If that fails, no connection stays open.
 * @throws the errors of openTransport, and of the transport's subscribe
 */
export async function openContext (
  options: ConnectOptions,
  environment: Environment
): Promise<NodeContext> {
  const adapter = environment.isTraced ? await import('./observe/open-telemetry.js') : undefined
  let messenger: Messenger | undefined
  let socket = {}
  const transport = await openTransport(options, environment, {
    onDenied: error => messenger?.denied(error),
    onSocket (server, reason) {
      socket = { server, ...reason !== undefined && { reason } }
    }
  })
  try {
    messenger = new Messenger({ ...environment, transport })
    return {
      ...environment,
      // The Transport port reports only whether it is connected, so add the server and the reason.
      onEvent: event =>
        environment.onEvent(event.type === 'connection' ? { ...event, ...socket } : event),
      timing: options.timing,
      tracing: adapter?.openTelemetry(options.cluster, options.name, environment.limits),
      messenger,
      subjects: subjectsOf(options.cluster)
    }
  } catch (error) {
    await undoAll([() => transport.close()], environment.ports.timers)
    throw error
  }
}

/**
 * @throws ConnectionError if the server is unreachable; ConfigError if there is nothing to connect
 *   to; ConfigConflictError if the name is taken; TypeError if a network returns no Transport
 */
async function openTransport (
  { cluster, nats, network, connectTimeoutMs = 0, waitsForNats, name }: ConnectOptions,
  { limits, ports, onEvent, connectSignal }: Environment,
  { onDenied, onSocket }: TransportListeners
): Promise<Transport> {
  const onProblem = (error: unknown): void => {
    onEvent({ type: 'connection-problem', error })
    if (error instanceof PermissionError) onDenied(error)
  }
  if (nats !== undefined) {
    return await connectNats({
      ...nats,
      name,
      inboxPrefix: subjectsOf(cluster).inbox(name),
      limits,
      timers: ports.timers,
      random: ports.random,
      onProblem,
      onSocket,
      onWaiting: waitsForNats === true ? natsWaitReporter({ ports, onEvent }) : undefined,
      signal: connectSignal,
      onAllowed: subject => onEvent({ type: 'subscription-allowed', subject }),
      connectTimeoutMs: Math.max(connectTimeoutMs, NATS_CONNECT_TIMEOUT_MS)
    })
  }
  if (network === undefined) {
    throw new ConfigError(
      'there is nothing to connect to. Set nats.servers in the configuration, or pass the ' +
        "nodes' network as Wiring.network in the second argument"
    )
  }
  return await connectOver(network, connectTimeoutMs || Infinity, {
    name,
    limits,
    ports,
    onProblem
  })
}

/**
 * How often the command that runs a node reports what the node is waiting for, until it is ready.
 */
export const READY_REPORT_MS = 5000

/** Throttles the event, because connection attempts come several times a second. */
function natsWaitReporter (
  { ports: { clock }, onEvent }: Pick<Environment, 'ports' | 'onEvent'>
): (error: Error) => void {
  const beginMs = clock.monotonicMs()
  let reportedMs = -Infinity
  return error => {
    const nowMs = clock.monotonicMs()
    if (nowMs - reportedMs < READY_REPORT_MS) return
    reportedMs = nowMs
    onEvent({ type: 'waiting-for-nats', forMs: Math.round(nowMs - beginMs), reason: error.message })
  }
}

/*
 * `Inside` exposes the internals of a node or client, so that simulations and tests can check its
 * guarantees. Treat them as read-only.
 */

export interface Inside {
  /** Absent on a client. */
  readonly self?: Place
  readonly departures?: Departures
  readonly messenger: Messenger
  readonly membership: Membership
  readonly caches: Caches
  /** By cache; empty on a client, and on a node until it begins to join. */
  readonly replicas: ReadonlyMap<string, CacheReplica>
}
