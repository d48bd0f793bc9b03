/** Connecting. */
import { messageOf } from '../../engine/base/thrown.js'
import { ConnectionError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import { settledWithin } from '../../engine/base/settled-within.js'
import type { Transport } from '../../replication/transport/transport.js'
import type { Network } from '../network.js'
import { closeQuietly, mayReachCaller } from './checks.js'
import { guardedTransport, type GuardOptions } from './guarded-transport.js'

/**
 * @param timeoutMs Infinity for no limit
 * @throws ConnectionError, or the network's own error if it has a code; TypeError if the network
 *   returns no Transport
 */
export async function connectOver (
  network: Network,
  timeoutMs: number,
  options: GuardOptions
): Promise<Transport> {
  const { name, ports: { timers }, onProblem } = options
  const dialling = dial(network, name, onProblem)
  if (timeoutMs < Infinity && !await settledWithin(dialling, timers, timeoutMs)) {
    closeLate(dialling, options)
    throw new ConnectionError(
      `${name} cannot connect over its network: no answer within ${timeoutMs} ms`
    )
  }
  const given = await dialling
  try {
    return guardedTransport(given, options)
  } catch (error) {
    await settledWithin(closeQuietly(given), timers, intervals.undoTimeoutMs)
    if (mayReachCaller(error)) throw error
    throw connectFailure(name, error)
  }
}

/**
 * Closes a transport that arrives after the timeout. A failure goes to `onProblem`, because no
 * caller is waiting any more.
 */
function closeLate (dialling: Promise<unknown>, options: GuardOptions): void {
  dialling.then(async late => {
    try {
      await guardedTransport(late, options).close()
    } catch (error) {
      await closeQuietly(late)
      throw error
    }
  }).catch(options.onProblem)
}

function connectFailure (name: string, cause: unknown): ConnectionError {
  return new ConnectionError(
    `${name} cannot connect over its network: ${messageOf(cause)}`,
    cause
  )
}

async function dial (
  network: Network,
  name: string,
  onProblem: (error: unknown) => void
): Promise<unknown> {
  try {
    return await network.connect(name, { onProblem })
  } catch (cause) {
    if (mayReachCaller(cause)) throw cause
    throw connectFailure(name, cause)
  }
}
