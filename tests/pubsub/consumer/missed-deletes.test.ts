/** A program that keeps a copy is given each delete, or ends with an error. Virtual time. */
import { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import Database from 'better-sqlite3'
import { DatabaseSink, Mark, Source, sqliteDatabase,
  type SourceRecord } from '../../../connectors/index.js'
import type { Change } from '../../../engine/changes.js'
import type { ConsumeOptions } from '../../../pubsub/consumer/options.js'
import { startCluster, type ClusterOptions } from '../../support/cluster.js'
import { fill, read } from '../cursors/reading.js'

const MISSED = { code: 'DELETES_MISSED', message: /knownKeys.*resetGroup/s }
const OPTIONS = { group: 'g', stopWhenIdleMs: 500 }
const SHORT_LIVED = { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }
const ABANDONED = { ...SHORT_LIVED, consumerGroupAbandonedMs: 4000 }
const EXPIRED = { ...SHORT_LIVED, consumerGroupIdleMs: 8000 }

async function open (t: ExecutionContext, timing: ClusterOptions['timing'] = {}) {
  const cluster = await startCluster(t, ['a'], { replicas: 1, shards: 2, groups: 1, timing })
  const [cache, { time }] = [await cluster.client('own'), cluster]
  const keys = await fill(cluster, cache, 'k', 20)
  const copy = new Set<string>()
  const apply = ({ key, deleted }: Change): unknown => deleted ? copy.delete(key) : copy.add(key)
  const db = new Database(':memory:')
  const loop = async (commits: boolean, options: Partial<ConsumeOptions> = {}): Promise<void> => {
    for await (const batch of cache.consume({ ...OPTIONS, ...options })) {
      batch.changes.forEach(apply)
      if (commits) await batch.commit()
    }
  }
  const programs = {
    consume: (options: Partial<ConsumeOptions> = {}) => loop(true, options),
    handle: (options: Pick<ConsumeOptions, 'knownKeys'> = {}) =>
      cache.handle({ ...OPTIONS, ...options }, apply).ended,
    Source: (options: Partial<ConsumeOptions> = {}) =>
      pipeline(
        new Source(cache, { ...OPTIONS, ...options }),
        new Writable({
          objectMode: true,
          write (item: Change | Mark, _, done) {
            if (item instanceof Mark) return void item.commit().then(() => done())
            apply(item)
            done()
          }
        })
      ),
    DatabaseSink: (options: Partial<ConsumeOptions> = {}) => {
      const write = (items: readonly SourceRecord[]): void => items.forEach(apply)
      const sink = new DatabaseSink(sqliteDatabase(db), { name: 'copy', write })
      return pipeline(new Source(cache, { ...OPTIONS, ...options }).restore(sink.claim), sink)
    }
  }
  /** Deletes half of the records, and waits until nothing but a consumer group keeps tombstones. */
  const deleteHalf = async (): Promise<string[]> => {
    await time.wait(Promise.all(keys.slice(10).map(key => cache.delete(key))))
    await time.advance(40_000)
    return keys.slice(0, 10)
  }
  return { cluster, cache, time, copy, programs, loop, deleteHalf, rows: () => [...copy].sort() }
}

for (const name of ['consume', 'handle', 'Source', 'DatabaseSink'] as const) {
  test(`${name} fails after its group expired, until it has knownKeys (SPEC C36)`, async t => {
    const { time, copy, programs, deleteHalf, rows } = await open(t, EXPIRED)
    await time.wait(programs[name]())
    const left = await deleteHalf()
    for (let run = 0; run < 2; run++) await t.throwsAsync(time.wait(programs[name]()), MISSED)
    await time.wait(programs[name]({ knownKeys: () => copy }))
    t.deepEqual(rows(), left)
  })
}

test('a group that began at `latest` fails too after it has expired (SPEC C36)', async t => {
  const { time, programs, deleteHalf } = await open(t, EXPIRED)
  await time.wait(programs.consume())
  await deleteHalf()
  await t.throwsAsync(time.wait(programs.consume({ from: 'latest' })), MISSED)
})

test('a group is given deletes although it has never committed (SPEC C36)', async t => {
  const { time, programs, loop, deleteHalf, rows } = await open(t, SHORT_LIVED)
  await time.wait(loop(false))
  const left = await deleteHalf()
  await time.wait(programs.consume())
  t.deepEqual(rows(), left)
})

test('a group that has never committed fails once its deletes are gone (SPEC C36)', async t => {
  const { time, loop, deleteHalf } = await open(t, ABANDONED)
  await time.wait(loop(false))
  await deleteHalf()
  await t.throwsAsync(time.wait(loop(false)), MISSED)
})

test('a reset by an operator ends the failure, and causes none (SPEC C36)', async t => {
  const { cache, time, copy, programs, deleteHalf, rows } = await open(t, ABANDONED)
  await time.wait(programs.handle())
  const left = await deleteHalf()
  await t.throwsAsync(time.wait(programs.handle()), MISSED)
  for (const program of [programs.handle, programs.consume, programs.Source]) {
    copy.clear()
    await time.wait(cache.resetGroup('g', 'earliest'))
    await time.wait(program())
    t.deepEqual(rows(), left)
  }
})

test('a program that reads `resets` or has `onReset` goes on (SPEC C36)', async t => {
  const { cache, time, programs } = await open(t)
  const told: number[] = []
  const note = (shards: readonly number[]): unknown => told.push(...shards)
  const write = (_: unknown, __: unknown, mark: Mark): unknown => note(mark.resets)
  const sink = new DatabaseSink(sqliteDatabase(new Database(':memory:')), { name: 'p', write })
  await time.wait(programs.consume())
  for (
    const program of [
      () => cache.handle({ ...OPTIONS, onReset: note }, () => {}).ended,
      async () => {
        for await (const batch of cache.consume(OPTIONS)) {
          note(batch.resets)
          await batch.commit()
        }
      },
      () => pipeline(new Source(cache, OPTIONS).restore(sink.claim), sink)
    ]
  ) {
    await time.wait(cache.forgetGroup('g'))
    await time.wait(program())
    t.deepEqual(told.splice(0).sort((a, b) => a - b), [0, 1])
  }
})

test('a record that stops meeting `where` leaves the copy (SPEC C26)', async t => {
  const { cluster, cache, time, programs, copy } = await open(t)
  const filter = { where: { n: 1 } }
  await time.wait(programs.consume({ filter }))
  await time.wait(cache.put('k3', { n: 2 }))
  await time.wait(programs.consume({ filter }))
  t.deepEqual([copy.size, copy.has('k3')], [19, false])
  t.deepEqual(await read(cluster, cache, { filter }), [])
})

test('a kill takes back no change that a group was given (SPEC C36)', async t => {
  const timing = { storeIntervalMs: 200 }
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1, timing })
  const { time } = cluster
  const client = await cluster.client('client')
  const batches = client.consume({ group: 'copy' })
  for (const key of ['first', 'second', 'third']) {
    await time.wait(client.put(key, { n: 1 }, { ack: 'buffered' }))
    const { value: batch } = await time.wait(batches.next())
    t.true(batch?.changes.some(change => change.key === key))
    cluster.kill('a')
    await cluster.start('a')
    t.deepEqual(await time.wait(client.get(key)), { n: 1 })
    await time.wait(Promise.resolve(batch?.commit()))
  }
  await time.wait(batches.return(undefined))
})

test('a group fails after all stores of a placement group were given up (SPEC C39)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 1 })
  const [cache, { time }, copy] = [await cluster.client('own'), cluster, new Set<string>()]
  const apply = ({ key, deleted }: Change): unknown => deleted ? copy.delete(key) : copy.add(key)
  const run = (more = {}) => time.wait(cache.handle({ ...OPTIONS, ...more }, apply).ended)
  await cluster.untilSettled()
  await fill(cluster, cache, 'k', 100)
  await run()
  cluster.kill('b')
  await time.advance(5000)
  await cluster.forget('b')
  await cluster.untilSettled()
  await t.throwsAsync(run(), MISSED)
  await run({ knownKeys: () => copy })
  const left = [...(await cluster.scan(cache)).keys()]
  t.true(left.length > 0 && left.length < 100)
  t.deepEqual([...copy].sort(), left.sort())
})
