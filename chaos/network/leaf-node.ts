/**
 * A nats-server that is a leaf node of another, over a link that can be cut and counted. The
 * connection between the two carries the subjects of regions, and no others (docs/regions.md).
 */
import type { Scope } from '../scope.js'
import { Link } from './link.js'
import { startNatsServer, type NatsServer } from './nats-server.js'

const USER = 'leaf'
/**
 * Servers advertise their addresses, which would let peers bypass a link. Nothing listens at this
 * one.
 */
export const NOWHERE = '127.0.0.1:1'

/** The configuration of the server that accepts the leaf node. */
export function hubConfig (port: number): string {
  return `leafnodes { listen: "127.0.0.1:${port}", advertise: "${NOWHERE}",
    authorization { user: ${USER}, password: ${USER} } }\n`
}

export interface LeafNode {
  readonly server: NatsServer
  readonly link: Link
}

/**
 * The server and the link end with the scope.
 * @param port the port that was given to hubConfig
 */
export async function startLeafNode (
  scope: Pick<Scope, 'teardown'>,
  port: number
): Promise<LeafNode> {
  const link = await Link.to(scope, port)
  const url = link.url.replace('nats://', `nats-leaf://${USER}:${USER}@`)
  const local = '["mp.>", "_INBOX_mp.>"]'
  const server = await startNatsServer({
    config: `leafnodes { reconnect: 1, remotes: [
      { url: "${url}", deny_imports: ${local}, deny_exports: ${local} }] }`
  })
  scope.teardown(() => server.kill())
  return { server, link }
}
