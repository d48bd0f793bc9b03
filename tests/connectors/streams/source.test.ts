/** A Source, its marks, and its watermark. All times are virtual. */
import { Writable } from 'node:stream'
import { finished, pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { Mark, Source, type SourceRecord } from '../../../connectors/index.js'
import { Watermark } from '../../../connectors/streams/source.js'
import { fill } from '../../pubsub/cursors/reading.js'
import { startCluster } from '../../support/cluster.js'
import { through } from '../common/pipelines.js'

async function open (t: ExecutionContext, records: number) {
  const cluster = await startCluster(t, ['a', 'b'])
  const cache = await cluster.client('own')
  return { cluster, time: cluster.time, cache, keys: await fill(cluster, cache, 'k', records) }
}

const keysIn = (items: readonly unknown[]): string[] =>
  items.flatMap(item => item instanceof Mark ? [] : (item as SourceRecord).key)

test('a Source that is restored gives exactly what was behind the mark (SPEC P2)', async t => {
  const { time, cache, keys } = await open(t, 200)
  const options = { group: 'g', batchSize: 7, markEveryRecords: 20, stopWhenIdleMs: 500 }
  const items = await time.wait(through(new Source(cache, options)))
  t.like(await time.wait(cache.describeGroup('g')), { lag: { keys: 200 } }, 'no mark was committed')
  const places = [...items.keys()].filter(place => items[place] instanceof Mark)
  t.true(places.length >= 9)
  for (const place of places) {
    // A Source keeps its shards while its marks are open, so each has a group of its own.
    const source = new Source(cache, { ...options, group: `g${place}` }).restore(
      (items[place] as Mark).cursor
    )
    const rest = await time.wait(through(source))
    t.deepEqual(keysIn([...items.slice(0, place), ...rest]).sort(), keys)
  }
})

test('the checkpoints of two members restore into three, while shards move (SPEC P2)', async t => {
  const { cluster, time, cache, keys } = await open(t, 300)
  const saved = { keys: [] as string[], cursors: new Map<number, string>() }
  const run = async (name: string) => {
    const source = new Source(await cluster.client(name), {
      group: 'g',

      batchSize: 5,
      ratePerSecond: 20
    })
    const loop = async (): Promise<void> => {
      const held: unknown[] = []
      for await (const item of source.restore(() => [...saved.cursors.values()])) {
        held.push(item)
        if (!(item instanceof Mark)) continue
        saved.keys.push(...keysIn(held.splice(0)))
        for (const [shard, cursor] of item.shardCursors) saved.cursors.set(shard, cursor)
        await item.commit()
      }
    }
    return { source, ended: loop().catch(() => {}) }
  }
  const killed = [await run('m1'), await run('m2')]
  await time.advance(2700)
  for (const { source } of killed) source.destroy()
  t.true(saved.keys.length > 0 && saved.keys.length < 150)
  const later = []
  for (const name of ['m3', 'm4', 'm5']) {
    later.push(await run(name))
    await time.advance(1700)
  }
  await time.until(() => saved.keys.length >= keys.length, 'all records')
  for (const { source } of later) source.stop()
  await time.wait(Promise.all(later.map(({ ended }) => ended)))
  t.deepEqual(saved.keys.sort(), keys)
  t.is((await time.wait(cache.describeGroup('g')))?.lag.keys, 0)
})

test('a checkpoint ends with the commit of its mark, and fails with the Source', async t => {
  const { time, cache } = await open(t, 10)
  const source = new Source(cache, { group: 'g', markEveryMs: 60_000 })
  t.is(await source.checkpoint(), undefined)
  const items: unknown[] = []
  source.on('data', item => items.push(item))
  await time.advance(1000)
  let isDone = false
  const first = source.checkpoint().finally(() => isDone = true)
  await time.advance(1000)
  t.deepEqual([items.length, isDone], [11, false])
  t.true(await time.wait((items[10] as Mark).commit()))
  t.is(await first, items[10] as Mark)
  const second = t.throwsAsync(source.checkpoint(), { code: 'CLOSED' })
  await time.advance(10)
  source.destroy()
  await time.wait(second)
})

test('a commit that fails is made up for by another mark (SPEC P2)', async t => {
  const { cluster: { network }, time, cache } = await open(t, 10)
  const source = new Source(cache, { group: 'g', idleAfterMs: 1 })
  source.on('data', item => item instanceof Mark && void item.commit())
  await time.until(() => source.counts.read === 10, 'the records')
  network.setFaults({ loss: 1 })
  await time.until(() => source.counts.failedCommits > 0, 'a failed commit')
  network.setFaults({ loss: 0 })
  await time.advance(20_000)
  t.is((await time.wait(cache.describeGroup('g')))?.lag.keys, 0)
  source.destroy()
})

test('a Source that nobody reads stops reading', async t => {
  const { time, cache } = await open(t, 1000)
  const source = new Source(cache, { group: 'g', batchSize: 50 })
  source.read()
  await time.advance(60_000)
  t.like(source.counts, { read: 50, marks: 1 })
  source.destroy()
})

test('marks that nobody commits fail a Source that has to wait for them', async t => {
  const { time, cache } = await open(t, 100)
  for (const to of ['latest', 'earliest']) await time.wait(cache.resetGroup('g', to))
  const options = { group: 'g', batchSize: 5, knownKeys: () => [], markTimeoutMs: 5000 }
  await t.throwsAsync(time.wait(through(new Source(cache, options))), { message: /mark.commit/ })
})

test('event times travel along, and a quiet shard holds nothing back (SPEC P3)', async t => {
  const { time, cache } = await open(t, 0)
  const baseMs = time.wallMs() - 1_000_000
  await time.wait(cache.put('quiet', { n: 1 }, { at: baseMs }))
  const source = new Source(cache, { group: 'g', latenessMs: 10 })
  const items = through(source)
  for (let i = 1; i <= 8; i++) {
    await time.wait(cache.put('busy', { n: i }, { at: baseMs + i * 1000 }))
    await time.advance(1000)
  }
  await time.advance(10_000)
  source.stop()
  const all = await time.wait(items)
  const marks = all.filter(item => item instanceof Mark)
  t.not(cache.shardOf('quiet'), cache.shardOf('busy'))
  t.like(all.find(item => (item as SourceRecord).key === 'quiet'), { at: baseMs })
  t.like(marks[2], { watermarkMs: baseMs - 10, isIdle: false })
  t.true(marks.some(it => !it.isIdle && it.watermarkMs === baseMs + 8000 - 10))
  t.like(marks.at(-1), { isIdle: true })
})

test('a watermark waits for shards that had no turn, and never goes back (SPEC P3)', t => {
  const watermark = new Watermark(100, 0)
  watermark.note(0, 50, 0)
  t.is(watermark.at(10, false).watermarkMs, undefined)
  t.is(watermark.at(10, true).watermarkMs, 50)
  watermark.note(1, 20, 20)
  t.is(watermark.at(30, true).watermarkMs, 50)
})

test('a checkpoint fails where its commit does, or never comes', async t => {
  const { cluster: { network }, time, cache } = await open(t, 10)
  const source = new Source(cache, { group: 'g', markEveryMs: 60_000, markTimeoutMs: 30_000 })
  source.resume()
  await time.until(() => source.counts.read === 10, 'the records')
  await t.throwsAsync(time.wait(source.checkpoint()), { message: /mark.commit/ })
  source.on('data', (mark: Mark) => void mark.commit())
  network.setFaults({ loss: 1 })
  await t.throwsAsync(time.wait(source.checkpoint()), { message: /^(?!.*mark.commit)/ })
  source.destroy()
})

test('the delete of a key that is gone has no time that it could lose by', async t => {
  const { time, cache, keys } = await open(t, 100)
  for (const to of ['latest', 'earliest']) await time.wait(cache.resetGroup('g', to))
  const source = new Source(cache, {
    group: 'g',
    knownKeys: () => [...keys, 'gone'],
    stopWhenIdleMs: 500
  })
  source.on('data', item => item instanceof Mark && void item.commit())
  const items = await time.wait(through(source)) as SourceRecord[]
  t.like(items.find(({ key }) => key === 'gone'), { deleted: true, at: undefined })
})

test('a close fails a Source, also one that is pushed back, and leaves no timer', async t => {
  const { cluster, time, cache } = await open(t, 1000)
  const source = new Source(cache, { group: 'g', batchSize: 50 })
  const failed = t.throwsAsync(finished(source), { code: 'CLOSED' })
  source.read()
  await time.advance(2000)
  await cluster.close('own')
  await time.wait(failed)
  await time.advance(0) // the end of the loop gives way to other work
  t.is(time.pending('own'), 0)
})

test('a checkpoint before a stop fails with its pipeline', async t => {
  const { time, cache } = await open(t, 3)
  const source = new Source(cache, { group: 'g' })
  const end = new Writable({ objectMode: true, write () {} })
  const failed = t.throwsAsync(pipeline(source, end))
  await time.advance(500)
  const checkpoint = t.throwsAsync(source.checkpoint(), { code: 'CLOSED' })
  await time.advance(1)
  source.stop()
  await time.advance(500)
  end.destroy(new Error('down'))
  await time.wait(Promise.all([failed, checkpoint]))
})

test('a Source that cannot read what waits fails, and does not end as idle', async t => {
  const { time, cache } = await open(t, 100)
  await time.wait(cache.resetGroup('g', 'latest'))
  await time.wait(cache.pauseGroup('g'))
  const source = new Source(cache, { group: 'g', stopWhenIdleMs: 500 })
  await t.throwsAsync(time.wait(through(source)), { code: 'UNAVAILABLE' })
})

test('a Source that is destroyed without an error fails its pipeline', async t => {
  const { time, cache } = await open(t, 10)
  const source = new Source(cache, { group: 'g' })
  const failed = t.throwsAsync(through(source), { code: 'ERR_STREAM_PREMATURE_CLOSE' })
  await time.advance(500)
  source.destroy()
  await time.wait(failed)
})

test('a Source that is destroyed behind its stop fails a pipeline that is not done', async t => {
  const { time, cache } = await open(t, 200)
  const source = new Source(cache, { group: 'g' })
  const stuck = new Writable({ objectMode: true, write () {} })
  const failed = t.throwsAsync(pipeline(source, stuck), { code: 'CLOSED' })
  await time.advance(500)
  source.stop()
  await time.advance(500)
  source.destroy()
  await time.wait(failed)
})
