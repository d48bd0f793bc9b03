/** A DatabaseSink behind a Source: the size of its transactions, and its retries. Virtual time. */
import { Transform } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import Database from 'better-sqlite3'
import { DatabaseSink, MapItems, Mark, Source, sqliteDatabase, type CursorDatabase,
  type SourceRecord } from '../../../connectors/index.js'
import { pause } from '../../../engine/async/timers.js'
import { fill } from '../../pubsub/cursors/reading.js'
import { startCluster } from '../../support/cluster.js'

const REFUSED = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })

async function open (t: ExecutionContext, records: number) {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [cache, { time }] = [await cluster.client('own'), cluster]
  const keys = await fill(cluster, cache, 'k', records)
  const db = new Database(':memory:')
  db.exec('CREATE TABLE effects (key text)')
  const sleep = (ms: number) => pause(time.ports('test').timers, ms)
  const insert = (items: readonly SourceRecord[]): void => {
    for (const { key } of items) db.prepare('INSERT INTO effects VALUES (?)').run(key)
  }
  const effects = () => db.prepare<[], string>('SELECT key FROM effects').pluck().all().sort()
  const start = (
    database: CursorDatabase<unknown>,
    write: (items: readonly SourceRecord[]) => unknown = insert,
    more: { attempts?: number, signal?: AbortSignal } = {}
  ) => {
    const { signal, ...options } = more
    const sink = new DatabaseSink(database, { name: 'p', write, ...options }).on('retry', () => {})
    const source = new Source(cache, { group: 'g', stopWhenIdleMs: 500 }).on('retry', () => {})
    const ended = pipeline(source.restore(sink.claim), sink, { ...signal && { signal } })
    ended.catch(() => {})
    return { sink, source, ended }
  }
  return { cluster, cache, time, keys, sleep, insert, effects, start, sqlite: sqliteDatabase(db) }
}

test('transactions of a slow write stay near a second (SPEC P7)', async t => {
  const { time, keys, sleep, insert, effects, start, sqlite } = await open(t, 2000)
  const sizes: number[] = []
  await time.wait(
    start(sqlite, async items => {
      sizes.push(items.length)
      await sleep(items.length * 7)
      insert(items)
    }).ended
  )
  t.deepEqual(effects(), keys)
  t.true(Math.max(...sizes) * 7 <= 1000 && sizes.length < 40, sizes.join())
})

test('a fixed cost of each transaction does not keep transactions small (SPEC P7)', async t => {
  const { time, sleep, start, sqlite } = await open(t, 2000)
  const { sink, ended } = start(sqlite, () => sleep(3000))
  await time.wait(ended)
  t.true(sink.counts.transactions < 25, String(sink.counts.transactions))
})

test('write is given each key once, also behind a step that hides keys (SPEC P7)', async t => {
  const { time, cache, sqlite } = await open(t, 0)
  const calls: Array<readonly unknown[]> = []
  const sink = new DatabaseSink(sqlite, { name: 'p', write: items => calls.push(items) })
  const source = new Source(cache, { group: 'g', filter: { changedOnly: true } })
  const values = new MapItems(({ fields }: SourceRecord) => fields)
  const ended = pipeline(source.restore(sink.claim), values, sink)
  for (let n = 1; n <= 44; n++) {
    await time.wait(cache.put('hot', n === 43 ? { m: n } : { n }))
    await time.advance(50)
  }
  source.stop()
  await time.wait(ended)
  t.deepEqual(new Set(calls.map(({ length }) => length)), new Set([1]))
  t.like(calls.at(-1), [{ n: 44, m: 43 }])
})

test('a database that is down at the start and later loses nothing (SPEC P11)', async t => {
  const { time, keys, effects, start, sqlite } = await open(t, 50)
  let [claims, stores] = [0, 0]
  const { sink, source, ended } = start({
    claim: (...given) => ++claims <= 6 ? Promise.reject(REFUSED) : sqlite.claim(...given),
    store: (...given) => ++stores % 4 > 0 ? Promise.reject(REFUSED) : sqlite.store(...given)
  })
  await time.wait(ended)
  t.deepEqual(effects(), keys)
  t.deepEqual([source.counts.retries, sink.counts.retries], [6, 3 * sink.counts.transactions])
})

test('a commit whose answer is lost is not repeated, and one that failed is (SPEC P7)', async t => {
  const { time, keys, effects, start, sqlite } = await open(t, 50)
  let stores = 0
  await time.wait(
    start({
      ...sqlite,
      async store (by, cursors, work) {
        const step = ++stores % 4
        await sqlite.store(by, cursors, async (...given) => {
          await work(...given)
          if (step === 1) throw REFUSED
        })
        if (step !== 0) throw REFUSED
      }
    }).ended
  )
  t.deepEqual(effects(), keys)
})

test('a commit in doubt ends the sink if the database gives no cursors (SPEC P7)', async t => {
  const { time, effects, start, sqlite } = await open(t, 1)
  const { ended } = start({
    ...sqlite,
    async store (by, cursors, work) {
      await sqlite.store(by, cursors, (tx, owned) => work(tx, owned))
      throw REFUSED
    }
  })
  await t.throwsAsync(time.wait(ended), { is: REFUSED })
  t.deepEqual(effects(), ['k0'])
})

test('attempts, a signal and a close each end the retries of a sink (SPEC P11)', async t => {
  const { cluster, time, start, sqlite } = await open(t, 5)
  const refuse = () => Promise.reject(new Error('fetch failed', { cause: REFUSED }))
  const limited = start(sqlite, refuse, { attempts: 3 })
  await t.throwsAsync(time.wait(limited.ended), { message: 'fetch failed' })
  t.is(limited.sink.counts.retries, 2)
  const stop = new AbortController()
  const aborted = start(sqlite, refuse, { signal: stop.signal })
  await time.advance(10_000)
  stop.abort()
  await t.throwsAsync(time.wait(aborted.ended), { code: 'ABORT_ERR' })
  const closed = start(sqlite, refuse)
  await time.advance(10_000)
  await cluster.close('own')
  await t.throwsAsync(time.wait(closed.ended))
  await time.advance(0) // the end of the loop gives way to other work
  t.is(time.pending('own'), 0)
})

test('a stop ends a Source that waits for its database (SPEC P11)', async t => {
  const { time, start, sqlite } = await open(t, 5)
  const { source, ended } = start({ ...sqlite, claim: () => Promise.reject(REFUSED) })
  await time.advance(10_000)
  source.stop()
  await t.notThrowsAsync(time.wait(ended))
})

test('a sink that lost its shards in a pause goes on, with each effect once (SPEC P7)', async t => {
  const { cluster, cache, time, keys, sleep, insert, effects, sqlite } = await open(t, 300)
  const run = (at: typeof cache, delayMs: number) => {
    const sink = new DatabaseSink(sqlite, { name: 'p', write: insert })
    const codes: unknown[] = []
    sink.on('retry', ({ error }: { error: { code: unknown } }) => codes.push(error.code))
    const source = new Source(at, { group: 'g', batchSize: 20 })
    const slow = new Transform({
      objectMode: true,
      transform (item, _, done) {
        void sleep(item instanceof Mark ? delayMs : 0).then(() => done(null, item))
      }
    })
    return { source, codes, ended: pipeline(source.restore(sink.claim), slow, sink) }
  }
  const first = run(cache, 6000)
  await time.advance(1000)
  cluster.network.disconnect('own')
  const second = run(await cluster.client('other'), 0)
  await time.advance(10_000)
  cluster.network.reconnect('own')
  await time.until(() => first.codes.length > 0, 'the late transaction')
  second.source.stop()
  await time.wait(second.ended)
  keys.push(...await fill(cluster, cache, 'later', 3))
  await time.until(() => effects().length >= keys.length, 'all effects')
  first.source.stop()
  await time.wait(first.ended)
  t.deepEqual([effects(), first.codes], [keys.sort(), ['TAKEN_OVER']])
})

test('a pipeline that fails after its Source has ended frees its shards (SPEC C24)', async t => {
  const { time, keys, sleep, effects, start, sqlite } = await open(t, 5)
  const failing = start(sqlite, () => sleep(2000).then(() => Promise.reject(new Error('no'))))
  await t.throwsAsync(time.wait(failing.ended), { message: 'no' })
  const failedMs = time.nowMs
  await time.wait(start(sqlite).ended)
  t.deepEqual(effects(), keys)
  t.true(time.nowMs - failedMs < 10_000)
})
