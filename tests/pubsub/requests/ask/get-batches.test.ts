/** Gets that a client makes at the same time. Virtual time. */
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../../../engine/limits.js'
import { pause } from '../../../../engine/async/timers.js'
import { ColdCluster } from '../../../storage/spilling/cold-cluster.js'
import { CACHE, startCluster } from '../../../support/cluster.js'

const KEYS = Array.from({ length: 200 }, (_, i) => `k${i}`)

async function open (t: ExecutionContext, replicas: number, keys = KEYS, text = '') {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas })
  const asked: string[] = []
  cluster.onInside = ({ caches: { requests } }) => {
    const ask = requests.ask.bind(requests)
    requests.ask = (node, ...rest) => {
      asked.push(node)
      return ask(node, ...rest)
    }
  }
  await cluster.time.wait(cluster.cache('a').putMany(keys.map(key => [key, { key, text }])))
  const client = await cluster.client('far')
  const getAll = (wanted: string[]) =>
    cluster.time.wait(Promise.allSettled(wanted.map(async key => (await client.get(key))?.['key'])))
      .then(all => all.map(it => it.status === 'fulfilled' ? it.value : it.reason as unknown))
  return { cluster, client, asked, getAll }
}

test('they share one request to each node', async t => {
  const { asked, getAll } = await open(t, 2)
  t.deepEqual(await getAll([...KEYS, 'none', 'k0']), [...KEYS, undefined, 'k0'])
  t.deepEqual(asked, [...new Set(asked)])
})

test('they go on to other replicas if a node has died', async t => {
  const { cluster, getAll } = await open(t, 2)
  cluster.kill('b')
  t.deepEqual(await getAll(KEYS), KEYS)
})

test('only those fail whose records have no replica left', async t => {
  const { cluster, getAll } = await open(t, 1)
  const lost = await cluster.scan(cluster.cache('b'), 'b')
  cluster.kill('b')
  const failed = (await getAll(KEYS)).map(it => it instanceof Error)
  t.deepEqual(failed, KEYS.map(key => lost.has(key)))
  t.true(lost.size > 0)
})

test('records that do not fit into one reply all arrive', async t => {
  const [keys, text] = [KEYS.slice(0, 90), 'x'.repeat(200_000)]
  const { getAll } = await open(t, 1, keys, text)
  t.true(keys.length * text.length > 3 * limits.maxPollReplyBytes)
  t.deepEqual(await getAll(keys), keys)
})

test('aborting one leaves the others alone', async t => {
  const { client, getAll } = await open(t, 2)
  const abort = new AbortController()
  const aborted = t.throwsAsync(client.get('k0', { signal: abort.signal }), { code: 'ABORTED' })
  const others = getAll(KEYS)
  abort.abort()
  t.deepEqual(await others, KEYS)
  await aborted
})

test('one does not see a delete that was called after it', async t => {
  const { cluster, client } = await open(t, 1)
  const calls = [client.put('other', { n: 1 }), client.get('k0'), client.delete('k0')] as const
  t.is((await cluster.time.wait(Promise.all(calls)))[1]?.['key'], 'k0')
})

test('an only replica has all of their time', async t => {
  const cluster = new ColdCluster(t)
  await cluster.up()
  await cluster.load(10)
  await cluster.cool()
  const client = await cluster.client('far')
  cluster.beforeRead = what => what === 'tail' && pause(cluster.time.ports('disk').timers, 1800)
  const found = await cluster.time.wait(Promise.all([client.get('k1'), client.get('k2')]))
  t.deepEqual(found, [{ n: 1 }, { n: 2 }])
  t.is(cluster.node('a').status().caches[CACHE]?.residency?.misses, 2)
})
