/**
 * Retakes the pictures of docs/images, from clusters that it starts itself. It takes a few
 * minutes: `node scripts/run.mjs this file`.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Browser, Page } from 'playwright-core'
import { RunScope, type Scope } from '../../verification/chaos/scope.js'
import { waitFor } from '../../verification/testing/support.js'
import { checkout } from '../support/checkout.js'
import { startMillpond } from '../support/millpond-process.js'
import { button, launch, link, openPage, sees, seesRow } from './chromium.js'
import { keepWriting, startRealCluster } from './real-cluster.js'
import { served } from './served.js'

const viewport = { width: 1120, height: 400 }

/** @param until the picture ends below this card */
async function take (page: Page, name: string, until?: string): Promise<void> {
  await page.mouse.move(0, 0)
  await page.evaluate('scrollTo(0, 0); document.activeElement.blur()')
  const card = until && await page.getByRole('region', { name: until, exact: true }).boundingBox()
  await page.screenshot({
    path: join(checkout, `docs/images/${name}.png`),
    fullPage: true,
    ...card && { clip: { x: 0, y: 0, width: viewport.width, height: card.y + card.height + 10 } }
  })
}

async function ofDemo (scope: Scope, browser: Browser): Promise<void> {
  const demo = startMillpond(scope, ['demo', '--watch', '--json'])
  await waitFor(() => demo.stdout.includes('\n'), 'the address', 60_000)
  const { dashboard, adminToken } = JSON.parse(demo.stdout) as Record<string, string>
  const { page } = await openPage(scope, browser, String(dashboard), { viewport })
  await button(page, 'Unlock').click()
  await page.getByLabel('Admin token').fill(String(adminToken))
  await page.keyboard.press('Enter')
  await sleep(80_000)
  await sees(page, 'All is well')
  await take(page, 'overview', 'Consumer groups')
  await link(page, 'mailer').click()
  await seesRow(page, 'dead letters', /Replay/)
  await take(page, 'group')
  await link(page, 'Nodes and shards').click()
  await page.getByRole('group', { name: 'Table of hot keys' }).getByRole('link').first().click()
  await page.getByRole('group', { name: 'Table of changes' }).getByRole('row').nth(6).waitFor()
  await take(page, 'record')
}

async function ofIncident (scope: Scope, browser: Browser): Promise<void> {
  const { offers, nodes, urlOf } = await startRealCluster(scope)
  keepWriting(scope, offers)
  const { page } = await openPage(scope, browser, urlOf('a'), { viewport })
  await sleep(30_000)
  await nodes.b.end('SIGKILL')
  await sees(page, 'has all its replicas on other nodes')
  await sleep(15_000)
  await take(page, 'incident', 'Nodes')
}

async function ofLargeCache (scope: Scope, browser: Browser): Promise<void> {
  const caches = { offers: { shards: 30_000, groups: 64, replicas: 2 } }
  const { url, open, node } = await served(scope, { show: 'records' }, { cluster: 'shop', caches })
  await open('b')
  await open('c')
  const offers = node.cache('offers')
  for (let at = 0; at < 1_000_000; at += 4000) {
    const records = Array.from({ length: 4000 }, (_, n) => [`item-${at + n}`, { n }] as const)
    await offers.putMany(records, { timeoutMs: 120_000 })
  }
  const { page } = await openPage(scope, browser, url, { viewport, colorScheme: 'dark' })
  await seesRow(page, 'caches', /^offers healthy 1,000,000 /)
  await link(page, 'Nodes and shards').click()
  for (let step = 0; step < 1000; step++) {
    // A few keys get most writes, as in a shop.
    const keys = Array.from({ length: 30 }, () => `item-${Math.floor(1e6 ** Math.random() ** 1.3)}`)
    await Promise.all([sleep(10), ...keys.map(key => offers.put(key, { step }))])
  }
  await take(page, 'shards', 'Nodes of offers')
}

const browser = await launch()
for (const pictures of [ofDemo, ofIncident, ofLargeCache]) {
  const scope = new RunScope(() => {}, new AbortController().signal)
  await pictures(scope, browser).finally(() => scope.end())
}
await browser.close()
