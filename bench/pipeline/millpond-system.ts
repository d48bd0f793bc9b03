/** Millpond with its defaults: 64 shards in SQLite, with repair and all checks. */
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Sink } from '../../connectors/index.js'
import { piecesOf } from '../../engine/base/pieces.js'
import { connect, openNode, type Cache } from '../../index.js'
import { LocalWrites } from '../../replication/writes/local-writes.js'
import type { Put } from './events.js'
import { BATCH, BATCHES_IN_FLIGHT, inFlight, type Place, type System } from './system.js'

const CACHE = 'offers'

let entries = 0
const takeWrite = Reflect.get(LocalWrites.prototype, 'take')
LocalWrites.prototype.take = function (...write) {
  entries++
  return takeWrite.apply(this, write)
}

export async function millpondNode ({ name, natsUrl, replicas }: Place): Promise<System> {
  entries = 0
  const dataDir = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
  const node = await openNode({
    cluster: name,
    nats: { servers: natsUrl },
    dataDir,
    expectNodes: replicas,
    caches: { [CACHE]: { replicas } },
    timing: { settleMs: 0, joinWaitMs: 50, drainTimeoutMs: 0 } // of its start and its end alone
  })
  await node.whenReady()
  return systemOf(node.cache(CACHE), async () => {
    await node.close()
    rmSync(dataDir, { recursive: true })
  })
}

export async function millpondClient ({ name, natsUrl, replicas }: Place): Promise<System> {
  const client = await connect({ cluster: name, nats: { servers: natsUrl } })
  const cache = client.cache(CACHE)
  while (client.nodes.length < replicas) await sleep(1) // or the first puts change their holder
  await cache.get('whether a node answers')
  return systemOf(cache, () => client.close())
}

async function pour (puts: readonly Put[], sink: Sink): Promise<void> {
  for (const [key, fields] of puts) if (!sink.write({ key, fields })) await once(sink, 'drain')
  await once(sink.end(), 'finish')
}

function systemOf (cache: Cache, close: () => Promise<void>): System {
  const ending = new AbortController()
  let consumed: Promise<void> | undefined
  return {
    write: async (puts, { ack = 'buffered', by }) => {
      const options = { ack }
      if (by === 'sink') return await pour(puts, new Sink(cache, options))
      await inFlight(BATCHES_IN_FLIGHT, piecesOf(puts, BATCH), some => {
        if (by === 'putMany') return cache.putMany(some, options)
        for (const [key, fields] of some) void cache.put(key, fields, options)
        return cache.flush()
      })
    },
    entries: () => entries,
    follow: (take, ratePerSecond) =>
      new Promise(begun => {
        const { signal } = ending
        const pace = ratePerSecond === undefined ? {} : { ratePerSecond }
        const options = { ...pace, group: 'bench', batchSize: BATCH, tellsCaughtUp: true, signal }
        consumed = (async () => {
          for await (const { changes } of cache.consume(options)) {
            begun()
            for (const { fields } of changes) take(fields)
          }
        })()
      }),
    get: key => cache.get(key),
    getMany: keys => cache.getMany(keys),
    close: async () => {
      ending.abort()
      await consumed
      await close()
    }
  }
}
