/** Readers whose view is old: they heard no heartbeat while the cluster changed. */
import test, { type ExecutionContext } from 'ava'
import type { Cache } from '../../../../node/cache/cache.js'
import { CACHE, Cluster } from '../../../support/cluster.js'

const RECORDS = 200
const SHAPE = { shards: 8, groups: 4, replicas: 1, indexes: { n: 'equality' } } as const
/** No heartbeat falls between the end of a cut and the read, and no node is given up during it. */
const timing = { heartbeatMs: 60_000, failureTimeoutMs: 600_000 }

const READS: Record<string, (cache: Cache, options: { node?: string }) => AsyncIterable<unknown>> =
  {
    scan: (cache, options) => cache.scan(options),
    query: (cache, options) => cache.query({ n: 1 }, options)
  }

async function countOf (records: AsyncIterable<unknown>): Promise<number> {
  let count = 0
  for await (const _ of records) count++
  return count
}

async function open (t: ExecutionContext, names: readonly string[]) {
  const cluster = new Cluster(t, { timing })
  const { time, network } = cluster
  const start = async (name: string, shards: number = SHAPE.shards): Promise<void> => {
    await cluster.startNode(name, { caches: { [CACHE]: { ...SHAPE, shards } } })
    await time.wait(cluster.node(name).whenReady())
  }
  const fill = async (): Promise<void> => {
    const puts = Array.from(
      { length: RECORDS },
      (_, i) => cluster.cache('a').put(`k${i}`, { n: 1 })
    )
    await time.wait(Promise.all(puts))
  }
  const unheard = async (change: () => Promise<void>): Promise<void> => {
    network.partition(['reader'], names)
    await change()
    await time.advance(1000)
    network.heal()
  }
  for (const name of names) await start(name)
  await time.advance(3 * timing.heartbeatMs)
  await fill()
  await time.advance(1000)
  const cache = await cluster.client('reader')
  t.is(await time.wait(countOf(cache.scan())), RECORDS)
  const beginAnew = () =>
    unheard(async () => {
      await cluster.close('a')
      cluster.disks.clear()
      await start('a', 16)
      await fill()
    })
  return { cluster, time, cache, unheard, beginAnew }
}

for (const [kind, read] of Object.entries(READS)) {
  test(`a ${kind} at a node reads the groups that it took unheard (SPEC C9)`, async t => {
    const { cluster, time, cache, unheard } = await open(t, ['a', 'b'])
    t.true(await time.wait(countOf(read(cache, { node: 'a' }))) < RECORDS)
    await unheard(() => cluster.close('b'))
    t.is(await time.wait(countOf(read(cache, { node: 'a' }))), RECORDS)
  })

  for (const [where, options] of [['a node', { node: 'a' }], ['any holder', {}]] as const) {
    test(`a ${kind} at ${where} fails where the cache started over unheard (SPEC K7)`, async t => {
      const { time, cache, beginAnew } = await open(t, ['a'])
      await beginAnew()
      await t.throwsAsync(time.wait(countOf(read(cache, options))), {
        code: 'UNAVAILABLE',
        message: /recreated with 16 shards .*Open a new connection/
      })
    })
  }
}

test('a consumer is given nothing of a cache that started over unheard (SPEC K7)', async t => {
  const { time, cache, beginAnew } = await open(t, ['a'])
  await beginAnew()
  await t.throwsAsync(time.wait(cache.consume({ group: 'g' }).next()), {
    message: /[Oo]pen a new connection/
  })
})
