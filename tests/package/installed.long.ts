/**
 * The installed tarball at work: on each driver of SQLite, by the steps of the Dockerfile,
 * and in a rolling restart. The tests share one build, and run one after the other.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Fields, MillpondClient } from '../../index.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { checkout } from '../support/checkout.js'
import { startNatsServer, type NatsServer } from '../support/nats-server.js'
import { runDockerSteps } from './dockerfile.js'
import { outputOfProgram, startInstalledNode, usersEnv } from './programs.js'
import { NAMES, RollingCluster, RollingLoad, untilIdentical } from './rolling.js'
import { commandIn, installInto, packInto } from './tarball.js'

const TEST_MS = 290_000
/** better-sqlite3 is an addon, so a process with this flag takes node:sqlite. */
const NO_ADDONS = '--no-addons'

const directory = mkdtempSync(join(tmpdir(), 'millpond-installed-'))
const current = join(directory, 'current')
/** Installed without the optional better-sqlite3. */
const bare = join(directory, 'bare')
let server: NatsServer

test.before('the package is built, packed and installed', async t => {
  t.timeout(TEST_MS)
  const { tarball } = packInto(directory)
  installInto(current, tarball)
  installInto(bare, tarball, ['--omit=optional'])
  server = await startNatsServer()
})

test.after.always('clean up', async () => {
  rmSync(directory, { recursive: true, force: true })
  await (server as NatsServer | undefined)?.stop()
})

/** Reads all, consumes what is new, and writes 300 records that bear its second argument. */
const CLIENT = `
  import { connect } from 'millpond'
  import { sqliteDriverName } from 'millpond/adapters'
  const [servers, turn] = process.argv.slice(2)
  const client = await connect({ cluster: 'nodes', nats: { servers } })
  const offers = client.cache('offers')
  const found = {}
  for await (const { fields } of offers.scan()) found[fields.turn] = (found[fields.turn] ?? 0) + 1
  const consumed = new Set()
  for await (const batch of offers.consume({ group: 'g', tellsCaughtUp: true })) {
    for (const { fields } of batch.changes) consumed.add(fields.turn)
    await batch.commit()
    if (batch.isCaughtUp) break
  }
  const records = Array.from({ length: 300 }, (_, i) => [turn + '-' + i, { turn, i }])
  await offers.putMany(records, { ack: 'durable', timeoutMs: 60000 })
  await client.close()
  console.log(JSON.stringify({ driver: sqliteDriverName(), found, consumed: [...consumed] }))
`

test.serial('each driver goes on with the files of the other (SPEC U1, U2)', async t => {
  t.timeout(TEST_MS)
  const data = join(temporaryFolder(t), 'data')
  const place = ['--nats', server.url, '--cluster', 'nodes', '--cache', 'offers']
  const full = { home: current, driver: 'better-sqlite3' }
  const found: Record<string, number> = {}
  for (
    const [turn, { home, driver }] of [full, { home: bare, driver: 'node:sqlite' }, full].entries()
  ) {
    writeFileSync(join(home, 'client.mjs'), CLIENT)
    const millpond = (...args: string[]): string =>
      outputOfProgram([...commandIn(home), ...args], home)
    const running = await startInstalledNode(t, [...commandIn(home), 'node', ...place, '--shards',
      '4', '--replicas', '1', '--name', 'a', '--data', data], home)
    const told = outputOfProgram([process.execPath, 'client.mjs', server.url, String(turn)], home)
    t.deepEqual(JSON.parse(told), { driver, found, consumed: turn === 0 ? [] : [`${turn - 1}`] })
    found[turn] = 300
    t.regex(millpond('get', '0-7', ...place), /"i":7\b/)
    await running.end('SIGKILL')
    t.notRegex(running.log, /runs on the event loop/)
    t.true(existsSync(join(data, 'offers.sqlite-wal')))
    millpond('store', 'verify', data)
  }
})

test.serial('the tests of the store pass on node:sqlite (SPEC U1)', t => {
  t.timeout(TEST_MS)
  const extension = import.meta.filename.slice(-2) // as this file is, compiled or not
  const files = ['stores/**/*', 'spilling/damage'].map(each =>
    `tests/storage/${each}.test.${extension}`
  )
  const ava = join(checkout, 'node_modules/ava/entrypoints/cli.js')
  const env = {
    ...usersEnv,
    MILLPOND_CHECKOUT: checkout,
    EXPECTED_DRIVER: 'node:sqlite',
    NODE_OPTIONS: NO_ADDONS
  }
  const report = outputOfProgram([process.execPath, ava, '--tap', ...files], '.', env)
  t.regex(report, /^ok \d+ - .*sqlite sync: /m)
  t.regex(report, /^ok \d+ - .*the driver is node:sqlite/m)
})

test.serial('the steps of the Dockerfile give a node that keeps its data (SPEC U6)', async t => {
  t.timeout(TEST_MS)
  const dockerfile = readFileSync(join(current, 'node_modules/millpond/Dockerfile'), 'utf8')
  const home = join(directory, 'home')
  const { user, cwd, env, entrypoint, cmd, volume } = runDockerSteps(dockerfile, directory, home)
  t.regex(user, /^[1-9]\d*(?::\d+)?$/, 'runAsNonRoot needs a number other than 0')
  t.false(existsSync(join(home, 'node_modules/better-sqlite3')))
  t.regex(outputOfProgram([...entrypoint, ...cmd], cwd, env), /Usage: millpond/)

  const place = ['--nats', server.url, '--cluster', 'image', '--cache', 'offers']
  const start = () =>
    startInstalledNode(
      t,
      [...entrypoint, 'node', ...place, '--replicas', '1', '--name', 'a', '--data', volume],
      cwd,
      env
    )
  const first = await start()
  writeFileSync(join(cwd, 'rows.ndjson'), '{"sku":"k","price":12}\n')
  outputOfProgram([...entrypoint, 'ingest', 'rows.ndjson', '--key', 'sku', ...place], cwd, env)
  t.is(await first.end('SIGTERM'), 0, first.log)
  await start()
  t.regex(outputOfProgram([...entrypoint, 'get', 'k', ...place], cwd, env), /"price":12/)
})

async function recordsAt (client: MillpondClient): Promise<Record<string, Fields>> {
  const records: Record<string, Fields> = {}
  for await (const { key, fields } of client.cache('offers').scan()) records[key] = fields
  return records
}

test.serial('a rolling restart under load loses no call or write (SPEC U7)', async t => {
  t.timeout(TEST_MS)
  const cluster = new RollingCluster(t, server.url, temporaryFolder(t), current)
  await Promise.all(NAMES.map(name => cluster.start(name)))
  const client = await cluster.connect()
  const load = new RollingLoad()
  await load.during(client.cache('offers'), async () => {
    for (const name of NAMES) {
      await load.someRounds()
      await cluster.stop(name)
      await cluster.start(name)
    }
    await load.someRounds()
  })
  await untilIdentical(client)
  t.deepEqual(await recordsAt(client), Object.fromEntries(load.written))
  t.deepEqual(load.wentBack, [])
  // Peers would make up for a file or a message that a node cannot read, so check the logs too.
  const refusals = cluster.processes.flatMap(({ log }) =>
    log.split('\n').filter(line =>
      /(?:message|update)-refused|newer-release|shard-damaged|data-lost/.test(line)
    )
  )
  t.deepEqual(refusals, [])
})
