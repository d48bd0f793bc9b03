/**
 * The page in Chromium, against nodes of this process: actions, records, phones and proxies.
 * incidents.long.ts has real processes under faults.
 */
import { once } from 'node:events'
import { createServer, request as forward } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { Browser, BrowserContextOptions, Page } from 'playwright-core'
import type { DashboardOptions } from '../../dashboard/index.js'
import type { Overview } from '../../dashboard/stats/cluster-view.js'
import { Topology } from '../../engine/topology/topology.js'
import { limitsWith, type NodeConfig } from '../../index.js'
import type { LocalNode } from '../../node/lifecycle/local-node.js'
import { checkMetrics } from '../../node/observe/metrics.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'
import { waitFor } from '../../verification/testing/support.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { button, launch, link, openPage, sees, seesRow } from './chromium.js'
import { failAll, served, TOKEN } from './served.js'

const EVIL = '<img src=x onerror=alert(1)></script>"\'`${x}?#&=javascript:'
const VIEWS = ['Overview', 'Nodes and shards', 'History', 'Consumer groups', 'Records', 'Activity']
const CACHES = {
  c: { shards: 8, groups: 8, replicas: 2, indexes: { n: 'range', country: 'equality' } },
  letters: { shards: 1, replicas: 2 }
} as const

let browser: Browser

test.before(async t => {
  t.timeout(280_000)
  browser = await launch()
})

test.after.always(() => browser?.close())

const opened = (t: ExecutionContext, url: string, options?: BrowserContextOptions) =>
  openPage(t, browser, url, options)

/** Three nodes with two replicas. */
async function cluster (
  t: ExecutionContext,
  options: DashboardOptions,
  config: Partial<NodeConfig> = {},
  wiring: Parameters<typeof served>[3] = {}
) {
  const first = await served(t, options, { caches: CACHES, ...config }, wiring)
  const [b, c] = [await first.open('b'), await first.open('c')]
  await first.viewer.overviewWhen('all to be well', it => !it.isPartial && it.alerts.length === 0)
  return { ...first, b, c }
}

async function unlock (page: Page): Promise<void> {
  await button(page, 'Unlock').click()
  await page.getByLabel('Admin token').fill(TOKEN)
  await page.keyboard.press('Enter')
  await button(page, 'Lock').waitFor()
}

test.serial('an operator unlocks, pauses and resets by clicks (SPEC W3)', async t => {
  const { url, node, cache } = await cluster(t, { adminToken: TOKEN })
  await cache.putMany([['k1', { n: 1 }], ['k2', { n: 2 }]])
  await failAll(cache, node.cache('letters'), 'the target is down')
  const { page, faults } = await opened(t, url)
  await sees(page, 'All is well')
  await link(page, 'g').click()
  await sees(page, 'Keys and values need the admin token')
  t.is(await button(page, 'Pause group').count(), 0)
  await button(page, 'Unlock').click()
  await page.getByLabel('Admin token').fill('a-wrong-one')
  await page.keyboard.press('Enter')
  await sees(page, 'this is not the admin token')
  await page.getByLabel('Admin token').fill(TOKEN)
  await page.keyboard.press('Enter')
  await button(page, 'Pause group').click()
  await sees(page, 'The group is paused')
  t.is(await button(page, 'Resume group').count(), 1, 'the new state comes with the message')
  t.like(await cache.describeGroup('g'), { pausedShards: 8 })
  await button(page, 'Resume group').click()
  await sees(page, 'The group is resumed')
  t.is(await button(page, 'Pause group').count(), 1)
  await page.route('**/api/act?', async route => {
    await page.getByLabel('Reset to').selectOption('earliest')
    await route.continue()
  }, { times: 1 })
  await page.getByLabel('Reset to').selectOption('latest')
  const late = page.waitForResponse('**/api/act?')
  await button(page, 'Preview').click()
  await (await late).finished()
  await page.evaluate(
    'new Promise(resolve => setTimeout(() => requestAnimationFrame(resolve), 200))'
  )
  t.is(await button(page, 'Reset g').count(), 0)
  await button(page, 'Preview').click()
  await sees(page, 'the lag would be 2 keys')
  t.like(await cache.describeGroup('g'), { lag: { keys: 0 } })
  await button(page, 'Reset g').click()
  await sees(page, 'Reset to the beginning. The lag is 2 keys')
  t.like(await cache.describeGroup('g'), { lag: { keys: 2 } })
  t.deepEqual(faults, [])
})

test.serial('letters are found, replayed to their group, and discarded (SPEC W8)', async t => {
  const caches = { ...CACHES, failed: { shards: 1, replicas: 2 } }
  const { url, node, cache } = await cluster(t, { adminToken: TOKEN }, { caches })
  const failed = node.cache('failed')
  await cache.putMany([['k1', { n: 1 }], ['k2', { n: 2 }]])
  await failAll(cache, failed, 'the target is down')
  const ending = new AbortController()
  const idle = node.cache('letters').consume({ group: 'new', signal: ending.signal }).next()
  const { page, faults } = await opened(t, url)
  await seesRow(page, 'consumer groups', /^new letters 1 member /)
  ending.abort()
  await idle
  await cache.resetGroup('other', 'latest')
  await unlock(page)
  await link(page, 'g').click()
  await sees(page, 'Dead letters, in cache failed')
  await button(page, 'Replay k1').click()
  const refusal = page.getByRole('row', { name: /^k1 / }).getByRole('alert')
  t.regex(await refusal.innerText(), /^No consumer that handles these letters is running/)
  const given: string[] = []
  const handling = cache.handle({ group: 'g', attempts: 1, deadLetters: failed }, ({ key }) => {
    if (given.push(key) === 1) throw new Error('still down')
  })
  await seesRow(page, 'members', /active/)
  await button(page, 'Replay k1').click()
  await seesRow(page, 'dead letters', /^k1 still down /)
  t.is(await refusal.innerText(), 'The replay failed.')
  await button(page, 'Replay k1').click()
  await seesRow(page, 'dead letters', /^k1 .* replayed$/)
  t.is(await page.locator('main:focus').count(), 1)
  t.deepEqual(given, ['k1', 'k1'])
  t.like(await cache.describeGroup('other'), { lag: { keys: 0 } })
  await button(page, 'Discard k2').click()
  await button(page, 'Keep').click()
  await button(page, 'Discard k2').click()
  await seesRow(page, 'dead letters', /^k2 .* Discard it for good\?/)
  t.true(await failed.has('k2'))
  await button(page, 'Yes, discard').click()
  await seesRow(page, 'dead letters', /^k2 .* discarded$/)
  await button(page, 'Refresh').click()
  await sees(page, 'There are none of g')
  await handling.drain()
  t.deepEqual(faults, [])
})

test.serial('keys, values and names are shown as text, and changes come (SPEC W1)', async t => {
  const { url, node, cache } = await served(t, { show: 'records' })
  await cache.putMany([[EVIL, { [EVIL]: EVIL, n: 1 }], ['other', { n: 9 }]])
  await cache.resetGroup(EVIL, 'earliest')
  await failAll(cache, node.cache('letters'), EVIL)
  const { page, faults } = await opened(t, url)
  const isClean = async () => t.is(await page.locator('main img, main script').count(), 0)
  await link(page, EVIL).click()
  await page.getByRole('heading', { name: EVIL }).waitFor()
  await isClean()
  await page.goto(`${url}#groups?cache=c&group=g`)
  await page.getByRole('cell', { name: EVIL }).first().waitFor()
  await isClean()
  await link(page, 'Records').click()
  await link(page, 'other').waitFor()
  await page.getByLabel('Where').fill('n>0, n<5')
  await button(page, 'Query').click()
  await sees(page, 'Records that match')
  await link(page, EVIL).waitFor()
  t.is(await link(page, 'other').count(), 0)
  await link(page, EVIL).click()
  await page.getByRole('cell', { name: JSON.stringify(EVIL) }).waitFor()
  await page.getByText('following', { exact: true }).waitFor()
  await cache.put(EVIL, { n: 4711 })
  for (const name of ['Table of changes', 'Table of fields']) {
    await page.getByRole('group', { name }).getByText(/\b4711$/).waitFor()
  }
  await isClean()
  await link(page, 'Activity').click()
  await waitFor(() => node.status().consumers.length === 0, 'the watch to end')
  t.deepEqual(faults, [])
})

test.serial('the keyboard leads through a map of 30,000 shards to a record (SPEC W6)', async t => {
  const shape = { shards: 30_000, groups: 8 }
  const caches = { c: { ...shape, replicas: 2 } }
  const { url, cache } = await cluster(t, { show: 'records' }, { caches })
  const topology = new Topology(shape)
  const key =
    Array.from({ length: 300_000 }, (_, i) => `k${i}`).find(it => topology.shardOf(it) === 1) ?? ''
  await cache.put(key, { n: 1 })
  const { page, faults } = await opened(t, url)
  const tabTo = async (selector: string): Promise<void> => {
    await page.locator(selector).waitFor()
    for (let i = 0; i < 20 && await page.locator(`${selector}:focus`).count() === 0; i++) {
      await page.keyboard.press('Tab')
    }
  }
  await tabTo('nav a[href="#nodes"]')
  await page.keyboard.press('Enter')
  await page.getByRole('application', { name: /^Map of 30000 shards by writes/ }).waitFor()
  t.regex(await page.locator('canvas + .legend').innerText(), /writes\/s/)
  await button(page, 'memory').press('Space')
  await sees(page, 'empty 29,999')
  await tabTo('canvas')
  await page.keyboard.press('ArrowRight')
  await page.keyboard.press('ArrowRight')
  await sees(page, 'Shard 1: 1 record, 0 writes/s, in memory')
  await page.keyboard.press('Enter')
  await link(page, key).waitFor()
  t.deepEqual(faults, [])
})

test.serial('each view fits a narrow dark screen, and names its controls (SPEC W1)', async t => {
  const { url, cache } = await cluster(t, { show: 'records' })
  await cache.put('k'.repeat(300), { n: 'v'.repeat(300) })
  await cache.resetGroup('g', 'earliest')
  const viewport = { width: 360, height: 700 }
  const { page, faults } = await opened(t, url, { viewport, colorScheme: 'dark' })
  await link(page, 'g').waitFor()
  for (const name of [...VIEWS, 'Overview', 'g']) {
    await link(page, name).click()
    await page.getByRole('main', { name: name === 'g' ? 'Consumer groups' : name }).waitFor()
    const last = { 'Nodes and shards': 'canvas', History: '.card', g: '.tiles' }[name] ?? 'table'
    await page.locator(`main ${last}`).first().waitFor()
    t.is(await page.evaluate('document.documentElement.scrollWidth'), viewport.width, name)
    const unnamed = /- (?:button|link|textbox|combobox|img|application|group)(?::| \[|$)/m
    t.notRegex(await page.locator('body').ariaSnapshot(), unnamed, name)
  }
  const background = () =>
    page.evaluate('getComputedStyle(document.documentElement).backgroundColor')
  t.is(await background(), 'rgb(13, 21, 24)')
  await page.emulateMedia({ colorScheme: 'light' })
  t.is(await background(), 'rgb(243, 246, 247)')
  t.deepEqual(faults, [])
})

test.serial('on a phone, a tap on a shard or a chart shows its values (SPEC W1)', async t => {
  const { url, cache, c } = await cluster(t, { show: 'records' })
  await cache.putMany(Array.from({ length: 80 }, (_, n) => [`k${n}`, { n }]))
  const phone = { viewport: { width: 360, height: 700 }, hasTouch: true, isMobile: true }
  const { page, faults } = await opened(t, `${url}#nodes`, phone)
  await page.locator('canvas').tap({ position: { x: 50, y: 10 } })
  await sees(
    page,
    /^Shard 1: \d+ records?, 0 writes\/s, in memory. Placement group 1, on \w .*, \w /
  )
  t.regex(page.url(), /#nodes$/)
  await link(page, 'Open its records').tap()
  await sees(page, 'Records of shard 1')
  await c.close()
  await link(page, 'Overview').tap()
  const chart = page.getByRole('region', { name: 'Throughput of the cluster' })
  const mark = chart.locator('.mark', { hasText: 'Node c was stopped' })
  await mark.waitFor({ state: 'attached' })
  await button(page, 'Pause updates').tap() // the mark moves with each new point
  await chart.scrollIntoViewIfNeeded()
  const { x = 0, y = 0, width = 0 } = await mark.boundingBox() ?? {}
  await page.touchscreen.tap(x + width / 2 - 1, y + 50)
  await sleep(300)
  t.regex(await chart.innerText(), /writes\/s [\d.]+\s+reads\/s [\d.]+\s+at \d\d:\d\d:\d\d UTC/)
  t.regex(await chart.locator('.near').innerText(), /\d\d:\d\d:\d\d Node c was stopped/)
  t.deepEqual(faults, [])
})

test.serial('a long hot key stays inside its box (SPEC W6)', async t => {
  const { url, cache } = await cluster(t, { show: 'records' })
  const key = 'y'.repeat(200)
  const writer = setInterval(() => void cache.put(key, { n: 1 }).catch(() => {}), 20)
  t.teardown(() => clearInterval(writer))
  const { page, faults } = await opened(t, `${url}#nodes`, {
    viewport: { width: 1000, height: 800 }
  })
  await link(page, key).waitFor()
  const box = page.locator('.scroll', { has: link(page, key) })
  type Widths = { scrollWidth: number, clientWidth: number }
  t.is(await box.evaluate((it: Widths) => it.scrollWidth - it.clientWidth), 0)
  t.deepEqual(faults, [])
})

test.serial('a query is run or refused, and has all its pages (SPEC W2)', async t => {
  const { url, cache } = await cluster(t, { show: 'records' })
  await cache.putMany(
    Array.from({ length: 240 }, (_, n) => [`k${n}`, { n, country: n % 2 === 0 ? 'FR' : 'DE' }])
  )
  const { page, faults } = await opened(t, `${url}#records`)
  const keys = () => page.getByRole('rowheader').allInnerTexts()
  const query = async (text: string): Promise<void> => {
    await page.getByLabel('Where').fill(text)
    await button(page, 'Query').click()
  }
  await query('n<20 and country=FR')
  await sees(page, 'Page 1, the last')
  t.is((await keys()).length, 10)
  await query('country=FR or country=DE')
  await sees(page, 'Syntax error: "or" is not supported')
  await query("country='FR'")
  const found: string[] = []
  for (const label of ['Page 1', 'Page 2', 'Page 3, the last']) {
    await page.getByText(label, { exact: true }).waitFor()
    found.push(...await keys())
    if (!label.endsWith('last')) await link(page, 'Next page').click()
  }
  t.deepEqual([found.length, new Set(found).size], [120, 120])
  t.deepEqual(faults, [])
})

test.serial('a hidden or paused tab misses no change, and dates an expiry (SPEC W9)', async t => {
  const { url, cache } = await cluster(t, { show: 'records' })
  await cache.put('k', { n: 0 })
  const { page, faults } = await opened(t, `${url}#records?cache=c&key=k`)
  const hide = (isHidden: boolean) =>
    page.evaluate(
      `Object.defineProperty(document, 'hidden', { value: ${isHidden}, configurable: true })
      document.dispatchEvent(new Event('visibilitychange'))`
    )
  await page.getByText('following', { exact: true }).waitFor()
  await hide(true)
  for (const n of [1, 2]) {
    await cache.put('k', { n })
    await seesRow(page, 'changes', new RegExp(`written n ${n}$`))
  }
  await hide(false)
  await button(page, 'Pause updates').click()
  await sees(page, 'not following')
  const at = Date.now()
  await cache.put('k', { n: 3 })
  await cache.put('k', { brief: 1 }, { at, ttlMs: 5000 })
  // Older data used to count as a node that does not answer.
  await sleep(4200)
  await page.evaluate(
    `new MutationObserver(() => globalThis.wasStale ||= document.title.includes('stale'))
    .observe(document, { subtree: true, childList: true, characterData: true })`
  )
  await button(page, 'Resume updates').click()
  await seesRow(page, 'changes', /written n 3$/)
  const expiry = new Date(at + 5000).toISOString().replace('T', ' ').replace('Z', '')
  await seesRow(page, 'changes', new RegExp(`^${expiry} expired brief$`))
  await page.getByText('live', { exact: true }).waitFor()
  t.is(await page.evaluate('globalThis.wasStale'), false)
  t.deepEqual(faults, [])
})

test.serial('the writer of a field has its name after a restart (SPEC W9)', async t => {
  const { url, open } = await cluster(t, { show: 'records' })
  const config = { dataDir: temporaryFolder(t), caches: { d: { shards: 1, replicas: 1 } } }
  const before = await open('d', config)
  await before.cache('d').put('k', { price: 1 })
  await before.close()
  await open('d', config)
  const { page, faults } = await opened(t, `${url}#records?cache=d&key=k`)
  await seesRow(page, 'fields', /^price 1 register .* d$/)
  t.deepEqual(faults, [])
})

test.serial('a steady consumer has a steady and true time to catch up (SPEC C27)', async t => {
  const { url, cache } = await cluster(t, {})
  await cache.putMany(Array.from({ length: 4000 }, (_, n) => [`k${n}`, { n }]))
  const ending = new AbortController()
  const consumed = (async () => {
    const options = { group: 'g', ratePerSecond: 50, batchSize: 150, signal: ending.signal }
    for await (const batch of cache.consume(options)) await batch.commit()
  })()
  const { page, faults } = await opened(t, `${url}#groups`)
  await sees(page, 'measuring…')
  await seesRow(page, 'consumer groups', /about /)
  for (let step = 0; step < 5; step++, await sleep(2000)) {
    const [, , , keys = '', , , estimate = ''] = await page.locator('tbody tr > *').allInnerTexts()
    const [, value, unit] = /^about ([\d.]+) (s|min)$/.exec(estimate) ?? []
    const ratio = Number(value) * (unit === 's' ? 1 : 60) / (Number(keys.replace(',', '')) / 50)
    t.true(ratio > 0.6 && ratio < 1.6, `${estimate} for ${keys} keys`)
  }
  ending.abort()
  await consumed
  t.deepEqual(faults, [])
})

test.serial('a lack of memory, for writes or for a split, is an alert (SPEC W7)', async t => {
  let commitMs = 0
  const openStore = () => {
    const store = new MemoryDisk().open()
    const commit = store.commit.bind(store)
    return Object.assign(
      store,
      { commit: batch => sleep(commitMs).then(() => commit(batch)) } satisfies Partial<typeof store>
    )
  }
  const caches = { c: { shards: 8, groups: 8, replicas: 2 } }
  const limits = limitsWith({ minPressureBytes: 2000, minSplitRoomBytes: 1 })
  const { url, open, node } = await served(t, {}, { caches }, { openStore, limits })
  const [b] = [await open('b', { memoryBudgetBytes: 20_000 }), await open('c')]
  const { page, faults } = await opened(t, url)
  await sees(page, 'All is well')
  commitMs = 1500
  const text = 'x'.repeat(1000)
  await b.cache('c').putMany(Array.from({ length: 400 }, (_, n) => [`k${n}`, { text }]), {
    ack: 'buffered',
    timeoutMs: 60_000
  })
  await page.getByRole('heading', { name: 'Node b is short of memory' }).waitFor()
  await seesRow(page, 'nodes', /^b short of memory /)
  commitMs = 0
  await sees(page, 'All is well')
  // A client would be refused. This is how a split comes to a node that was away meanwhile.
  ;(node as LocalNode).inside.replicas.get('c')?.splits.split(16)
  await sees(page, 'The split or merge of c is stuck on node b')
  await sees(page, 'Restart node b with a higher --memory-mib')
  await page.locator('.operation', { hasText: /stuck \d+ shard replicas? left on node b$/ })
    .waitFor()
  t.deepEqual(faults, [])
})

test.serial('fetches and loads are shown while they last, and damage after (SPEC W7)', async t => {
  const { url, metrics } = await served(t)
  const { page, faults } = await opened(t, `${url}#activity`)
  await sees(page, 'No drain, split or copy is under way')
  checkMetrics(metrics).onEvent({ type: 'shard-damaged', cache: 'c', shard: 3, blobs: 1 })
  // A real transfer is over before a status is asked for.
  await page.route('**/api/overview?', async route => {
    const overview = await (await route.fetch()).json() as Overview
    Object.assign(overview.nodes[0]?.status.value?.['c'] ?? {}, {
      transfers: [{ shard: 5, node: 'b', bytes: 2048, percent: 40 }],
      residency: {
        hydrating: 7,
        hits: 3,
        misses: 1,
        hydrated: { shards: 0 },
        spilled: { shards: 0 }
      }
    })
    await route.fulfill({ json: overview })
  })
  for (const text of ['40% (2 KiB) of shard 5 from node b', 'is loading 7 shards', '75.0%']) {
    await sees(page, text)
  }
  await page.unrouteAll({ behavior: 'wait' })
  await link(page, 'Overview 1 alert').click()
  await page.getByRole('heading', { name: 'This node found damage in its store of c' }).waitFor()
  t.deepEqual(faults, [])
})

test.serial('all works behind a proxy with a prefix, until the node ends (SPEC W1)', async t => {
  const { url, cache, server } = await cluster(t, { adminToken: TOKEN })
  await cache.put('k', { n: 1 })
  await cache.resetGroup('g', 'earliest')
  const outside: string[] = []
  const proxy = createServer((request, response) => {
    const [, path] = /^\/ops\/millpond(\/.*)$/.exec(request.url ?? '') ?? []
    if (path === undefined) {
      return void (outside.push(String(request.url)), response.writeHead(404).end())
    }
    const { method, headers } = request
    const upstream = forward(url, { method, path, headers }, answer => {
      answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers))
    })
    upstream.on(
      'error',
      () => response.headersSent ? response.end() : response.writeHead(502).end('Bad gateway')
    )
    response.once('close', () => upstream.destroy())
    request.pipe(upstream)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void proxy.close())
  const { port } = proxy.address() as AddressInfo
  const { page, faults } = await opened(t, `http://127.0.0.1:${port}/ops/millpond/`)
  await sees(page, 'All is well')
  await unlock(page)
  await link(page, 'g').click()
  await button(page, 'Pause group').click()
  await button(page, 'Resume group').waitFor()
  await link(page, 'Nodes and shards').click()
  await page.locator('canvas').waitFor()
  await link(page, 'Records').click()
  await link(page, 'k').click()
  await page.getByText('following', { exact: true }).waitFor()
  await cache.put('k', { n: 2 })
  await seesRow(page, 'changes', /written n 2$/)
  await link(page, 'Overview').click()
  await server.close()
  await page.getByRole('alert').getByText(/This is the state at .* UTC: HTTP 502/).waitFor()
  await sees(page, 'State unknown')
  t.is(await page.getByText('All is well').count(), 0)
  t.deepEqual([faults, outside], [[], []])
})

test.serial('a repair is on the page and in the metrics, with its cause (SPEC R34)', async t => {
  const caches = { c: { shards: 4, groups: 1, replicas: 2 } }
  const { url, open, network, cache, server } = await served(t, {}, { caches })
  await cache.put('first', { n: 0 })
  const writer = await open('b')
  network.disconnect('a')
  await waitFor(() => writer.status().members.length === 1, 'b to be alone')
  await writer.cache('c').put('k', { n: 1 })
  network.reconnect('a')
  const { page, faults } = await opened(t, `${url}#activity`)
  await page.getByRole('group', { name: 'Table of repairs' })
    .getByRole('row', { name: /^b c .* a the node joined, restarted, / }).waitFor()
  await page.getByRole('group', { name: 'Table of rounds' })
    .getByRole('row', { name: /^a c [1-9]/ }).waitFor()
  await page.getByRole('group', { name: 'Table of the scrub' })
    .getByRole('row', { name: /^b c .* 0 0 0 0$/ }).waitFor()
  const text = await (await fetch(server.url)).text()
  t.regex(text, /^millpond_repair_rounds_total\{cache="c"\} [1-9]/m)
  t.regex(text, /^millpond_repair_bytes_total\{cache="c",part="sketches"\} [1-9]/m)
  t.deepEqual(faults, [])
})
