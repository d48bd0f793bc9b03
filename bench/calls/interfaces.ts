/** Each call through each interface, from a client of two nodes with default settings. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { stringify } from 'csv-stringify/sync'
import { startMillpond } from '../../verification/chaos/cluster-nodes.js'
import { AsyncMap, Mark, Sink, Source } from '../../connectors/index.js'
import { CACHE, CLUSTER, inPlace, startCluster } from '../cluster.js'
import { machineMs } from '../measure.js'
import { mix, ORDERS } from '../versus/workloads.js'
import { putAll, rateOf, repeat, type Rate } from './load.js'

const CALLS_IN_FLIGHT = 4000
const BACKGROUND_WRITES_PER_MS = 20
const { keyOf, whole, part } = ORDERS

export async function measureInterfaces (
  records: number,
  forMs: number
): Promise<Map<string, Rate>> {
  const rates = await inPlace(async place => {
    const { cache, nats } = await startCluster(place, [])
    const flags = ['--nats', nats.url, '--cluster', CLUSTER, '--cache', CACHE]
    const command = async (...args: string[]): Promise<number> => {
      const { status, stderr } = await startMillpond(place, [...args, ...flags]).ended
      if (status !== 0) throw new Error(`millpond ${args.join(' ')} failed: ${stderr}`)
      return records
    }
    const anyKey = (n: number): string => keyOf(mix(n) % records)
    const numbers = Array.from({ length: records }, (_, n) => n)
    const [csv, exported] = [join(place.folder, 'in.csv'), join(place.folder, 'out.ndjson')]
    writeFileSync(
      csv,
      stringify(numbers.map(n => ({ key: keyOf(n), ...whole(n) })), { header: true })
    )
    const many = (call: (n: number) => Promise<unknown>) => () =>
      repeat(forMs, CALLS_IN_FLIGHT, call)
    const bulk = (work: () => Promise<number>) => () => rateOf(work)
    const scenes: Record<string, () => Promise<Rate>> = {
      putMany: bulk(() => putAll(cache, records, n => [keyOf(n), whole(n)])),
      scan: bulk(async () => (await Array.fromAsync(cache.scan(), () => 0)).length),
      handle: bulk(async () => {
        let count = 0
        await cache.handle({ group: 'handle', stopWhenIdleMs: 0 }, () => {
          count++
        }).ended
        return count
      }),
      Source: bulk(() => drained(new Source(cache, { group: 'source', stopWhenIdleMs: 0 }))),
      AsyncMap: bulk(() =>
        drained(Readable.from(numbers), new AsyncMap(cache, { key: anyKey, map: (_, it) => it }))
      ),
      'millpond export': bulk(() => command('export', exported)),
      'millpond import': bulk(() => command('import', exported)),
      'millpond ingest': bulk(() => command('ingest', csv, '--key', 'key')),
      Sink: bulk(async () => {
        await pipeline(
          numbers.values().map(n => ({ key: keyOf(n), fields: whole(n) })),
          new Sink(cache)
        )
        return records
      }),
      'get, one at a time': () => repeat(forMs, 1, n => cache.get(anyKey(n))),
      'get, beside 20,000 writes/s': async () => {
        const [rate] = await Promise.all([
          repeat(forMs, 1, n => cache.get(anyKey(n))),
          paced(
            forMs,
            (from, length) =>
              cache.putMany(Array.from({ length }, (_, n) => [anyKey(from + n), part(from + n)]))
          )
        ])
        return rate
      },
      'put, one at a time': () => repeat(forMs, 1, n => cache.put(anyKey(n), part(n))),
      get: many(n => cache.get(anyKey(n))),
      put: many(n => cache.put(anyKey(n), part(n))),
      'put with ttlMs': many(n => cache.put(`brief.${n}`, part(n), { ttlMs: 3_600_000 })),
      patch: many(n => cache.patch(anyKey(n), { qty: { value: n, at: Date.now() } })),
      increment: many(n => cache.increment(anyKey(n), 'sold')),
      'increment with an id': many(n => cache.increment(anyKey(n), 'paid', 1, { id: `${n}` })),
      'one hot counter, with ids': many(n => cache.increment('hot', 'n', 1, { id: `${n}` })),
      'one hot counter, with positions and times': many(offset =>
        cache.increment('hot', 'm', 1, { position: { source: 'orders', offset }, at: Date.now() })
      ),
      addToSet: many(n => cache.addToSet(anyKey(n), 'tags', [`tag${n % 7}`])),
      delete: many(n => cache.delete(keyOf(n)))
    }
    const all = new Map<string, Rate>()
    for (const [name, scene] of Object.entries(scenes)) all.set(name, await scene())
    return all
  })
  return rates.set('query of one record, one at a time', await measureQuery(records, forMs))
}

/** It has a cluster of its own, because an index makes all writes slower. */
function measureQuery (records: number, forMs: number): Promise<Rate> {
  return inPlace(async place => {
    const { cache } = await startCluster(place, ['--index', 'id=equality'])
    await putAll(cache, records, n => [keyOf(n), whole(n)])
    const query = async (n: number): Promise<void> => {
      const found = await Array.fromAsync(cache.query({ id: `ord-${mix(n) % records}` }))
      if (found.length !== 1) throw new Error(`a query found ${found.length} records`)
    }
    await query(0)
    return await repeat(forMs, 1, query)
  })
}

async function paced (
  forMs: number,
  write: (from: number, count: number) => Promise<unknown>
): Promise<void> {
  const [fromMs, writes] = [machineMs(), [] as Array<Promise<unknown>>]
  for (let sent = 0; machineMs() < fromMs + forMs; await sleep(10)) {
    const due = Math.floor((machineMs() - fromMs) * BACKGROUND_WRITES_PER_MS)
    writes.push(write(sent, due - sent))
    sent = due
  }
  await Promise.all(writes)
}

/** @returns how many records came through */
async function drained (from: Readable, ...steps: NodeJS.ReadWriteStream[]): Promise<number> {
  let count = 0
  const end = new Writable({
    objectMode: true,
    write (item: unknown, _, done) {
      if (item instanceof Mark) return void item.commit().then(() => done(), done)
      count++
      done()
    }
  })
  await pipeline([from, ...steps, end])
  return count
}
