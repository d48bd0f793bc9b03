/** All connectors: as web streams, and their metrics. */
import { Duplex, Readable, Writable } from 'node:stream'
import test from 'ava'
import { AsyncMap, connectorMetrics, MapItems, Sink, Source,
  type SourceRecord } from '../../../connectors/index.js'
import { openNode } from '../../../index.js'
import { numbersBelow } from './pipelines.js'

test('a pipeline of web streams copies a cache, and commits (SPEC P1)', async t => {
  const node = await openNode({
    cluster: 'web',
    caches: { from: { shards: 4 }, to: { shards: 4 } }
  })
  t.teardown(() => node.close())
  const [from, to] = [node.cache('from'), node.cache('to')]
  await from.putMany(numbersBelow(1000).map(n => [`k${n}`, { n }]))
  const source = new Source(from, { group: 'g', stopWhenIdleMs: 50 })
  const joined = new AsyncMap(from, {
    key: (_: SourceRecord) => 'k7',
    map: ({ key, fields }, seven) => ({ key, fields: { ...fields, plus: seven?.['n'] ?? null } })
  })
  const sink = new Sink(to)
  await Readable.toWeb(source).pipeThrough(Duplex.toWeb(joined)).pipeTo(Writable.toWeb(sink))
  t.deepEqual(await to.get('k999'), { n: 999, plus: 7 })
  t.is((await from.describeGroup('g'))?.lag.keys, 0)

  const lines = (await connectorMetrics({ source, sink, joined })).split('\n')
  t.true(lines.includes('millpond_connector_written_total{connector="sink"} 1000'))
  t.true(lines.includes('millpond_connector_open_marks{connector="source"} 0'))
  t.is(lines.filter(line => line.startsWith('millpond_connector_in_flight{')).length, 2)
})

test('a web stream that is cancelled is given nothing more', async t => {
  const node = await openNode({ cluster: 'web', caches: { from: { shards: 4 } } })
  t.teardown(() => node.close())
  await node.cache('from').putMany(numbersBelow(1000).map(n => [`k${n}`, { n }]))
  for (const last of numbersBelow(10)) {
    const source = new Source(node.cache('from'), { group: 'g' })
    const reader = Readable.toWeb(source).getReader()
    for (let n = 0; n <= last; n++) await reader.read()
    await reader.cancel()
    t.true(source.destroyed) // else ava fails the file for an uncaught exception
  }
})

test('mistakes of a program are told at once, by name', t => {
  t.throws(() => new Source({} as never, { group: 'g' }), { message: /needs a cache/ })
  t.throws(() => new MapItems(undefined as never), { instanceOf: TypeError })
  t.throws(() => void connectorMetrics({ sink: {} as never }), { instanceOf: TypeError })
})
