/** How a node or client is connected: over NATS, or over a network that it is handed. */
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
import type { Surroundings } from './wiring.js'

/** The cluster that a node or client connects to, the way there, and its name. */
export interface Dial {
  readonly cluster: string
  /** The name of the node or client. */
  readonly name: string
  readonly timing: Timing
  readonly nats: CheckedClientConfig['nats']
  /** Counts where no NATS servers are given. */
  readonly network: Network | undefined
  /**
   * How long connecting may take, and 3 s at least over NATS. Default: 3 s over NATS, and as long
   * as it likes over another network.
   */
  readonly connectTimeoutMs?: number | undefined
  /** Whether NATS is waited for without a time limit. */
  readonly waitsForNats?: boolean
}

interface TransportListeners {
  readonly onDenied: (error: PermissionError) => void
  readonly onSocket: (server: string, reason?: string) => void
}

/**
 * Connects, and puts the context of a node or client together. Where that fails, nothing stays
 * connected.
 * @throws as openTransport, and as the transport's subscribe
 */
export async function openContext (dial: Dial, surroundings: Surroundings): Promise<NodeContext> {
  const adapter = surroundings.isTraced ? await import('./tracing/open-telemetry.js') : undefined
  let messenger: Messenger | undefined
  let socket = {}
  const transport = await openTransport(dial, surroundings, {
    onDenied: error => messenger?.denied(error),
    onSocket (server, reason) {
      socket = { server, ...reason !== undefined && { reason } }
    }
  })
  try {
    messenger = new Messenger({ ...surroundings, transport })
    return {
      ...surroundings,
      // The port of a transport tells only whether it is connected.
      onEvent: event =>
        surroundings.onEvent(event.type === 'connection' ? { ...event, ...socket } : event),
      timing: dial.timing,
      tracing: adapter?.openTelemetry(dial.cluster, dial.name, surroundings.limits),
      messenger,
      subjects: subjectsOf(dial.cluster)
    }
  } catch (error) {
    await undoAll([() => transport.close()], surroundings.ports.timers)
    throw error
  }
}

/**
 * @throws ConnectionError when the server cannot be reached, naming it and the fix; ConfigError
 *   when there is nothing to connect to; ConfigConflictError when the name is taken; TypeError
 *   when a network gives no Transport
 */
async function openTransport (
  { cluster, nats, network, connectTimeoutMs = 0, waitsForNats, name }: Dial,
  { limits, ports, onEvent, connectSignal }: Surroundings,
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
      onWaiting: waitsForNats === true ? reporterOfWait({ ports, onEvent }) : undefined,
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

/** Servers are dialled several times a second, which is too often for a log. */
function reporterOfWait (
  { ports: { clock }, onEvent }: Pick<Surroundings, 'ports' | 'onEvent'>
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
