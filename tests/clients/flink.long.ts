/**
 * The Flink connector: its checks, the code in its page of the manual, and its own tests. Those run
 * in one JVM with a real Flink cluster, against three nodes. They ask this program to kill nodes,
 * and to read the caches with the library. MILLPOND_FLINK_TESTS picks classes, as a pattern.
 */
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { hostname, tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual, promisify } from 'node:util'
import test from 'ava'
import { buildFlinkClient, FLINK_CLIENT, LIGHT_JVM, runJava,
  type JavaBuild } from '../../bench/flink/java.js'
import { connect, permissionsOf, type Fields, type MillpondClient } from '../../index.js'
import { toJson } from '../../node/api/wire.js'
import { readVersion } from '../../node/observe/metrics.js'
import { Certificates } from '../../verification/chaos/network-nats.js'
import { RunScope } from '../../verification/chaos/scope.js'
import { cellsOf, readEventsFile, shuffle } from '../acceptance/events-file.js'
import { newNkey, newOperator } from '../cli/settings/operator.js'
import { recordsOf } from '../connectors/bridges/support.js'
import { blocksOf, readSource } from '../docs/pages.js'
import { startMillpond, startNode, type MillpondProcess } from '../support/millpond-process.js'
import { startNatsServer, type NatsServer, type NatsServerOptions } from '../support/nats-server.js'
import { describeSeed, pickSeed, seededRandom } from '../support/ports.js'
import { IS_THOROUGH } from '../support/thorough.js'

/** The whole real file takes longer than CI has. */
const FEW_ROWS = 4000
const STEP_MS = 1_200_000
const SECRET = 'open-sesame'

const { header, rows, isReal } = readEventsFile()
const isWholeFile = isReal && IS_THOROUGH
const seed = pickSeed()

/** Sales in random order, among deletes of some items, and what the caches must end with. */
function retailOf (lines: readonly string[]) {
  const [random, names] = [seededRandom(seed), header.split(',')]
  const sales = lines.map(line => {
    const cell = Object.fromEntries(cellsOf(line).map((text, i) => [names[i], text]))
    const { StockCode: sku = '', Country: country = '', ...rest } = cell as Record<string, string>
    const [units, price] = [Number(rest['Quantity']), Number(rest['UnitPrice']) + 0]
    const time = Date.parse(`${rest['InvoiceDate']}Z`)
    return { sku, time, units, price, thousandths: units * Math.round(price * 1000) + 0, country }
  }).sort((a, b) => a.time - b.time).map((sale, order) => ({ ...sale, order }))
  const delistedAt = new Map<string, number>()
  for (const sku of new Set(sales.map(sale => sale.sku))) {
    // Half a minute keeps it apart from all sales.
    const time = (sales[random.uint32() % sales.length]?.time ?? 0) + 30_000
    if (random.uint32() % 5 === 0) delistedAt.set(sku, time)
  }
  const regions: Record<string, Fields> = {}
  const revenues: Record<string, { revenue: number }> = {}
  const items: Record<string, { price: number, region: string, units: number, sales: number }> = {}
  const [copies, total] = [{} as Record<string, Fields>, { units: 0 }]
  for (const { sku, time, units, price, thousandths, country } of sales) {
    const region = country.toUpperCase()
    regions[`region ${country}`] = { name: region }
    const ofCountry = revenues[`country ${country}`] ??= { revenue: 0 }
    ofCountry.revenue += thousandths
    if (time < (delistedAt.get(sku) ?? 0)) continue
    const before = items[`item ${sku}`] ?? { units: 0, sales: 0 }
    items[`item ${sku}`] = { price, region, units: before.units + units, sales: before.sales + 1 }
    copies[sku] = { price, sales: before.sales + 1 }
    total.units += units
  }
  const deletes = [...delistedAt].map(([sku, time]) => ({ sku, time, delisted: true }))
  return {
    events: shuffle<object>([...sales, ...deletes], seed),
    regions,
    expected: { sales: { ...regions, ...revenues, ...items }, report: { ...copies, total } }
  }
}

const { events, regions, expected } = retailOf(isWholeFile ? rows : rows.slice(0, FEW_ROWS))
const page = new Map([['docs/flink.md', readSource('docs/flink.md')]])
const scope = new RunScope(line => process.stderr.write(`${line}\n`), new AbortController().signal)
const folder = mkdtempSync(join(tmpdir(), 'millpond-flink-'))
const at = (name: string): string => join(folder, name)
let build: JavaBuild

test.before('the connector is formatted, and builds without a warning', async t => {
  t.timeout(STEP_MS)
  scope.teardown(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  build = await buildFlinkClient({ folder }, ['spotless:check'])
})

test.after.always(() => scope.end())

test.serial('the connector has the version of the package', t => {
  const pom = readFileSync(join(FLINK_CLIENT, 'pom.xml'), 'utf8')
  t.true(pom.includes(`\n  <version>${readVersion()}</version>\n`))
})

test.serial('the Java code of the manual compiles (SPEC U9)', async t => {
  t.timeout(STEP_MS)
  const lines = blocksOf(page, 'java').flatMap(({ code }) => code.split('\n'))
  const { imports = [], body = [] } = Object.groupBy(
    lines,
    line => line.startsWith('import ') ? 'imports' : 'body'
  )
  t.true(body.length > 0)
  writeFileSync(
    at('Manual.java'),
    [...imports, 'void main() throws Exception {', ...body, '}'].join('\n')
  )
  await t.notThrowsAsync(
    promisify(execFile)(join(build.bin, 'javac'), [...LIGHT_JVM.map(flag => `-J${flag}`),
      '--class-path', build.classPath, at('Manual.java')])
  )
})

/** The server of the nodes, one with TLS, one that takes JWTs, and one that hangs up. */
async function startServers () {
  const [key, operator] = [newNkey(), newOperator()]
  writeFileSync(at('nkey'), key.seed)
  writeFileSync(at('creds'), operator.creds())
  const permissions = permissionsOf({ cluster: 'shop', name: 'reader', roles: ['api-reader'] })
  const users = [{ user: 'anyone' }, { user: 'reader', password: SECRET, permissions }, {
    nkey: key.publicKey
  }]
  const certificates = await Certificates.make(scope)
  if (certificates === undefined) throw new Error('the test needs openssl')
  const [caFile, certFile, keyFile] = ['authority.pem', 'good.pem', 'server.key']
    .map(name => certificates.fileOf(name))
  const start = async (
    settings: object | string,
    more?: NatsServerOptions
  ): Promise<NatsServer> => {
    const config = typeof settings === 'string' ? settings : JSON.stringify(settings, null, 1)
    const server = await startNatsServer({ config, ...more })
    scope.teardown(() => server.stop())
    return server
  }
  const ofNodes = { authorization: { users, timeout: 60 }, no_auth_user: 'anyone' }
  const nats = await start(ofNodes)
  async function restartNats (): Promise<void> {
    await nats.kill()
    await start(ofNodes, { port: nats.port })
  }
  const jwtNats = await start(`${operator.config}authorization { timeout: 60 }`)
  const tlsNats = await start({
    authorization: { token: SECRET, timeout: 60 },
    tls: { ca_file: caFile, cert_file: certFile, key_file: keyFile, verify: true, timeout: 60 }
  })
  // Another test could start its server on a port that is merely closed.
  const broken = createServer(socket => socket.destroy()).listen(0, '127.0.0.1')
  scope.teardown(() => void broken.close())
  await once(broken, 'listening')
  const brokenNats = `nats://127.0.0.1:${(broken.address() as AddressInfo).port}`
  const urls = { nats: nats.url, jwtNats: jwtNats.url, tlsNats: tlsNats.url, brokenNats }
  return { ...urls, caFile, certFile, keyFile, restartNats }
}

async function resultOf () {
  const [sales, report] = await Promise.all(
    ['sales', 'report'].map(it => recordsOf(client.cache(it)))
  )
  return { sales, report }
}

const TESTS = join(FLINK_CLIENT, 'src/test/java/millpond/flink')
const classes = readdirSync(TESTS).filter(file => file.endsWith('Test.java'))
  .map(file => basename(file, '.java'))
  .filter(name => new RegExp(process.env['MILLPOND_FLINK_TESTS'] ?? '').test(name))
/** By the title of a Java test: its outcome, followed by the trace of a failure. */
const verdicts = new Map<string, PromiseWithResolvers<string>>(
  classes.flatMap(name =>
    [...readFileSync(join(TESTS, `${name}.java`), 'utf8').matchAll(/@Test\s[^{]*?void (\w+)/g)]
      .map(([, method]) => [`${name} > ${method}`, Promise.withResolvers<string>()] as const)
  )
)
let failure: { readonly title: string, readonly lines: string[] } | undefined

/** Takes a line of JUnit's report. A trace ends where the next test begins. */
function takeReport (line: string): void {
  const [, title = '', outcome] = /^JUnit Jupiter > (.+)\(\) :: (\w+)$/.exec(line) ?? []
  if (outcome === undefined && !line.startsWith('Test run finished')) {
    return void failure?.lines.push(line)
  }
  if (failure !== undefined) verdicts.get(failure.title)?.resolve(failure.lines.join('\n'))
  failure = outcome === 'FAILED' ? { title, lines: [] } : undefined
  if (outcome === 'SUCCESSFUL') verdicts.get(title)?.resolve(outcome)
}

let client: MillpondClient
/** Resolves with the output of the JVM, or with the error that has it. */
let ended: Promise<string | Error>

test.serial('three nodes start, and the Java tests begin', async t => {
  t.timeout(STEP_MS)
  const { restartNats, ...servers } = await startServers()
  const cluster = { cluster: 'shop', nats: { servers: servers.nats } }
  const shape = { shards: 8, groups: 4, replicas: 2 }
  const caches = {
    sales: shape,
    report: shape,
    tests: { ...shape, indexes: { shelf: 'equality' } }
  }
  writeFileSync(at('config.json'), JSON.stringify({ ...cluster, caches }))
  const nodes = new Map<string, MillpondProcess>()
  const start = async (name: string): Promise<void> => {
    const args = ['--config', at('config.json'), '--name', name, '--data', at(name)]
    nodes.set(name, await startNode(scope, [...args, '--expect-nodes', '3']))
  }
  await Promise.all(['a', 'b', 'c'].map(start))
  client = await connect(cluster, { onEvent: () => {} })
  scope.teardown(() => client.close())
  await client.cache('sales').putMany(Object.entries(regions), { timeoutMs: 60_000 })

  const requests: Record<string, (...words: string[]) => Promise<unknown>> = {
    start,
    async kill (name) {
      await nodes.get(name)?.end('SIGKILL')
    },
    'restart-nats': restartNats,
    async 'are-in-sync' () {
      const statuses = await Promise.all([...nodes.keys()].map(name => client.statusOf(name)))
      return statuses.flatMap(it => Object.values(it.caches)).flatMap(it => it.held)
        .every(it => it.phase === 'ready')
    },
    async split (shards) {
      const args = ['split', 'sales', '--to', shards, '--config', at('config.json')]
      const { status, stderr } = await startMillpond(scope, args).ended
      if (status !== 0) throw new Error(`the split has failed: ${stderr}`)
    },
    async purge () {
      await client.purge('tests', { force: true })
    },
    lag: async (cache, group) => (await client.cache(cache).describeGroup(group))?.lag.keys,
    async records (area) {
      const own = Object.entries(await recordsOf(client.cache('tests')))
        .filter(([key]) => key.startsWith(`${area} `))
      return toJson(Object.fromEntries(own.map(([key, it]) => [key.slice(area.length + 1), it])))
    },
    async 'is-exact' () {
      await sleep(500)
      return isDeepStrictEqual(await resultOf(), expected) &&
        await requests['lag']?.('sales', 'report') === 0
    }
  }
  const answer = async (line: string): Promise<string | undefined> => {
    const [mark, name = '', ...words] = line.split(' ')
    if (mark !== 'request:') {
      takeReport(line)
      return undefined
    }
    // These reads have no retries of their own, and a node may just have been killed.
    for (let attempt = 1;; attempt++) {
      try {
        return JSON.stringify(await requests[name]?.(...words) ?? null)
      } catch (error) {
        if (attempt === 20 || (error as { retryable?: boolean }).retryable !== true) throw error
        await sleep(500)
      }
    }
  }

  writeFileSync(at('events.json'), JSON.stringify({ events }))
  writeFileSync(at('manual.sql'), blocksOf(page, 'sql').map(({ code }) => code).join(''))
  // The certificate of the server lacks the last name. With this file, no name is looked up.
  writeFileSync(at('hosts'), `127.0.0.1 localhost ${hostname()} stranger.test\n`)
  const properties = { ...servers, folder, secret: SECRET, 'jdk.net.hosts.file': at('hosts') }
  const place = { folder, teardown: (end: () => unknown) => scope.teardown(end) }
  ended = runJava(place, build, [
    ...LIGHT_JVM,
    ...Object.entries(properties).map(([name, value]) => `-D${name}=${value}`),
    'org.junit.platform.console.ConsoleLauncher',
    ...['execute', '--details=testfeed', '--disable-banner', '--disable-ansi-colors'],
    ...classes.map(name => `--select-class=millpond.flink.${name}`)
  ], answer).catch((error: unknown) => error as Error)
  t.true(verdicts.size > 0)
})

for (const [title, { promise }] of verdicts) {
  test(title, async t => {
    t.timeout(3 * STEP_MS)
    const verdict = await Promise.race([promise, ended.then(() => 'The JVM ended before it.')])
    t.true(verdict === 'SUCCESSFUL', verdict)
  })
}

test('the JVM ends well, and has logged no secret', async t => {
  t.timeout(3 * STEP_MS)
  const printed = await ended
  if (printed instanceof Error) throw printed
  t.false(printed.includes(SECRET))
})

if (classes.includes('RetailTest')) {
  const input = `${isWholeFile ? 'all' : FEW_ROWS} ${isReal ? 'real' : 'made-up'} rows`
  test(`both caches have the exact result of ${input}`, async t => {
    t.timeout(3 * STEP_MS)
    t.log(describeSeed(seed))
    await ended
    t.deepEqual(await resultOf(), expected)
  })
}
