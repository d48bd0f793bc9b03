/** Queries over many placement groups on three nodes. Virtual time. */
import test, { type ExecutionContext } from 'ava'
import { ClientRequests } from '../../../support/client-requests.js'
import { CACHE, Cluster } from '../../../support/cluster.js'

const RECORDS = 600

async function open (t: ExecutionContext) {
  const cluster = new Cluster(t, { groups: 32 })
  const { time } = cluster
  const caches = { [CACHE]: { shards: 64, groups: 32, indexes: { n: 'range' } } } as const
  await Promise.all(['a', 'b', 'c'].map(name => cluster.startNode(name, { caches })))
  await cluster.untilSettled()
  const cache = await cluster.client('reader')
  await time.wait(cache.putMany(Array.from({ length: RECORDS }, (_, n) => [`k${n}`, { n }])))
  const below = async (lt: number, limit = RECORDS) =>
    (await time.wait(Array.fromAsync(cache.query({ n: { lt } }, { limit })))).map(it => it.key)
  return { cluster, below }
}

test('a query with one match asks each node once, after the first placement group', async t => {
  const { cluster, below } = await open(t)
  const requests = new ClientRequests(cluster, 'reader')
  t.deepEqual(await below(1), ['k0'])
  t.deepEqual(requests.of('find').slice(1).map(({ receiver }) => receiver).sort(), ['a', 'b', 'c'])
})

test('a query has the same order whatever its limit and matches (SPEC C9)', async t => {
  const { below } = await open(t)
  const all = await below(RECORDS)
  t.is(new Set(all).size, RECORDS)
  for (const lt of [3, 20, 100, RECORDS]) {
    const matches = all.filter(key => Number(key.slice(1)) < lt)
    for (const limit of [1, 2, 7, 19, 99, RECORDS]) {
      t.deepEqual(await below(lt, limit), matches.slice(0, limit))
    }
  }
})

test('a query finds everything while a node is silent (SPEC C9)', async t => {
  const { cluster, below } = await open(t)
  const matches = await below(20)
  cluster.network.partition('reader', 'b')
  t.deepEqual(await below(20), matches)
})
