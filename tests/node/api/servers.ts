/** A nats-server and nodes for one test. */
import type { ExecutionContext } from 'ava'
import { openNode } from '../../../index.js'
import { startNatsServer } from '../../support/nats-server.js'

export async function newServer (
  t: ExecutionContext,
  config?: string,
  timeoutMs = 180_000
): Promise<string> {
  t.timeout(timeoutMs)
  const server = await startNatsServer(config === undefined ? {} : { config })
  t.teardown(() => server.stop())
  return server.url
}

export async function nodeHere (t: ExecutionContext, nats: object, more: object = {}) {
  const config = { cluster: 'millpond', caches: { default: {} }, expectNodes: 1, ...more }
  const node = await openNode({ ...config, nats: nats as { servers: string } }, { onEvent () {} })
  t.teardown(() => node.close())
  await node.whenReady()
  return node
}
