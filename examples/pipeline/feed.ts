// Writes each file of NDJSON that appears in a folder into a cache, and then removes it. After a
// kill it reads that file again, which does no harm: each event has its own time, and the latest
// wins. Arguments: the URL of NATS, the cache, and the folder.
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { FileSource, Sink } from '../../connectors/index.js' // millpond/connectors
import { connect } from '../../index.js'

const [servers = '127.0.0.1:4222', cache = 'articles', folder = '.'] = process.argv.slice(2)
const client = await connect({ cluster: 'shop', nats: { servers }, connectTimeoutMs: 60_000 })

for (;; await sleep(50)) {
  for (const name of await readdir(folder)) {
    if (!name.endsWith('.ndjson')) continue
    console.log(`reading ${name}`)
    await pipeline(
      new FileSource(join(folder, name), { key: 'id', at: 'at' }),
      // The file may go once two nodes have it on their disks. A restart fits into that time.
      new Sink(client.cache(cache))
    )
    await rm(join(folder, name))
  }
}
