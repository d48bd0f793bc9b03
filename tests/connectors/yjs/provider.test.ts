/** A Y.Doc that is bound to a field (SPEC E35). */
import { once } from 'node:events'
import test, { type ExecutionContext } from 'ava'
import * as Y from 'yjs'
import { MillpondProvider, type ProviderOptions } from '../../../connectors/yjs/index.js'
import { limitsWith } from '../../../engine/limits.js'
import type { Cache } from '../../../node/cache/cache.js'
import { Cluster, type ClusterOptions } from '../../support/cluster.js'

async function start (t: ExecutionContext, options: ClusterOptions = {}) {
  const cluster = new Cluster(t, { shards: 2, groups: 1, ...options })
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const { time } = cluster
  const bind = async (cache: Cache, doc = new Y.Doc(), how: ProviderOptions = {}) => {
    const provider = new MillpondProvider(cache, 'k', 'page', doc, how)
    await time.wait(provider.whenSynced)
    return { provider, doc, text: doc.getText('text') }
  }
  const stored = async () => (await time.wait(cluster.cache('b').get('k')))?.['page']
  return { cluster, time, bind, stored }
}

test('a provider merges what both sides had, and then follows both', async t => {
  const { cluster, time, bind, stored } = await start(t)
  const cache = await cluster.client('w')
  await time.wait(cache.edit('k', 'page', doc => doc.getMap('map').set('stored', 1)))
  const own = new Y.Doc()
  own.getMap('map').set('own', 2)
  const { provider, doc, text } = await bind(cache, own)
  t.true(provider.synced)
  t.deepEqual(
    [doc.getMap('map').toJSON(), await stored()],
    [{ stored: 1, own: 2 }, { map: { stored: 1, own: 2 } }]
  )
  await time.wait(cluster.cache('a').edit('k', 'page', it => it.getText('text').insert(0, 'a')))
  await time.until(() => text.toJSON() === 'a', 'the edit')
  text.insert(1, 'b')
  await time.wait(provider.flush())
  t.like(await stored(), { text: 'ab' })
  provider.destroy()
  text.insert(2, 'c')
  await time.wait(cache.edit('k', 'page', it => it.getText('text').insert(0, '>')))
  await time.advance(2000)
  t.deepEqual([text.toJSON(), provider.synced, provider.error], ['abc', false, undefined])
  t.like(await stored(), { text: '>ab' })
  await t.throwsAsync(provider.flush(), { code: 'CLOSED' })
})

for (const [what, length] of [['an edit', 1], ['a large edit', 70_000]] as const) {
  test(`a destroy stores the write in flight and ${what} behind it`, async t => {
    const { cluster, time, bind, stored } = await start(t)
    const cache = await cluster.client('w')
    const { provider, text } = await bind(cache)
    text.insert(0, 'a')
    await time.wait(provider.flush())
    text.insert(1, 'b')
    await time.advance(0)
    text.insert(2, 'c'.repeat(length))
    provider.destroy()
    await time.wait(cache.flush())
    t.deepEqual(await stored(), { text: text.toJSON() })
    t.deepEqual(cluster.eventsOf('write-failed'), [])
  })
}

test('a provider reports changes that it could not store at its destroy', async t => {
  const { cluster, time, bind } = await start(t)
  const { provider, text } = await bind(await cluster.client('w'))
  const failure = once(provider, 'error')
  cluster.network.partition(['a', 'b'], ['w'])
  text.insert(0, 'a')
  provider.destroy()
  t.like(await time.wait(failure), [{ retryable: true }])
})

test('providers at two nodes converge across a partition and a restart', async t => {
  const { cluster, time, bind, stored } = await start(t)
  const [x, y] = [await bind(await cluster.client('x')), await bind(await cluster.client('y'))]
  const states: boolean[] = []
  x.provider.on('synced', synced => states.push(synced))
  x.text.insert(0, '|')
  await time.until(() => y.text.length === 1, 'the first edit')
  cluster.network.partition(['a', 'x'], ['b', 'y'])
  await time.advance(10_000)
  x.text.insert(0, 'x')
  y.text.insert(1, 'y')
  await time.wait(Promise.all([x.provider.flush(), y.provider.flush()]))
  cluster.kill('a')
  for (let i = 0; i < 2000; i++) x.text.insert(0, '.')
  await time.advance(20_000)
  await cluster.startNode('a')
  cluster.network.heal()
  const text = `${'.'.repeat(2000)}x|y`
  await time.until(() => x.text.toJSON() === text && y.text.toJSON() === text, 'both')
  await time.wait(x.provider.flush())
  t.deepEqual([await stored(), states.at(0), states.at(-1)], [{ text }, false, true])
})

test('a provider reports a delete and stops, also one that was away', async t => {
  const { cluster, time, bind, stored } = await start(t)
  const cache = await cluster.client('w')
  const { provider, doc, text } = await bind(cache)
  text.insert(0, 'old')
  await time.wait(provider.flush())
  const failed = once(provider, 'error')
  await time.wait(cluster.cache('a').delete('k'))
  t.like((await time.wait(failed))[0], { code: 'DOCUMENT_DELETED' })
  t.false(provider.synced)
  text.insert(0, 'more')
  await time.wait(cache.edit('k', 'page', it => it.getText('text').insert(0, 'new')))
  const again = new MillpondProvider(cache, 'k', 'page', doc, { generation: provider.generation })
  again.on('error', () => {})
  await t.throwsAsync(time.wait(again.whenSynced), { code: 'DOCUMENT_DELETED' })
  t.deepEqual([await stored(), text.toJSON()], [{ text: 'new' }, 'moreold'])
})

test('a provider stops at a change that is refused, and its flush says why', async t => {
  const { cluster, time, bind } = await start(t, { limits: limitsWith({ maxDocumentBytes: 1000 }) })
  const { provider, text } = await bind(await cluster.client('w'))
  provider.on('error', () => {})
  text.insert(0, 'x'.repeat(2000))
  await t.throwsAsync(time.wait(provider.flush()), { code: 'LIMIT_EXCEEDED' })
  t.like(provider.error, { code: 'LIMIT_EXCEEDED' })
})

test('a provider stores a small document that was overwritten with much', async t => {
  const { cluster, time, bind, stored } = await start(t)
  const { provider, doc } = await bind(await cluster.client('w'))
  for (let i = 0; i < 500; i++) doc.getMap('m').set('v', String(i).padEnd(10_000))
  await time.wait(provider.flush())
  t.deepEqual(await stored(), { m: { v: '499'.padEnd(10_000) } })
})

for (const [cut, at] of [['a', 'b'], ['b', 'a']] as const) {
  test(`a provider gets an edit at ${at} that its watch reported and ${cut} lacked`, async t => {
    const { cluster, time, bind } = await start(t)
    const push = (name: string) =>
      time.wait(cluster.cache(name).edit('k', 'page', it => it.getText('text').insert(0, 'x')))
    await push('a')
    const { text } = await bind(await cluster.client('p'))
    cluster.network.partition('p', cut)
    cluster.network.partition('a', 'b')
    await time.advance(10_000)
    cluster.network.heal()
    cluster.network.partition('a', 'b')
    await time.advance(3000)
    await push(at)
    await time.advance(3000)
    cluster.network.heal()
    await time.advance(30_000)
    t.is(text.toJSON(), 'xx')
  })
}

test('a provider writes the document again after the nodes have lost it', async t => {
  const { cluster, time, bind, stored } = await start(t, { inMemory: true })
  const { provider, text } = await bind(await cluster.client('w'))
  text.insert(0, 'kept')
  await time.wait(provider.flush())
  for (const name of ['a', 'b']) cluster.kill(name)
  await cluster.start('a', 'b')
  text.insert(4, '!')
  await time.wait(provider.flush())
  await cluster.untilSettled()
  t.deepEqual(await stored(), { text: 'kept!' })
})

test('a provider ends with its Y.Doc and with its client, and refuses wrong arguments', async t => {
  const { cluster, time, bind } = await start(t)
  const cache = await cluster.client('w')
  const [first, second] = [await bind(cache), await bind(cache)]
  const wrong = [[{}, 'k', 'page', first.doc], [cache, 'k', 'page', {}], [cache, 1, 'p', first.doc],
    [cache, 'k', 'page', first.doc, { generation: 'x' }], [cache, 'k', 'p', first.doc, { ack: 1 }]]
  for (const given of wrong) {
    t.throws(() => Reflect.construct(MillpondProvider, given), { instanceOf: TypeError })
  }
  first.doc.destroy()
  t.deepEqual([first.provider.synced, second.provider.synced], [false, true])
  await cluster.close('w')
  await time.advance(100)
  t.deepEqual([second.provider.synced, second.provider.error], [false, undefined])
})
