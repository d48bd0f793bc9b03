/** A sink whose cache is out of reach for a while. All times are virtual. */
import { finished } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { Sink, Source, type SinkEvent, type SinkOptions } from '../../../connectors/index.js'
import { startCluster } from '../../support/cluster.js'
import { numbersBelow, through } from '../common/pipelines.js'

async function open (t: ExecutionContext, options: SinkOptions = {}, nodes = ['a']) {
  const cluster = await startCluster(t, nodes, { replicas: nodes.length })
  const cache = await cluster.client('far')
  const sink = new Sink(cache, options)
  const retries: Error[] = []
  sink.on('retry', ({ error }: { error: Error }) => retries.push(error))
  const ended = finished(sink)
  ended.catch(() => {})
  const write = (...events: SinkEvent[]): void => events.forEach(event => sink.write(event))
  const end = () => {
    sink.end()
    return cluster.time.wait(ended)
  }
  const get = (key: string) => cluster.time.wait(cache.get(key))
  const { time, network } = cluster
  return { cluster, time, network, cache, sink, retries, ended, write, end, get }
}

test('a sink outlasts an outage, and no flush reports its retries (SPEC K11)', async t => {
  const { cluster, time, network, cache, sink, retries, write, end } = await open(t)
  network.partition('a', 'far')
  write(...numbersBelow(1000).map(n => ({ key: `k${n}`, fields: { n } })))
  await time.advance(20_000)
  network.heal()
  await end()
  t.like(sink.counts, { written: 1000, failed: 0, dropped: 0, retries: retries.length })
  t.like(retries[0], { retryable: true })
  t.is((await cluster.scan(cache)).size, 1000)
  await time.wait(cache.flush())
})

test('an event that is retried does not overtake a later one of its key (SPEC K11)', async t => {
  const { time, network, write, end, get } = await open(t)
  network.partition('a', 'far')
  await time.advance(5000)
  write({ key: 'put', fields: { n: 1, m: 1 } }, { key: 'deleted', fields: { n: 1 } })
  write({ key: 'counted', deleted: true })
  await time.advance(4900)
  write({ key: 'put', fields: { n: 2 } }, { key: 'deleted', deleted: true })
  write({ key: 'counted', increment: 'n' })
  await time.advance(200) // the first three have timed out, and the others have time left
  network.heal()
  await end()
  t.deepEqual(
    [await get('put'), await get('deleted'), await get('counted')],
    [{ n: 2, m: 1 }, undefined, { n: 1 }]
  )
})

test('a retry counts no increment twice (SPEC K11)', async t => {
  const failed: unknown[] = []
  const onFailed = ({ code }: { code?: string }) => void failed.push(code)
  const { time, network, write, end, get } = await open(t, { ack: 'all', onFailed }, ['a', 'b'])
  network.partition('a', 'b') // a replica takes each write, and cannot confirm it
  write({ key: 'with', increment: 'n', id: 'one' }, { key: 'without', increment: 'n' })
  await time.advance(20_000)
  network.heal()
  await end()
  await time.advance(10_000)
  t.deepEqual([await get('with'), await get('without'), failed.length], [{ n: 1 }, { n: 1 }, 1])
})

test('increments that no node was sent are retried, and count once (SPEC K11)', async t => {
  const { time, network, write, end, get } = await open(t)
  network.partition('a', 'far')
  await time.advance(5000)
  write(...numbersBelow(10).map(() => ({ key: 'k', increment: 'n' })))
  await time.advance(20_000)
  network.heal()
  await end()
  t.deepEqual(await get('k'), { n: 10 })
})

test('a close ends the retries of a sink, and so does a destroy (SPEC K11)', async t => {
  const { cluster, time, network, cache, sink, ended, write } = await open(t)
  const other = new Sink(cache).on('retry', () => {})
  network.partition('a', 'far')
  write({ key: 'k', fields: { n: 1 } })
  other.write({ key: 'k', fields: { n: 1 } })
  await time.until(() => sink.counts.retries === 6 && other.counts.retries === 6, 'retries')
  other.destroy()
  await cluster.close('far')
  await time.advance(1000) // less than the delay before the next attempt
  t.true(sink.destroyed)
  await t.throwsAsync(ended, { code: 'CLOSED' })
  t.like(other.counts, { inFlight: 0, failed: 1 })
  t.is(time.pending('far'), 0)
})

test('a Source that starts in an outage waits for its end (SPEC P2)', async t => {
  const { time, network, cache } = await open(t)
  await time.wait(cache.put('k', { n: 1 }))
  network.partition('a', 'far')
  const source = new Source(cache, { group: 'g' })
  const items = through(source)
  await time.advance(20_000)
  network.heal()
  await time.until(() => source.counts.read === 1, 'the record')
  source.stop()
  t.like(await time.wait(items), [{ key: 'k' }])
})
