/** The options `skipUnchanged` and `minIntervalMs`, in virtual time. */
import { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { Mark, Source } from '../../../connectors/index.js'
import type { Fields } from '../../../engine/base/values.js'
import type { Change } from '../../../engine/changes.js'
import { ClosedError } from '../../../engine/errors.js'
import { limitsWith } from '../../../engine/limits.js'
import type { ConsumeOptions } from '../../../pubsub/consumer/options.js'
import { CACHE, startCluster, type ClusterOptions } from '../../support/cluster.js'
import { fill, keysOf, read } from '../cursors/reading.js'

type Options = Pick<ConsumeOptions, 'skipUnchanged' | 'minIntervalMs' | 'signal'>
const KINDS = ['consume', 'handle', 'Source', 'watch'] as const

async function open (t: ExecutionContext, options: ClusterOptions = {}) {
  const cluster = await startCluster(t, ['a', 'b'], { shards: 1, groups: 1, ...options })
  const client = await cluster.connect('own')
  const [cache, { time }] = [client.cache(CACHE), cluster]
  const given: Array<Change & { readonly atMs: number }> = []
  const note = (change: Change): void => void given.push({ ...change, atMs: time.nowMs })
  const consume = async (own: Partial<ConsumeOptions>, from = cache): Promise<void> => {
    for await (const batch of from.consume({ group: 'g', ...own })) {
      batch.changes.forEach(note)
      await batch.commit()
    }
  }
  const programs = {
    consume,
    handle: (own: Options) => cache.handle({ group: 'g', ...own }, note).ended,
    Source: (own: Options) =>
      pipeline(
        new Source(cache, { group: 'g', ...own }),
        new Writable({
          objectMode: true,
          write (item: Change | Mark, _, done) {
            if (item instanceof Mark) return void item.commit().then(() => done())
            note(item)
            done()
          }
        })
      ).catch((error: unknown) => {
        if (!(error instanceof ClosedError)) throw error // the test ends by closing its client
      }),
    watch: async (own: Options) => {
      for await (const { changes } of cache.watch(own)) changes.forEach(note)
    }
  }
  /** Each write is read before the next one, so none is merged away. */
  const write = async (writing: Promise<unknown>): Promise<void> => {
    await time.wait(writing)
    await time.advance(50)
  }
  const put = (key: string, fields: Fields): Promise<void> => write(cache.put(key, fields))
  const valuesOf = (key: string): unknown[] =>
    given.filter(it => it.key === key).map(({ fields }) => fields['n'])
  const lag = async () => (await time.wait(cache.describeGroup('g')))?.lag.keys
  return { cluster, client, cache, time, given, programs, consume, write, put, valuesOf, lag }
}

for (const kind of KINDS) {
  test(`${kind} skips identical rewrites, and commits past them (SPEC C40)`, async t => {
    const { time, programs, put, valuesOf, lag } = await open(t)
    void programs[kind]({ skipUnchanged: true })
    await time.advance(2000)
    for (const n of [1, 1, 1, 2, 2, 1, 1, 1]) await put('k', { n })
    await time.advance(3000)
    t.deepEqual(valuesOf('k'), [1, 2, 1])
    if (kind !== 'watch') t.is(await lag(), 0)
  })

  test(`${kind} gets a hot key once per interval, and others at once (SPEC C41)`, async t => {
    const { time, given, programs, put, valuesOf, lag } = await open(t)
    void programs[kind]({ minIntervalMs: 1000 })
    await time.advance(2000)
    for (let n = 1; n <= 40; n++) {
      await put('hot', { n })
      await put(`cold${n}`, { n })
      t.deepEqual(valuesOf(`cold${n}`), [n])
    }
    await time.advance(3000)
    const times = given.filter(({ key }) => key === 'hot').map(({ atMs }) => atMs)
    const gaps = times.slice(1).map((atMs, i) => atMs - (times[i] as number))
    t.true(gaps.length >= 4 && gaps.every(ms => ms >= 1000 && ms <= 1020), gaps.join())
    t.is(valuesOf('hot').at(-1), 40)
    if (kind !== 'watch') t.is(await lag(), 0)
  })
}

test('a list compares only its fields, and deletes always count (SPEC C40)', async t => {
  const { cache, time, given, consume, write, put } = await open(t)
  void consume({ skipUnchanged: ['n', 'constructor'] })
  await time.advance(2000)
  for (const fields of [{ seen: 1 }, { seen: 2 }, { n: null }, { n: 1 }, { n: '1' }, { seen: 3 }]) {
    await put('k', fields)
  }
  await write(cache.unset('k', ['n']))
  await write(cache.delete('k'))
  await put('k', { seen: 4 })
  t.deepEqual(given.map(({ fields, deleted }) => deleted ? 'deleted' : fields), [
    { seen: 1 },
    { seen: 2, n: null },
    { seen: 2, n: 1 },
    { seen: 2, n: '1' },
    { seen: 3 },
    'deleted',
    { seen: 4 }
  ])
})

test('the order of fields is no change, and other bytes are one (SPEC C40)', async t => {
  const { cache, time, given, consume, write } = await open(t)
  void consume({ skipUnchanged: true })
  await time.advance(2000)
  await write(cache.replace('k', { a: 1, b: Uint8Array.of(200) }))
  await write(cache.replace('k', { b: Uint8Array.of(200), a: 1 }))
  t.is(given.length, 1)
  await write(cache.replace('k', { b: Uint8Array.of(201), a: 1 }))
  t.is(given.length, 2)
})

test('partial changes that wait are merged, and empty ones skipped (SPEC C40, C41)', async t => {
  const { time, given, consume, put } = await open(t)
  const filter = { changedOnly: true, fields: ['a', 'b', 'c'] }
  void consume({ filter, skipUnchanged: true, minIntervalMs: 1000 })
  await time.advance(2000)
  for (const fields of [{ a: 1, b: 1, c: 1 }, { a: 2 }, { b: 2 }]) await put('k', fields)
  await time.advance(3000)
  await put('k', { other: 1 })
  t.deepEqual(given.map(({ fields, isPartial }) => [fields, isPartial]), [
    [{ a: 1, b: 1, c: 1 }, undefined],
    [{ a: 2, b: 2 }, true]
  ])
})

test('a value that changes back while it waits is not delivered (SPEC C40, C41)', async t => {
  const { time, consume, put, valuesOf, lag } = await open(t)
  void consume({ skipUnchanged: true, minIntervalMs: 1000 })
  await time.advance(2000)
  for (const n of [1, 2, 1]) await put('k', { n })
  await time.advance(3000)
  t.deepEqual([valuesOf('k'), await lag()], [[1], 0])
})

for (const maxDeliveredStates of [16, 2 ** 20]) {
  test(`a table of ${maxDeliveredStates} states skips no change (SPEC C40)`, async t => {
    const { cache, time, given, consume, write } = await open(t, {
      limits: limitsWith({ maxDeliveredStates })
    })
    void consume({ skipUnchanged: true })
    await time.advance(2000)
    const keys = Array.from({ length: 1000 }, (_, i) => `k${i}`)
    const counts: number[] = []
    for (const n of [1, 2, 1, 1]) {
      await write(cache.putMany(keys.map(key => [key, { n }])))
      counts.push(given.splice(0).length)
    }
    t.deepEqual(counts.slice(0, 3), [1000, 1000, 1000])
    t.true(maxDeliveredStates === 16 ? counts[3] as number >= 984 : counts[3] === 0)
  })
}

test('a state comes again if another member had the shard in between (SPEC C40)', async t => {
  const { cluster, cache, time, given, consume, write } = await open(t, { shards: 4 })
  const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
  const putAll = (n: number) => write(cache.putMany(keys.map(key => [key, { n }])))
  void consume({ skipUnchanged: true })
  await time.advance(2000)
  await putAll(1)
  const stopping = new AbortController()
  void consume({ skipUnchanged: true, signal: stopping.signal }, await cluster.client('second'))
  await time.advance(3000)
  await putAll(2)
  stopping.abort()
  await time.advance(3000)
  await putAll(1)
  const target = new Map(given.map(({ key, fields }) => [key, fields['n']]))
  t.deepEqual(keys.map(key => target.get(key)), keys.map(() => 1))
})

test('late work is repaired, although the state is the same for its successor', async t => {
  const { cluster, cache, time, put } = await open(t)
  const { promise: released, resolve: release } = Promise.withResolvers<undefined>()
  const options = { group: 'g', skipUnchanged: true, minIntervalMs: 60_000 }
  let target: unknown
  const slow = await cluster.client('slow')
  const stopping = new AbortController()
  void (async () => {
    const own = { ...options, member: { handOverMs: 100 }, signal: stopping.signal }
    for await (const { changes } of slow.consume(own)) {
      await released
      target = changes[0]?.fields['n']
    }
  })()
  await time.advance(2000)
  await put('k', { n: 1 })
  stopping.abort()
  cache.handle(options, ({ fields }) => target = fields['n'])
  await put('k', { n: 2 })
  await time.until(() => target === 2, 'the next member')
  release(undefined)
  await time.advance(10_000)
  t.is(target, 2)
})

test('a reset delivers unchanged and recent keys again at once (SPEC C40, C41)', async t => {
  const { cluster, cache, time, put } = await open(t, { inMemory: true, replicas: 1 })
  const copy = new Map<string, unknown>()
  let resets = 0
  const onReset = (): void => {
    resets++
    copy.clear()
  }
  cache.handle(
    { group: 'g', skipUnchanged: true, minIntervalMs: 3_600_000, onReset },
    ({ key, fields }) => copy.set(key, fields['n'])
  )
  await time.advance(2000)
  await put('k', { n: 1 })
  for (const name of ['a', 'b']) cluster.kill(name)
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  await put('k', { n: 1 })
  await time.until(() => resets > 0, 'the reset')
  await time.advance(2000)
  t.deepEqual([...copy], [['k', 1]])
})

test('the state of a dead letter is tried again if it is rewritten (SPEC C40)', async t => {
  const { cache, time, put } = await open(t)
  const deadLetters = { replace: () => Promise.resolve() }
  let calls = 0
  cache.handle({ group: 'g', skipUnchanged: true, attempts: 1, deadLetters }, () => {
    if (++calls === 1) throw new Error('refused')
  })
  await time.advance(2000)
  for (let i = 0; i < 4; i++) await put('k', { n: 1 })
  t.is(calls, 2)
})

test('neither a commit nor a cursor passes a key that waits (SPEC C41)', async t => {
  const { cluster, cache, time, put } = await open(t)
  const stopping = new AbortController()
  const [keys, cursors] = [[] as string[], [] as string[]]
  const ended = (async () => {
    const options = { group: 'g', minIntervalMs: 60_000, signal: stopping.signal }
    for await (const batch of cache.consume(options)) {
      keys.push(...keysOf([batch]))
      cursors.push(batch.cursor)
      await batch.commit()
    }
  })()
  await time.advance(2000)
  for (const key of ['first', 'hot', 'hot', 'last']) await put(key, { n: 1 })
  stopping.abort()
  await time.wait(ended)
  t.deepEqual(keys, ['first', 'hot', 'last'])
  t.deepEqual(keysOf(await read(cluster, cache, {})), ['hot', 'last'])
  const own = await read(cluster, cache, { group: 'own', from: cursors.at(-1) as string })
  t.deepEqual(keysOf(own), ['hot', 'last'])
})

test('a consumer is not idle while a key waits (SPEC C41)', async t => {
  const { time, consume, put, valuesOf, lag } = await open(t)
  await put('k', { n: 1 })
  const ended = consume({ minIntervalMs: 10_000, stopWhenIdleMs: 500 })
  await time.until(() => valuesOf('k').length === 1, 'the first state')
  await put('k', { n: 2 })
  await time.wait(ended)
  t.deepEqual([valuesOf('k'), await lag()], [[1, 2], 0])
})

test('a hot key does not slow down a backlog (SPEC C41)', async t => {
  const { cluster, cache, time, given, consume, valuesOf } = await open(t)
  await fill(cluster, cluster.cache('a'), 'old', 2000)
  void consume({ minIntervalMs: 60_000, batchSize: 20, ratePerSecond: 1000 }, cache)
  for (let n = 0; n < 250; n++) {
    await time.wait(cluster.cache('b').put('hot', { n }))
    await time.advance(20)
  }
  t.is(new Set(given.map(({ key }) => key)).size, 2001)
  t.is(valuesOf('hot').length, 1)
  await time.advance(61_000)
  t.deepEqual(valuesOf('hot').slice(1), [249])
})

for (const event of ['a hand-over', 'a split', 'the death of a node', 'full buffers'] as const) {
  test(`the last states come, and none goes back, through ${event} (SPEC C41)`, async t => {
    const small = { limits: limitsWith({ maxHeldChanges: 3, maxRecentKeys: 10 }) }
    const { cluster, client, cache, time, consume, valuesOf, lag } = await open(t, {
      shards: 4,
      groups: 2,
      ...event === 'full buffers' && small
    })
    const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
    const options = { minIntervalMs: 700, skipUnchanged: true, batchSize: 7 }
    const second = await cluster.client('second')
    void consume(options)
    await time.advance(2000)
    for (let n = 1; n <= 30; n++) {
      await time.wait(cache.putMany(keys.map(key => [key, { n }])))
      await time.advance(100)
      if (n === 27 && event === 'a hand-over') void consume(options, second)
      if (n === 27 && event === 'a split') void client.split(CACHE, 8)
      if (n === 27 && event === 'the death of a node') cluster.kill('a')
    }
    await time.advance(20_000)
    for (const key of keys) {
      const values = valuesOf(key) as number[]
      t.deepEqual(values, values.toSorted((a, b) => a - b), key)
      t.is(values.at(-1), 30, key)
    }
    t.is(await lag(), 0)
  })
}

for (const changedOnly of [false, true]) {
  const title = `a copy of ${changedOnly ? 'partial' : 'whole'} changes ends equal to the cache`
  test(`${title} under random writes and restarts (SPEC C40, C41)`, async t => {
    const { cluster, cache, time } = await open(t, { shards: 4, groups: 2 })
    const { random } = time.ports('test')
    const below = (count: number): number => random.uint32() % count
    const copy = new Map<string, Fields>()
    const apply = ({ key, fields, deleted, isPartial }: Change): unknown =>
      deleted ? copy.delete(key) : copy.set(key, { ...isPartial && copy.get(key), ...fields })
    const options = { skipUnchanged: true, minIntervalMs: 300, batchSize: 3 }
    const join = () => cache.handle({ group: 'g', filter: { changedOnly }, ...options }, apply)
    const members = [join()]
    for (let step = 1; step <= 600; step++) {
      // Keys fall quiet one after another, so that later writes cannot hide a lost change.
      const [key, writer] = [`k${(step >> 4) + below(6)}`, cluster.cache(below(2) ? 'a' : 'b')]
      const [kind, name] = [below(10), `f${below(3)}`]
      if (kind === 0) await time.wait(writer.delete(key))
      else if (kind === 1) await time.wait(writer.increment(key, 'count'))
      else await time.wait(writer.put(key, { [name]: below(2) }))
      await time.advance(below(20))
      if (step % 100 === 0) members.push(join())
      if (step % 100 === 50 && members.length > 1) void members.shift()?.drain()
    }
    await time.advance(10_000)
    t.deepEqual(Object.fromEntries(copy), Object.fromEntries(await cluster.scan(cache)))
  })
}

test('options that cannot work, or would hide changes, are refused at once', async t => {
  const { cache } = await open(t)
  const refused: Array<[object, RegExp]> = [
    [{ skipUnchanged: 'n' }, /must be true, false or a list/],
    [{ skipUnchanged: [] }, /must list 1 to/],
    [{ skipUnchanged: [1] }, /field name must be a string/],
    [{ skipUnchanged: ['n'], filter: { fields: ['m'] } }, /which filter.fields leaves out/],
    [{ skipUnchanged: ['n'], filter: { changedOnly: true } }, /cannot be a list/],
    [{ minIntervalMs: '5' }, /must be a number/],
    ...[-1, NaN, Infinity].map((ms): [object, RegExp] => [{ minIntervalMs: ms }, /from 0 to/])
  ]
  for (const [options, message] of refused) {
    t.throws(() => cache.consume({ group: 'g', ...options }), { message })
  }
})
