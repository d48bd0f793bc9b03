/**
 * Retail sales go from Kafka and from JetStream, through a bridge each and three nodes, to two
 * Python members. The messages come in random order, a tenth of them twice, and items are delisted
 * at random times. Each process is killed in turn. The cache and the members' copy must end exactly
 * as the rows say.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { jetstreamManager, type JetStreamManager } from '@nats-io/jetstream'
import { connect as connectNats } from '@nats-io/transport-node'
import test from 'ava'
import { startKafka, type KafkaBroker } from '../../bench/bridge/broker.js'
import { connect, type Cache } from '../../index.js'
import { RunScope } from '../../verification/chaos/scope.js'
import { waitFor } from '../../verification/testing/support.js'
import { kafkaCases } from '../connectors/bridges/kafka-cases.js'
import { becomes, recordsOf } from '../connectors/bridges/support.js'
import { startMillpond, startNode } from '../support/millpond-process.js'
import { startNatsServer, type NatsServer } from '../support/nats-server.js'
import { describeSeed, pickSeed, seededRandom } from '../support/ports.js'
import { installPythonClient } from '../support/python.js'
import { IS_THOROUGH } from '../support/thorough.js'
import { cellsOf, readEventsFile, shuffle } from './events-file.js'

const SOURCES = ['kafka', 'jetstream'] as const
const VICTIMS = ['the kafka bridge', 'node a', 'member one', 'Kafka', 'node b',
  'the jetstream bridge', 'nats-server', 'member two', 'node c']
/** The whole real file takes longer than CI has. */
const FEW_ROWS = 4000
const STEP_MS = 600_000

const { header, rows, isReal } = readEventsFile()
const isWholeFile = isReal && IS_THOROUGH
const seed = pickSeed()

function logOf (lines: readonly string[]) {
  const [random, names] = [seededRandom(seed), header.split(',')]
  const sales = lines.map((line, row) => {
    const cell = Object.fromEntries(cellsOf(line).map((text, i) => [names[i], text]))
    const { StockCode, Quantity, InvoiceDate, UnitPrice, Country } = cell as Record<string, string>
    const [units, price] = [Number(Quantity), Number(UnitPrice) + 0]
    const thousandths = units * Math.round(price * 1000) + 0
    return { row, sku: StockCode, time: InvoiceDate, units, price, thousandths, country: Country }
  }).map(sale => ({ sale, ms: Date.parse(`${sale.time}Z`) })).sort((a, b) => a.ms - b.ms)
  // Many sales share a minute, so their order is a number of its own.
  const messages: object[] = sales.map(({ sale }, order) => ({ ...sale, order }))
  const delistedAt = new Map<unknown, number>()
  for (const sku of new Set(sales.map(({ sale }) => sale.sku))) {
    if (random.uint32() % 5 > 0) continue
    const time = sales[random.uint32() % sales.length]?.ms ?? 0
    delistedAt.set(sku, time)
    messages.push({ sku, time, delisted: true, country: 'none', thousandths: 0, row: sku })
  }
  const expected: Record<string, Record<string, number>> = {}
  for (const source of SOURCES) {
    if (delistedAt.size > 0) expected[`${source} country none`] = { revenue: 0 }
    for (const { sale: { sku, units, price, thousandths, country }, ms } of sales) {
      const total = expected[`${source} country ${country}`] ??= {}
      total['revenue'] = (total['revenue'] ?? 0) + thousandths
      if (ms <= (delistedAt.get(sku) ?? 0)) continue
      const key = `${source} item ${sku}`
      expected[key] = { price, units: (expected[key]?.['units'] ?? 0) + units }
    }
  }
  const texts = messages.map(it => JSON.stringify(it))
  return { log: [...texts, ...texts.filter((_, i) => i % 10 === 0)], expected }
}

const { log, expected } = logOf(isWholeFile ? rows : rows.slice(0, FEW_ROWS))
const logs = { kafka: shuffle(log, seed), jetstream: shuffle(log, seed + 1) }

const scope = new RunScope(line => process.stderr.write(`${line}\n`), new AbortController().signal)
/** By the name of a process, a function that kills it and starts it again. */
const restarts = new Map<string, () => Promise<unknown>>()
let kafka: KafkaBroker
let manager: JetStreamManager
let cache: Cache
let copy: DatabaseSync

/** Starts a process. If it ends by itself, its restart or the last step fails. */
const checks: Array<() => void> = []
async function supervise (
  name: string,
  start: () => Promise<{ readonly child: ChildProcess, readonly stderr: string }>
): Promise<void> {
  let running = await start()
  const assertRunning = (): void => {
    if (running.child.exitCode !== null) throw new Error(`${name} has ended: ${running.stderr}`)
  }
  checks.push(assertRunning)
  restarts.set(name, async () => {
    assertRunning()
    running.child.kill('SIGKILL')
    await once(running.child, 'close')
    running = await start()
  })
}

test.before(async t => {
  t.timeout(STEP_MS)
  const folder = mkdtempSync(join(tmpdir(), 'millpond-bridges-'))
  scope.teardown(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  const at = (name: string): string => join(folder, name)
  const config = `jetstream { store_dir: ${JSON.stringify(at('jetstream'))} }`
  let nats: NatsServer = await startNatsServer({ config })
  scope.teardown(() => nats.stop())
  const { url, port } = nats
  const connection = await connectNats({
    servers: url,
    maxReconnectAttempts: -1,
    reconnectTimeWait: 100
  })
  scope.teardown(() => connection.close())
  manager = await jetstreamManager(connection, { timeout: 60_000 })
  await manager.streams.add({ name: 'sales', subjects: ['sales'] })
  restarts.set('nats-server', async () => {
    await nats.kill()
    nats = await startNatsServer({ config, port })
    await waitFor(() => connection.rtt().then(() => true, () => false), 'the reconnect')
  })
  const cluster = ['--cluster', 'shop', '--nats', url]
  const [python] = await Promise.all([
    installPythonClient(at('venv')),
    startKafka(scope).then(started => kafka = started),
    ...['a', 'b', 'c'].map(name =>
      supervise(
        `node ${name}`,
        () =>
          startNode(scope, [...cluster, '--cache', 'sales', '--name', name, '--data', at(name),
            '--expect-nodes', '3'])
      )
    )
  ])
  restarts.set('Kafka', () => kafka.restart())
  await kafka.createTopic('sales', 3)
  const client = await connect({ cluster: 'shop', nats: { servers: url } }, { onEvent: () => {} })
  scope.teardown(() => client.close())
  cache = client.cache('sales')

  const settings = {
    kafka: { brokers: kafka.brokers, topics: ['sales'], group: 'sales', sessionTimeoutMs: 6000 },
    jetstream: { stream: 'sales', consumer: 'sales', ackWaitMs: isWholeFile ? 20_000 : 5000 }
  }
  const bridges = SOURCES.map(source => {
    const event = { at: 'time', id: 'row' }
    const mapping = [
      {
        ...event,
        key: 'sku',
        keyPrefix: `${source} item `,
        sequence: 'order',
        fields: ['price'],
        counters: { units: 'units' },
        deleteWhen: { delisted: true }
      },
      {
        ...event,
        key: 'country',
        keyPrefix: `${source} country `,
        counters: { revenue: 'thousandths' }
      }
    ]
    const file = at(`${source}.json`)
    writeFileSync(
      file,
      JSON.stringify({ cache: 'sales', from: { [source]: settings[source] }, mapping })
    )
    return supervise(`the ${source} bridge`, async () => {
      const bridge = startMillpond(scope, ['bridge', file, ...cluster])
      const isUp = () => bridge.stderr.includes('is running') || bridge.child.exitCode !== null
      await waitFor(isUp, 'a bridge', STEP_MS)
      return bridge
    })
  })
  await Promise.all(bridges)

  copy = new DatabaseSync(at('copy.db'), { timeout: 60_000 })
  scope.teardown(() => copy.close())
  copy.exec(`PRAGMA journal_mode = WAL;
    CREATE TABLE records (key text PRIMARY KEY, fields text, token text, member text)`)
  for (const name of ['one', 'two']) {
    await supervise(`member ${name}`, () => {
      const child = spawn(python, [join(import.meta.dirname, 'member.py'), url, at('copy.db'),
        name])
      const [member, ended] = [{ child, stderr: '' }, once(child, 'close')]
      child.stderr.setEncoding('utf8').on('data', (text: string) => member.stderr += text)
      scope.teardown(() => child.kill('SIGKILL') && ended)
      return Promise.resolve(member)
    })
  }
})

test.after.always(() => scope.end())

async function publish (part: number): Promise<void> {
  const [ofKafka = [], ofJetStream = []] = SOURCES.map(source =>
    logs[source].filter((_, i) => i % VICTIMS.length === part)
  )
  const client = manager.jetstream()
  await kafka.send('sales', ofKafka.map((value, i) => ({ value, partition: i % 3 })))
  for (let i = 0; i < ofJetStream.length; i += 1000) {
    await Promise.all(ofJetStream.slice(i, i + 1000).map(it => client.publish('sales', it)))
  }
}

for (const [part, name] of VICTIMS.entries()) {
  test.serial(`a part of the sales is on its way while ${name} is killed`, async t => {
    t.timeout(STEP_MS)
    await publish(part)
    await t.notThrowsAsync(restarts.get(name)?.() as Promise<unknown>)
  })
}

const input = `${isWholeFile ? 'all' : FEW_ROWS} ${isReal ? 'real' : 'made-up'} rows`
test.serial(`each sale of ${input} has counted once`, async t => {
  t.timeout(2 * STEP_MS)
  t.log(describeSeed(seed), `${log.length} messages from each source`)
  const isAcknowledged = async (): Promise<boolean> => {
    await sleep(500)
    for (const check of checks) check()
    const info = await manager.consumers.info('sales', 'sales')
    return info.num_pending + info.num_ack_pending === 0 &&
      await kafka.committed('sales') === log.length
  }
  await waitFor(isAcknowledged, 'both bridges', 2 * STEP_MS)
  t.deepEqual(await recordsOf(cache), expected)
})

test.serial('the copy of the two Python members equals the cache', async t => {
  t.timeout(STEP_MS)
  const copied = async () => {
    await sleep(250)
    const found = copy.prepare('SELECT key, fields FROM records WHERE fields IS NOT NULL').all()
    return Object.fromEntries(found.map(it => [it['key'], JSON.parse(it['fields'] as string)]))
  }
  await becomes(t, copied, expected, 90_000)
  for (const check of checks) check()
  const members = copy.prepare('SELECT DISTINCT member FROM records ORDER BY member').all()
  t.deepEqual(members.map(it => it['member']), ['one', 'two'])
})

kafkaCases(() => kafka)
