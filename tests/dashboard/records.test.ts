/** Pages, queries, one record and its changes, and dead letters. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { readersOf, MAX_DASHBOARD_VALUE_CHARS, type BrowsedPage, type ListedRecord,
  type DetailedRecord } from '../../dashboard/records/records.js'
import { MAX_DASHBOARD_STREAMS } from '../../dashboard/routes.js'
import { type Cache } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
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
  t.is(long?.text, `"${'x'.repeat(MAX_DASHBOARD_VALUE_CHARS - 1)}…`)
  await cache.delete('k')
  const deleted = await read()
  t.deepEqual([deleted.fields, typeof deleted.clearedAt], [[], 'number'])
})

test('changes come as they happen, to a bounded number of viewers (SPEC W4)', async t => {
  const { node, cache, viewer } = await served(t, { show: 'records' })
  const leaving = new AbortController()
  const follow = () => viewer.raw('changes', { cache: 'c', key: 'k' }, { signal: leaving.signal })
  const streams = await Promise.all(Array.from({ length: MAX_DASHBOARD_STREAMS }, follow))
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

test('each change is timestamped when it happened, also an expiry (SPEC W9)', async t => {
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

/** A handling of the group `g` that fails while `isFailing`, and notes all that it is given. */
function handleAll (t: ExecutionContext, cache: Cache, deadLetters: Cache) {
  const state = { isFailing: true, given: [] as string[] }
  const handling = cache.handle({ group: 'g', attempts: 1, deadLetters }, ({ key }) => {
    state.given.push(key)
    if (state.isFailing) throw new Error(`failure ${state.given.length}`)
  })
  t.teardown(() => handling.drain())
  return state
}

function untilMember (cache: Cache): Promise<unknown> {
  return waitFor(async () => (await cache.describeGroup('g'))?.members?.length === 1, 'a member')
}

test('a group knows the cache of its letters, also after a restart (SPEC W8)', async t => {
  const caches = { c: { replicas: 1 }, 'dead-letters': { replicas: 1 }, failed: { replicas: 1 } }
  const { viewer, open } = await served(
    t,
    { show: 'records' },
    { caches: { other: { replicas: 1 } } }
  )
  const config = { caches, dataDir: temporaryFolder(t) }
  const b = await open('b', config)
  await b.cache('c').put('k', { n: 1 })
  await failAll(b.cache('c'), b.cache('failed'), 'refused')
  await b.close()
  await open('b', config)
  await viewer.overviewWhen('b', it => it.nodes.length === 2 && it.nodes[1]?.state === 'ready')
  t.deepEqual(await viewer.get('letter-caches', { cache: 'c', group: 'g' }), ['failed'])
  t.deepEqual(await viewer.get('letter-caches', { cache: 'c', group: 'other' }), [])
})

test('a replay goes to one group, and changes nothing in the record (SPEC W8)', async t => {
  const { node, cache, admin, open } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  await (await open('b')).cache('c').put('k', { n: 1 })
  // `latest` is a time, and includes the writes of its own millisecond.
  await waitFor(async () => {
    await cache.resetGroup('other', 'latest')
    return (await cache.describeGroup('other'))?.lag.keys === 0
  }, 'the other group to be at the end')
  const handler = handleAll(t, cache, letters)
  await waitFor(() => letters.has('k'), 'the letter')
  await letters.put('no letter', { group: 'g' })
  t.like(await admin.get('letters', OF_G), {
    records: [{ key: 'k', reason: 'failure 1', attempts: 1 }, undefined]
  })
  const record = () => admin.get('record', { cache: 'c', key: 'k' })
  const before = await record()
  t.like(await settle(admin, 'replay', 'k'), {
    body: { outcome: 'failed', letter: { reason: 'failure 2' } }
  })
  handler.isFailing = false
  t.like(await settle(admin, 'replay', 'k'), { body: { outcome: 'handled' } })
  t.deepEqual(handler.given, ['k', 'k', 'k'])
  t.deepEqual(await record(), before)
  t.like(await cache.describeGroup('other'), { lag: { keys: 0 } })
  t.deepEqual([await letters.has('k'), await letters.has('no letter')], [false, true])
})

test('replays that fail again are given up, and are no outage (SPEC C29, W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  const keys = ['k1', 'k2', 'k3']
  for (const key of keys) {
    await cache.put(key, { n: 1 })
    await failAll(cache, letters, 'first')
  }
  const options = { group: 'g', attempts: 2, backoffMs: 1, deadLetters: letters }
  const handling = cache.handle(options, () => {
    throw new Error('again')
  })
  await untilMember(cache)
  for (const key of keys) {
    t.like(await settle(admin, 'replay', key), {
      body: { outcome: 'failed', letter: { reason: 'again', attempts: 2 } }
    })
  }
  await handling.drain()
})

test('a letter stays whose record has expired, or that a filter skips (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  for (const key of ['brief', 'other']) {
    await cache.put(key, { n: 1 })
    await failAll(cache, letters, 'refused')
  }
  await cache.put('brief', { n: 2 }, { ttlMs: 1 })
  await waitFor(async () => !await cache.has('brief'), 'the expiry')
  const options = { group: 'g', deadLetters: letters, filter: { prefix: 'brief' } }
  const handling = cache.handle(options, () => {})
  t.teardown(() => handling.drain())
  await untilMember(cache)
  t.regex(String((await settle(admin, 'replay', 'brief')).body['error']), /expired .* only copy/)
  t.regex(String((await settle(admin, 'replay', 'other')).body['error']), /filter .* skips/)
  for (const key of ['brief', 'other']) t.like(await letters.get(key), { record: { n: 1 } })
})

test('the cache of the letters is known after all nodes were replaced (SPEC W8)', async t => {
  const caches = { c: { replicas: 1 }, failed: { replicas: 1 } }
  const { viewer, open } = await served(
    t,
    { show: 'records' },
    { caches: { other: { replicas: 1 } } }
  )
  const b = await open('b', { caches })
  await b.cache('c').put('k', { n: 1 })
  await failAll(b.cache('c'), b.cache('failed'), 'refused')
  const { requests } = readersOf((await open('d', { caches })).cache('c'))
  const known = () => requests.ask('d', 'deadLetters', { cache: 'c', consumerGroup: 'g' })
  await waitFor(async () => (await known()).length > 0, 'd to be told')
  await b.close()
  await viewer.overviewWhen('d', it => it.nodes.length === 2 && it.nodes[1]?.name === 'd')
  t.deepEqual(await viewer.get('letter-caches', { cache: 'c', group: 'g' }), ['failed'])
})

test('a replay is refused while the group is paused or has no consumer (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  await cache.put('k', { n: 1 })
  await failAll(cache, letters, 'refused')
  const refusal = async () => String((await settle(admin, 'replay', 'k')).body['error'])
  t.regex(await refusal(), /^No consumer that handles these letters is running/)
  await cache.pauseGroup('g')
  t.regex(await refusal(), /^The group is paused/)
  t.like(await settle(admin, 'discard', 'k'), { body: { outcome: 'discarded' } })
  t.false(await letters.has('k'))
})

test('a letter stays that is of another group, or newer than the one seen (SPEC W8)', async t => {
  const { node, cache, admin } = await served(t, { adminToken: TOKEN })
  const letters = node.cache('letters')
  await cache.put('k', { n: 1 })
  await failAll(cache, letters, 'first')
  t.like(await admin.get('letters', { ...OF_G, of: 'other' }), { records: [undefined] })
  const { version } = (await admin.get<Page>('letters', OF_G)).records[0] ?? {}
  const discard = { ...LETTER, action: 'discard', key: 'k', version }
  for (const wrong of [{ key: 'other' }, { group: 'h' }, { cache: 'letters' }]) {
    t.like(await admin.act({ ...discard, ...wrong }), { status: 404 })
  }
  await cache.put('k', { n: 2 })
  await failAll(cache, letters, 'second')
  t.like(await admin.act(discard), { status: 409 })
  t.like(await letters.get('k'), { reason: 'second' })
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
