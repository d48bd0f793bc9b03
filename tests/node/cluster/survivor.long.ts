/**
 * A replica that went on without a dead peer is in sync, also after its own restart. A replica that
 * was out first is not, and neither is one that has yet to catch up (SPEC R22, S2).
 */
import test, { type ExecutionContext } from 'ava'
import { StoreError, type MillpondError } from '../../../engine/errors.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { Cluster } from '../../support/cluster.js'

const keys = (prefix: string): string[] => Array.from({ length: 20 }, (_, i) => prefix + i)
/** The failure timeout, and time to write down who has dropped out. */
const NOTICED_MS = 5000

async function open (t: ExecutionContext, names = ['a', 'b']) {
  const cluster = new Cluster(t, {
    replicas: names.length,
    expectNodes: names.length,
    expect: ['store-commit-failed', 'shard-damaged']
  })
  const { time } = cluster
  const [full, damaged] = [new Set<string>(), new Set<string>()]
  cluster.onStore = (store, node) => {
    const [commit, shards] = [store.commit.bind(store), store.shards.bind(store)]
    store.commit = async batch => {
      if (full.has(node)) throw new StoreError('the disk is full')
      await commit(batch)
    }
    if (damaged.delete(node)) {
      const lost = { snapshot: null, blocks: [], deltas: [], damaged: 1 }
      store.shards = () => [...shards()].map(stored => stored && { ...stored, ...lost })
    }
    return store
  }
  /** The distinct outcomes of one call for each key. */
  async function outcomes (prefix: string, call: (key: string) => Promise<string>) {
    const calls = keys(prefix).map(key =>
      call(key).catch((error: unknown) => (error as MillpondError).code)
    )
    return [...new Set(await time.wait(Promise.all(calls)))].sort().join()
  }
  const put = (node: string, prefix: string, options = {}): Promise<string> =>
    outcomes(prefix, key => cluster.cache(node).put(key, { n: 1 }, options).then(() => 'done'))
  const get = (node: string, prefix: string): Promise<string> =>
    outcomes(prefix, async key => await cluster.cache(node).has(key) ? 'found' : 'not found')
  async function start (...some: string[]): Promise<void> {
    await cluster.start(...some)
    await time.advance(NOTICED_MS)
  }
  await start(...names)
  t.is(await put('a', 'old'), 'done')
  return { cluster, time, full, damaged, put, get, start }
}

for (const end of ['kill', 'close'] as const) {
  test(`a survivor serves every key after its own ${end} and start`, async t => {
    const { cluster, time, put, get, start } = await open(t)
    cluster.kill('b')
    await time.advance(NOTICED_MS)
    t.is(await put('a', 'alone'), 'done')
    for (let times = 0; times < 2; times++) {
      await cluster[end]('a')
      await start('a')
      t.deepEqual([await get('a', 'old'), await get('a', 'alone')], ['found', 'found'])
    }
    t.is(await put('a', 'later'), 'done')
    await start('b')
    t.deepEqual([await get('b', 'alone'), await get('b', 'later')], ['found', 'found'])
    t.deepEqual(cluster.eventsOf('data-lost'), [])
  })
}

test('two survivors wait for each other, and not for the third node', async t => {
  const { cluster, time, get, start } = await open(t, ['a', 'b', 'c'])
  cluster.kill('c')
  await time.advance(NOTICED_MS)
  for (const name of ['a', 'b']) cluster.kill(name)
  await start('a')
  t.is(await get('a', 'old'), 'UNAVAILABLE')
  await start('b')
  t.is(await get('a', 'old'), 'found')
})

test('a survivor does not wait for a frozen peer that it went on without', async t => {
  const { cluster, time, get, start } = await open(t)
  // Its connection stays, as after a power cut.
  Object.assign(cluster.transports.get('b') as Transport, { publish: () => true })
  time.kill('b')
  await time.advance(NOTICED_MS)
  cluster.kill('a')
  await start('a')
  t.is(await get('a', 'old'), 'found')
  cluster.kill('b')
})

const OUT_FIRST: Record<string, (cluster: Cluster) => void> = {
  'was killed': cluster => cluster.kill('a'),
  'lost its connection': cluster => cluster.network.disconnect('a'),
  'had a silent link': cluster => {
    const link = cluster.transports.get('a') as Transport
    link.publish = () => true
    cluster.network.partition('a', 'b')
  }
}

for (const [how, takeOut] of Object.entries(OUT_FIRST)) {
  test(`a node that ${how} first waits for the peer that went on`, async t => {
    const { cluster, time, put, get, start } = await open(t)
    takeOut(cluster)
    await time.advance(2 * NOTICED_MS)
    t.is(await put('b', 'alone'), 'done')
    for (const name of [...cluster.nodes.keys()]) cluster.kill(name)
    cluster.network.heal()
    await start('a')
    t.is(await get('a', 'alone'), 'UNAVAILABLE')
    await start('b')
    t.is(await get('a', 'alone'), 'found')
  })
}

test('a peer that came back is waited for again', async t => {
  const { cluster, time, put, get, start } = await open(t)
  cluster.kill('b')
  await time.advance(NOTICED_MS)
  await start('b')
  cluster.kill('a')
  t.is(await put('b', 'alone'), 'done')
  cluster.kill('b')
  await start('a')
  t.is(await get('a', 'alone'), 'UNAVAILABLE')
})

test('a survivor whose disk lacks writes of its peer waits for that peer', async t => {
  const { cluster, time, full, put, get, start } = await open(t)
  full.add('a')
  t.is(await put('b', 'new'), 'done')
  cluster.kill('b')
  await time.advance(2 * NOTICED_MS)
  cluster.kill('a')
  full.clear()
  await start('a')
  t.is(await get('a', 'new'), 'UNAVAILABLE')
})

for (const late of ['b', 'new']) {
  test(`node ${late} acknowledges no write that a survivor would not wait for`, async t => {
    const { cluster, time, put, get, start } = await open(t)
    cluster.kill('b')
    await time.advance(NOTICED_MS)
    cluster.kill('a')
    await start(late)
    for (const ack of ['in-sync', 'durable', 1]) {
      t.is(await put(late, 'unseen', { ack }), 'WRITE_CONCERN')
    }
    for (const cache of [cluster.cache(late), await cluster.client('client')]) {
      await t.throwsAsync(time.wait(cache.put('k', { n: 1 })), { message: /is waiting for/ })
    }
    const waiting = put(late, 'waiting')
    await cluster.start('a')
    t.is(await waiting, 'done')
    t.is(await get('a', 'waiting'), 'found')
  })
}

test('a replica that has not caught up repairs no damage', async t => {
  const { cluster, time, damaged, put, get, start } = await open(t)
  cluster.kill('b')
  t.is(await put('a', 'alone'), 'done')
  const link = cluster.transports.get('a') as Transport
  const publish = link.publish.bind(link)
  link.publish = (subject, ...rest) => subject.startsWith('_INBOX') || publish(subject, ...rest)
  await start('b')
  t.regex(cluster.node('b').waitsFor ?? '', /still fetching/)
  cluster.kill('a')
  damaged.add('a')
  await start('a')
  await time.advance(NOTICED_MS)
  for (const name of ['a', 'b']) t.is(await get(name, 'alone'), 'UNAVAILABLE')
})

test('a replica whose disk has fallen behind repairs no damage', async t => {
  const { cluster, time, full, damaged, put, get, start } = await open(t)
  full.add('b')
  t.is(await put('a', 'new'), 'done')
  await time.advance(1000)
  for (const name of ['a', 'b']) cluster.kill(name)
  full.clear()
  damaged.add('a')
  await start('a', 'b')
  t.is(await get('b', 'new'), 'UNAVAILABLE')
})

test('a replica that has caught up again repairs damage', async t => {
  const { cluster, damaged, put, get, start } = await open(t)
  cluster.kill('b')
  t.is(await put('a', 'alone'), 'done')
  await start('b')
  for (const name of ['a', 'b']) cluster.kill(name)
  damaged.add('a')
  await start('a', 'b')
  t.is(await get('a', 'alone'), 'found')
})
