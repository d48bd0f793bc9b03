/**
 * Writes the data directories of this folder with a checkout of a release (see README.md):
 *
 *   node --import tsx tests/storage/released/write.mjs <checkout> [<checkout of schema 9>]
 */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync,
  writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { gzipSync } from 'node:zlib'
import { CLUSTER_RECORDS, DAY_MS, EVENT_MS, FORGOTTEN_MS, HOUR_MS, itemOf, ITEMS, RESTARTS, RECORDS,
  SPREAD_KEYS, WRITTEN_MS } from './expected.js'

const DURABLE = { ack: 'durable' }
const COLLECTING = { tombstoneMinAgeMs: 0, collectIntervalMs: 20 }
const script = fileURLToPath(import.meta.url)
const [checkout, ...rest] = process.argv.slice(2)
if (checkout === undefined) throw new Error('name a checkout of a release')

const millpond = await load(checkout)
const schema = 'limitsWith' in millpond ? 10 : 1
const target = join(dirname(script), `schema-${schema}`)
const events = new Set()
let offsetMs = WRITTEN_MS - Date.now()
const ports = {
  clock: { wallMs: () => Date.now() + offsetMs, monotonicMs: () => performance.now() },
  timers: {
    after: (ms, run) => {
      const timer = setTimeout(() => run(), ms)
      return { cancel: () => clearTimeout(timer) }
    }
  },
  random: { uint32: () => Math.floor(Math.random() * 2 ** 32) }
}

if (rest[0] === '--killed') await dieAfter(rest[1], writeUnread)
else if (rest[0] === '--killed-at-once') await dieAfter(rest[1], () => {})
else await writeAll(rest[0])

async function writeAll (checkoutOfSchema9) {
  const scratch = mkdtempSync(join(tmpdir(), 'millpond-released-'))
  const [stopped, killed] = [join(scratch, 'stopped'), join(scratch, 'killed')]
  await writeHistory(millpond, stopped)
  const notes = await writeGroups(stopped)
  cpSync(stopped, killed, { recursive: true })
  runUntilKilled('--killed', killed)
  assert(existsSync(join(killed, 'offers.sqlite-wal')))
  await finishStopped(stopped, scratch)
  await writeCluster(scratch)
  if (schema === 1) await writeSpread(scratch)
  if (checkoutOfSchema9 !== undefined) await writeSchema9(checkoutOfSchema9, scratch)
  rmSync(target, { recursive: true, force: true })
  for (const entry of readdirSync(scratch, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue
    const path = join(entry.parentPath, entry.name)
    const packed = join(target, `${relative(scratch, path)}.gz`)
    mkdirSync(dirname(packed), { recursive: true })
    writeFileSync(packed, gzipSync(readFileSync(path), { level: 9 }))
  }
  await checkWithRelease(scratch)
  notes.dueToHalfway = await dueToHalfway(stopped)
  writeFileSync(join(target, 'consumers.json'), `${JSON.stringify(notes, null, 2)}\n`)
  rmSync(scratch, { recursive: true })
}

function load (folder, module = 'index') {
  const built = resolve(folder, `dist/${module}.js`)
  return import(pathToFileURL(existsSync(built) ? built : resolve(folder, `${module}.ts`)).href)
}

async function start (dataDir, settings = {}, wiring = {}, release = millpond) {
  const node = await release.openNode(
    {
      cluster: 'released',
      name: 'a',
      dataDir,
      caches: { offers: { shards: 4, replicas: 1 } },
      ...settings,
      timing: { joinWaitMs: 0, ...settings.timing }
    },
    { ports, onEvent: ({ type }) => events.add(type), ...wiring }
  )
  await node.whenReady?.()
  return { node, cache: node.cache('offers') }
}

async function until (what, holds) {
  for (let tries = 0; !await holds(); tries++) {
    assert(tries < 3000, `waited in vain for ${what}`)
    await sleep(10)
  }
}

async function writeHistory (release, dir) {
  // As few as schema 1 always kept, so that a shard forgets the names of some deletes.
  const wiring = schema === 1 ? {} : { limits: release.limitsWith({ maxGravesPerShard: 1024 }) }
  for (let life = 0; life < RESTARTS; life++) {
    const { node, cache } = await start(dir, { timing: COLLECTING }, wiring, release)
    if (life === 0) await writePurged(cache)
    await cache.put('restarted', { life }, DURABLE)
    if (life < 12) await cache.increment('restarted', 'counted', 1, DURABLE)
    if (life === RESTARTS - 1) {
      const wanted = schema === 1 ? 'incarnations-retired' : 'era-closed'
      await until(wanted, () => events.has(wanted))
      await sleep(500)
    }
    await node.close()
  }
  const { node, cache } = await start(dir, {}, {}, release)
  await writeKinds(cache)
  await node.close()
}

/** Deletes whose tombstones are dropped, and enough bytes for snapshots. */
async function writePurged (cache) {
  await cache.put('purged', { price: 1 }, { at: EVENT_MS - DAY_MS })
  await cache.put('purged-field', { kept: 1, gone: 2 }, { at: EVENT_MS - DAY_MS })
  await cache.delete('purged', { at: EVENT_MS })
  await cache.unset('purged-field', ['gone'], { at: EVENT_MS })
  await Promise.all(
    Array.from({ length: 1030 }, (_, i) => cache.delete(`{old}-${i}`, { at: FORGOTTEN_MS + i }))
  )
  for (let round = 0; round < 3; round++) {
    await Promise.all(
      Array.from({ length: ITEMS }, (_, i) => cache.put(`item-${i}`, itemOf(i), DURABLE))
    )
  }
  await until('a collection', () => events.has('tombstones-collected'))
  await sleep(500)
}

async function writeKinds (cache) {
  const writes = [
    () => cache.put('values', RECORDS.values, DURABLE),
    () => cache.put('schlüssel/🔑', { found: true }, DURABLE),
    () => cache.put('kinds', { name: 'all kinds' }, DURABLE),
    () => cache.increment('kinds', 'views', 5, DURABLE),
    () => cache.increment('kinds', 'views', -2.5, DURABLE),
    () => cache.addToSet('kinds', 'tags', ['kept', 'removed', 'again', 7, true], DURABLE),
    () => cache.removeFromSet('kinds', 'tags', ['removed', 'again'], DURABLE),
    () => cache.addToSet('kinds', 'tags', 'again', DURABLE),
    ...[4, 9, 6].map(value => () => cache.raiseTo('kinds', 'highest', value, DURABLE)),
    ...[4, -3, 6].map(value => () => cache.lowerTo('kinds', 'lowest', value, DURABLE)),
    () => cache.patch('kinds', { stock: { value: 'tenth', sequence: 10 } }, DURABLE),
    () => cache.patch('kinds', { stock: { value: 'ninth', sequence: 9 } }, DURABLE),
    () => cache.patch('kinds', { withdrawn: { value: 1, sequence: 1 } }, DURABLE),
    () => cache.patch('kinds', { withdrawn: { sequence: 5 } }, DURABLE),
    () => cache.put('merged', { first: 1, second: 1 }, DURABLE),
    () => cache.put('merged', { second: 2 }, DURABLE),
    () => cache.put('replaced', { before: true }, { at: EVENT_MS - DAY_MS, ...DURABLE }),
    () => cache.replace('replaced', { after: true }, { at: EVENT_MS, ...DURABLE }),
    () => cache.put('unset', { kept: 1, gone: 2 }, { at: EVENT_MS - DAY_MS, ...DURABLE }),
    () => cache.unset('unset', ['gone'], { at: EVENT_MS, ...DURABLE }),
    () => cache.increment('recounted', 'views', 40, DURABLE),
    () => cache.delete('recounted', DURABLE),
    () => cache.increment('recounted', 'views', 2, DURABLE),
    () => cache.put('dated', { price: 10 }, { at: EVENT_MS, ...DURABLE }),
    () => cache.put('deleted', { price: 1 }, { at: EVENT_MS - DAY_MS, ...DURABLE }),
    () => cache.delete('deleted', { at: EVENT_MS, ...DURABLE }),
    () => cache.put('deleted-last', { price: 1 }, DURABLE),
    () => cache.put('expiring', { lasting: 1 }, DURABLE),
    () => cache.put('expiring', { forTwoDays: 2 }, { ttlMs: 2 * DAY_MS, ...DURABLE }),
    () => cache.put('expiring', { briefly: 3 }, { ttlMs: 1, ...DURABLE }),
    () => cache.put('expired', { briefly: 3 }, { ttlMs: 1, ...DURABLE })
  ]
  for (const write of writes) await write()
  await sleep(2500) // the sweep unsets what has expired
}

/** @returns what the consumers were given, as far as a test cannot know it */
async function writeGroups (dir) {
  const { node, cache } = await start(dir)
  const notes = {}
  for (const group of schema === 1 ? ['billing'] : ['billing', 'paused']) {
    const texts = new Map()
    for await (const batch of cache.consume({ group, stopWhenIdleMs: 500 })) {
      await batch.commit()
      if (schema === 1) continue // it handed out no cursors
      for (const [shard, cursor] of batch.shardCursors) texts.set(shard, cursor)
      Object.assign(notes, { cursor: batch.cursor, shardCursors: [...texts.values()] })
    }
  }
  let given = 0
  for await (const batch of cache.consume({ group: 'halfway', batchSize: 10 })) {
    await batch.commit()
    given += batch.changes.length
    if (given >= 50) break
  }
  if (schema === 10) {
    await cache.pauseGroup('paused')
    notes.cursorOfValues = await cache.cursorOf(['values'])
  }
  await node.close()
  return notes
}

async function writeUnread (cache) {
  await cache.increment('kinds', 'views', 10, { ...DURABLE, ...schema === 10 && { id: 'once' } })
  await cache.addToSet('kinds', 'tags', 'late', DURABLE)
  await cache.delete('deleted-last', DURABLE)
  await cache.put('latest', { isLatest: true }, DURABLE)
}

function runUntilKilled (mode, dir) {
  const args = [...process.execArgv, script, checkout, mode, dir]
  assert.equal(spawnSync(process.execPath, args, { stdio: 'inherit' }).signal, 'SIGKILL')
}

async function dieAfter (dir, write) {
  offsetMs += 5 * 60_000 // later than all writes of the parent process
  await write((await start(dir)).cache)
  process.kill(process.pid, 'SIGKILL')
}

/** With schema 10 the shards are split, and all are cold at the end. */
async function finishStopped (dir, scratch) {
  const network = millpond.createNetwork()
  const { node, cache } = await start(dir, {}, { network })
  await writeUnread(cache)
  if (schema === 1) return await node.close()
  await writeExport(cache, scratch)
  const client = await millpond.connect({ cluster: 'released' }, { network, ports })
  await client.split('offers', 8)
  await until('the split', () => {
    const { shards, parentsLeft = 0 } = node.status().caches.offers
    return shards === 8 && parentsLeft === 0
  })
  await client.close()
  await node.close()
  const cold = await start(dir, { memoryBudgetBytes: 1024 })
  await until('cold shards', () => cold.node.status().caches.offers.residency.resident === 0)
  await cold.node.close()
}

/** The file that `millpond export` writes. */
async function writeExport (cache, scratch) {
  const { exportLineOf } = await load(checkout, 'connectors/files/export-lines')
  const lines = []
  for await (const item of cache.export({ groups: ['billing'] })) lines.push(exportLineOf(item))
  writeFileSync(join(scratch, 'export.ndjson'), lines.join(''))
}

async function startCluster (scratch, timingOfA) {
  const network = millpond.createNetwork()
  const pair = await Promise.all(
    ['a', 'b'].map(name =>
      start(
        join(scratch, 'cluster', name),
        {
          name,
          caches: { offers: { shards: 4, replicas: 2 } },
          ...schema === 10 && { expectNodes: 2 },
          timing: {
            joinWaitMs: 700,
            ...schema === 10 && { drainTimeoutMs: 0 },
            ...name === 'a' && timingOfA
          }
        },
        { network }
      )
    )
  )
  await sleep(2000)
  return { network, pair }
}

/** Only `a` drops the tombstone of `purged`. Each node has writes that the other one lacks. */
async function writeCluster (scratch) {
  events.clear()
  const { network, pair } = await startCluster(scratch, COLLECTING)
  const [a, b] = pair.map(({ cache }) => cache)
  const all = { ack: 'all' }
  await a.increment('shared', 'views', 1, all)
  await b.increment('shared', 'views', 10, all)
  await a.addToSet('shared', 'tags', ['kept', 'removed by b'], all)
  await a.put('untouched', { same: true }, all)
  await a.put('deleted-by-b', { price: 1 }, all)
  await a.put('purged', { price: 1 }, { at: EVENT_MS - DAY_MS, ...all })
  await b.delete('purged', { at: EVENT_MS, ...all })
  await until('a collection', () => events.has('tombstones-collected'))
  for await (const batch of a.consume({ group: 'billing', stopWhenIdleMs: 500 })) {
    await batch.commit()
  }
  await sleep(500)
  network.partition('b', 'a', 'one-way')
  if (schema === 1) {
    // In this release a delete ends an add that had not seen it. Only `b` meets both.
    await b.delete('raced', DURABLE)
    await sleep(5)
    await a.addToSet('raced', 'tags', 'concurrent', DURABLE)
    await sleep(100)
  }
  network.partition('a', 'b')
  await a.increment('shared', 'views', 100, DURABLE)
  await b.increment('shared', 'views', 1000, DURABLE)
  await a.addToSet('shared', 'tags', 'from a', DURABLE)
  await b.addToSet('shared', 'tags', 'from b', DURABLE)
  await b.removeFromSet('shared', 'tags', 'removed by b', DURABLE)
  await a.raiseTo('shared', 'highest', 8, DURABLE)
  await b.raiseTo('shared', 'highest', 5, DURABLE)
  await a.put('shared', { ofA: 1 }, DURABLE)
  await b.put('shared', { ofB: 2 }, DURABLE)
  await a.put('only-a', { on: 'a' }, DURABLE)
  await b.put('only-b', { on: 'b' }, DURABLE)
  await b.delete('deleted-by-b', DURABLE)
  assert.equal((await a.get('shared')).views, 111)
  assert.equal((await b.get('shared')).views, 1011)
  await Promise.all(pair.map(({ node }) => node.close()))
}

/** Three nodes with two replicas, so that no node has every placement group. */
async function writeSpread (scratch) {
  const network = millpond.createNetwork()
  const caches = { offers: { shards: 64, replicas: 2 } }
  const all = await Promise.all(
    ['a', 'b', 'c'].map(name =>
      start(
        join(scratch, 'spread', name),
        { name, caches, timing: { joinWaitMs: 700 } },
        { network }
      )
    )
  )
  await sleep(4000)
  await Promise.all(SPREAD_KEYS.map(key => all[0].cache.put(key, { n: 1 }, { ack: 'all' })))
  await Promise.all(all.map(({ node }) => node.close()))
}

/** The release upgraded a file of schema 9 with its first commit, and each shard with a fold. */
async function writeSchema9 (folder, scratch) {
  const dir = join(scratch, 'not-upgraded')
  const release = await load(folder)
  await writeHistory(release, dir)
  const { node, cache } = await start(dir, {}, {}, release)
  await writeUnread(cache)
  await node.close()
  runUntilKilled('--killed-at-once', dir)
}

async function recordsIn (cache) {
  const records = {}
  for await (const { key, fields } of cache.scan()) records[key] = fields
  return records
}

/** The keys that the release itself gives to the group that stopped halfway. */
async function dueToHalfway (dir) {
  const { node, cache } = await start(dir)
  const keys = new Set()
  for await (const batch of cache.consume({ group: 'halfway', stopWhenIdleMs: 500 })) {
    for (const { key } of batch.changes) keys.add(key)
  }
  await node.close()
  assert(keys.size > 50 && keys.size < ITEMS)
  return [...keys].sort((a, b) => a.localeCompare(b))
}

async function checkWithRelease (scratch) {
  offsetMs += HOUR_MS
  for (const name of ['stopped', 'killed', 'not-upgraded']) {
    if (!existsSync(join(scratch, name))) continue
    const { node, cache } = await start(join(scratch, name))
    assert.deepEqual(await recordsIn(cache), RECORDS)
    await node.close()
  }
  const { pair } = await startCluster(scratch, {})
  for (const { cache } of pair) assert.deepEqual(await recordsIn(cache), CLUSTER_RECORDS)
  await Promise.all(pair.map(({ node }) => node.close()))
}
