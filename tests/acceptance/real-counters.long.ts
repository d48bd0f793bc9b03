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
import { connect, type Cache } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { startNode, type MillpondProcess } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'
import { describeSeed, pickSeed, seededRandom } from '../support/ports.js'
import { cellsOf, readEventsFile, shuffle } from './events-file.js'

const NODES = ['a', 'b', 'c']
/** So that operations are compacted, and their ids are purged, while the test runs. */
const TIMING = { collectIntervalMs: 10_000, tombstoneMinAgeMs: 2000 }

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
const seed = pickSeed()
const { events, expected } = logOf(seed)

/** The tests are the steps of one run, because each may take minutes. */
const teardowns: Array<() => unknown> = []
const scope = { teardown: (end: () => unknown) => void teardowns.unshift(end) }
const nodes = new Map<string, MillpondProcess>()
let start: (name: string) => Promise<unknown>
let cache: Cache

test.before(async () => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-counters-'))
  scope.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const nats = await startNatsServer()
  scope.teardown(() => nats.stop())
  const config = join(directory, 'config.json')
  writeFileSync(config, JSON.stringify({ timing: TIMING }))
  const flags = ['--config', config, '--cluster', 'shop', '--nats', nats.url, '--cache', 'sales']
  start = async name =>
    nodes.set(
      name,
      await startNode(scope, [...flags, '--name', name, '--data', join(directory, name)])
    )
  await Promise.all(NODES.map(start))
  const client = await connect({ cluster: 'shop', nats: { servers: [nats.url] } })
  scope.teardown(() => client.close())
  cache = client.cache('sales')
})

test.after.always(async () => {
  for (const end of teardowns) await end()
})

const send = (some: readonly SinkEvent[]) => pipeline(some, new Sink(cache).on('retry', () => {}))

async function records () {
  const found = await Array.fromAsync(cache.scan(), ({ key, fields }) => [key, fields] as const)
  return Object.fromEntries(found)
}

const log = shuffle([...events, ...events.filter((_, i) => i % 10 === 0)], seed)
for (const [i, name] of NODES.entries()) {
  test.serial(`a third of the events is sent while node ${name} is killed`, async t => {
    t.timeout(280_000)
    const sending = send(log.filter((_, place) => place % NODES.length === i))
    await sleep(1500)
    t.is((await nodes.get(name)?.end('SIGKILL'))?.signal, 'SIGKILL')
    await start(name)
    await sending
  })
}

test.serial(`each sale of ${source} has counted once`, async t => {
  t.log(describeSeed(seed))
  t.deepEqual(await records(), expected)
})

test.serial('a replay after the compaction changes nothing', async t => {
  t.timeout(280_000)
  await waitFor(
    async () => {
      await sleep(10_000)
      const items = await Array.fromAsync(cache.export())
      return items.filter(item => 'key' in item).length < Object.keys(expected).length * 20
    },
    'the compaction',
    150_000
  )
  await send(shuffle(events, seed + 1).slice(0, events.length / 5))
  t.deepEqual(await records(), expected)
})
