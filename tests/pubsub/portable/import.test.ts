/** An export goes through its lines of JSON into another cluster, with other shards. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { exportLineOf, readExport } from '../../../connectors/files/export-lines.js'
import { pause } from '../../../engine/async/timers.js'
import { limitsWith } from '../../../engine/limits.js'
import type { Cache, Exported, ExportedEntry, ExportOptions } from '../../../index.js'
import type { Transport } from '../../../replication/transport/transport.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { Cluster, startCluster, type ClusterOptions } from '../../support/cluster.js'

const KEYS = Array.from({ length: 60 }, (_, i) => `k${i}`)
const ODD = {
  bytes: Uint8Array.of(0, 255),
  like: { $bytes: 'AA==', $$: [{ $bytes: 1 }] },
  $: 1e308
}

async function all (items: AsyncIterable<Exported>): Promise<Exported[]> {
  const found: Exported[] = []
  for await (const item of items) found.push(item)
  return found
}

async function side (t: ExecutionContext, options: ClusterOptions) {
  const cluster = await startCluster(t, ['a', 'b'], options)
  const { time } = cluster
  const cache = await cluster.client('w')
  const exported = (given?: ExportOptions) => time.wait(all(cache.export(given)))
  const entries = async (): Promise<ExportedEntry[]> =>
    (await exported()).filter(item => 'key' in item).sort((a, b) => a.key.localeCompare(b.key))
  const records = async () => Object.fromEntries(await cluster.scan(cache))
  return { cluster, time, cache, exported, entries, records }
}

async function twoSides (t: ExecutionContext, options: ClusterOptions = {}) {
  const from = await side(t, { shards: 4, groups: 2 })
  const limits = limitsWith({ maxWritesPerBatch: 8 })
  const to = await side(t, { shards: 7, groups: 3, limits, ...options })
  await from.time.wait(Promise.all(KEYS.map(key => from.cache.put(key, { key }, { ack: 'all' }))))
  await to.time.advance(2000)
  return { from, to }
}

async function consumed ({ time }: Cluster, cache: Cache, group: string) {
  const seen = { keys: [] as string[], resets: 0 }
  await time.wait((async () => {
    for await (const batch of cache.consume({ group, stopWhenIdleMs: 200 })) {
      seen.keys.push(...batch.changes.map(({ key }) => key))
      seen.resets += batch.resets.length
      await batch.commit()
    }
  })())
  return { ...seen, keys: seen.keys.sort() }
}

test('kinds, times, expiries and tombstones arrive, and go on working (SPEC I6)', async t => {
  const { from, to } = await twoSides(t)
  const ack = { ack: 'all' } as const
  for (const cache of [from.cluster.cache('a'), from.cluster.cache('b')]) {
    await from.time.wait(Promise.all([
      cache.increment('kinds', 'n', 2.5, ack),
      cache.increment('kinds', 'n', 1, { ...ack, id: 'once' }),
      cache.addToSet('kinds', 'tags', ['x', 1, true], ack),
      cache.raiseTo('kinds', 'most', 7, ack),
      cache.lowerTo('kinds', 'least', -7, ack)
    ]))
  }
  await from.time.wait(Promise.all([
    from.cache.removeFromSet('kinds', 'tags', 1, ack),
    from.cache.patch('kinds', { stock: { value: ODD, sequence: 5 }, gone: { sequence: 5 } }, ack),
    from.cache.put('odd', ODD, ack),
    from.cache.patch('dated', {
      a: { value: 1, at: 1000 },
      b: { value: 1, at: 3000 },
      c: { at: 3000 }
    }, ack),
    from.cache.delete('deleted', { ...ack, at: 3000 }),
    from.cache.put('brief', { n: 1 }, { ...ack, ttlMs: 20_000 })
  ]))
  const file = join(temporaryFolder(t), 'export')
  writeFileSync(file, (await from.exported()).map(exportLineOf).join(''))
  const items = await all(readExport(file))
  for (let run = 0; run < 2; run++) {
    t.like(await to.time.wait(to.cache.import(items)), { leftOut: 0 })
    if (run === 0) t.deepEqual(await to.entries(), await from.entries())
    t.deepEqual(await to.records(), await from.records())
  }
  await to.time.wait(Promise.all([
    to.cache.increment('kinds', 'n', 1, ack),
    to.cache.removeFromSet('kinds', 'tags', 'x', ack),
    to.cache.patch('kinds', { gone: { value: 1, sequence: 4 } }, ack),
    ...['dated', 'deleted'].map(key =>
      to.cache.put(key, { a: 2, b: 2, c: 2 }, { ...ack, at: 2000 })
    )
  ]))
  await to.time.advance(25_000)
  t.deepEqual(await to.time.wait(to.cache.getMany(['kinds', 'dated', 'deleted', 'brief', 'odd'])), [
    { n: 7, tags: [true], most: 7, least: -7, stock: ODD },
    { a: 2, b: 1 },
    undefined,
    undefined,
    ODD
  ])
})

for (const form of [1, 2]) {
  test(`an old sequenced value of form ${form} outlives an older delete (SPEC I6)`, async t => {
    const { time, cache } = await side(t, {})
    await time.wait(Promise.all([cache.delete('old', { at: 5000 }), cache.delete('new')]))
    const claims = [{ kind: 'sequenced', field: 'row', epoch: 0, sequence: 1, value: 1 }] as const
    await time.wait(cache.import([
      { millpondExport: form, cache: 'prices', groups: [] },
      { key: 'new', version: 6e6, claims },
      { key: 'old', version: 6e6, claims },
      { end: 2, resets: [] }
    ]))
    t.deepEqual(await time.wait(cache.getMany(['old', 'new'])), [{ row: 1 }, undefined])
  })
}

test('a counter that is there counts once, and a difference is reported (SPEC I6)', async t => {
  const { time, cache, exported } = await side(t, {})
  await time.wait(
    Promise.all(['same', 'more'].map(key => cache.increment(key, 'n', 5, { ack: 2 })))
  )
  const items = await exported()
  await time.wait(cache.increment('more', 'n', 1, { ack: 2 }))
  const kept: string[] = []
  t.like(await time.wait(cache.import(items, { onLeftOut: key => kept.push(key) })), {
    leftOut: 1
  })
  t.deepEqual(kept, ['more'])
  t.deepEqual(await time.wait(cache.getMany(['same', 'more'])), [{ n: 5 }, { n: 6 }])
})

test('each group goes on with what it had not seen, and with what was there (SPEC I6)', async t => {
  const { from, to } = await twoSides(t)
  await consumed(from.cluster, from.cache, 'early')
  await from.time.wait(from.cache.delete('k1', { ack: 2 }))
  await consumed(from.cluster, from.cache, 'late')
  await from.time.wait(from.cache.put('k2', { more: 1 }, { ack: 2 }))
  await to.time.wait(to.cache.put('there', { n: 1 }, { ack: 2 }))
  const groups = ['early', 'late']
  t.like(await to.time.wait(to.cache.import(await from.exported({ groups }))), { groups })
  t.deepEqual(await consumed(to.cluster, to.cache, 'early'), {
    keys: ['k1', 'k2', 'there'],
    resets: 0
  })
  t.deepEqual(await consumed(to.cluster, to.cache, 'late'), { keys: ['k2', 'there'], resets: 0 })
})

test('an export that was cut off goes on by key, and its groups are reset (SPEC I6)', async t => {
  const { from, to } = await twoSides(t)
  await consumed(from.cluster, from.cache, 'g')
  const cut = (await from.exported({ groups: ['g'] })).slice(0, 25)
  let after = ''
  const onStored = ({ lastKey }: { lastKey: string }): void => void (after = lastKey)
  await t.throwsAsync(to.time.wait(to.cache.import(cut, { onStored })), { message: /truncated/ })
  const rest = await from.exported({ groups: ['g'], after })
  t.is(rest.length, KEYS.length - 23 + 2)
  t.like(await to.time.wait(to.cache.import(rest)), { groups: [], resetGroups: ['g'] })
  t.deepEqual(await to.entries(), await from.entries())
  t.deepEqual(await consumed(to.cluster, to.cache, 'g'), { keys: KEYS.toSorted(), resets: 7 })
})

test('an import ends at an item that cannot be, and goes on by key (SPEC I6)', async t => {
  const { from, to } = await twoSides(t)
  const items = await from.exported()
  let after = ''
  const onStored = ({ lastKey }: { lastKey: string }): void => void (after = lastKey)
  for (
    const [wrong, message] of [
      [{ key: 'k', version: 1, feilds: {} }, /item 31 .* feilds/],
      [{ key: 'k', version: 1 }, /item 31 .* the entry is invalid/],
      [{ key: 'k', version: 2 ** 52, clears: true }, /item 31 .* s ahead of/],
      [items.at(-1), /should have 60 entries, but 29 were read/]
    ] as const
  ) {
    const damaged = items.with(30, wrong as Exported)
    await t.throwsAsync(to.time.wait(to.cache.import(damaged, { onStored })), { message })
  }
  t.like(await to.time.wait(to.cache.import(items, { after })), { entries: KEYS.length - 28 })
  t.deepEqual(await to.entries(), await from.entries())
  await t.throwsAsync(to.time.wait(to.cache.import(items, { after: 'x' })), {
    message: /no key "x"/
  })
})

test('an import outlives lost messages and a replica, and is in the stores (SPEC I6)', async t => {
  const { from, to } = await twoSides(t, { faults: { loss: 0.03, duplicate: 0.1 } })
  let batches = 0
  const onStored = (): void => {
    if (++batches === 3) to.cluster.kill('a')
  }
  const timeoutMs = 600_000 // the default has room for four attempts, which may all be lost
  await to.time.wait(to.cache.import(await from.exported(), { onStored, timeoutMs }))
  to.cluster.kill('b')
  to.cluster.network.setFaults({ loss: 0 })
  await to.cluster.start('a', 'b')
  await to.cluster.untilSettled()
  t.deepEqual(await to.entries(), await from.entries())
})

/** An import in which `a` dies, and the requests of the importer are lost for a time after it. */
async function importCutOff (t: ExecutionContext, fromMs: number, toMs: number) {
  const { from, to: { cluster, cache, time } } = await twoSides(t)
  const { clock } = time.ports('test')
  const transport = cluster.transports.get('w') as Transport
  const publish = transport.publish.bind(transport)
  let killedMs = Infinity
  transport.publish = (...message) => {
    const sinceMs = clock.monotonicMs() - killedMs
    return (sinceMs > fromMs && sinceMs < toMs) || publish(...message)
  }
  const onStored = (): void => {
    if (killedMs < Infinity) return
    cluster.kill('a')
    killedMs = clock.monotonicMs()
  }
  return await time.wait(cache.import(await from.exported(), { onStored }))
}

test('a replica that waits for a dead one does not use up the attempts of an import', async t => {
  await t.notThrowsAsync(importCutOff(t, 2000, 22_000))
})

test('an import that gets no answer does not blame a node that has left', async t => {
  await t.throwsAsync(importCutOff(t, 2000, Infinity), { message: /^(?!.*is not listening)/ })
})

test('a reset of one cache ends no later counter of the other (SPEC I6)', async t => {
  const { from, to } = await twoSides(t)
  const ack = { ack: 2 } as const
  await from.time.wait(from.cache.replace('here', { price: 1 }, ack))
  await to.time.wait(to.cache.replace('there', { price: 1 }, ack))
  await to.time.wait(to.cache.increment('here', 'n', 7, ack))
  await from.time.advance(5000)
  await from.time.wait(from.cache.increment('there', 'n', 3, ack))
  const told: string[] = []
  await to.time.wait(to.cache.import(await from.exported(), { onLeftOut: key => told.push(key) }))
  t.deepEqual(told, [])
  t.deepEqual(await to.time.wait(to.cache.getMany(['here', 'there'])), [{ price: 1, n: 7 }, {
    price: 1,
    n: 3
  }])
  await from.time.wait(from.cache.delete('there', ack))
  await from.time.wait(from.cache.increment('there', 'n', 3, ack))
  await to.time.wait(to.cache.import(await from.exported()))
  t.deepEqual(await to.time.wait(to.cache.get('there')), { n: 3 })
})

test('an import brings back no record whose tombstone was purged (SPEC I6, E28)', async t => {
  const timing = { tombstoneMinAgeMs: 100, collectIntervalMs: 500 }
  const { time, cache, exported, records } = await side(t, { shards: 1, groups: 1, timing })
  await time.wait(Promise.all(KEYS.map(key => cache.put(key, { key }, { ack: 2 }))))
  const items = await exported()
  await time.wait(Promise.all(KEYS.map(key => cache.delete(key, { ack: 2 }))))
  await time.advance(3000)
  await time.wait(cache.import(items))
  t.deepEqual(await records(), {})
})

test('a group that is there is reset in every shard, and that is stored (SPEC I6)', async t => {
  const { from, to } = await twoSides(t, { shards: 256 })
  await to.time.wait(to.cache.put('there', { n: 1 }, { ack: 2 }))
  await consumed(to.cluster, to.cache, 'g')
  await consumed(from.cluster, from.cache, 'g')
  const result = await to.time.wait(to.cache.import(await from.exported({ groups: ['g'] })))
  t.like(result, { groups: [], resetGroups: ['g'] })
  for (const name of ['a', 'b']) to.cluster.kill(name)
  await to.cluster.start('a', 'b')
  await to.cluster.untilSettled()
  t.is((await consumed(to.cluster, to.cache, 'g')).resets, 256)
})

test('a full batch of entries whose times lie far apart is taken (SPEC I6)', async t => {
  const { time, cache } = await side(t, { shards: 8, groups: 8 })
  const keys = Array.from({ length: 1500 }, (_, i) => `{a}${i}`.padEnd(400))
  const entries = keys.map((key, i) => ({
    key,
    version: i === 0 ? 1.7e15 : 0,
    clears: true as const
  }))
  const head = { millpondExport: 1, cache: 'c', groups: [] }
  t.like(await time.wait(cache.import([head, ...entries, { end: 1500, resets: [] }])), {
    entries: 1500
  })
  t.is(cache.shardOf('{a}1'), cache.shardOf('{a}2'))
})

test('the process that has copied a cache goes on changing its sets (SPEC I6)', async t => {
  const cluster = new Cluster(t)
  const node = await cluster.startNode('a', { caches: { from: {}, to: {} } })
  const [from, to] = [node.cache('from'), node.cache('to')]
  await cluster.time.wait((async () => {
    await node.whenReady()
    for (const element of ['w', 'x', 'y']) await from.addToSet('k', 's', element)
    await from.removeFromSet('k', 's', 'x')
    await to.import(from.export())
    await to.addToSet('k', 's', 'x')
    await to.removeFromSet('k', 's', 'y')
    t.deepEqual(await to.get('k'), { s: ['w', 'x'] })
  })())
})

test('a second import undoes no delete and no removal (SPEC I6, E18, E28)', async t => {
  const timing = { tombstoneMinAgeMs: 100, collectIntervalMs: 500 }
  const { time, cache, exported, records } = await side(t, { shards: 1, groups: 1, timing })
  const each = (write: (key: string) => Promise<void>) =>
    time.wait(Promise.all(['a', 'b', 'c'].map(write)))
  const ack = { ack: 2 } as const
  await each(key => cache.addToSet(`set ${key}`, 's', ['x', 'y'], ack))
  await each(key => cache.raiseTo(`max ${key}`, 'm', 100, ack))
  await each(key => cache.increment(`dated ${key}`, 'n', 5, ack))
  const items = await exported()
  await each(key => cache.removeFromSet(`set ${key}`, 's', 'x', ack))
  await each(key => cache.delete(`max ${key}`, ack))
  await time.advance(3000)
  await each(key => cache.raiseTo(`max ${key}`, 'm', 1, ack))
  await each(key =>
    cache.delete(`dated ${key}`, { ...ack, at: time.wallMs() - 60_000, ifForgotten: 'take' })
  )
  const before = await records()
  await time.wait(cache.import(items))
  await time.advance(200)
  t.deepEqual(await records(), before)
})

test('the tombstones of an import put none of its records in doubt (SPEC I6)', async t => {
  const timing = { tombstoneMinAgeMs: 100, collectIntervalMs: 500 }
  const limits = limitsWith({ maxWritesPerBatch: 8 })
  const { cluster, time, cache } = await side(t, { shards: 1, groups: 1, timing, limits })
  async function* items (): AsyncGenerator<Exported> {
    yield { millpondExport: 1, cache: 'c', groups: [] }
    for (const key of KEYS) yield { key: `gone ${key}`, version: 2000, clears: true }
    await pause(cluster.time.ports('pause').timers, 3000)
    for (const key of KEYS) yield { key, version: 1000, fields: { key } }
    yield { end: KEYS.length * 2, resets: [] }
  }
  t.like(await time.wait(cache.import(items())), { leftOut: 0 })
})

test('a damaged line is not imported (SPEC I6)', async t => {
  const { from, to } = await twoSides(t)
  const file = join(temporaryFolder(t), 'export.ndjson')
  const lines = (await from.exported()).map(exportLineOf).join('')
  writeFileSync(file, lines.replace('"fields":{"key":"k7"', '"fields":{"key":"k6"'))
  await t.throwsAsync(all(readExport(file)), { message: /^line \d+ .* it is damaged/ })
  writeFileSync(file, lines.replace(/,"checksum":\d+/g, ''))
  t.is((await to.time.wait(to.cache.import(await all(readExport(file))))).entries, KEYS.length)
})

test('an import reports up to when an export of form 1 lacks deletes (SPEC I6)', async t => {
  const { time, cache } = await side(t, {})
  const items = [{ millpondExport: 1, cache: 'c', groups: [] }, {
    end: 0,
    resets: [],
    deletedUntil: 5e6
  }]
  t.like(await time.wait(cache.import(items)), { deletedUntilMs: 5000 })
})

test('purged deletes and removals reach each replica, and reset no group (SPEC I6)', async t => {
  const timing = { collectIntervalMs: 500, tombstoneMinAgeMs: 100 }
  const limits = limitsWith({ maxTombstonesPerPage: 4, maxTombstonesPerReply: 7 })
  const from = await side(t, { shards: 4, groups: 2, timing, limits })
  await from.time.wait(Promise.all(KEYS.flatMap(key => [
    from.cache.delete(key, { at: 5000 }),
    from.cache.patch(`cdc ${key}`, { row: { sequence: 9 } }),
    from.cache.addToSet(`set ${key}`, 's', ['x', 'y']),
    from.cache.removeFromSet(`set ${key}`, 's', 'x')
  ])))
  await from.time.advance(3000)
  const file = join(temporaryFolder(t), 'export.ndjson')
  writeFileSync(file, (await from.exported()).map(exportLineOf).join(''))
  const items = await all(readExport(file))
  t.false(items.some(item => 'key' in item && !item.key.startsWith('set')))

  const { cluster, time, cache, records } = await side(t, { shards: 7, groups: 3, limits })
  await time.advance(2000)
  await time.wait(Promise.all(KEYS.map(key => cache.put(`here ${key}`, { n: 1 }))))
  await consumed(cluster, cache, 'g')
  await cluster.close('b')
  t.like(await time.wait(cache.import(items)), { leftOut: 0 })
  await cluster.start('b')
  await cluster.untilSettled()
  await cluster.close('a')
  await cluster.untilSettled()
  await time.wait(Promise.all(KEYS.flatMap(key => [
    cache.put(key, { back: true }, { at: 4000 }),
    cache.patch(`cdc ${key}`, { row: { value: 1, sequence: 8 } })
  ])))
  t.deepEqual(
    await records(),
    Object.fromEntries(
      KEYS.flatMap(key => [[`here ${key}`, { n: 1 }], [`set ${key}`, { s: ['y'] }]])
    )
  )
  t.is((await consumed(cluster, cache, 'g')).resets, 0)
})
