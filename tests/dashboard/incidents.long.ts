/**
 * What an operator sees in Chromium while real processes go through incidents. The tests share one
 * cluster, and each leaves it healthy for the next.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { Browser, Page } from 'playwright-core'
import { RunScope } from '../../verification/chaos/scope.js'
import { openNode } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { output } from '../support/millpond-process.js'
import { IS_THOROUGH } from '../support/thorough.js'
import { button, launch, link, openPage, sees, seesRow } from './chromium.js'
import { keepWriting, RECORDS, startRealCluster, TIMING } from './real-cluster.js'

const scope = new RunScope(() => {}, new AbortController().signal)
let browser: Browser
let cluster: Awaited<ReturnType<typeof startRealCluster>>
/** The dashboard of node a. */
let page: Page
let faults: string[]

test.before(async t => {
  t.timeout(280_000)
  browser = await launch()
  scope.teardown(() => browser.close())
  cluster = await startRealCluster(scope)
  ;({ page, faults } = await openPage(scope, browser, cluster.urlOf('a')))
})

test.after.always(() => scope.end())

const health = (of = page) => of.getByRole('status', { name: 'Health' })
const events = () => page.getByRole('region', { name: 'Events', exact: true })

/** Waits until this alert is the only one. @returns its text */
async function onlyAlert (title: string, detail: RegExp, of = page): Promise<string> {
  let text = ''
  await waitFor(
    async () => {
      await sleep(50)
      const titles = await health(of).getByRole('heading').allInnerTexts()
      text = await health(of).innerText()
      return titles.join() === title && detail.test(text)
    },
    title,
    60_000
  ).catch((cause: unknown) => {
    throw new Error(`the page shows: ${text}`, { cause })
  })
  return text
}

async function recovers (t: ExecutionContext): Promise<void> {
  await sees(page, 'All is well')
  await seesRow(page, 'caches', /^offers healthy 3,600 /)
  t.deepEqual(faults, [])
}

test.serial('each node shows the totals, heat and hot keys of the cluster (SPEC W6)', async t => {
  keepWriting(t, cluster.offers)
  const { page: ofB } = await openPage(t, browser, `${cluster.urlOf('b')}#nodes`)
  await seesRow(page, 'caches', /^offers healthy 3,600 (?:2[7-9]|3[0-2])\d /)
  await seesRow(page, 'nodes', /^a this node ready – [\d,]+ /)
  const status = JSON.parse(await output(t, ['status', '--json', ...cluster.flags])) as {
    totals: { offers: { records: number, writesPerSecond: number } }
  }
  t.is(status.totals.offers.records, RECORDS)
  t.true(status.totals.offers.writesPerSecond > 200)
  // One of three nodes does not hold the key, and none takes all writes.
  await seesRow(ofB, 'hot keys', /^item-7 \d+ .* [1-3]\d$/)
  for (const name of ['a', 'c'] as const) {
    await ofB.goto(`${cluster.urlOf(name)}#nodes`)
    await seesRow(ofB, 'hot keys', /^item-7 \d+ .* [1-3]\d$/)
  }
  await button(ofB, 'memory').click()
  await sees(ofB, 'in memory 64')
})

test.serial('a cache whose only node has stopped is unreachable (SPEC W7)', async t => {
  const d = await openNode(
    {
      cluster: 'shop',
      name: 'd',
      nats: { servers: cluster.nats.urls[0] as string },
      caches: { audit: { shards: 2, replicas: 1 } },
      timing: { ...TIMING, drainTimeoutMs: 0 }
    },
    { onEvent () {} }
  )
  t.teardown(() => d.close())
  await d.whenReady()
  await d.cache('audit').put('k', { n: 1 })
  await d.cache('audit').resetGroup('auditor', 'earliest')
  await seesRow(page, 'caches', /^audit healthy 1 /)
  await seesRow(page, 'consumer groups', /^auditor audit .* 1 /)
  await d.close()
  await onlyAlert('Cache audit is unreachable: node d was stopped', /Start node d again/)
  await seesRow(page, 'caches', /^audit unreachable – /)
  await cluster.client.forget('d')
  await recovers(t)
})

test.serial('a killed node stays down, and the page says what is at risk (SPEC W7)', async t => {
  t.timeout(180_000)
  await cluster.nodes.b.end('SIGKILL')
  if (IS_THOROUGH) await sleep(65_000) // tests/dashboard/alerts.test.ts waits in virtual time
  t.notRegex(await onlyAlert('Node b is down', /has all its replicas/), /forget|All is well/)
  await seesRow(page, 'nodes', /^b down since \d\d:\d\d:\d\d UTC /)
  await seesRow(page, 'caches', /^offers healthy 3,600 /)
})

test.serial('without NATS peers are unknown, and both incidents are listed (SPEC W5)', async t => {
  await Promise.all([0, 1].map(n => cluster.nats.at(n).kill()))
  await sleep(TIMING.failureTimeoutMs + 500)
  const alert = await onlyAlert('This node has no connection to NATS', /b and c is unknown/)
  t.notRegex(alert, /forget|placement group/)
  await seesRow(page, 'nodes', /^c unknown /)
  await seesRow(page, 'caches', /^offers unknown – – /)
  await cluster.nats.restore()
  await cluster.start('b')
  await recovers(t)
  const marks = await page.getByRole('img', { name: /^Throughput/ }).locator('.mark')
    .allTextContents()
  t.true(marks.includes('Node b went down'), marks.join())
  t.true(marks.includes('This node lost its connection to NATS'))
  await link(page, 'Activity').click()
  await events().getByText('Node b is back').waitFor()
  t.regex(
    (await events().getByRole('listitem').allTextContents()).reverse().join('\n'),
    /\d\d:\d\d:\d\d UTCNode b went down\.\n.*lost its connection to NATS.*connected to NATS again/s
  )
  await link(page, 'Overview').click()
})

test.serial('each side of a partition is told to check NATS, not to forget (SPEC W7)', async t => {
  const { page: ofB } = await openPage(t, browser, cluster.urlOf('b'))
  for (const route of cluster.nats.routesOf(0)) route.cut()
  const action = /What to do: [^\n]*links between the NATS servers\.(?:\n|$)/
  const ofMinority = await onlyAlert('Nodes b and c are down, or cut off from this node', action)
  t.notRegex(ofMinority, /What to do:[^\n]*forget/)
  const risk = /has all its replicas.*writes that only a has accepted.*NATS servers/si
  t.notRegex(await onlyAlert('Node a is down', risk, ofB), /forget|No data is at risk/)
  for (const route of cluster.nats.routesOf(0)) route.mend()
  await recovers(t)
})

test.serial('two killed nodes are one alert with one action (SPEC W7)', async t => {
  await waitFor(
    async () => {
      const held = (await cluster.client.statusOf('a')).caches['offers']?.held ?? []
      return held.every(({ owners }) => owners.includes('a')) && held.length < 16
    },
    'node a to hold only its share',
    60_000
  )
  await Promise.all([cluster.nodes.b.end('SIGKILL'), cluster.nodes.c.end('SIGKILL')])
  const alert = await onlyAlert(
    'Nodes b and c are down, or cut off from this node',
    /\d+ of 16 placement groups of offers have no reachable replica.*on the disks of b and c/
  )
  t.deepEqual(alert.match(/What to do: [^.]*\./g), ['What to do: Start nodes b and c again.'])
  t.regex(alert, /Only if a disk is gone for good/)
  await seesRow(page, 'caches', /^offers partly unavailable ≥ [\d,]+ /)
  await cluster.start('b', 'c')
  await recovers(t)
})

test.serial('a full disk holds up a split and a drain, which then end (SPEC W7)', async t => {
  const { client, offers, diskOfC, nodes } = cluster
  const operation = (text: RegExp) => page.locator('.operation').filter({ hasText: text }).waitFor()
  await diskOfC.fill(nodes.c.child.pid)
  // SQLite first uses up the space that its files have already.
  await waitFor(
    async () => {
      const text = 'x'.repeat(4096)
      await offers.putMany(Array.from({ length: 64 }, (_, n) => [`item-${n}`, { text }]), {
        ack: 'buffered'
      })
      return (await client.statusOf('c')).caches['offers']?.isStoreFailing === true
    },
    'the disk to be full',
    60_000
  )
  await onlyAlert('Node c cannot write to its disk', /Writes go on.*Do not stop the node/s)
  await offers.putMany(Array.from({ length: 64 }, (_, n) => [`item-${n}`, { n }]))
  // Node c refuses if it is the one that is asked.
  await waitFor(() => client.split('offers', 128).then(() => true, () => false), 'the split')
  await seesRow(page, 'nodes', /^c disk fails /)
  await operation(/^Split of offers into 128 shards\s*stuck \d+ shard replicas? left on node c/)
  await client.place('b', { isDrained: true })
  await seesRow(page, 'nodes', /^b draining, \d+ left /)
  await operation(/^Drain of node b\s*stuck \d+ placement groups? left/)
  await diskOfC.empty(nodes.c.child.pid)
  await operation(/^Split of offers into 128 shards\s*done/)
  await operation(/^Drain of node b\s*done It holds no data/)
  await seesRow(page, 'nodes', /^b drained /)
  await recovers(t)
})
