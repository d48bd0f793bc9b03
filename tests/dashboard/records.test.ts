/** Pages, queries, one record and its changes, and dead letters. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import type { BrowsedPage, ListedRecord } from '../../dashboard/records/browse.js'
import type { DetailedRecord } from '../../dashboard/records/one-record.js'
import { checkBody } from '../../engine/write/write.js'
import { limits, limitsWith, type Cache, type Fields } from '../../index.js'
import { consumerPartsOf, type ConsumerParts } from '../../node/cache/reading/consumer-parts.js'
import { readEntries } from '../../pubsub/views/field-versions.js'
import { waitFor } from '../../testing/wait-for.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { failAll, served, TOKEN, type viewerOf } from './served.js'

type Page = BrowsedPage<ListedRecord>
const LETTER = { cache: 'c', group: 'g', letters: 'letters' }
const OF_G = { cache: 'letters', of: 'c', group: 'g' }

/** Acts on the letter as it is listed now. */
async function settle (admin: ReturnType<typeof viewerOf>, action: string, key: string) {
  const { records } = await admin.get<Page>('letters', OF_G)
  const { version } = records.find(it => it.key === key) ?? {}
  return await admin.act({ ...LETTER, action, key, version })
}

test('pages give each record once, also of shards on other nodes (SPEC W2)', async t => {
  const { cache, viewer, open } = await served(t, { show: 'records' })
  await open('b')
  const keys = Array.from({ length: 130 }, (_, i) => `k&${i}`)
  await cache.putMany(keys.map((key, n) => [key, { n }]))
  const pages = [await viewer.get<Page>('records', { cache: 'c' })]
  for (let next; (next = pages.at(-1)?.next) && pages.length < 10;) {
    const after = next.after === null ? {} : { after: next.after }
    pages.push(await viewer.get('records', { cache: 'c', shard: `${next.shard}`, ...after }))
  }
  t.deepEqual(pages.map(it => it.records.length), [50, 50, 30])
  t.deepEqual(pages.flatMap(it => it.records.map(({ key }) => key)).sort(), keys.sort())
  let inShards = 0
  for (let shard = 0; shard < 8; shard++) {
    inShards +=
      (await viewer.get<Page>('records', { cache: 'c', shard: `${shard}`, only: '' })).records
        .length
  }
  t.is(inShards, 130)
  t.is((await viewer.raw('records', { cache: 'c', shard: 'x' })).status, 404)
  const query = (where: string) => viewer.get<Page>('query', { cache: 'c', where })
  t.like(await query('{"n":7}'), { records: [{ key: 'k&7', fields: [['n', '7']] }], next: null })
  const found = [await query('n >= 0 and n < 120')]
  for (let next; (next = found.at(-1)?.next) && found.length < 10;) {
    const position = { after: String(next.after) }
    found.push(await viewer.get('query', { cache: 'c', where: 'n >= 0 and n < 120', ...position }))
  }
  t.deepEqual(found.map(it => it.records.length), [50, 50, 20])
  t.is(new Set(found.flatMap(it => it.records.map(({ key }) => key))).size, 120)
  await t.throwsAsync(query('{"other":1}'), { message: /NOT_INDEXED/ })
  await t.throwsAsync(query('{'), { message: /400 .*JSON/ })
})

test('a record has the kinds, times and writers of its fields, cut short (SPEC W4)', async t => {
  const { cache, viewer } = await served(t, { show: 'records' })
  const at = Date.now() - 5000
  await cache.put('k', { long: 'x'.repeat(20_000), bytes: [new Uint8Array([1, 255])] }, { at })
  await cache.put('k', { brief: { a: null } }, { at, ttlMs: 3_600_000 })
  await cache.increment('k', 'count')
  const read = () => viewer.get<DetailedRecord>('record', { cache: 'c', key: 'k' })
  const { fields: [brief, bytes, count, long] } = await read()
  t.like(bytes, { text: '[<2 bytes: 01ff>]', kind: 'register', version: at * 1000, writers: ['a'] })
  t.true(Number(bytes?.writtenAt) > at * 1000)
  t.like(brief, { text: '{"a": null}', expires: (at + 3_600_000) * 1000 })
  t.like(count, { text: '1', kind: 'counter', writers: ['a'] })
  t.is(long?.text, `"${'x'.repeat(limits.maxDashboardValueChars - 1)}…`)
  await cache.delete('k')
  const deleted = await read()
  t.deepEqual([deleted.fields, typeof deleted.clearedAt], [[], 'number'])
})

test('changes come as they happen, to a bounded number of viewers (SPEC W4)', async t => {
  const { node, cache, viewer } = await served(t, { show: 'records' })
  const leaving = new AbortController()
  const follow = () => viewer.raw('changes', { cache: 'c', key: 'k' }, { signal: leaving.signal })
  const streams = await Promise.all(Array.from({ length: limits.maxDashboardStreams }, follow))
  t.is((await follow()).status, 429)
  t.is((await viewer.raw('records', { cache: 'c' })).status, 200)
  await cache.putMany([['k2', { n: 1 }], ['k', { n: 2 }]])
  let text = ''
  for await (const part of streams[0]?.body ?? []) {
    if ((text += Buffer.from(part).toString()).includes('"text":"2"')) break
  }
  t.regex(text, /^\{"key":"k",.*"fields":\[\],.*\n\{"key":"k",.*"text":"2".*\n$/)
  leaving.abort()
  await waitFor(() => node.status().consumers.length === 0, 'the watches to end')
})

test('a writer keeps its name after a restart, on the page of any node (SPEC W9)', async t => {
  const { viewer, open } = await served(t, { show: 'records' })
  const config = { dataDir: temporaryFolder(t), caches: { d: { shards: 1, replicas: 1 } } }
  const before = await open('b', config)
  await before.cache('d').put('k', { old: 1 })
  await before.close()
  await (await open('b', config)).cache('d').put('k', { young: 1 })
  await viewer.overviewWhen('b', it => it.caches.some(of => of.name === 'd' && of.state === 'ok'))
  t.like(await viewer.get('record', { cache: 'd', key: 'k' }), {
    fields: [{ name: 'old', writers: ['b'] }, { name: 'young', writers: ['b'] }]
  })
})

test('each change is dated when it happened, also an expiry (SPEC W9)', async t => {
  const { cache, viewer } = await served(t, { show: 'records' })
  const read = () => viewer.get<DetailedRecord>('record', { cache: 'c', key: 'k' })
  const { changesBetween } = await import(
    new URL('../../dashboard/page/record-changes.mjs', import.meta.url).href
  ) as { changesBetween: (...states: DetailedRecord[]) => Array<{ at: number }> }
  const changesBy = async (change: () => Promise<unknown>) => {
    const before = await read()
    await change()
    return changesBetween(before, await read())
  }
  const at = Date.now() - 3_600_000
  const [written] = await changesBy(() => cache.put('k', { kept: 1, other: 1 }, { at }))
  t.like(written, { what: 'written', fields: [['kept', '1'], ['other', '1']] })
  t.true(Number(written?.at) > (at + 3_000_000) * 1000, 'by its write, not by its event time')
  const eventMs = Date.now()
  const expiry = await changesBy(async () => {
    await cache.put('k', { brief: 1 }, { at: eventMs, ttlMs: 300 })
    await sleep(350)
  })
  t.deepEqual(expiry, [{ at: (eventMs + 300) * 1000, what: 'expired', fields: [['brief', '']] }])
  t.deepEqual(await changesBy(() => sleep(1200)), [], 'the tombstone of the expiry is no news')
  t.like(await changesBy(() => cache.replace('k', { kept: 2 })), [
    { what: 'written', fields: [['kept', '2']] },
    { what: 'removed', fields: [['other', '']] }
  ])
  t.like(await changesBy(() => cache.delete('k')), [{ what: 'deleted' }, undefined])
})

async function nextFor (cache: Cache): Promise<unknown[]> {
  const all = []
  for await (const batch of cache.consume({ group: 'g', tellsCaughtUp: true })) {
    all.push(...batch.changes.map(({ key, fields, deleted }) => ({ key, fields, deleted })))
    await batch.commit()
    if (batch.isCaughtUp) break
  }
  return all
}

test('a replay gives the present record again, and changes nothing in it (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  await cache.put('k', { n: 1 }, { at: Date.now() - 1000.001 })
  await cache.put('k', { brief: 1 }, { ttlMs: 3_600_000 })
  await cache.increment('k', 'count')
  await failAll(cache, letters, 'refused')
  await letters.put('no letter', { group: 'g' })
  t.like(await admin.get('letters', OF_G), {
    records: [{ key: 'k', reason: 'refused', attempts: 1 }, undefined]
  })
  await cache.put('k', { m: 2 })
  await nextFor(cache)
  const before = await cache.versionsOf('k')
  for (
    const wrong of [{ key: 'no letter' }, { key: 'k', group: 'h' }, { key: 'k', cache: 'letters' }]
  ) {
    t.like(await admin.act({ ...LETTER, action: 'discard', version: 1, ...wrong }), { status: 404 })
  }
  t.like(await settle(admin, 'replay', 'k'), { status: 200 })
  const fields = { n: 1, m: 2, brief: 1, count: 1 }
  t.deepEqual(await nextFor(cache), [{ key: 'k', fields, deleted: false }])
  t.deepEqual(await cache.versionsOf('k'), before)
  t.deepEqual([await letters.has('k'), await letters.has('no letter')], [false, true])
})

test('a delete is replayed; a letter stays where nothing can be written (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  await cache.resetGroup('g', 'earliest')
  await cache.put('gone', { n: 1 })
  await nextFor(cache)
  await cache.delete('gone')
  await cache.increment('counted', 'count')
  await failAll(cache, letters, 'refused')
  t.like(await settle(admin, 'replay', 'gone'), { status: 200 })
  t.like(await settle(admin, 'replay', 'counted'), { status: 409 })
  t.true(await letters.has('counted'))
  t.like(await settle(admin, 'discard', 'counted'), { status: 200 })
  t.false(await letters.has('counted'))
  t.deepEqual(await nextFor(cache), [{ key: 'gone', fields: {}, deleted: true }])
})

/** Does the work between the read of a replay and its write. */
function duringReplay (cache: Cache, work: () => Promise<unknown>): void {
  const { writes } = consumerPartsOf.get(cache) as ConsumerParts
  const sendAll = writes.sendAll.bind(writes)
  writes.sendAll = async (...given) => {
    writes.sendAll = sendAll
    await work()
    await sendAll(...given)
  }
}

test('a write and a new letter that come during a replay both stay (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const [letters, at] = [node.cache('letters'), Date.now() - 1000]
  await cache.put('k', { n: 1 })
  await cache.put('k', { ofEqualTime: 1 }, { at })
  await failAll(cache, letters, 'first')
  duringReplay(cache, async () => {
    await cache.put('k', { n: 2 })
    await cache.put('k', { ofEqualTime: 2 }, { at })
    await failAll(cache, letters, 'second')
  })
  t.like(await settle(admin, 'replay', 'k'), { status: 200 })
  t.deepEqual(await cache.get('k'), { n: 2, ofEqualTime: 2 })
  t.like(await letters.get('k'), { reason: 'second' })
})

test('the replay of a delete ends no add and no increment of the meantime (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  await cache.resetGroup('g', 'earliest')
  await cache.put('k', { n: 1 })
  await nextFor(cache)
  await cache.delete('k')
  await failAll(cache, node.cache('letters'), 'refused')
  duringReplay(cache, async () => {
    await cache.addToSet('k', 'tags', 'new')
    await cache.increment('k', 'count')
  })
  t.like(await settle(admin, 'replay', 'k'), { status: 200 })
  t.deepEqual(await cache.get('k'), { tags: ['new'], count: 1 })
})

test('a letter stays that is of another cache, or newer than the one seen (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  await cache.put('k', { n: 1 })
  await failAll(cache, letters, 'first')
  t.like(await admin.get('letters', { ...OF_G, of: 'other' }), { records: [undefined] })
  const { version } = (await admin.get<Page>('letters', OF_G)).records[0] ?? {}
  await cache.put('k', { n: 2 })
  await failAll(cache, letters, 'second')
  t.like(await admin.act({ ...LETTER, action: 'discard', key: 'k', version }), { status: 409 })
  t.like(await letters.get('k'), { reason: 'second' })
})

test('a replay is refused that would leave out the change that has failed (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  await cache.put('k', { a: 1, b: 2 })
  await nextFor(cache)
  await cache.replace('k', { a: 3 })
  await failAll(cache, node.cache('letters'), 'refused', { filter: { changedOnly: true } })
  t.like(await settle(admin, 'replay', 'k'), { status: 409 })
  t.like(await settle(admin, 'discard', 'k'), { status: 200 })
})

test('a replay does not date a late event by the version it was raised to (SPEC W8)', async t => {
  const timing = { joinWaitMs: 0, settleMs: 10, collectIntervalMs: 50, tombstoneMinAgeMs: 0 }
  const few = { limits: limitsWith({ maxGravesPerShard: 8 }) }
  const caches = { c: { shards: 1, replicas: 1 }, letters: { shards: 1, replicas: 1 } }
  const { node, cache, admin } = await served(t, { adminToken: TOKEN }, { timing, caches }, few)
  const at = Date.now() - 3_600_000
  const isRaised = async (): Promise<boolean> => {
    await Promise.all(Array.from({ length: 40 }, (_, i) => cache.delete(`${Date.now()} ${i}`)))
    await cache.put(key = `k${Date.now()}`, { n: 1 }, { at, ifForgotten: 'take' })
    return Number((await cache.versionsOf(key))?.['n']?.version) > (at + 1) * 1000 ||
      sleep(50, false)
  }
  let key = ''
  await waitFor(isRaised, 'an event that is raised', 60_000)
  await node.cache('letters').put(key, { group: 'g', reason: '', attempts: 1, deleted: false })
  t.like(await settle(admin, 'replay', key), { status: 409 })
  await cache.put(key, { n: 2 }, { at: at + 10_000, ifForgotten: 'take' })
  t.deepEqual(await cache.get(key), { n: 2 })
})

test('a second request ends a connection, and the stream on it (SPEC W4)', async t => {
  const { url, node } = await served(t, { show: 'records' })
  const socket = connect(Number(new URL(url).port), '127.0.0.1').on('error', () => {})
  const get = (path: string) => socket.write(`GET ${path} HTTP/1.1\r\nhost: localhost\r\n\r\n`)
  get('/api/changes?cache=c&key=k')
  await once(socket, 'data')
  await waitFor(() => node.status().consumers.length > 0, 'the watch')
  get('/metrics')
  await waitFor(() => socket.closed && node.status().consumers.length === 0, 'their ends')
  t.pass()
})

test('a replacement is still one after its replay (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  await cache.replace('k', { n: 1 }, { at: Date.now() - 5000 })
  await failAll(cache, node.cache('letters'), 'refused')
  t.like(await settle(admin, 'replay', 'k'), { status: 200 })
  // A bare tombstone beside the fields would be dropped one day, and hide no old event any more.
  const { readers } = consumerPartsOf.get(cache) as ConsumerParts
  t.like(await readEntries(readers, 'k', {}), { clears: true, next: null })
})

test('no replay of a replacement passes a later event of equal time (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const { writes } = consumerPartsOf.get(cache) as ConsumerParts
  const [letters, stamp] = [node.cache('letters'), Date.now() * 1000]
  const event = (fields: Fields) => ({
    key: 'k',
    row: checkBody({ fields }, limits).row,
    version: stamp - 5e6
  })
  // So close are the stamps of a writer whose clock is a little ahead.
  await writes.sendAll([
    { ...event({ n: 1 }), stamp, clears: true },
    { ...event({ brief: 1 }), stamp: stamp + 2, expires: stamp + 3600e6 }
  ], {})
  for (const status of [200, 409]) {
    await failAll(cache, letters, 'refused')
    const answer = await settle(admin, 'replay', 'k')
    t.deepEqual(await cache.get('k'), { n: 1, brief: 1 })
    t.like(answer, { status })
  }
  t.true(await letters.has('k'))
})
