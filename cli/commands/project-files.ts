/**
 * The files that `millpond init` writes, by name. The programs end with .mjs, so that they run
 * beside any package.json. The generated package.json lists no dependency: Millpond is in no
 * registry yet, so `npm install` would fetch whichever package has its name there.
 */
import type { NodeConfig } from '../../node/config.js'

const CONFIG = {
  cluster: 'demo',
  name: 'node-1',
  nats: { servers: 'nats://127.0.0.1:4222' },
  dataDir: 'data',
  caches: { offers: { shards: 64, indexes: { country: 'equality', price: 'range' } } }
} satisfies NodeConfig

const PACKAGE = {
  private: true,
  scripts: {
    start: 'node start.mjs',
    produce: 'node produce.mjs',
    consume: 'node consume.mjs'
  }
}

export const PROJECT_FILES: Readonly<Record<string, string>> = {
  'millpond.config.json': `${JSON.stringify(CONFIG, null, 2)}\n`,
  'package.json': `${JSON.stringify(PACKAGE, null, 2)}\n`,
  '.gitignore': 'node_modules/\ndata*/\n',

  'README.md': `# A Millpond project

The settings are in millpond.config.json, and the code is in offers.mjs.
To run everything in one process, without a server:

    node start.mjs

To run a cluster, start each of these in its own terminal, in this directory:

    nats-server
    npx millpond node --expect-nodes 1
    node consume.mjs
    node produce.mjs
    npx millpond top

A new cache waits for two nodes, one for each replica; --expect-nodes 1 starts it with one.
Each further node needs its own name and directory:

    npx millpond node --name node-2 --data data-2
`,

  'offers.mjs': `// The settings, the producer and the consumer. Put your own code here.
import { readFileSync } from 'node:fs'

export const config = JSON.parse(
  readFileSync(new URL('millpond.config.json', import.meta.url), 'utf8')
)
export const [cacheName] = Object.keys(config.caches)

// A thousand events about three records. Fields merge, and the latest price wins.
export async function produce (offers) {
  for (const [i, country] of ['France', 'Germany', 'Spain'].entries()) {
    await offers.put(\`sku-\${i}\`, { country })
  }
  for (let event = 1; event <= 1000; event++) {
    void offers.put(\`sku-\${event % 3}\`, { price: event / 100 })
  }
  await offers.flush() // waits for the writes, and throws if one failed
}

// A consumer gets the current state of each record, from its group's committed position on.
export async function consume (offers, options) {
  for await (const batch of offers.consume({ group: 'printer', ...options })) {
    for (const { key, deleted, fields } of batch.changes) {
      console.log(key, deleted ? 'deleted' : JSON.stringify(fields))
    }
    await batch.commit()
  }
}
`,

  'start.mjs': `// A node, the producer and the consumer in one process, without server or disk.
import { openNode } from 'millpond'
import { cacheName, config, consume, produce } from './offers.mjs'

const node = await openNode({ cluster: config.cluster, caches: config.caches })
await produce(node.cache(cacheName))
await consume(node.cache(cacheName), { stopWhenIdleMs: 500 })
await node.close()
`,

  'produce.mjs': `// Writes to the cluster of millpond.config.json, as a client.
import { connect } from 'millpond'
import { cacheName, config, produce } from './offers.mjs'

const client = await connect({ cluster: config.cluster, nats: config.nats })
await produce(client.cache(cacheName))
await client.close()
`,

  'consume.mjs': `// Prints the changes in the cluster of millpond.config.json, until Ctrl-C.
import { connect } from 'millpond'
import { cacheName, config, consume } from './offers.mjs'

const stop = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => stop.abort())

const client = await connect({ cluster: config.cluster, nats: config.nats })
await consume(client.cache(cacheName), { signal: stop.signal })
await client.close()
`
}
