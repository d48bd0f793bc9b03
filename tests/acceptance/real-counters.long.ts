/**
 * Retail sales are counted through three real nodes, of which one after the other is killed. The
 * events come in random order, some of them twice, and later a fifth of them again. Items are
 * delisted at random times. Units sold and revenue must be exactly what the times of the events
 * say.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { Sink, type SinkEvent } from '../../connectors/index.js'
import { connect } from '../../index.js'
import { waitFor } from '../../testing/wait-for.js'
import { startNode } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'
import { describeSeed, pickSeed, seededRandom } from '../support/ports.js'
import { cellsOf, readEventsFile, shuffle } from './events-file.js'

const NODES = ['a', 'b', 'c']
/** So that operations are compacted, and their ids are purged, while the test runs. */
const TIMING = { collectIntervalMs: 2000, tombstoneMinAgeMs: 2000 }

const { header, rows, isReal } = readEventsFile()

function logOf (seed: number) {
  const [random, names] = [seededRandom(seed), header.split(',')]
  const increments = rows.flatMap((row, number) => {
    const cell = Object.fromEntries(cellsOf(row).map((text, i) => [names[i], text]))
    const { StockCode, Quantity, InvoiceDate, UnitPrice, Country } = cell as Record<string, string>
    const event = { id: `${number}`, at: Date.parse(`${InvoiceDate}Z`) }
    const thousandths = Number(Quantity) * Math.round(Number(UnitPrice) * 1000)
    return [
      { key: `item ${StockCode}`, increment: 'units', by: Number(Quantity), ...event },
      { key: `country ${Country}`, increment: 'revenue', by: thousandths, ...event }
    ]
  })
  const anyTime = () => increments[random.uint32() % increments.length]?.at ?? 0
  const delistings = [...new Set(increments.map(({ key }) => key))]
    .filter(key => key.startsWith('item') && random.uint32() % 5 === 0)
    .map(key => ({ key, deleted: true as const, at: anyTime() }))
  const delistedAt = new Map(delistings.map(({ key, at }) => [key, at]))
  const expected: Record<string, Record<string, number>> = {}
  for (const { key, increment, by, at } of increments) {
    if (at < (delistedAt.get(key) ?? 0)) continue
    const fields = expected[key] ??= {}
    fields[increment] = (fields[increment] ?? 0) + by
  }
  return { events: [...increments, ...delistings] as SinkEvent[], expected }
}

const source = isReal ? 'the real file' : 'made-up rows'

test(`sales count once under kills and replays, in ${source}`, async t => {
  t.timeout(600_000)
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const { events, expected } = logOf(seed)
  const directory = mkdtempSync(join(tmpdir(), 'millpond-counters-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const nats = await startNatsServer()
  t.teardown(() => nats.stop())
  const config = join(directory, 'config.json')
  writeFileSync(config, JSON.stringify({ timing: TIMING }))
  const start = (name: string) =>
    startNode(t, ['--config', config, '--cluster', 'shop', '--nats', nats.url, '--cache', 'sales',
      '--name', name, '--data', join(directory, name)])
  const nodes = new Map(
    await Promise.all(NODES.map(async name => [name, await start(name)] as const))
  )
  const client = await connect({
    cluster: 'shop',
    nats: { servers: [nats.url] }
  })
  t.teardown(() => client.close())
  const cache = client.cache('sales')
  const send = (some: readonly SinkEvent[]) => pipeline(some, new Sink(cache).on('retry', () => {}))
  const assertExact = async () => {
    const found = await Array.fromAsync(cache.scan(), ({ key, fields }) => [key, fields] as const)
    t.deepEqual(Object.fromEntries(found), expected)
  }

  const log = shuffle([...events, ...events.filter((_, i) => i % 10 === 0)], seed)
  for (const [i, name] of NODES.entries()) {
    const sending = send(log.filter((_, place) => place % NODES.length === i))
    await sleep(1500)
    t.is((await nodes.get(name)?.end('SIGKILL'))?.signal, 'SIGKILL')
    nodes.set(name, await start(name))
    await sending
  }
  await assertExact()

  // By then most increments are compacted, and only the archive has their ids.
  await waitFor(
    async () => {
      await sleep(5000)
      const items = await Array.fromAsync(cache.export())
      return items.filter(item => 'key' in item).length < Object.keys(expected).length * 20
    },
    'the compaction',
    180_000
  )
  await send(shuffle(events, seed + 1).slice(0, events.length / 5))
  await assertExact()
  for (const [name, node] of nodes) t.is((await node.end()).status, 0, name)
})
