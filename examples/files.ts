// A CSV into a cache, and a sample of that cache at a rate into a file of NDJSON.
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { FileSink, FileSource, MapItems, MicroBatches, SampleByKey, SharedRate, Sink, Source,
  Throttle, type SourceRecord } from '../connectors/index.js' // millpond/connectors
import { openNode } from '../index.js'

const node = await openNode({ cluster: 'pricing', caches: { offers: { shards: 16 } } })
const offers = node.cache('offers')
const folder = await mkdtemp(join(tmpdir(), 'millpond-files-'))
const [input, output] = [join(folder, 'prices.csv'), join(folder, 'sample.ndjson')]
const rows = Array.from({ length: 1000 }, (_, i) => `item-${i},${i / 100}`)
await writeFile(input, ['sku,price', ...rows].join('\n'))

await pipeline(new FileSource(input, { key: 'sku' }), new Sink(offers))
console.log(await offers.get('item-255')) // { price: 2.55 }

const rate = new SharedRate(10_000) // other pipelines of this process may take of it too
await pipeline(
  new Source(offers, { group: 'sample', stopWhenIdleMs: 500 }),
  new SampleByKey(0.1),
  new Throttle(rate),
  new MicroBatches({ maxItems: 25, maxBytes: 65_536, maxWaitMs: 200 }),
  new MapItems((batch: SourceRecord[]) => ({ keys: batch.map(({ key }) => key) })),
  new FileSink(output)
)
console.log((await readFile(output, 'utf8')).match(/item-/g)?.length) // about 100

await rm(folder, { recursive: true })
await node.close()
