import { connect, type MillpondClient } from '../../node/client.js'
import { systemPorts } from '../../node/system-ports.js'
import type { NatsAccess } from '../network/logins.js'
import type { Scope } from '../scope.js'
import type { NodeStarts } from './starts.js'

export interface ClientOptions {
  readonly name: string
  /** How far its wall clock is ahead, in milliseconds. */
  readonly clockMs?: number
  /** Whether it reaches the servers through links, which can be cut, silenced or slowed. */
  readonly isLinked?: boolean
}

/** Connects a client in this process. It is closed when the scope ends. */
export async function connectClient (
  scope: Scope,
  { name, clockMs = 0 }: ClientOptions,
  cluster: string,
  nats: NatsAccess & { readonly servers: string[] },
  { starts, crashes }: { readonly starts: NodeStarts, readonly crashes: string[] }
): Promise<MillpondClient> {
  const { clock } = systemPorts
  const ports = { ...systemPorts, clock: { ...clock, wallMs: () => clock.wallMs() + clockMs } }
  const client = await connect(
    { cluster, name, nats },
    {
      ports,
      // Failed writes are counted by the load.
      onEvent: event => {
        if (event.type === 'member-joined') starts.joined(event.node)
        if (event.type === 'handler-failed') {
          crashes.push(`a handler of ${name} threw: ${String(event.error)}`)
        }
      }
    }
  )
  scope.teardown(() => client.close())
  return client
}
