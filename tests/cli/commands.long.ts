/**
 * Every command as a user runs it: real processes against a real nats-server, and what they print,
 * byte by byte where programs read it. One test after the other: many processes that start at once
 * only wait for each other.
 */
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../engine/limits.js'
import { connect, openNode } from '../../index.js'
import { systemPorts } from '../../node/system.js'
import { connectNats } from '../../replication/nats/nats-transport.js'
import { millpond, output, parseLines, startMillpond, startNode,
  type MillpondProcess } from '../support/millpond-process.js'
import { startNatsServer, type NatsServer } from '../support/nats-server.js'
import { CONFIG, unpack } from '../storage/released/directories.js'
import { FORGOTTEN_MS } from '../storage/released/expected.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { waitFor } from '../../verification/testing/support.js'

const ROWS = [
  { sku: 'b', price: 2.5, at: '2024-01-02T00:00:00Z' },
  { sku: 'a', price: 1, at: '2024-01-01T00:00:00Z' },
  { sku: 'b', price: 9, at: '2024-01-01T00:00:00Z' },
  { sku: 'ü', price: 3, tags: ['x'], at: '2024-01-01T00:00:00Z' }
]
const NDJSON = ROWS.map(row => JSON.stringify(row)).join('\n')
const AT_MS = Date.UTC(2024, 0, 1)
const DAY_MS = 86_400_000

let nats: NatsServer | undefined
let clusters = 0
test.before(async () => {
  nats = await startNatsServer()
})
test.after.always(async () => {
  await nats?.stop()
})

interface Place {
  /** Flags that say where the cluster is. */
  readonly cluster: string[]
  readonly cache: string[]
}

/** A cluster name of the test's own, on the server all tests share. */
function place (): Place {
  const cluster = ['--cluster', `c${++clusters}`, '--nats', nats?.url ?? '']
  return { cluster, cache: [...cluster, '--cache', 'offers'] }
}

function temporary (t: ExecutionContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-commands-'))
  t.teardown(() => {
    rmSync(directory, { recursive: true, force: true })
  })
  return directory
}

async function oneNode (
  t: ExecutionContext,
  { cache }: Place,
  ...flags: string[]
): Promise<MillpondProcess> {
  return await startNode(t, [...cache, '--name', 'n1', '--shards', '4', '--replicas', '1',
    ...flags])
}

const INGEST = ['ingest', '-', '--format', 'ndjson', '--key', 'sku', '--at', 'at', '--fields',
  'price,tags']

test.serial('an export is imported into another cluster, with its group (SPEC I6)', async t => {
  const [from, to] = [place(), place()]
  await Promise.all([
    oneNode(t, from),
    startNode(t, [...to.cache, '--name', 'n1', '--shards', '3', '--replicas', '2'])
  ])
  const consume = ['consume', '--commit', '--group', 'g', '--until-idle', '300']
  await output(t, [...INGEST, ...from.cache], NDJSON)
  await output(t, [...consume, ...from.cache])
  const file = join(temporary(t), 'offers.ndjson.gz')
  await output(t, ['export', file, ...from.cache, '--cursors'])
  t.like(await millpond(t, ['export', file, ...from.cache]), { status: 2 }, 'it is there')
  t.like(parseLines(await output(t, ['import', file, ...to.cache]))[0], { groups: ['g'] })
  t.is(await output(t, ['dump', ...to.cache]), await output(t, ['dump', ...from.cache]))
  t.like(parseLines(await output(t, ['groups', ...to.cache])), [{ group: 'g' }])
  t.is(await output(t, [...consume, ...to.cache]), '')
})

/** The lines of `consume` without its resets. */
function changesIn (text: string): unknown[] {
  return parseLines<{ reset?: true }>(text).filter(({ reset }) => reset !== true)
}

test.serial('a consumer group is described and reset, and read by a member', async t => {
  const where = place()
  await oneNode(t, where)
  const lines = async (...args: string[]) => parseLines(await output(t, [...args, ...where.cache]))
  const consume = ['consume', '--commit', '--group', 'g', '--until-idle', '300']
  await output(t, [...INGEST, ...where.cache], NDJSON)
  for (const verb of [['describe', 'g'], ['reset', 'g', '--to', 'latest']]) {
    t.like(await millpond(t, ['groups', ...verb, ...where.cache]), { status: 1 })
  }
  t.deepEqual(await lines(...consume, '--from', 'latest'), [])
  const [reset] = await lines('groups', 'reset', 'g', '--to', 'earliest')
  const [described] = await lines('groups', 'describe', 'g')
  await lines('groups', 'pause', 'g')
  t.regex(await output(t, ['status', '--lag', ...where.cache]), /unread deletes\n.* g +0 +[1-9]/)
  await lines('groups', 'resume', 'g')
  const { length: keys } = changesIn(await output(t, [...consume, '--member', ...where.cache]))
  t.true(keys > 0)
  t.like(reset, { isReset: true, lag: { keys } })
  t.like(described, { members: [], lag: { keys, keysPerSecond: 0, catchUpMs: null } })
})

test.serial('an ingested record is printed by get, dump and consume', async t => {
  const where = place()
  const node = await oneNode(t, where)
  t.is(node.stdout, `ready node=n1 cluster=${where.cluster[1]} cache=offers\n`)

  const summary = JSON.parse(await output(t, [...INGEST, ...where.cache], NDJSON)) as {
    seconds: unknown
  }
  t.deepEqual(
    { ...summary, seconds: typeof summary.seconds },
    { read: 4, written: 4, rejected: 0, seconds: 'number' }
  )

  t.is(await output(t, ['get', 'b', ...where.cache]), '{"price":2.5}\n')
  t.is(await output(t, ['get', 'ü', ...where.cache]), '{"price":3,"tags":["x"]}\n')
  const dump = [
    `{"key":"a","fields":{"price":1},"version":${AT_MS * 1000}}\n`,
    `{"key":"b","fields":{"price":2.5},"version":${(AT_MS + DAY_MS) * 1000}}\n`,
    `{"key":"ü","fields":{"price":3,"tags":["x"]},"version":${AT_MS * 1000}}\n`
  ].join('')
  t.is(await output(t, ['dump', ...where.cache]), dump)
  t.is(await output(t, ['dump', '--node', 'n1', ...where.cache]), dump)

  const consume = ['consume', '--commit', '--group', 'g', '--until-idle', '200', ...where.cache]
  const changes = parseLines<{ key: string }>(await output(t, consume))
  t.deepEqual(
    changes.map(change => Object.keys(change)),
    changes.map(() => ['key', 'deleted', 'fields', 'changed', 'version', 'shard', 'token'])
  )
  t.like(changes.find(({ key }) => key === 'b'), {
    deleted: false,
    fields: { price: 2.5 },
    changed: ['price'],
    version: (AT_MS + DAY_MS) * 1000
  })
  t.deepEqual(changes.map(({ key }) => key).sort(), ['a', 'b', 'ü'])
  t.is(await output(t, consume), '', 'the group had committed what it was shown')
  const forget = ['forget-group', 'g', ...where.cache]
  t.is(await output(t, forget), '{"cache":"offers","group":"g"}\n')
  const again = await millpond(t, forget)
  t.deepEqual(
    [again.status, again.stderr],
    [1, 'millpond: no consumer group "g" in cache offers\n']
  )
  t.is(changesIn(await output(t, consume)).length, 3, 'it starts again')
  t.is(
    parseLines(
      await output(t, ['consume', '--commit', '--group', 'other', '--rate', '1000', '--until-idle',
        '200', ...where.cache])
    ).length,
    3
  )

  const { status, stdout, stderr } = await node.end()
  t.deepEqual([status, stdout.split('\n').length], [0, 2])
  t.deepEqual(parseLines<{ msg: string }>(stderr).map(({ msg }) => msg), ['ready', 'stopping',
    'stopped'])
})

test.serial('a record that is not there is one line on standard error and status 1', async t => {
  const where = place()
  await oneNode(t, where)
  const { status, stdout, stderr } = await millpond(t, ['get', 'nothing', ...where.cache])
  t.deepEqual([status, stdout, stderr], [1, '', 'millpond: no record "nothing" in cache offers\n'])
  const forgotten = await millpond(t, ['forget', 'nobody', ...where.cluster])
  t.is(forgotten.status, 1)
  t.regex(
    forgotten.stderr,
    /^millpond: no node of cluster \S+ is waiting for a store or node named "nobody"\n$/
  )
})

test.serial('a CSV file is ingested, gzip or not, and bad rows are reported by line', async t => {
  const where = place()
  await oneNode(t, where)
  const file = join(temporary(t), 'offers.csv')
  writeFileSync(
    file,
    `sku,price,at\na,1.50,2024-01-01\nb,2,yesterday\n,3,2024-01-01\n${
      'k'.repeat(600)
    },4,2024-01-01\nfuture,5,2900-01-01\nc,6,2024-01-02\n`
  )
  const { status, stdout, stderr } = await millpond(t, ['ingest', file, '--key', 'sku', '--at',
    'at', ...where.cache])
  t.is(status, 1, stderr)
  t.like(JSON.parse(stdout), { read: 6, written: 2, rejected: 4 })
  t.deepEqual(
    stderr.trimEnd().split('\n').map(line => /^millpond: (.+?)[:;] ./.exec(line)?.[1]),
    ['line 3', 'line 4', 'line 5', 'line 6', '4 of 6 rows were rejected']
  )
  t.is(await output(t, ['get', 'a', ...where.cache]), '{"at":"2024-01-01","price":1.5}\n')

  const strict = await millpond(t, ['ingest', file, '--key', 'sku', '--at', 'at', '--strict',
    ...where.cache])
  t.is(strict.status, 1)
  t.like(JSON.parse(strict.stdout), { read: 2, written: 1, rejected: 1 })
  t.regex(
    strict.stderr,
    /^millpond: line 3: .*"yesterday" .*--at-format.*\n.*at line 3, because of --strict\n$/
  )
})

test.serial('a row for a field of another kind is reported by line, and skipped', async t => {
  const where = place()
  await oneNode(t, where)
  const cluster = where.cluster[1] ?? ''
  const client = await connect({ cluster, nats: { servers: nats?.url ?? '' } })
  await client.cache('offers').increment('a', 'price', 1, { ack: 'majority' })
  await client.close()
  const { status, stdout, stderr } = await millpond(t, [...INGEST, ...where.cache], NDJSON)
  t.is(status, 1, stderr)
  t.like(JSON.parse(stdout), { read: 4, written: 3, rejected: 1 })
  t.regex(stderr, /^millpond: line 2: field price is a counter .*\n.*1 of 4 rows .*\n$/)
})

test.serial('ingest waits for as many replicas as --ack names, or says it could not', async t => {
  const where = place()
  await oneNode(t, where)
  for (const ack of ['in-sync', 'buffered', 'majority', 'all', '1']) {
    t.like(JSON.parse(await output(t, [...INGEST, '--ack', ack, ...where.cache], NDJSON)), {
      written: 4
    })
  }
  const { status, stdout, stderr } = await millpond(
    t,
    [...INGEST, '--ack', '2', ...where.cache],
    NDJSON
  )
  t.is(status, 2)
  t.is(stdout, '')
  t.regex(stderr, /^millpond: --ack 2: the cache has 1 replica; give [^\n]*\n$/)
})

test.serial('status reports every node, for people and for programs', async t => {
  const where = place()
  const flags = [...where.cache, '--shards', '4', '--groups', '2', '--replicas', '2']
  await Promise.all(['n1', 'n2'].map(name => startNode(t, [...flags, '--name', name])))
  t.like(JSON.parse(await output(t, [...INGEST, ...where.cache], NDJSON)), { written: 4 })
  interface Status {
    nodes: Array<
      {
        node: string,
        members: string[],
        caches: {
          offers: { lag: number, records: number, held: Array<{ root: string, phase: string }> }
        }
      }
    >
  }
  let status: Status = { nodes: [] }
  await waitFor(async () => {
    status = JSON.parse(await output(t, ['status', '--json', ...where.cluster])) as Status
    return new Set(
      status.nodes.map(({ caches }) => caches.offers.held.map(({ root }) => root).join())
    ).size === 1 &&
      status.nodes.every(({ caches }) => caches.offers.held.every(({ phase }) => phase === 'ready'))
  }, 'two equal replicas')
  t.like(status, { cluster: where.cluster[1], unanswered: [] })
  t.deepEqual(status.nodes.map(({ node, members }) => [node, members]), [['n1', ['n1', 'n2']], [
    'n2',
    ['n1', 'n2']
  ]])
  for (const { caches } of status.nodes) {
    t.like(caches.offers, {
      shards: 4,
      groups: 2,
      replicas: 2,
      records: 3,
      lag: 0,
      unstoredBytes: 0
    })
    t.deepEqual(
      caches.offers.held.map(held => Object.keys(held).sort()),
      [0, 1].map(() => ['group', 'owners', 'phase', 'records', 'root', 'sequence'])
    )
  }

  const text = await output(t, ['status', ...where.cache])
  const [cluster, blank, cache] = text.split('\n')
  t.regex(cluster ?? '', /^cluster \S+: n1, n2$/)
  t.is(blank, '')
  t.is(cache, 'cache offers: 4 shards in 2 placement groups, 2 replicas; replicas are identical')
  t.regex(text, /\ntotal: 3 records, /)
  t.regex(text, /(?:\nn[12] +2 +3 +[\d.]+ +[\d.]+ +2 +0 +0 +0){2}\n/)
  t.notRegex(text, /consumer/)
  await output(t, ['consume', '--commit', '--group', 'repricer', '--until-idle', '200',
    ...where.cache])
  t.regex(
    await output(t, ['status', ...where.cache]),
    /\nconsumer group +shards with a commit, on each node\nrepricer +n1 4, n2 4\n$/
  )
})

test.serial('a consumer reports itself in its log and its metrics (SPEC C13)', async t => {
  const where = place()
  const node = await oneNode(t, where)
  await output(t, [...INGEST, ...where.cache], NDJSON)
  const consumer = startMillpond(t, ['consume', '--commit', '--group', 'repricer', '--log-level',
    'info', '--metrics-port', '0', ...where.cache])
  await waitFor(() => consumer.stdout.split('\n').length === 4, 'three changes')
  const [, url = ''] = /metrics at (\S+)\n/.exec(consumer.stderr) ?? []
  const labels = '{cache="offers",consumer_group="repricer"}'
  let text = ''
  await waitFor(async () => {
    text = await (await fetch(url)).text()
    return text.includes(`millpond_consumer_uncommitted_records${labels} 0\n`)
  }, 'the commit')
  t.true(text.includes(`millpond_consumers${labels} 1\n`))
  t.true(text.includes('millpond_consumers_started_total{cache="offers"} 1\n'))
  t.true(text.includes(`millpond_consumer_unheld_groups${labels} 0\n`))
  const health = async () => await (await fetch(url.replace('/metrics', '/healthz'))).text()
  t.is(await health(), 'ok\n')
  await node.end('SIGTERM')
  await waitFor(() => consumer.stderr.includes('consumer-unheld'), 'the loss of the node')
  t.is(await health(), '4 placement groups of cache offers have no reachable replica\n')
  t.is((await fetch(url.replace('/metrics', '/healthz'))).status, 503)
  t.true((await (await fetch(url)).text()).includes(`_consumer_unheld_groups${labels} 4\n`))
  const { stderr } = await consumer.end('SIGINT')
  const events = parseLines<{ msg: string, consumerGroup?: string, why?: string }>(
    stderr.split('\n').filter(line => line.startsWith('{')).join('\n')
  ).filter(({ consumerGroup }) => consumerGroup === 'repricer')
  // Whether a heartbeat of the member meets the closing node depends on timing.
  t.deepEqual(
    events.map(({ msg }) => msg).filter(msg => msg !== 'consumer-retrying'),
    ['consumer-assigned', 'consumer-started', 'consumer-unheld', 'consumer-ended']
  )
  t.is(events.at(-1)?.why, 'stopped')
})

test.serial('a node told to end keeps its data, and resumes it under the same name', async t => {
  const where = place()
  const directory = temporary(t)
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    const node = await oneNode(t, where, '--data', directory)
    const got = await millpond(t, ['get', 'a', ...where.cache])
    t.is(got.stdout, signal === 'SIGTERM' ? '' : '{"price":1}\n')
    await output(t, [...INGEST, ...where.cache], NDJSON)
    t.is((await node.end(signal)).status, 0)
  }
})

test.serial('a node opens its store with the durability that it is given', async t => {
  const directory = temporary(t)
  const node = await oneNode(t, place(), '--data', directory, '--durability', 'sync')
  const { status, stderr } = await node.end()
  t.is(status, 0)
  const ready = parseLines<{ msg?: string }>(stderr).find(({ msg }) => msg === 'ready')
  t.like(ready, { data: directory, durability: 'sync' })
})

test.serial('a node serves its metrics, its health and whether it is ready (SPEC R24)', async t => {
  const where = place()
  const node = await oneNode(t, where, '--metrics-port', '0')
  await output(t, [...INGEST, ...where.cache], NDJSON)
  const url = /metrics=(\S+)\/metrics/.exec(node.stdout)?.[1] ?? ''
  const metrics = await fetch(`${url}/metrics`)
  t.is(metrics.status, 200)
  t.regex(metrics.headers.get('content-type') ?? '', /^text\/plain/)
  t.regex(await metrics.text(), /^millpond_records\{cache="offers"\} 3$/m)
  const health = await fetch(`${url}/healthz`)
  t.deepEqual([health.status, await health.text()], [200, 'ok\n'])
  t.is((await fetch(`${url}/readyz`)).status, 200, 'it printed that it is ready')
  t.deepEqual([(await fetch(url)).status, (await fetch(`${url}/nothing`)).status], [200, 404])

  const { status, stderr } = await millpond(t, ['node', '--memory', ...where.cache, '--name', 'n2',
    '--replicas', '1', '--shards', '4', '--metrics-port', new URL(url).port, '--log-level',
    'silent'])
  t.is(status, 2)
  t.regex(stderr, /^millpond: --metrics-port \d+: [^\n]*EADDRINUSE[^\n]*\n$/)
})

test.serial('a consumer follows until it is told to end', async t => {
  const where = place()
  await oneNode(t, where)
  for (const signal of ['SIGTERM', 'SIGINT'] as const) {
    const consumer = startMillpond(t, ['consume', '--commit', '--group', signal, ...where.cache])
    await output(t, [...INGEST, ...where.cache], NDJSON)
    await waitFor(() => parseLines(consumer.stdout).length >= 3, 'three changes')
    const { status, stderr } = await consumer.end(signal)
    t.deepEqual([status, stderr], [0, ''])
  }
})

test.serial('ingest interrupted while it waits for more says how far it came', async t => {
  const where = place()
  await oneNode(t, where)
  const ingest = startMillpond(t, [...INGEST, ...where.cache])
  ingest.child.stdin.write(`${NDJSON}\n`)
  await waitFor(
    async () => (await millpond(t, ['get', 'a', ...where.cache])).status === 0,
    'a record'
  )
  const { status, stdout, stderr } = await ingest.end('SIGINT')
  t.is(status, 1)
  t.like(JSON.parse(stdout), { read: 4, written: 4, rejected: 0 })
  t.is(stderr, 'millpond: interrupted after 4 rows\n')
})

test.serial('an interrupted ingest writes the rows that waited for their types', async t => {
  const where = place()
  await oneNode(t, where)
  const args = ['ingest', '-', '--format', 'csv', '--key', 'sku', ...where.cache]
  const ingest = startMillpond(t, args)
  let said = ''
  ingest.child.stderr.on('data', text => said += text)
  ingest.child.stdin.write('sku,price\na,1.5\nb,2.5\nc,3.5\nd,4')
  await waitFor(() => said.includes('the rows wait'), 'the notice')
  const { status, stdout } = await ingest.end('SIGTERM')
  t.is(status, 1)
  t.like(JSON.parse(stdout), { read: 3, written: 3 })
  t.is(await output(t, ['get', 'c', ...where.cache]), '{"price":3.5}\n')
})

test.serial('ingest takes --missing several times', async t => {
  const where = place()
  await oneNode(t, where)
  const args = ['ingest', '-', '--format', 'csv', '--key', 'sku', ...where.cache]
  const csv = 'sku,price,stock\na,n/a,1\nb,2.5,NULL\n'
  await output(t, [...args, '--missing', 'n/a', '--missing', 'NULL'], csv)
  t.is(await output(t, ['get', 'a', ...where.cache]), '{"stock":1}\n')
})

test.serial('dump and consume end quietly with a reader, committing what it got', async t => {
  const where = place()
  await oneNode(t, where)
  const rows = Array.from({ length: 20_000 }, (_, i) => `k${i},${'x'.repeat(100)}`)
  await output(
    t,
    ['ingest', '-', '--format', 'csv', '--key', 'key', ...where.cache],
    `key,text\n${rows.join('\n')}\n`
  )
  for (const command of [['dump'], ['consume', '--commit', '--group', 'g']]) {
    const reader = startMillpond(t, [...command, ...where.cache])
    await new Promise<void>(resolve => {
      reader.child.stdout.once('data', () => resolve())
    })
    reader.child.stdout.destroy()
    const { status, stderr } = await reader.ended
    t.deepEqual([status, stderr], [0, ''], command.join(' '))
  }
  const rest = parseLines(
    await output(t, ['consume', '--commit', '--group', 'g', '--until-idle', '300', ...where.cache])
  )
  t.true(rest.length >= 10_000, `${rest.length} were left`)
})

test.serial('a dump that is ingested is dumped the same (SPEC I3)', async t => {
  const [from, to] = [place(), place()]
  await Promise.all([oneNode(t, from), oneNode(t, to)])
  const client = await connect({
    cluster: from.cluster[1] ?? '',
    nats: { servers: nats?.url ?? '' }
  })
  const fields = { image: [Uint8Array.of(1, 2)], large: 1e20, fields: { base64: '?' } }
  await client.cache('offers').put('now', fields)
  await client.cache('offers').put('old', { price: 1 }, { at: 0 })
  await client.close()
  const dump = await output(t, ['dump', ...from.cache])
  const args = ['ingest', '-', '--format', 'ndjson', '--key', 'key', ...to.cache]
  t.regex(
    (await millpond(t, args, dump)).stderr,
    /^millpond: this is the output of millpond dump, .*\n$/
  )
  t.is(await output(t, ['dump', ...to.cache]), dump)
})

test.serial('the flags of ingest say how a file is read (SPEC I1, I2)', async t => {
  const where = place()
  await oneNode(t, where)
  const file = join(temporary(t), 'prices.txt')
  const rows = ['Preise', 'sku|time|price|zip|name|stock|size',
    'S1|1.7.2024 9:00|1.002,5|10115|Café|3|1', 'S1|1.7.2024 12:00|NA|10117|||1A']
  writeFileSync(file, rows.join('\r\n'), 'latin1')
  const { status, stderr } = await millpond(t, ['ingest', file, '--format', 'csv', '--key', 'sku',
    '--at', 'time', '--at-format', 'd.M.yyyy H:mm', '--at-zone', 'Europe/Berlin', '--encoding',
    'windows-1252', '--delimiter', '|', '--header-line', '2', '--decimal', ',', '--missing', 'NA',
    '--types', 'zip=string', '--types', 'stock=string,price=number', '--empty-cells', 'skip',
    ...where.cache])
  t.is(status, 0, stderr)
  t.regex(stderr, /^millpond: column 'size' is read as text[^\n]*\n$/)
  t.like(parseLines(await output(t, ['dump', ...where.cache])), [{
    fields: { price: 1002.5, zip: '10117', name: 'Café', stock: '3' },
    version: Date.UTC(2024, 6, 1, 10) * 1000
  }])
})

test.serial('two files of one feed give a field one type (SPEC I1)', async t => {
  const where = place()
  await oneNode(t, where)
  const ingest = (row: string) =>
    millpond(
      t,
      ['ingest', '-', '--format', 'csv', '--key', 'sku', ...where.cache],
      `sku,zip,price\n${row}\n`
    )
  t.like(await ingest('a,01067,2.5'), { status: 0 })
  t.like(await ingest('b,10115,3'), { status: 0 })
  const { status, stderr } = await ingest('c,10117,N/A')
  t.is(status, 2)
  t.regex(stderr, /column 'price' .*\(in the cache\).*--missing N\/A/)
  t.is(await output(t, ['get', 'b', ...where.cache]), '{"price":3,"zip":"10115"}\n')
})

test.serial('a wrong --key is found in a CSV that has no good row (SPEC I4)', async t => {
  const where = place()
  await oneNode(t, where)
  for (const csv of ['sku,price\n', 'sku,price\n1,2,3\n']) {
    const args = ['ingest', '-', '--format', 'csv', '--key', 'id', ...where.cache]
    const { status, stderr } = await millpond(t, args, csv)
    t.is(status, 2)
    t.regex(stderr, /^millpond: the header in line 1 .* no column 'id'; it has sku, price\. .*\n$/)
  }
})

test.serial('ingest ends with status 1 when no row could be used (SPEC I4)', async t => {
  const where = place()
  await oneNode(t, where)
  const { status, stdout } = await millpond(t, [...INGEST, ...where.cache], '{"id":1,"price":1}')
  t.like([status, JSON.parse(stdout)], [1, { written: 0, rejected: 1 }])
})

test.serial('a row before a forgotten delete needs --if-forgotten take (SPEC E28)', async t => {
  const [servers, dataDir] = [nats?.url ?? '', unpack(t, 'schema-10/stopped')]
  const node = await openNode(
    { ...CONFIG, name: 'a', nats: { servers }, dataDir },
    { onEvent: () => {} }
  )
  t.teardown(() => node.close())
  await node.whenReady()
  const cache = node.cache('offers')
  const flags = ['--nats', servers, '--cluster', CONFIG.cluster, '--cache', 'offers']
  const row = JSON.stringify({ sku: '{old}-0', price: 1, at: FORGOTTEN_MS - 1 })
  const refused = await millpond(t, [...INGEST, ...flags], row)
  t.like([refused.status, JSON.parse(refused.stdout)], [1, { written: 0, rejected: 1 }])
  t.regex(refused.stderr, /line 1: .*--if-forgotten take/)
  t.is(await cache.get('{old}-0'), undefined)
  await output(t, [...INGEST, '--if-forgotten', 'take', ...flags], row)
  t.deepEqual(await cache.get('{old}-0'), { price: 1 })
})

test.serial('purge removes a deleted record from the files of a node (SPEC I16)', async t => {
  const [where, dataDir, secret] = [place(), temporaryFolder(t), 'q7Zx@w1Ky.example']
  await startNode(t, [...where.cache, '--name', 'n1', '--replicas', '1', '--data', dataDir])
  const isStored = (): boolean =>
    readdirSync(dataDir).some(file => readFileSync(join(dataDir, file)).includes(secret))
  await output(t, [...INGEST, ...where.cache], JSON.stringify({ sku: secret, price: 1, at: AT_MS }))
  await output(t, ['delete', secret, ...where.cache])
  t.true(isStored())
  t.deepEqual(JSON.parse(await output(t, ['purge', ...where.cache])), {
    cache: 'offers',
    purged: true
  })
  t.false(isStored())
})

test.serial('status ends with status 1 once a killed node is out of view (SPEC I4)', async t => {
  const where = place()
  const start = (name: string) => startNode(t, [...where.cache, '--name', name, '--shards', '4'])
  const [, n2] = await Promise.all([start('n1'), start('n2')])
  await n2.end('SIGKILL')
  await waitFor(async () => {
    const { status, stdout } = await millpond(t, ['status', ...where.cluster])
    return status === 1 && stdout.includes('n2 does not answer: it is down')
  }, 'n2 to be missed')
  await output(t, ['forget', 'n2', ...where.cluster])
  t.is((await millpond(t, ['status', ...where.cluster])).status, 0)
})

test.serial('status ends with status 1 when a node does not answer (SPEC I4)', async t => {
  const where = place()
  await oneNode(t, where)
  const { timers, random } = systemPorts
  // Its heartbeats go on, and its requests are never read.
  const deaf = await openNode({
    cluster: where.cluster[1] ?? '',
    name: 'deaf',
    caches: { other: { shards: 1, replicas: 1 } }
  }, {
    network: {
      connect: async (name, { onProblem }) => {
        const transport = await connectNats({
          servers: nats?.url ?? '',
          name,
          limits,
          timers,
          random,
          onProblem
        })
        const subscribe = transport.subscribe.bind(transport)
        transport.subscribe = (subject, take) =>
          subscribe(subject, subject.endsWith('.q.deaf') ? () => {} : take)
        return transport
      }
    }
  })
  t.teardown(() => deaf.close())
  const { status, stdout, stderr } = await millpond(t, ['status', ...where.cluster])
  t.deepEqual([status, stderr], [1, 'millpond: no answer from deaf\n'])
  t.regex(stdout, /^cluster c\d+: n1\n\ndeaf does not answer/)
})

test.serial('consume ends when its reader has left, though nothing changes (SPEC I5)', async t => {
  const where = place()
  await oneNode(t, where)
  await output(t, [...INGEST, ...where.cache], NDJSON.split('\n')[0])
  const command = (
    group: string
  ): string[] => ['consume', '--commit', '--group', group, ...where.cache]
  const piped = startMillpond(t, command('pipe'), [], ['sh', '-c', '"$@" | head -1', 'sh'])
  t.regex((await piped.ended).stdout, /^\{"key":"b".*\n$/)
  const socket = startMillpond(t, command('socket'))
  await waitFor(() => socket.stdout !== '', 'the first line', 60_000)
  socket.child.stdout.destroy()
  t.like(await socket.ended, { status: 0, stderr: '' })
})

test.serial('consume ends by SIGTERM while its reader stalls (SPEC I5)', async t => {
  const where = place()
  await oneNode(t, where)
  // JSON escapes these: each line has 1.5 MB, so not even the smallest batch fits into the pipe.
  const rows = Array.from({ length: 8 }, (_, i) => `k${i},${'\u0001'.repeat(250_000)}\n`)
  const ingest = ['ingest', '-', '--format', 'csv', '--key', 'key', ...where.cache]
  await output(t, ingest, `key,text\n${rows.join('')}`)
  const { child } = startMillpond(t, ['consume', '--commit', '--group', 'g', ...where.cache])
  await once(child.stdout, 'data')
  child.stdout.pause()
  child.kill('SIGTERM')
  t.deepEqual(await once(child, 'exit'), [0, null])
  child.stdout.resume()
  const again = await output(t, ['consume', '--commit', '--group', 'g', '--until-idle', '300',
    ...where.cache])
  t.is(parseLines(again).length, rows.length, 'a batch that was cut off comes again')
})

test.serial('a node whose log cannot be written works, and ends well (SPEC I5)', async t => {
  const where = place()
  const flags = [...where.cache, '--name', 'n1', '--replicas', '1', '--log-level', 'trace']
  const node = await startNode(t, flags, [], ['sh', '-c', 'exec "$@" 2>/dev/full', 'sh'])
  t.like(JSON.parse(await output(t, [...INGEST, ...where.cache], NDJSON)), { written: 4 })
  t.is((await node.end()).status, 0)
})
