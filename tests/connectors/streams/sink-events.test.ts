/** Marks, rows, other events than puts, and what becomes of those that fail. */
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { Sink, type SinkOptions } from '../../../connectors/index.js'
import { UnalignedMark } from '../../../connectors/mark.js'
import { MAX_UNALIGNED_MARKS } from '../../../connectors/streams/sink.js'
import type { Fields } from '../../../index.js'
import { startCluster } from '../../support/cluster.js'
import { markOf, numbersBelow } from '../common/pipelines.js'

async function open (t: ExecutionContext, options: SinkOptions = {}) {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const [cache, { time, network }] = [await cluster.client('far'), cluster]
  const sink = new Sink(cache, options)
  const run = (events: readonly unknown[]) => time.wait(pipeline(events, sink))
  return { time, network, sink, run, get: (key: string) => time.wait(cache.get(key)) }
}

const put = (n: number) => ({ key: `k${n}`, fields: { n } })

test('a mark is committed behind all earlier events, and before later ones (SPEC P1)', async t => {
  const { sink, run } = await open(t)
  const seen: unknown[] = []
  const mark = () => markOf(() => seen.push([sink.counts.written, sink.counts.inFlight]))
  await run([put(1), put(2), mark(), mark(), put(3), mark()])
  t.deepEqual(seen, [[2, 0], [2, 0], [3, 0]])
  t.is(sink.counts.waiting, 0)
})

const unaligned = (onCommit: () => unknown) => markOf(onCommit, {}, UnalignedMark)

test('events go on behind a bounded number of unaligned marks (SPEC P1)', async t => {
  const { time, sink } = await open(t)
  const [slow, written] = [Promise.withResolvers<void>(), [] as number[]]
  const mark = () =>
    unaligned(() => {
      written.push(sink.counts.written)
      return slow.promise
    })
  const running = pipeline(numbersBelow(20).flatMap(n => [put(n), mark()]), sink)
  await time.advance(1000)
  t.deepEqual([sink.counts.written, written.length], [MAX_UNALIGNED_MARKS, 1])
  slow.resolve()
  await time.wait(running)
  t.is(written.filter((count, i) => count > i).length, 20)
})

test('an unaligned mark waits for the event that replaced one before it (SPEC P1)', async t => {
  const { sink, run } = await open(t, { overload: 'coalesce', maxInFlight: 1 })
  const seen: number[] = []
  const mark = () => unaligned(() => seen.push(sink.counts.written))
  await run([put(1), put(2), put(3), mark(), put(3), put(2), mark()])
  t.deepEqual([seen, sink.counts.coalesced], [[3, 3], 2])
})

test('an unaligned mark waits for onFailed, and is lost if that throws (SPEC P1)', async t => {
  const { time, sink } = await open(t, { onFailed: () => letter.promise })
  const letter = Promise.withResolvers<void>()
  const refused = { key: 'k1', increment: 'n' }
  const running = pipeline([put(1), refused, unaligned(() => t.fail('committed'))], sink)
  await time.advance(1000)
  t.is(sink.counts.failed, 1)
  letter.reject(new Error('no letter'))
  await t.throwsAsync(time.wait(running), { message: 'no letter' })
})

for (const onFailed of ['fail', 'skip'] as const) {
  test(`no mark is committed behind a lost event under '${onFailed}' (SPEC P1)`, async t => {
    const { network, run } = await open(t, { onFailed })
    network.setFaults({ loss: 1 })
    await t.throwsAsync(run([put(1), markOf(() => t.fail('committed'))]))
  })
}

test('an increment whose outcome is unknown is not skipped (SPEC P1)', async t => {
  const { network, run, get } = await open(t, { onFailed: 'skip' })
  await get('k')
  network.setFaults({ loss: 1 })
  await t.throwsAsync(run([{ key: 'k', increment: 'n' }, markOf(() => t.fail('committed'))]))
})

test('a flush waits for the events before it, and fails with the sink', async t => {
  const { time, sink } = await open(t)
  sink.on('error', () => {})
  sink.write(put(1))
  await time.wait(sink.flush())
  t.is(sink.counts.written, 1)
  sink.write({ key: '', fields: { n: 1 } })
  await t.throwsAsync(time.wait(sink.flush()), { message: /key/ })
})

for (const overload of ['wait', 'coalesce'] as const) {
  test(`events of all kinds keep their order under '${overload}' (SPEC K11)`, async t => {
    const { run, get } = await open(t, { overload, maxInFlight: 1 })
    await run([
      put(1),
      { key: 'k1', deleted: true },
      ...[1, 2].map(by => ({ key: 'k1', increment: 'views', by })),
      ...[5, 5].map(by => ({ key: 'k1', increment: 'views', by, id: 'once' })),
      { key: 'k1', addTo: 'tags', elements: ['a'] },
      ...[7, 9, 8].map(sequence => ({ key: 'k1', fields: { price: sequence, old: 1 }, sequence })),
      { key: 'k1', fields: { old: undefined }, sequence: 10 }
    ])
    t.deepEqual(await get('k1'), { views: 8, tags: ['a'], price: 9 })
  })
}

test('rows are ordered by a column of times, or of sequence numbers', async t => {
  const dated = await open(t, { columns: { key: 'id', at: 'on' } })
  await dated.run(['2021-01-02', '2021-01-01'].map(on => ({ id: 7, on })))
  t.deepEqual(await dated.get('7'), { on: '2021-01-02' })
  const numbered = await open(t, { columns: { key: 'id', sequence: 'lsn' }, onFailed: 'skip' })
  await numbered.run([{ id: 'k', lsn: 2, n: 2 }, { id: 'k', lsn: 1, n: 1 }, { id: 'k', n: 3 }])
  t.deepEqual(await numbered.get('k'), { n: 2 })
  t.like(numbered.sink.counts, { written: 2, failed: 1 })
})

const SOURCE = { source: 'orders', partition: 'part', offset: 'offset' }

for (const identity of [{ position: SOURCE }, { id: 'order' }]) {
  test(`replayed rows count once by their ${Object.keys(identity)[0]} (SPEC E9)`, async t => {
    const columns = { key: 'sku', increment: 'sold', by: 'units', at: 'on', ...identity }
    const { run, get, sink } = await open(t, { columns, onFailed: 'skip' })
    const row = { sku: 7, on: '2021-01-02' }
    const rows = [
      { ...row, order: 1, part: 0, offset: 5, units: 1 },
      { ...row, order: 2, part: 1, offset: 5, units: 10 },
      { ...row, order: 'x', part: 0, offset: 4, units: 100 }
    ]
    const incomplete = [{ ...row, part: 0, units: 1000 }, { ...row, order: 3, part: 0, offset: 6 }]
    await run([...rows, ...incomplete, ...rows.toReversed()])
    t.deepEqual(await get('7'), { sold: 111 })
    t.like(sink.counts, { written: 6, failed: 2 })
  })
}

test('rows of equal time are ordered by their position, which is not stored', async t => {
  const { run, get } = await open(t, { columns: { key: 'id', at: 'on', position: SOURCE } })
  await run([2, 1].map(offset => ({ id: 7, on: new Date(5000), part: 0, offset, n: offset })))
  t.deepEqual(await get('7'), { n: 2 })
})

test('rows without a column for the amount count one each', async t => {
  const { run, get } = await open(t, { columns: { key: 'page', increment: 'views' } })
  await run([{ page: 'a', user: 1 }, { page: 'a', user: 2 }])
  t.deepEqual(await get('a'), { views: 2 })
})

test('columns that contradict each other are refused', async t => {
  const cache = await (await startCluster(t, ['a'], { replicas: 1 })).client('far')
  const wrong: Array<[object, RegExp]> = [
    [{ by: 'units' }, /columns.by needs columns.increment/],
    [{ id: 'order' }, /columns.id needs columns.increment/],
    [{ position: SOURCE }, /columns.position needs columns.increment or columns.at/],
    [{ increment: 'n', id: 'order', position: SOURCE }, /both `id` and `position`/],
    [{ increment: 'n', sequence: 'lsn' }, /both `sequence` and `increment`/],
    [{ at: 'on', sequence: 'lsn', position: SOURCE }, /both `sequence` and `position`/],
    [{ increment: 'n', position: { source: 'orders' } }, /columns.position.offset must be a string/]
  ]
  for (const [columns, message] of wrong) {
    t.throws(() => new Sink(cache, { columns: { key: 'k', ...columns } }), { message })
  }
})

test('a delete ends the sequenced events before its time, in any order (SPEC E18)', async t => {
  const { run, get } = await open(t, {})
  const events = (key: string) => [
    { key, fields: { old: 1 }, sequence: 1, at: 1000 },
    { key, deleted: true, at: 2000 },
    { key, fields: { later: 2 }, sequence: 2, at: new Date(3000) }
  ]
  await run([...events('a'), ...events('b').toReversed()])
  t.deepEqual([await get('a'), await get('b')], [{ later: 2 }, { later: 2 }])
})

test('each event that is refused becomes a dead letter, and the others go on', async t => {
  const letters: Fields[] = []
  const { run, get } = await open(t, {
    onFailed: { replace: async (_: string, letter: Fields) => letters.push(letter) }
  })
  await run([put(1), { key: 'k1', increment: 'n' }, { fields: {} }, put(2)])
  t.deepEqual(letters.map(({ code, event }) => `${code} ${event}`).sort(), [
    ' {"fields":{}}',
    'FIELD_KIND {"key":"k1","increment":"n"}'
  ])
  t.deepEqual(await get('k2'), { n: 2 })
})

test('events take their time and their source position along (SPEC P1)', async t => {
  const { run, get } = await open(t)
  const position = (offset: number) => ({ source: 'orders', offset })
  const sales = numbersBelow(2000).map(n => ({
    key: 'k',
    increment: 'n',
    at: n,
    position: position(n)
  }))
  const prices = [2, 1].map(n => ({
    key: 'k',
    fields: { price: n },
    at: 1600,
    position: position(n)
  }))
  const tags = [100, 1700].map(at => ({ key: 'k', addTo: 'tags', elements: at, at }))
  await run([...sales, ...prices, ...tags, { key: 'k', deleted: true, at: 1500 }, ...sales])
  t.deepEqual(await get('k'), { n: 500, price: 2, tags: [1700] })
})

test('an event of a mistyped year is skipped, and one of a fast clock is not', async t => {
  const { time, sink, run } = await open(t, { onFailed: 'skip' })
  const events = [1e11, 120_000].map(aheadMs => ({ ...put(1), at: time.wallMs() + aheadMs }))
  await t.throwsAsync(run(events), { code: 'VERSION_IN_FUTURE' })
  t.is(sink.counts.failed, 2)
})
