/**
 * A child process with an embedded node that runs several caches, to test that they stay isolated.
 */
import { openNode } from '../../node/open-node.js'
import { endWithSuite } from './suite-process.js'
import type { NatsAccess } from './network-nats.js'

export interface NeighbourConfig {
  readonly name: string
  readonly cluster: string
  readonly caches: readonly string[]
  readonly servers: readonly string[]
  readonly access: NatsAccess
  readonly data: string
}

async function run (
  { name, cluster, caches, servers, access, data }: NeighbourConfig
): Promise<void> {
  const node = await openNode(
    {
      name,
      cluster,
      dataDir: data,
      expectNodes: 1,
      nats: { servers: [...servers], ...access },
      // With equal settings, equal keys map to equal shards, so only the name keeps the caches
      // apart.
      caches: Object.fromEntries(caches.map(cache => [cache, { replicas: 1, groups: 8 }]))
    },
    { onEvent: () => {} }
  )
  await node.whenReady()
  process.send?.('ready')
}

endWithSuite()
await run(JSON.parse(process.argv[2] ?? '') as NeighbourConfig)
