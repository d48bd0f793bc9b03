/** Consumers that take one batch each, as jobs do. Resets had been all that they ever got. */
import test from 'ava'
import { startCluster, type Cluster } from '../../support/cluster.js'
import { fill, keysOf, read } from '../cursors/reading.js'
import { acceptResets } from '../cursors/reading.js'

const SHAPE = { shards: 16, groups: 16, replicas: 1 }
const KEYS = Array.from({ length: 100 }, (_, i) => `k${i}`)

/** @returns the keys that these jobs were shown */
async function jobs (cluster: Cluster, count: number): Promise<Set<string>> {
  const { time } = cluster
  const shown = new Set<string>()
  for (let job = 0; job < count; job++) {
    const batches = cluster.cache('a').consume({ group: 'jobs', stopWhenIdleMs: 100 })
    const { value: batch } = await time.wait(batches.next())
    if (batch === undefined) break
    acceptResets(batch)
    for (const { key } of batch.changes) shown.add(key)
    await time.wait(batch.commit())
    await time.wait(batches.return(undefined))
  }
  return shown
}

async function put (cluster: Cluster, keys: readonly string[]): Promise<void> {
  await cluster.time.wait(Promise.all(keys.map(key => cluster.cache('a').put(key, { n: 1 }))))
}

test('jobs come through a reset at several replicas (SPEC C1, C11)', async t => {
  const timing = { tombstoneMinAgeMs: 1000, tombstoneMaxAgeMs: 2000, collectIntervalMs: 500 }
  const cluster = await startCluster(t, ['a', 'b'], { ...SHAPE, timing })
  await put(cluster, KEYS)
  await jobs(cluster, 2)
  await cluster.time.wait(Promise.all(KEYS.map(key => cluster.cache('a').delete(`${key} gone`))))
  await cluster.time.advance(4000)
  t.is((await jobs(cluster, 8)).size, KEYS.length)
})

for (const lost of ['a', 'b']) {
  test(`jobs go past shards that are empty since ${lost} was lost (SPEC C1, C12)`, async t => {
    const cluster = await startCluster(t, ['a', 'b'], { ...SHAPE, inMemory: true })
    await put(cluster, KEYS)
    const client = await cluster.client('client')
    const running = (async () => {
      for await (const batch of client.consume({ group: 'jobs' })) {
        const { resets } = batch
        await batch.commit()
        if (resets.length > 0) return
      }
    })()
    await cluster.time.advance(1000)
    cluster.kill(lost)
    await cluster.start(lost)
    await cluster.time.wait(running)
    const found = await cluster.time.wait(cluster.cache('a').getMany(KEYS))
    const left = KEYS.filter((_, i) => found[i] !== undefined)
    t.true(left.length > 0 && left.length < KEYS.length)
    await put(cluster, left)
    t.is((await jobs(cluster, 4)).size, left.length)
    // The other node loses what the group then commits: a job has to outlast its timeout.
    await put(cluster, left)
    const batches = client.consume({ group: 'jobs' })
    const { value: batch } = await cluster.time.wait(batches.next())
    const other = lost === 'a' ? 'b' : 'a'
    cluster.kill(other)
    await cluster.start(other)
    await cluster.untilSettled()
    acceptResets(batch)
    await cluster.time.wait(Promise.resolve(batch?.commit()))
    await put(cluster, left)
    await cluster.time.wait(batches.return(undefined))
    t.is((await jobs(cluster, 4)).size, left.length)
  })
}

test('a reset that was reported outlives the kill of its replica (SPEC C11)', async t => {
  const timing = { storeIntervalMs: 200 }
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1, timing })
  const { time } = cluster
  await put(cluster, KEYS)
  await jobs(cluster, 1)
  await time.advance(1000)
  const client = await cluster.client('client')
  const batches = client.consume({ group: 'jobs', batchSize: 1 })
  cluster.commitMs = 5000
  await time.wait(cluster.cache('a').put('seen, and lost', { n: 1 }, { ack: 'buffered' }))
  await time.wait(batches.next())
  cluster.kill('a')
  cluster.commitMs = 0
  await cluster.start('a')
  const { value: batch } = await time.wait(batches.next())
  t.deepEqual(batch?.resets, [0])
  cluster.kill('a')
  await time.wait(batches.return(undefined))
  await cluster.start('a')
  t.is((await jobs(cluster, 2)).size, KEYS.length)
})

for (const node of ['a', 'b']) {
  test(`a reset that ${node} gave a forgotten group outlives all kills (SPEC C11)`, async t => {
    const cluster = await startCluster(t, ['a', 'b'], { shards: 1, groups: 1, replicas: 2 })
    const { time } = cluster
    await put(cluster, KEYS)
    await jobs(cluster, 1)
    await time.advance(1000)
    cluster.commitMs = 400
    cluster.cache('a').forgetGroup('jobs').catch(() => {})
    await time.advance(100)
    const { value: batch } = await time.wait(cluster.cache(node).consume({ group: 'jobs' }).next())
    t.deepEqual(batch?.resets, [0])
    for (const name of ['a', 'b']) cluster.kill(name)
    cluster.commitMs = 0
    await cluster.start('a', 'b')
    t.is((await jobs(cluster, 2)).size, KEYS.length)
  })
}

test('jobs of one batch come to quiet shards beside a busy one (SPEC C5)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 4, groups: 1, replicas: 1 })
  const cache = cluster.cache('a')
  const keys = await fill(cluster, cache, 'k', 100)
  const busy = keys.filter(key => cache.shardOf(key) === 0)
  const given = new Set<string>()
  for (let job = 0; job < 200 && given.size < keys.length; job++) {
    await cluster.time.wait(cache.putMany(busy.map(key => [key, { job }])))
    const batches = await read(cluster, cache, { batchSize: 10, mostBatches: 1 })
    for (const key of keysOf(batches)) given.add(key)
  }
  t.is(given.size, keys.length)
})
