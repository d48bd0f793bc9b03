import { ConfigError, PermissionError } from '../engine/errors.js'
import { intervals, type Timing } from '../engine/timing.js'
import { Messenger } from '../replication/messages/messenger.js'
import { subjectsOf } from '../replication/messages/subjects.js'
import { connectNats } from '../replication/transport/nats/nats-transport.js'
import type { Transport } from '../replication/transport/transport.js'
import type { CheckedClientConfig } from './config.js'
import type { Network } from './network.js'
import type { NodeContext } from './node-context.js'
import { connectOver } from './guards/guarded-network.js'
import { undoAll } from './undoing.js'
import type { Environment } from './wiring.js'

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
export async function openContext (options: ConnectOptions, environment: Environment): Promise<NodeContext> {
  const adapter = environment.isTraced ? await import('./tracing/open-telemetry.js') : undefined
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
      connectTimeoutMs: Math.max(connectTimeoutMs, intervals.natsConnectTimeoutMs)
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

/** Throttles the event, because connection attempts come several times a second. */
function natsWaitReporter (
  { ports: { clock }, onEvent }: Pick<Environment, 'ports' | 'onEvent'>
): (error: Error) => void {
  const beginMs = clock.monotonicMs()
  let reportedMs = -Infinity
  return error => {
    const nowMs = clock.monotonicMs()
    if (nowMs - reportedMs < intervals.readyReportMs) return
    reportedMs = nowMs
    onEvent({ type: 'waiting-for-nats', forMs: Math.round(nowMs - beginMs), reason: error.message })
  }
}
