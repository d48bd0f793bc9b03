/** Damage that no replica can repair gives errors and fails health until an operator accepts it. */
import { cpSync, readFileSync, renameSync, rmSync, statSync, truncateSync,
  writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { statusProblems } from '../../../cli/commands/status.js'
import { digest64 } from '../../../engine/base/hash.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { connect } from '../../../node/client.js'
import type { MillpondEvent } from '../../../node/events.js'
import type { MillpondNode } from '../../../node/lifecycle/local-node.js'
import { createNetwork } from '../../../node/system.js'
import { health } from '../../../node/observe/metrics.js'
import { openNode } from '../../../node/open-node.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { verifyStore } from '../../../storage/stores/sqlite-tools.js'
import { readAll, waitFor } from '../../../verification/testing/support.js'
import { openBare } from '../../storage/stores/drivers/bare-file.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'

const KEYS = Array.from({ length: 2000 }, (_, i) => `k${i}`)
const LAST_KEYS = Array.from({ length: 10 }, (_, i) => `last${i}`)
const TREE = { recursive: true }
const READY = { timeoutMs: 30_000 }
const GROUPS = 4

/** @param isCold whether a start reads no records, and so meets damage only later */
function clusterOf (t: ExecutionContext, replicas: number, isCold = false) {
  const [folder, network] = [temporaryFolder(t), createNetwork()]
  const events: MillpondEvent[] = []
  async function open (name: string): Promise<MillpondNode> {
    const node = await openNode({
      cluster: 'c',
      name,
      dataDir: join(folder, name),
      ...isCold && { memoryBudgetBytes: 1024 },
      timing: { joinWaitMs: 50, settleMs: 50, drainTimeoutMs: 0 },
      caches: { c: { shards: GROUPS, groups: GROUPS, replicas } }
    }, {
      network,
      limits: isCold ? limitsWith({ maxCheckedStoreBytes: 1 }) : limits,
      onEvent: event => void events.push(event)
    })
    t.teardown(() => node.close())
    return node
  }
  async function start (...names: string[]): Promise<MillpondNode[]> {
    const nodes = await Promise.all(names.map(open))
    await waitFor(() => nodes.every(it => it.status().members.length === names.length), 'all')
    return nodes
  }
  async function fill (...names: string[]): Promise<void> {
    const nodes = await start(...names)
    await Promise.all(nodes.map(node => node.whenReady(READY)))
    const records = KEYS.map(key => [key, { text: digest64(Buffer.from(key)).repeat(8) }] as const)
    await nodes[0]?.cache('c').putMany(records, { ack: names.length })
    await Promise.all(nodes.map(node => node.close()))
  }
  /** Leaves the files as a kill would, with the last puts only in the log. */
  async function fillAndKill (...names: string[]): Promise<void> {
    await fill(...names)
    const nodes = await start(...names)
    await Promise.all(nodes.map(node => node.whenReady(READY)))
    for (const key of LAST_KEYS) await nodes[0]?.cache('c').put(key, { n: 1 }, { ack: 'all' })
    for (const name of names) cpSync(join(folder, name), join(folder, `${name}.killed`), TREE)
    await Promise.all(nodes.map(node => node.close()))
    for (const name of names) {
      rmSync(join(folder, name), TREE)
      renameSync(join(folder, `${name}.killed`), join(folder, name))
    }
  }
  async function forget (store: string): Promise<number> {
    const client = await connect({ cluster: 'c' }, { network })
    return (await client.forget(store).finally(() => client.close())).length
  }
  const pathOf = (name: string): string => join(folder, name, 'c.sqlite')
  return { events, open, start, fill, fillAndKill, forget, pathOf }
}

async function countOf (node: MillpondNode, timeoutMs = 10_000): Promise<number> {
  return (await Array.fromAsync(node.cache('c').scan({ timeoutMs }))).length
}

async function assertRefuses (t: ExecutionContext, node: MillpondNode): Promise<void> {
  await t.throwsAsync(countOf(node, 1000))
  await t.throwsAsync(node.whenReady({ timeoutMs: 500 }), { message: /damaged/ })
  t.like(health(node), { isHealthy: false, isReady: false })
  const status = { cluster: 'c', nodes: [node.status()], unanswered: [] }
  t.regex(statusProblems(status).join(), /the store of .* is damaged.*millpond forget/)
}

function rot (path: string): void {
  const db = openBare(path)
  db.exec('UPDATE commits SET data = zeroblob(length(data)); UPDATE blocks SET checksum = 1')
  db.close()
}

const DAMAGES: Record<string, (path: string) => void> = {
  'a file cut to half': path => truncateSync(path, Math.floor(statSync(path).size / 2)),
  'a file of 0 bytes': path => truncateSync(path, 0),
  'a file with rotten records': rot
}

for (const [name, damage] of Object.entries(DAMAGES)) {
  test(`${name} is not served, also after a restart, until the loss is accepted`, async t => {
    const { events, open, fill, forget, pathOf } = clusterOf(t, 1)
    await fill('a')
    damage(pathOf('a'))
    const first = await open('a')
    await assertRefuses(t, first)
    t.like(events.find(({ type }) => type === 'store-damaged'), { groups: { length: GROUPS } })
    await first.close()
    const second = await open('a')
    await assertRefuses(t, second)
    t.false(events.some(({ type }) => type === 'data-lost'))
    t.is(await forget('a'), 1)
    await second.whenReady(READY)
    t.true(health(second).isHealthy)
    t.true(events.some(({ type }) => type === 'data-lost'))
    const left = await countOf(second)
    t.true(left < KEYS.length)
    await second.close()
    const third = await open('a')
    await third.whenReady(READY)
    t.is(await countOf(third), left)
  })
}

function flip (path: string, at: (size: number) => number): void {
  const bytes = readFileSync(path)
  bytes.writeUInt8(bytes.readUInt8(at(bytes.length)) ^ 1, at(bytes.length))
  writeFileSync(path, bytes)
}

const LOG_DAMAGES: Record<string, (log: string) => void> = {
  'was removed': log => rmSync(log),
  'was cut to half': log => truncateSync(log, Math.floor(statSync(log).size / 2)),
  'has a damaged header': log => flip(log, () => 17),
  'is damaged in the middle': log => flip(log, size => Math.floor(size / 2)),
  'is damaged in its last commit': log => flip(log, size => size - 1)
}

for (const [name, damage] of Object.entries(LOG_DAMAGES)) {
  test(`a store whose log ${name} is not served until the loss is accepted`, async t => {
    const { open, fillAndKill, forget, pathOf } = clusterOf(t, 1)
    await fillAndKill('a')
    t.is(verifyStore(pathOf('a'), limits).damaged, 0)
    damage(`${pathOf('a')}-wal`)
    t.regex(verifyStore(pathOf('a'), limits).findings.join(), /log: \d+ commits? .*missing/)
    const first = await open('a')
    await assertRefuses(t, first)
    await first.close()
    const second = await open('a')
    await assertRefuses(t, second)
    await forget('a')
    await second.whenReady(READY)
    await second.close()
    const third = await open('a')
    await third.whenReady(READY)
    t.true(await countOf(third) >= KEYS.length)
  })
}

test('a killed store with a whole log is served', async t => {
  const { events, open, fillAndKill } = clusterOf(t, 1)
  await fillAndKill('a')
  t.is(await countOf(await open('a')), KEYS.length + LAST_KEYS.length)
  t.false(events.some(({ type }) => type === 'store-damaged'))
})

test('a replica repairs a store whose log was removed', async t => {
  const { events, start, fillAndKill, pathOf } = clusterOf(t, 2)
  await fillAndKill('a', 'b')
  rmSync(`${pathOf('a')}-wal`)
  for (const node of await start('a', 'b')) {
    await node.whenReady(READY)
    t.is(await countOf(node), KEYS.length + LAST_KEYS.length)
  }
  t.is(events.filter(({ type }) => type === 'store-damaged').length, 1)
})

test('a store that had everything in its removed log does not pass for a new one', async t => {
  const { open, pathOf } = clusterOf(t, 1)
  const node = await open('a')
  await node.cache('c').put('k', { n: 1 })
  cpSync(dirname(pathOf('a')), dirname(pathOf('b')), TREE)
  await node.close()
  rmSync(`${pathOf('b')}-wal`)
  await assertRefuses(t, await open('b'))
})

test('a node starts over once its database is removed, whatever lies beside it', async t => {
  const { open, fill, pathOf } = clusterOf(t, 1)
  await fill('a')
  rmSync(pathOf('a'))
  t.is(await countOf(await open('a')), 0)
})

test('damage is remembered if the process ends right after setting it aside', async t => {
  const { open, fill, pathOf } = clusterOf(t, 1)
  await fill('a')
  rot(pathOf('a'))
  const store = openSqliteStore({ path: pathOf('a'), durability: 'async', limits })
  t.true(readAll(store).some(({ damaged }) => damaged > 0))
  await store.close()
  await assertRefuses(t, await open('a'))
})

test('damage that only a read finds is not served either', async t => {
  const { open, fill, pathOf } = clusterOf(t, 1, true)
  await fill('a')
  const db = openBare(pathOf('a'))
  db.exec('UPDATE blocks SET checksum = 1')
  db.close()
  const node = await open('a')
  await assertRefuses(t, node)
  await node.close()
  const again = await open('a')
  await assertRefuses(t, again)
  await again.salvage()
  await again.whenReady(READY)
  t.true(await countOf(again) < KEYS.length)
})

test('a replica that was in sync repairs the damage without an operator', async t => {
  const { events, start, fill, pathOf } = clusterOf(t, 2)
  await fill('a', 'b')
  rot(pathOf('a'))
  for (const node of await start('a', 'b')) {
    await node.whenReady(READY)
    t.is(await countOf(node), KEYS.length)
    t.true(health(node).isHealthy)
  }
  t.false(events.some(({ type }) => type === 'data-lost'))
})

test('two damaged replicas do not vouch for each other', async t => {
  const { start, fill, pathOf } = clusterOf(t, 2)
  await fill('a', 'b')
  for (const name of ['a', 'b']) rot(pathOf(name))
  for (const node of await start('a', 'b')) await assertRefuses(t, node)
})

test('a new node does not serve what it has fetched from a damaged one', async t => {
  const { start, fill, forget, pathOf } = clusterOf(t, 2)
  await fill('a')
  rot(pathOf('a'))
  const nodes = await start('a', 'b')
  for (const node of nodes) await assertRefuses(t, node)
  await forget('a')
  await t.notThrowsAsync(Promise.all(nodes.map(node => node.whenReady(READY))))
})
