/** The files of the page, and who may see and do what. */
import { once } from 'node:events'
import { request, type IncomingMessage } from 'node:http'
import test from 'ava'
import { readPageFiles, MAX_DASHBOARD_BODY_BYTES } from '../../dashboard/routes.js'
import { createDashboard, type DashboardAction } from '../../dashboard/index.js'
import { ConfigError, createMetrics, serveMetrics } from '../../index.js'
import { checkMetrics } from '../../node/observe/metrics.js'
import { served, TOKEN, viewerOf } from './served.js'

const READS = ['records', 'query', 'record', 'letters', 'changes', 'hot-keys', 'letter-caches']
const PAUSE = { action: 'pause', cache: 'c', group: 'g' }

/** fetch would set `host` itself, and tidy the path. */
async function statusOf (url: string, path: string, headers = {}): Promise<number | undefined> {
  const [answer] = await once(request(url, { path, headers }).end(), 'response') as [
    IncomingMessage
  ]
  return answer.resume().statusCode
}

test('the page has at most 40 KB gzipped, and imports only its own files (SPEC W1)', async t => {
  const files = await readPageFiles()
  const bytes = [...files.values()].reduce((sum, { gzipped }) => sum + gzipped.length, 0)
  t.log(`${bytes} bytes gzipped in ${files.size} files`)
  t.true(bytes <= 40_000)
  const imports = [...files.values()].flatMap(({ plain }) =>
    [...plain.toString().matchAll(/^(?:import|export) [^']* from '(.*)'$/gm)].map(([, path]) =>
      path
    )
  )
  t.true(imports.length > 20)
  t.deepEqual(imports.filter(path => !files.has(`/page/${path?.replace(/^\.\//, '')}`)), [])
})

test('the page is there before its node, under a policy without inline code (SPEC W1)', async t => {
  const metrics = createMetrics({ processMetrics: false })
  const server = await serveMetrics(metrics, { port: 0, dashboard: createDashboard(metrics) })
  t.teardown(() => server.close())
  const page = await fetch(new URL('/', server.url))
  t.regex(await page.text(), /<title>Millpond/)
  t.is(page.headers.get('content-encoding'), 'gzip')
  const policy = page.headers.get('content-security-policy') ?? ''
  t.regex(policy, /^default-src 'none'; script-src 'self';.*frame-ancestors 'none'/)
  t.notRegex(policy, /unsafe/)
  await t.throwsAsync(viewerOf(server.url).get('overview'), {
    message: /503 .*the node is starting/
  })
  for (const path of ['/page/../index.js', '/page/%2e%2e/index.ts', '/page/', '/other']) {
    t.is(await statusOf(server.url, path), 404, path)
  }
  t.is(await statusOf(server.url, '/livez'), 200)
})

test('without a token nothing is changed, and no key or value is shown (SPEC W2, W3)', async t => {
  const { cache, viewer, admin, metrics } = await served(t)
  await cache.put('secret', { secret: 'secret' })
  await cache.resetGroup('g', 'earliest')
  const { onEvent } = checkMetrics(metrics)
  onEvent({ type: 'write-failed', cache: 'c', key: 'secret', error: new Error('secret') })
  onEvent({ type: 'field-kind-conflict', cache: 'c', shard: 1, key: 'secret', field: 'secret' })
  const overview = await viewer.overviewWhen('all looks', it => !it.isPartial)
  const events = await viewer.get<Array<{ type?: string }>>('events')
  t.like(events.filter(it => it.type), [{ type: 'field-kind-conflict' }, { type: 'write-failed' }])
  const heat = await viewer.raw('heat', { cache: 'c' })
  t.notRegex(JSON.stringify([overview, events, [...heat.headers], await heat.text()]), /secret/)
  for (const each of [viewer, admin]) {
    for (const name of READS) {
      const message = /403 .*--dashboard records/
      await t.throwsAsync(each.get(name, { cache: 'c', key: 'secret' }), { message })
    }
    t.like(await each.act(PAUSE), { status: 403 })
  }
  t.like(await cache.describeGroup('g'), { pausedShards: 0 })
})

test('only a POST with the right token changes something, and is reported (SPEC W3)', async t => {
  const told: DashboardAction[] = []
  const { url, cache, viewer, admin } = await served(t, {
    show: 'records',
    adminToken: TOKEN,
    onAction: action => void told.push(action)
  })
  await cache.resetGroup('g', 'earliest')
  t.deepEqual(await viewer.get('access'), { mayRead: true, isAdmin: false, hasToken: true })
  for (const token of [undefined, TOKEN.slice(0, -1), `${TOKEN}x`]) {
    t.like(await viewerOf(url, token).act(PAUSE), { status: 401 })
  }
  t.is((await admin.raw('act', PAUSE)).status, 405)
  t.like(await admin.act({ ...PAUSE, action: 'drop' }), { status: 400 })
  t.like(await admin.act({ ...PAUSE, cache: 'other' }), { status: 404 })
  const more = 'x'.repeat(MAX_DASHBOARD_BODY_BYTES)
  t.like(await admin.act({ ...PAUSE, more }), { status: 413 })
  t.like(await cache.describeGroup('g'), { pausedShards: 0 })
  t.like(await admin.act(PAUSE), { status: 200 })
  t.like(await cache.describeGroup('g'), { pausedShards: 8 })
  t.deepEqual(told.at(-1), { ...PAUSE, from: '127.0.0.1' })
})

test('the token opens the records that others are not shown (SPEC W2)', async t => {
  const { viewer, admin } = await served(t, { adminToken: TOKEN })
  for (const name of READS) t.is((await viewer.raw(name, { cache: 'c' })).status, 401)
  t.deepEqual(await admin.get('records', { cache: 'c' }), { records: [], next: null })
})

test('a foreign host name and a page of another site are refused (SPEC W3)', async t => {
  const { url } = await served(t, { hosts: ['Node-a.example'] })
  const hosts = { 'localhost:1': 200, '[::1]:1': 200, '10.0.0.1': 200, 'node-a.example:1': 200 }
  const foreign = { 'evil.example': 403, 'localhost.evil.example': 403, '127.0.0.1.example': 403 }
  for (const [host, status] of Object.entries({ ...hosts, ...foreign })) {
    for (const path of ['/', '/api/overview']) {
      t.is(await statusOf(url, path, { host }), status, host)
    }
  }
  t.is(await statusOf(url, '/metrics', { host: 'evil.example' }), 200)
  for (const site of ['cross-site', 'same-site']) {
    t.is(await statusOf(url, '/api/overview', { 'sec-fetch-site': site }), 403)
  }
})

test('options that cannot be are refused, and the token is not quoted (SPEC W3)', t => {
  const metrics = createMetrics({ processMetrics: false })
  for (const options of [{ adminToken: 'hunter2' }, { show: 'all' }, { hosts: ['a:1'] }]) {
    const error = t.throws(() => createDashboard(metrics, options as never), {
      instanceOf: ConfigError
    })
    t.notRegex(error.message, /hunter2/)
  }
  t.throws(() => createDashboard(metrics, { token: TOKEN } as never), { instanceOf: TypeError })
})
