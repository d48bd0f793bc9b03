/** Files, contexts, the environment and flags, as the commands take them. */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { connect } from '../../../index.js'
import { startNode, type Ended } from '../../support/millpond-process.js'
import { newPlace, newServer, nodeWithRecord } from './places.js'

const CHECK = ['node', '--check', '--json']

function settingsOf (
  { stdout, stderr }: Ended
): Record<string, { value: unknown, source: string }> {
  if (stdout === '') throw new Error(stderr)
  return JSON.parse(stdout) as ReturnType<typeof settingsOf>
}

test('flags win over the environment, and that over the file (SPEC N1)', async t => {
  const place = newPlace(t)
  const source = 'millpond.config.json'
  place.file(source, {
    cluster: 'file',
    zone: 'file',
    weight: 2,
    dataDir: 'data',
    nats: { user: 'u', pass: 'hush' },
    caches: { one: { shards: 8 }, two: {} }
  })
  const checked = await place.run(
    [...CHECK, '--cluster', 'flag', '--cache', 'two', '--shards', '4', '--scrub-period-ms', '0',
      '--repair-peer-rate', '50000', '--regions', 'us,ap'],
    'MILLPOND_CLUSTER=env',
    'MILLPOND_ZONE=env',
    'MILLPOND_REGIONS_CACHES=two',
    'MILLPOND_REPAIR_ZONE_BYTES_PER_SECOND=70000',
    'MILLPOND_NATS_TOKEN=hush',
    'MILLPOND_TIMING_HEARTBEAT_MS=100',
    'MILLPOND_CLUSTR=x'
  )
  const settings = settingsOf(checked)
  t.like(settings, {
    cluster: { value: 'flag', source: '--cluster' },
    zone: { value: 'env', source: 'MILLPOND_ZONE' },
    weight: { value: 2, source },
    'timing.scrubPeriodMs': { value: 0, source: '--scrub-period-ms' },
    'repair.peerBytesPerSecond': { value: 50_000, source: '--repair-peer-rate' },
    'repair.zoneBytesPerSecond': { value: 70_000 },
    'regions.with': { value: 'us,ap', source: '--regions' },
    'regions.caches': { value: 'two' },
    dataDir: { value: join(place.folder, 'data'), source },
    'caches.one.shards': { value: 8, source },
    'caches.one.replicas': { value: 2, source: 'default' },
    'caches.two.shards': { value: 4, source: '--shards' },
    'timing.failureTimeoutMs': { value: 600, source: 'default' },
    'nats.token': { value: '(hidden)', source: 'MILLPOND_NATS_TOKEN' },
    'nats.user': undefined
  })
  t.notRegex(checked.stdout, /hush/)
  t.is(checked.stderr, 'millpond: MILLPOND_CLUSTR is not a setting, and is ignored\n')
})

test('nodes and clients are told their zone and host alike (SPEC N1, R41)', async t => {
  for (const command of [CHECK, ['context', 'show', '--json']]) {
    t.like(settingsOf(await newPlace(t).run([...command, '--zone', 'west'], 'MILLPOND_HOST=h1')), {
      zone: { value: 'west', source: '--zone' },
      host: { value: 'h1', source: 'MILLPOND_HOST' }
    })
  }
})

test('a node can be set up by variables alone (SPEC N1)', async t => {
  const place = newPlace(t)
  const variables = ['MILLPOND_NATS_SERVERS=a:1,b:2', 'MILLPOND_DATA_DIR=d',
    'MILLPOND_LIMITS_MAX_KEY_BYTES=512', 'MILLPOND_CACHES={"c":{"shards":8}}']
  t.like(settingsOf(await place.run(CHECK, ...variables)), {
    'nats.servers': { value: 'a:1,b:2' },
    dataDir: { value: 'd' },
    'limits.maxKeyBytes': { value: 512 },
    'caches.c.shards': { value: 8, source: 'MILLPOND_CACHES' }
  })
  const { stderr } = await place.run(CHECK, 'MILLPOND_NATS_TLS_CA_FILE=none')
  t.regex(stderr, /does not exist \(from MILLPOND_NATS_TLS_CA_FILE\)/)
})

for (
  const [ending, text] of Object.entries({
    mjs: 'export default { weight: 1 + 2 }',
    ts: "import type { NodeConfig } from 'millpond'\n" +
      'const weight: number = 3\nexport default { weight } satisfies Partial<NodeConfig>'
  })
) {
  test(`millpond.config.${ending} is run (SPEC N1)`, async t => {
    const place = newPlace(t)
    place.file(`millpond.config.${ending}`, text)
    t.like(settingsOf(await place.run(CHECK)), { weight: { value: 3 } })
  })
}

test('a configuration in JSON may have comments and trailing commas (SPEC N1)', async t => {
  const place = newPlace(t)
  place.file('millpond.config.json', '\ufeff// the west side\r\n{ "weight": 3, /* large */ }')
  t.like(settingsOf(await place.run(CHECK)), { weight: { value: 3 } })
})

const WRONG: ReadonlyArray<readonly [file: string | object, told: RegExp, ...variables: string[]]> =
  [
    [{ dataDri: 'x' }, /json: dataDri is not a setting; valid names are dataDir/],
    [{ timing: { heartbeat: 1 } },
      /timing.heartbeat is not a setting; valid names are heartbeatMs/],
    [{ weight: 0 }, /weight must be a number .* \(from millpond.config.json\)/],
    [{ caches: { a: { shard: 1 } } }, /caches.a.shard is not a setting.*\(from millpond.config/],
    [{ limits: { maxKeyBytes: -1 } }, /maxKeyBytes/],
    [{ logLevel: 'loud' }, /logLevel of millpond.config.json "loud": give one of/],
    [{ durability: 'sync' }, /durability of millpond.config.json "sync" needs a disk/],
    [{ nats: { credsFile: 'none' } }, /none" does not exist \(from millpond.config.json\)/],
    ['{ "nats": { "pass": hush } }', /json cannot be read: .* line 1, column 21: invalid symbol$/m],
    ['{\n  "dataDir": "C:\\data"\n}', /line 2, column 14: invalid escape character/],
    [{ weight: '3' }, /weight must be a number/],
    ['[]', /must contain an object of settings/],
    [{}, /MILLPOND_WEIGHT "x": give a number/, 'MILLPOND_WEIGHT=x'],
    [{}, /expectNodes must be .*\(from MILLPOND_EXPECT_NODES\)/, 'MILLPOND_EXPECT_NODES=0'],
    [{}, /MILLPOND_CACHES: .* give JSON/, 'MILLPOND_CACHES=a'],
    [{}, /did you mean MILLPOND_NATS_TLS_CA_FILE/, 'MILLPOND_NATS_TLS_CAFILE=x'],
    [{ nats: { servers: 'wss://a' } }, /not a NATS server URL/],
    [{ nats: { servers: 'u:hush,x/y@a' } }, /URL are not supported \(\*\*\*@a\)/],
    [{ nats: 'nats://u:hush@a' }, /nats must be an object .* got a string/],
    [{}, /there is no context "none"/, 'MILLPOND_CONTEXT=none']
  ]

for (const [file, told, ...variables] of WRONG) {
  test.serial(`${JSON.stringify(file)} ${variables.join()} is refused (SPEC N1)`, async t => {
    const place = newPlace(t)
    place.file('millpond.config.json', file)
    const { status, stderr } = await place.run(CHECK, ...variables)
    t.regex(stderr, told)
    t.notRegex(stderr, /hush/)
    t.is(status, 2)
  })
}

test('other servers get the login of a file with tls:// over TLS only (SPEC N1)', async t => {
  const [place, { url }] = [newPlace(t), await newServer(t, '')]
  place.file('millpond.config.json', { nats: { servers: 'tls://a', token: 'hush' } })
  t.regex((await place.run(['get', 'k', '--nats', url])).stderr, /does not offer TLS/)
})

test('the file of the docs is one that a node takes', async t => {
  const place = newPlace(t)
  const text = /```json\n([^`]+)/.exec(readFileSync('docs/configuration.md', 'utf8'))?.[1] ?? ''
  place.file('millpond.config.json', { ...JSON.parse(text) as object, nats: {} })
  t.like(settingsOf(await place.run(CHECK)), { 'caches.offers.indexes.price': { value: 'range' } })
  t.like(settingsOf(await place.run(['context', 'show', '--json'])), {
    cache: { value: 'offers' },
    'timing.heartbeatMs': undefined
  })
})

test.serial('a node runs all caches of its file, with its bounds (SPEC N1)', async t => {
  t.timeout(120_000)
  const [place, { url }] = [newPlace(t), await newServer(t, '')]
  const caches = { offers: { shards: 2, indexes: { price: 'range' } }, stock: { shards: 4 } }
  const shared = { cluster: 'shop', nats: { servers: url } }
  place.file('millpond.config.json', { ...shared, name: 'a', caches, limits: { maxKeyBytes: 64 } })
  const node = await startNode(t, [], [], place.within())
  t.is(node.stdout, 'ready node=a cluster=shop cache=offers,stock\n')
  const client = await connect(shared, { onEvent () {} })
  t.teardown(() => client.close())
  await client.cache('offers').put('k', { price: 1 })
  t.like(await client.cache('offers').query({ price: { lt: 2 } }).next(), { value: { key: 'k' } })
  await t.throwsAsync(client.cache('stock').put('k'.repeat(65), { n: 1 }), { message: /64/ })
  t.regex((await place.run(['get', 'k'])).stderr, /Give --cache.* one of offers, stock/)
  t.like(await place.run(['get', 'k'], 'MILLPOND_CACHE=offers'), { stdout: '{"price":1}\n' })
})

test.serial('a context has all that a command needs, for its user alone (SPEC N2)', async t => {
  t.timeout(120_000)
  const [place, { url }] = [newPlace(t), await newServer(t, 'authorization { token: hush }')]
  await nodeWithRecord(t, { servers: url, token: 'hush' })
  const add = ['context', 'add', 'prod', '--nats', url, '--nats-token', 'hush']
  t.regex((await place.run([...add, '--select'])).stdout, /^prod \* +nats:/m)
  t.regex((await place.run(add)).stderr, /context prod already exists/)
  t.is(statSync(join(place.folder, 'millpond/contexts/prod.json')).mode & 0o777, 0o600)
  t.like(await place.run(['get', 'k']), { stdout: '{"n":1}\n' })
  t.like(await place.run(['get', 'k', '--context', '']), { status: 2 }, 'not the selected one')
  t.like(settingsOf(await place.run(['context', 'show', '--json'])), {
    'nats.token': { value: '(hidden)', source: 'context prod' }
  })
  t.like(settingsOf(await place.run(CHECK)), { 'nats.servers': { source: 'default' } })

  const file = place.file('millpond.config.json', { cluster: 'local' })
  t.like(settingsOf(await place.run(['context', 'show', '--json'])), { 'nats.token': undefined })
  t.like(await place.run(['get', 'k', '--context', 'prod']), { stdout: '{"n":1}\n' })
  t.like(await place.run(['get', 'k', '--context', 'prod', '--config', file]), { status: 2 })
  t.like(await place.run(['context', 'remove', 'prod', '--json']), { status: 0, stdout: '' })
})

test('a relative XDG_CONFIG_HOME puts no login into the working directory (SPEC N2)', async t => {
  const place = newPlace(t)
  await place.run(['context', 'add', 'prod'], 'XDG_CONFIG_HOME=here', `HOME=${place.folder}`)
  t.deepEqual(readdirSync(place.folder), ['.config'])
})
