/**
 * A child process with an embedded node that awaits one write after another, and does nothing else.
 * It logs its progress as `<number> <time>` for every thousandth acknowledged write.
 */
import { appendFileSync } from 'node:fs'
import { openNode } from '../../node/open-node.js'
import { endWithSuite } from './suite-process.js'
import type { NatsAccess } from './network-nats.js'

export interface LoopConfig {
  readonly name: string
  readonly cluster: string
  readonly cache: string
  readonly servers: readonly string[]
  readonly access: NatsAccess
  readonly replicas: number
  readonly data: string
  readonly file: string
  /** Write n stores n in the record `loop<n % records>`. */
  readonly records: number
}

const NOTED_EVERY = 1000

async function run (config: LoopConfig): Promise<void> {
  const { name, cluster, cache, servers, access, replicas, data, file, records } = config
  const node = await openNode(
    {
      name,
      cluster,
      dataDir: data,
      expectNodes: replicas,
      nats: { servers: [...servers], ...access },
      caches: { [cache]: { replicas } }
    },
    { onEvent: () => {} }
  )
  await node.whenReady()
  const writes = node.cache(cache)
  for (let n = 1;; n++) {
    await writes.put(`loop${n % records}`, { n }, { ack: 'buffered' })
    if (n % NOTED_EVERY === 0) appendFileSync(file, `${n} ${Date.now()}\n`)
  }
}

endWithSuite()
await run(JSON.parse(process.argv[2] ?? '') as LoopConfig)
