/** Rates, samples and batches. All times are virtual. */
import { Readable } from 'node:stream'
import test from 'ava'
import { AsyncMap, ChangeCapture, MapItems, MicroBatches, SampleByKey, SharedRate,
  Throttle } from '../../../connectors/index.js'
import { fill, keysOf, read } from '../../pubsub/cursors/reading.js'
import { startCluster } from '../../support/cluster.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { markOf, numbersBelow, through } from '../common/pipelines.js'

test('throttles share their rate in turns, and lose nothing (SPEC P6)', async t => {
  const time = new VirtualTime(1)
  const rate = new SharedRate(100, time.ports('test'))
  const [throttles, items] = [[new Throttle(rate), new Throttle(rate)], [...numbersBelow(300),
    markOf()]]
  const ends = Promise.all(throttles.map(throttle => through(items, throttle)))
  await time.advance(4000)
  for (const { counts: { passed } } of throttles) {
    t.true(passed >= 195 && passed <= 205, `${passed}`)
  }
  t.deepEqual(await time.wait(ends), [items, items])
})

test('a throttle that is destroyed leaves no timer', async t => {
  const time = new VirtualTime(1)
  const throttle = new Throttle(new SharedRate(0.01, time.ports('test')))
  Readable.from(numbersBelow(5)).pipe(throttle)
  await time.advance(1000)
  throttle.destroy()
  t.is(time.pending('test'), 0)
})

test('a sample has the keys of the filter of a consumer (SPEC P6)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const keys = await fill(cluster, cluster.cache('a'), 'k', 300)
  const filtered = keysOf(await read(cluster, cluster.cache('a'), { filter: { sample: 0.2 } }))
  t.deepEqual(await through(keys, new SampleByKey<string>(0.2, key => key)), filtered)
})

test('a batch ends by its count, its bytes, a mark and the end (SPEC P1, P6)', async t => {
  const batches = new MicroBatches<number>({ maxItems: 3, maxBytes: 10, bytesOf: n => n })
  const mark = markOf()
  t.deepEqual(
    await through([1, 1, 1, 6, 5, 20, 1, mark, 2], batches),
    [[1, 1, 1], [6], [5], [20], [1], mark, [2]]
  )
})

test('a batch ends by the time of its first item (SPEC P6)', async t => {
  const time = new VirtualTime(1)
  const batches = new MicroBatches({ maxWaitMs: 100 }, time.ports('test').timers)
  const all = through(batches)
  for (const n of numbersBelow(4)) {
    batches.write(n)
    await time.advance(60)
  }
  batches.end()
  t.deepEqual(await all, [[0, 1], [2, 3]])
})

test('a function may leave items out, and is not given marks', async t => {
  const mark = markOf()
  const odd = new MapItems((n: number) => n % 2 === 1 ? -n : undefined)
  t.deepEqual(await through([1, 2, mark, 3], odd), [-1, mark, -3])
  await t.throwsAsync(through([1], new MapItems(async n => n)), { instanceOf: TypeError })
})

test('a function that has to return at once is refused where it gives a promise', async t => {
  const late = (() => Promise.reject(new Error('unheard'))) as never
  const cache = await (await startCluster(t, ['a', 'b'])).client('own')
  const map = (item: unknown): unknown => item
  const event = { op: 'c', source: { table: 't', lsn: 1 }, after: { id: 1 } }
  for (
    const step of [
      new MapItems(late),
      new SampleByKey(0.5, late),
      new MicroBatches({ bytesOf: late }),
      new AsyncMap(cache, { key: late, map }),
      new AsyncMap(cache, { where: late, map }),
      new AsyncMap(cache, { key: () => 'k', order: 'key', orderKey: late, map }),
      new ChangeCapture({ tables: { t: { key: 'id', fields: ['id'] } }, position: late }),
      new ChangeCapture({ tables: { t: { key: late, fields: ['id'] } } })
    ]
  ) await t.throwsAsync(through([event], step), { message: /a synchronous function/ })
})
