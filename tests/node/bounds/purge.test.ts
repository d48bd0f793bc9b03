/** `purge` removes deleted keys and values from the files of running nodes (SPEC I16). */
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { brotliDecompressSync } from 'node:zlib'
import test, { type ExecutionContext } from 'ava'
import type { Cache, PurgeOptions, PurgeProgress } from '../../../index.js'
import { openBare } from '../../storage/stores/drivers/bare-file.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { CACHE, Cluster } from '../../support/cluster.js'

const [KEY, VALUE, FIELD_VALUE, ELEMENT] = ['q7Zx@w1Ky.example', 'Jb4-Vn8_Rt2', 'Hm5+Lp9~Gd3',
  'Uf6!Ys0#Oc']
const KEPT = Array.from({ length: 300 }, (_, i) => `kept ${i}`)

const deleteAll = (cache: Cache, options: { ack?: number } = {}) =>
  Promise.all([
    cache.delete(KEY, { at: 2000, ...options }),
    cache.unset('kept 0', ['phone'], options),
    cache.removeFromSet('kept 1', 'readers', ELEMENT, options)
  ])

/** The bytes of all files, and each block of the store without its compression. */
function contentsOf (t: ExecutionContext, folder: string): Buffer[] {
  const files = readdirSync(folder).map(file => readFileSync(join(folder, file)))
  if (files.length === 0) return []
  const copy = temporaryFolder(t) // a running node locks its store
  cpSync(folder, copy, { recursive: true })
  const db = openBare(join(copy, `${CACHE}.sqlite`))
  const blocks = db.prepare<[], { data: Uint8Array }>('SELECT data FROM blocks').all()
  db.close()
  return [...files, ...blocks.map(({ data }) => brotliDecompressSync(data))]
}

async function withDeletes (t: ExecutionContext, { isDeleting = true, isTrio = false } = {}) {
  const cluster = new Cluster(t, { shards: 4, groups: 2, inMemory: true })
  const folders = { a: temporaryFolder(t), b: temporaryFolder(t), c: temporaryFolder(t) }
  const start = (name: keyof typeof folders) => cluster.startNode(name, { dataDir: folders[name] })
  await Promise.all([start('a'), start('b'), isTrio && start('c')])
  t.teardown(async () => {
    await Promise.all([...cluster.nodes.keys()].map(name => cluster.close(name)))
  })
  await cluster.untilSettled()
  const { time } = cluster
  const client = await cluster.connect('w')
  const cache = client.cache(CACHE)
  const consume = () =>
    time.wait((async () => {
      const seen = { deleted: [] as string[], resets: 0 }
      for await (const batch of cache.consume({ group: 'mailer', stopWhenIdleMs: 200 })) {
        seen.deleted.push(...batch.changes.filter(it => it.deleted).map(({ key }) => key))
        seen.resets += batch.resets.length
        await batch.commit()
      }
      return seen
    })())
  await time.wait(Promise.all([
    cache.put(KEY, { name: VALUE }, { at: 1000 }),
    cache.put('kept 0', { phone: FIELD_VALUE }),
    cache.addToSet('kept 1', 'readers', [ELEMENT, 'other']),
    ...KEPT.map(key => cache.put(key, { key }))
  ]))
  await consume()
  if (isDeleting) await time.wait(deleteAll(cache))
  await time.advance(100)
  const traces = (): string[] => {
    const files = Object.values(folders).flatMap(folder => contentsOf(t, folder))
    return [KEY, VALUE, FIELD_VALUE, ELEMENT].filter(text => files.some(it => it.includes(text)))
  }
  const told: PurgeProgress[] = []
  const purge = (options: PurgeOptions = {}) =>
    client.purge(CACHE, { onProgress: progress => told.push(progress), ...options })
  t.is(traces().length, 4)
  return { cluster, time, client, cache, folders, start, consume, traces, told, purge }
}

test('it waits for a group, erases the data, and remembers the delete', async t => {
  const { cluster, time, cache, start, consume, traces, told, purge } = await withDeletes(t)
  const purging = purge()
  await time.until(() => told.some(({ groups }) => groups.includes('mailer')), 'the group')
  t.deepEqual(await consume(), { deleted: [KEY], resets: 0 })
  await time.wait(purging)
  t.deepEqual(traces(), [])
  await time.wait(cache.put('after', { n: 1 }))
  await Promise.all([cluster.close('a'), cluster.close('b')])
  await Promise.all([start('a'), start('b')])
  await cluster.untilSettled()
  await time.wait(cache.put(KEY, { name: 'replayed' }, { at: 1000 }))
  t.deepEqual([...(await cluster.scan(cache)).keys()].sort(), ['after', ...KEPT].sort())
})

test('with force it resets the group', async t => {
  const { time, consume, traces, purge } = await withDeletes(t)
  await time.wait(purge({ force: true }))
  t.deepEqual(traces(), [])
  t.true((await consume()).resets > 0)
})

test('it waits for a store that is away, also with force', async t => {
  const { cluster, time, start, traces, told, purge } = await withDeletes(t)
  await cluster.close('b')
  const purging = purge({ force: true })
  await time.advance(5000)
  t.like(told.at(-1), { stores: ['b'] })
  await start('b')
  await time.wait(purging)
  t.deepEqual(traces(), [])
})

test('it goes on once a lost store is given up, with fewer nodes than replicas', async t => {
  const { cluster, time, folders, traces, purge } = await withDeletes(t)
  await cluster.close('b')
  for (const file of readdirSync(folders.b)) rmSync(join(folders.b, file))
  await cluster.forget('b')
  await time.wait(purge({ force: true }))
  t.deepEqual(traces(), [])
})

test('it removes the malformed files that a node has replaced', async t => {
  const { time, folders, traces, purge } = await withDeletes(t)
  writeFileSync(join(folders.a, `${CACHE}.sqlite-damaged-2`), KEY)
  await time.wait(purge({ force: true }))
  t.deepEqual(traces(), [])
})

test('it waits until a replica has the deletes that it had missed', async t => {
  const { cluster, time, traces, purge } = await withDeletes(t, { isDeleting: false })
  cluster.network.partition(['a'], ['b'])
  await time.wait(deleteAll(cluster.cache('a'), { ack: 1 }))
  const purging = purge({ force: true })
  await time.advance(1000)
  cluster.network.heal()
  await time.wait(purging)
  await time.advance(2000)
  t.deepEqual(traces(), [])
})

test('it erases the delete of a client whose clock is ahead', async t => {
  const { time, cache, traces, purge } = await withDeletes(t, { isDeleting: false })
  time.setWrong('w', 20_000)
  await time.wait(deleteAll(cache))
  await time.wait(purge({ force: true }))
  t.deepEqual(traces(), [])
})

test('a node that was done begins again when it is handed a shard', async t => {
  const { cluster, time, client, cache, consume, traces, purge } = await withDeletes(t, {
    isDeleting: false,
    isTrio: true
  })
  await time.wait(cache.delete(KEY, { at: 2000 }))
  const purging = purge()
  await time.advance(3000)
  const { topology } = cluster.insides.get('a')?.replicas.get(CACHE)?.replicator ?? t.fail()
  const [replica = ''] = cluster.replicas(topology.groupOf(topology.shardOf(KEY)))
  await time.wait(client.place(replica, { isDrained: true }))
  await time.advance(3000)
  await consume()
  await time.wait(purging)
  t.deepEqual(traces(), [FIELD_VALUE, ELEMENT])
})

const LEFTOVERS: Record<string, (cache: Cache) => Promise<unknown>> = {
  'the name of a counter that shared a write with another': async cache => {
    await Promise.all([VALUE, 'n'].map(field => cache.increment('kept 2', field, 1, { id: 'a' })))
    await cache.unset('kept 2', [VALUE])
  },
  'a sequenced value that was replayed after its removal': async cache => {
    await cache.patch(KEY, { row: { sequence: 9 } })
    await cache.patch(KEY, { row: { value: VALUE, sequence: 8 } })
  }
}

for (const [what, write] of Object.entries(LEFTOVERS)) {
  test(`it erases ${what}`, async t => {
    const { time, cache, traces, purge } = await withDeletes(t)
    await time.wait(write(cache))
    await time.wait(purge({ force: true }), 'the purge', 11 * 60_000)
    t.deepEqual(traces(), [])
  })
}

test('it can be aborted, and refuses wrong options', async t => {
  const { time, purge } = await withDeletes(t)
  const abort = new AbortController()
  const purging = purge({ signal: abort.signal })
  await time.advance(1000)
  abort.abort()
  await t.throwsAsync(time.wait(purging), { code: 'ABORTED' })
  for (const wrong of [{ force: 'yes' }, { onProgress: 1 }, { timeoutMs: 1 }]) {
    t.throws(() => purge(wrong as unknown as PurgeOptions), { instanceOf: TypeError })
  }
})
