import { assertMethods } from '../engine/checks/has-calls.js'
import { assertLimits, limits as usualLimits, type Limits } from '../engine/limits.js'
import type { Ports } from '../engine/ports.js'
import { InProcessNetwork } from '../replication/transport/in-process/network.js'
import type { Transport } from '../replication/transport/transport.js'
import { systemPorts } from './system-ports.js'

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
