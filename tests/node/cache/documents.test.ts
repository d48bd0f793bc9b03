/** Fields that are Yjs documents (SPEC E34). */
import test, { type ExecutionContext } from 'ava'
import * as Y from 'yjs'
import { limits, limitsWith } from '../../../engine/limits.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { Exported } from '../../../pubsub/admin/export-format.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'

const TIMING = { tombstoneMinAgeMs: 1000, collectIntervalMs: 500 }
const COLD = { memoryBudgetBytes: 1024 }

async function start (
  t: ExecutionContext,
  names = ['a', 'b'],
  options: ClusterOptions = {},
  config = {}
) {
  const cluster = new Cluster(t, { shards: 2, groups: 1, timing: TIMING, ...options })
  await Promise.all(names.map(name => cluster.startNode(name, config)))
  await cluster.untilSettled()
  const { time } = cluster
  const cache = await cluster.client('w')
  return {
    cluster,
    time,
    cache,
    get: async (on: Cache = cache) => (await time.wait(on.get('k')))?.['page'],
    append: (text: string, on: Cache = cache) =>
      time.wait(on.edit('k', 'page', doc => {
        doc.getText('text').insert(doc.getText('text').length, text)
      })),
    apply: (update: Uint8Array, how = {}) => time.wait(cache.applyUpdate('k', 'page', update, how)),
    exported: () => time.wait(Array.fromAsync(cache.export()))
  }
}

/** The updates of one Y.Doc, one for each change. */
function updatesOf (...changes: Array<(doc: Y.Doc) => unknown>): Uint8Array[] {
  const [doc, updates] = [new Y.Doc(), [] as Uint8Array[]]
  doc.on('update', update => updates.push(update))
  for (const change of changes) doc.transact(() => change(doc))
  return updates
}

const insert = (text: string) => (doc: Y.Doc) => doc.getText('text').insert(0, text)
const updateOf = (change: (doc: Y.Doc) => unknown) => updatesOf(change)[0] as Uint8Array

function storedBytes (items: readonly Exported[]): number {
  return items.flatMap(item => 'claims' in item ? item.claims ?? [] : [])
    .reduce((sum, claim) => sum + 48 + ('bytes' in claim ? claim.bytes.length : 0), 0)
}

test('a document reads as the JSON of all its types, for gets and consumers', async t => {
  const { time, cache } = await start(t)
  await time.wait(cache.put('k', { price: 3 }))
  const changed = await time.wait(cache.edit('k', 'page', doc => {
    doc.getText('title').insert(0, 'Mug', { bold: true })
    doc.getArray('letters').push(['a', 'b'])
    doc.getArray('images').push([new Y.Map([['bytes', Uint8Array.of(1)]]), { w: [1] }, null])
    doc.getMap('attributes').set('note', new Y.Text('hand wash'))
    doc.getMap('attributes').set('odd', { nan: NaN, zero: -0, none: undefined, big: 2n ** 60n })
    const paragraph = new Y.XmlElement('p')
    paragraph.insert(0, [new Y.XmlText('hi')])
    doc.getXmlFragment('body').insert(0, [paragraph])
    doc.getMap('emptied').set('x', 1)
    doc.getMap('emptied').clear()
  }))
  const fields = {
    price: 3,
    page: {
      title: 'Mug',
      letters: ['a', 'b'],
      images: [{ bytes: Uint8Array.of(1) }, { w: [1] }, null],
      attributes: { note: 'hand wash', odd: { nan: null, zero: 0, big: '1152921504606846976' } },
      body: '<p>hi</p>'
    }
  }
  t.true(changed)
  t.deepEqual(await time.wait(cache.get('k')), fields)
  const batches = await time.wait(
    Array.fromAsync(cache.consume({ group: 'g', stopWhenIdleMs: 1000 }))
  )
  t.deepEqual(batches.flatMap(({ changes }) => changes.map(change => change.fields)), [fields])
  const loaded = await time.wait(cache.getDocument('k', 'page'))
  t.deepEqual(loaded?.doc.getText('title').toDelta(), [{
    insert: 'Mug',
    attributes: { bold: true }
  }])
  t.is(await time.wait(cache.getDocument('k', 'other')), undefined)
  t.false(await time.wait(cache.edit('k', 'page', () => {})))
})

test('edits that are not awaited take effect in order, under one client id', async t => {
  const { time, cache, get } = await start(t)
  for (const letter of 'abcdef') {
    void cache.edit('k', 'page', doc => doc.getArray('list').push([letter]))
  }
  await time.wait(cache.flush())
  t.deepEqual(await get(), { list: 'abcdef'.split('') })
  const { doc } = await time.wait(cache.getDocument('k', 'page')) ?? t.fail()
  t.is(Y.decodeStateVector(Y.encodeStateVector(doc)).size, 1)
})

test('an edit that throws leaves nothing behind, also for the next edit', async t => {
  const { time, cache, get, append } = await start(t)
  await append('a')
  const failing = cache.edit('k', 'page', doc => {
    insert('never')(doc)
    throw new RangeError('mine')
  })
  await t.throwsAsync(time.wait(failing), { message: 'mine' })
  await t.throwsAsync(time.wait(cache.edit('k', 'page', async doc => insert('late')(doc))), {
    instanceOf: TypeError
  })
  await append('b')
  t.deepEqual(await get(), { text: 'ab' })
})

test('the edits of both sides of a partition merge, also where both create it', async t => {
  const { cluster, time, get, append } = await start(t)
  cluster.network.partition('a', 'b')
  await time.advance(10_000)
  for (let i = 0; i < 100; i++) {
    for (const name of ['a', 'b']) await append(name, cluster.cache(name))
  }
  cluster.network.heal()
  await cluster.untilSettled()
  await append('!', cluster.cache('b'))
  const { text } = await get(cluster.cache('a')) as { text: string }
  t.regex(text, /^(?:a{100}b{100}|b{100}a{100})!$/)
  t.deepEqual(await get(cluster.cache('b')), { text })
})

test('an edit shows although the update that it was made on was lost with its node', async t => {
  const { cluster, time, cache, get, append } = await start(t)
  await append('a')
  const names = ['a', 'b']
  cluster.network.partition('a', 'b')
  const unreplicated = names.map(name =>
    cluster.cache(name).edit('k', 'page', insert(name.toUpperCase()), { ack: 'buffered' })
  )
  await time.wait(Promise.all(unreplicated))
  let seen = ''
  await time.wait(cache.edit('k', 'page', doc => {
    seen = doc.getText('text').toJSON()
    cluster.kill(seen.startsWith('A') ? 'a' : 'b')
    insert('new ')(doc)
  }, { timeoutMs: 20_000 }))
  t.regex(seen, /^[AB]a$/)
  t.regex((await get() as { text: string }).text, /new /)
  await time.wait(cache.flush())
})

for (const [where, config] of [['resident', {}], ['cold', COLD]] as const) {
  test(`a delete starts a new generation of a document in a ${where} shard`, async t => {
    const { time, cache, get, append, apply } = await start(t, ['a', 'b'], {}, config)
    await append('old')
    const { doc, generation } = await time.wait(cache.getDocument('k', 'page')) ?? t.fail()
    const refused = () =>
      t.throwsAsync(apply(Y.encodeStateAsUpdate(doc), { generation }), { code: 'DOCUMENT_DELETED' })
    await time.wait(cache.delete('k'))
    await refused()
    await time.advance(20_000) // the tombstone is purged
    await refused()
    t.is(await get(), undefined)
    await append('new')
    await refused()
    t.deepEqual(await get(), { text: 'new' })
  })

  test(`a document of 3 MB survives restarts and reaches a new replica, ${where}`, async t => {
    const { cluster, time, get, append } = await start(t, ['a', 'b'], {}, config)
    const text = 'ü'.repeat(1_500_000)
    await append(text)
    await append('.')
    cluster.kill('a')
    await cluster.startNode('c', config)
    await time.advance(10_000)
    await cluster.untilSettled()
    await cluster.close('b')
    cluster.kill('c')
    await cluster.startNode('c', config)
    await cluster.startNode('b', config)
    await cluster.untilSettled()
    t.true((await get(cluster.cache('c')) as { text: string }).text === `${text}.`)
  })
}

test('a late delete ends only a document that was created before it', async t => {
  const { time, cache, get, append } = await start(t)
  const before = time.wallMs('w') - 1000
  await append('a')
  await time.wait(cache.delete('k', { at: before }))
  await append('b')
  t.deepEqual(await get(), { text: 'ab' })
})

test('an update waits for those that it depends on, up to a bound', async t => {
  const { get, apply } = await start(t)
  const large = 'x'.repeat(limits.maxWaitingUpdateBytes)
  const [first, second, third] = updatesOf(insert('a'), insert('b'), insert(large)) as [
    Uint8Array,
    Uint8Array,
    Uint8Array
  ]
  await apply(second)
  await t.throwsAsync(apply(third), { code: 'LIMIT_EXCEEDED', message: /missing updates/ })
  for (let i = 0; i < 100; i++) await apply(updateOf(doc => doc.getMap('map').set('k', 1)))
  t.deepEqual(await get(), { map: { k: 1 } }) // it has waited through snapshots
  await apply(first)
  await apply(first)
  t.like(await get(), { text: 'ba' })
})

test('an invalid, oversized or too deep update is refused and changes nothing', async t => {
  const small = limitsWith({ maxDocumentBytes: 100_000 })
  const { time, cache, get, append, apply, exported } = await start(t, ['a'], { limits: small })
  await append('x'.repeat(60_000))
  const before = await exported()
  const valid = updateOf(insert('abc'))
  const selfReferring = Uint8Array.of(1, 1, 7, 0, 0x84, 7, 5, 1, 0x61, 0)
  const invalid = [new Uint8Array(), valid.subarray(0, -3), Uint8Array.of(1, 255, 255, 255, 127),
    Y.convertUpdateFormatV1ToV2(valid), selfReferring]
  for (const update of invalid) await t.throwsAsync(apply(update), { code: 'VALUE_REFUSED' })
  t.throws(() => cache.applyUpdate('k', 'page', 'text' as never), { instanceOf: TypeError })
  t.throws(() => cache.applyUpdate('k', 'page', new Uint8Array(100_001)), {
    code: 'LIMIT_EXCEEDED'
  })
  await t.throwsAsync(append('y'.repeat(60_000)), { code: 'LIMIT_EXCEEDED' })
  const nested = (levels: number): unknown => levels === 0 ? 1 : [nested(levels - 1)]
  const nest = (levels: number) => apply(updateOf(doc => doc.getMap('m').set('k', nested(levels))))
  await t.throwsAsync(nest(15), { code: 'LIMIT_EXCEEDED', message: /nested/ })
  await t.throwsAsync(time.wait(cache.applyUpdate('j', 'page', valid, { generation: 2 ** 52 })), {
    code: 'VALUE_REFUSED'
  })
  t.deepEqual(await exported(), before)
  await nest(14)
  await append('!')
  t.deepEqual(await get(), { text: `${'x'.repeat(60_000)}!`, m: { k: nested(14) } })
})

test('a field is either a document or of another kind', async t => {
  const { cluster, time, cache, append } = await start(t, ['a'])
  await append('a')
  await time.wait(cache.put('k', { price: 1 }))
  const calls = [cache.put('k', { page: 1 }), cache.increment('k', 'page'),
    cache.edit('k', 'price', insert('a')), cache.getDocument('k', 'price'),
    cache.applyUpdate('k', 'price', updateOf(insert('a')))]
  await time.wait(Promise.all(calls.map(call => t.throwsAsync(call, { code: 'FIELD_KIND' }))))
  const typed = (await cluster.connect('typed')).cache(CACHE, { page: 'document', n: 'counter' })
  t.throws(() => typed.edit('k', 'n' as never, () => {}), { code: 'FIELD_KIND' })
  t.throws(() => typed.query({ page: 1 }), { code: 'QUERY_REFUSED' })
})

test('the stored size follows the document, as it grows and as it shrinks', async t => {
  const { cluster, time, cache, exported } = await start(t, ['a', 'b', 'c'], { replicas: 3 })
  const assertFollows = async () => {
    const { doc } = await time.wait(cache.getDocument('k', 'page')) ?? t.fail()
    const [stored, least] = [storedBytes(await exported()), Y.encodeStateAsUpdate(doc).length]
    t.true(stored < least * 1.5 + 2048, `${stored} bytes for ${least}`)
  }
  await time.wait(cache.edit('k', 'page', insert('x'.repeat(200_000))))
  for (let i = 0; i < 200; i++) {
    await time.wait(
      Promise.all(['a', 'b', 'c'].map(name =>
        cluster.cache(name).edit('k', 'page', doc => {
          doc.getText('text').delete(i, 330)
          doc.getText('text').insert(i, name)
        })
      ))
    )
    if (i % 50 === 49) await assertFollows()
  }
  await time.wait(cache.edit('k', 'page', doc => doc.getText('text').delete(0, 1_000_000)))
  await assertFollows()
  await time.wait(cache.edit('k', 'page', doc => doc.getMap('m').set('image', new Uint8Array(1e6))))
  await time.wait(cache.edit('k', 'page', doc => doc.getMap('m').delete('image')))
  await assertFollows()
})

test('a reader that changes the bytes of a document changes nothing for others', async t => {
  const { cluster, time, cache, get } = await start(t, ['a'])
  await time.wait(cache.edit('k', 'page', doc => doc.getArray('all').push([Uint8Array.of(1)])))
  const { all: [bytes] } = await get(cluster.cache('a')) as unknown as { all: [Uint8Array] }
  bytes.fill(7)
  t.deepEqual(await get(), { all: [Uint8Array.of(1)] })
})

test('a process does not keep all the large documents that it has edited', async t => {
  const { time, cache } = await start(t, ['a'])
  const clientOf = async (key: string, text: string) => {
    let id = 0
    await time.wait(cache.edit(key, 'page', doc => {
      id = doc.clientID
      insert(text)(doc)
    }))
    return id
  }
  const first = await clientOf('k', 'a')
  t.is(await clientOf('k', 'b'), first)
  for (const key of ['x', 'y', 'z']) await clientOf(key, 'x'.repeat(3e6))
  t.not(await clientOf('k', 'c'), first)
})

test('an export brings a document to another cluster, where edits merge with it', async t => {
  const [from, to] = [await start(t), await start(t, ['a'], { shards: 4 })]
  await from.append('x'.repeat(300_000))
  for (let i = 0; i < 40; i++) await from.append('y')
  const items = await from.exported()
  await to.time.wait(to.cache.import(items))
  await to.append('z')
  await to.time.wait(to.cache.import(items))
  t.deepEqual(await to.get(), { text: `${'x'.repeat(300_000)}${'y'.repeat(40)}z` })
})
