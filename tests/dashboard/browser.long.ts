/**
 * The page in headless Chromium. Elements are found by their roles and names, as a screen reader
 * finds them. Each test fails on an error of the page, a breach of policy, or a foreign request.
 */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { chromium, type Browser, type BrowserContextOptions, type Page } from 'playwright-core'
import type { Overview } from '../../dashboard/figures/overview.js'
import { Topology } from '../../engine/topology/topology.js'
import { checkMetrics } from '../../node/observe/process-metrics.js'
import { waitFor } from '../../testing/wait-for.js'
import { checkout } from '../support/checkout.js'
import { failAll, served, TOKEN } from './served.js'

const EVIL = '<img src=x onerror=alert(1)></script>"\'`${x}?#&=javascript:'
const VIEWS = ['Overview', 'Nodes and shards', 'History', 'Consumer groups', 'Records', 'Activity']

let browser: Browser

test.before(async t => {
  t.timeout(280_000) // it may have to be installed
  const script = [join(checkout, 'scripts/ensure-server.mjs'), 'chromium']
  const found = execFileSync(process.execPath, script, { encoding: 'utf8' })
  browser = await chromium.launch({
    executablePath: found.trim().split('\n').at(-1) ?? '',
    args: ['--disable-gpu', '--disable-quic', '--disable-background-networking']
  })
})

test.after.always(() => browser?.close())

async function opened (t: ExecutionContext, url: string, options: BrowserContextOptions = {}) {
  const context = await browser.newContext(options)
  const page = await context.newPage()
  const faults: string[] = []
  page.setDefaultTimeout(60_000)
  page.on('pageerror', error => faults.push(String(error)))
  page.on('dialog', dialog => faults.push(`a script has run: ${dialog.message()}`))
  // Refusals are told on the page, and the tests look for them there.
  page.on('console', it => it.text().startsWith('Failed to load') || faults.push(it.text()))
  page.on('request', it => it.url().startsWith(new URL(url).origin) || faults.push(it.url()))
  t.teardown(() => context.close())
  await page.goto(url)
  return { page, faults }
}

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const link = (page: Page, name: string) => page.getByRole('link', { name, exact: true })
const sees = (page: Page, text: string | RegExp) => page.getByText(text).first().waitFor()

test.serial('an operator unlocks, pauses, resets and replays by clicks (SPEC W3, W8)', async t => {
  const { url, node, cache } = await served(t, { adminToken: TOKEN })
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
  await button(page, 'Resume group').waitFor()
  t.like(await cache.describeGroup('g'), { pausedShards: 8 })
  await button(page, 'Resume group').click()
  await sees(page, 'The group is resumed')
  await button(page, 'Replay k1').click()
  await page.getByRole('row', { name: /^k1 .* Replayed$/ }).waitFor()
  t.is(await page.locator('main:focus').count(), 1)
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
  await sees(page, 'there would wait 2 keys')
  t.like(await cache.describeGroup('g'), { lag: { keys: 1 } })
  await button(page, 'Reset g').click()
  await sees(page, 'Reset to the beginning. There wait 2 keys')
  t.like(await cache.describeGroup('g'), { lag: { keys: 2 } })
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
  const caches = { c: { ...shape, replicas: 1 } }
  const { url, cache } = await served(t, { show: 'records' }, { caches })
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
  await page.getByRole('application', { name: /^Map of 30000 shards by heat/ }).waitFor()
  t.regex(await page.locator('canvas + .legend').innerText(), /changes\/s, logarithmic/)
  await button(page, 'records').press('Space')
  await sees(page, /Most: shard 1, 1 records/)
  t.notRegex(await page.locator('canvas + .legend').innerText(), /logarithmic/)
  await button(page, 'memory').press('Space')
  await sees(page, 'empty 29,999')
  await tabTo('canvas')
  await page.keyboard.press('ArrowRight')
  await page.keyboard.press('ArrowRight')
  await sees(page, 'Shard 1: resident, 1 records')
  await page.keyboard.press('Enter')
  await link(page, key).waitFor()
  t.deepEqual(faults, [])
})

test.serial('each view fits a narrow dark screen, and names its controls (SPEC W1)', async t => {
  const { url, cache } = await served(t, { show: 'records' })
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

test.serial('fetches, hydrations and damage are shown while they last (SPEC W7)', async t => {
  const { url, metrics } = await served(t)
  const { page, faults } = await opened(t, `${url}#activity`)
  await sees(page, 'No node tells of a move')
  checkMetrics(metrics).onEvent({ type: 'shard-damaged', cache: 'c', shard: 3, blobs: 1 })
  // A real fetch is over before a look comes.
  await page.route('**/api/overview?', async route => {
    const overview = await (await route.fetch()).json() as Overview
    Object.assign(overview.nodes[0]?.phases['c'] ?? {}, { syncing: 2 })
    Object.assign(overview.nodes[0]?.status?.value?.['c'] ?? {}, {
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
  for (
    const text of ['waits for 2 placement groups', 'shard 5 from b, 2 KiB', '7 shards come',
      '75.0%']
  ) {
    await sees(page, text)
  }
  await page.unrouteAll({ behavior: 'wait' })
  await button(page, 'damage').click()
  await page.getByText('group-phase').first().waitFor({ state: 'detached' })
  await sees(page, 'shard-damaged')
  await link(page, 'Overview 1 wrong').click()
  await sees(page, 'node a found damage in its store (cache c, shard 3)')
  t.deepEqual(faults, [])
})

test.serial('the page works below a prefix of another server (SPEC W1)', async t => {
  const { dashboard } = await served(t)
  const server = createServer((request, response) => {
    request.url = /^\/a(\/.*)$/.exec(request.url ?? '')?.[1] ?? '/other'
    if (!dashboard.handle(request, response)) response.writeHead(404).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const { port } = server.address() as AddressInfo
  const { page, faults } = await opened(t, `http://127.0.0.1:${port}/a/`)
  await sees(page, 'All is well')
  t.deepEqual(faults, [])
})

test.serial('a lost peer and a lost node are never shown as well (SPEC W7)', async t => {
  const caches = { c: { shards: 4, replicas: 2 } }
  const { url, open, network, server } = await served(t, {}, { caches })
  await open('b')
  const { page, faults } = await opened(t, url)
  await sees(page, 'All is well')
  network.disconnect('b')
  await sees(page, 'node b is not heard any more')
  await sees(page, 'millpond forget <node>')
  await page.getByRole('row', { name: 'b gone – – – – – –' }).waitFor()
  network.reconnect('b')
  await sees(page, 'All is well')
  await server.close()
  await page.getByRole('alert').getByText(/figures are of .*: the node does not answer/).waitFor()
  await sees(page, 'State unknown')
  t.is(await page.getByText('All is well').count(), 0)
  t.deepEqual(faults, [])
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
