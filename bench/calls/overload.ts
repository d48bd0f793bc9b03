/** One client, and then sixteen, that each write as fast as their calls return. */
import { fileURLToPath } from 'node:url'
import { inPlace, startCluster } from '../cluster.js'
import { BenchProcess } from '../engine/engine-rounds.js'
import { rateOf, type Rate } from './load.js'
import type { WriterTask } from './writer-process.js'

const WRITER = fileURLToPath(import.meta.url.replace(/overload(\.\w+)$/, 'writer-process$1'))

/** @throws if a write fails */
export function measureOverload (records: number, forMs: number): Promise<Map<string, Rate>> {
  return inPlace(async place => {
    const { nats } = await startCluster(place, [])
    const writers = Array.from({ length: 16 }, () => {
      const writer = new BenchProcess<WriterTask, { written: number }>(WRITER, [nats.url], [])
      place.teardown(() => writer.stop())
      return writer
    })
    const write = async (some: typeof writers, ms: number): Promise<number> => {
      const reports = await Promise.all(
        some.map(it => it.ask({ type: 'write', records, forMs: ms }))
      )
      return reports.reduce((sum, { written }) => sum + written, 0)
    }
    await write(writers, forMs) // each process compiles its code, and the records exist
    return new Map([
      ['putMany, 1 client', await rateOf(() => write(writers.slice(0, 1), forMs))],
      ['putMany, 16 clients', await rateOf(() => write(writers, forMs))]
    ])
  })
}
