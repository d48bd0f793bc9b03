/** A SQLite store finds the deltas that have a key (SPEC S10). */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import * as fc from 'fast-check'
import { limits, limitsWith } from '../../../../engine/limits.js'
import { decodeEntries } from '../../../../engine/log/update.js'
import { blobsIn, type Store } from '../../../../storage/store.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { batch, bytesOf } from '../../../../verification/testing/support.js'
import { openShard, put } from '../../../engine/shards.js'
import { runsWithinBudget } from '../../../support/properties.js'
import { temporaryFolder } from '../temporary-folder.js'

/** Rows that are mostly dead are copied at once. */
const EAGER = limitsWith({ minDeadDeltaBytes: 1 })

function open (t: ExecutionContext, path = join(temporaryFolder(t), 'c.sqlite')): Store {
  const store = openSqliteStore({ path, limits: EAGER, durability: 'async' })
  t.teardown(() => store.close())
  return store
}

function deltaOf (key: string, n: number, text = ''): Uint8Array {
  const shard = openShard(1)
  shard.write(put(key, 1, { text }))
  shard.write(put(`number ${n}`, 1, { n }))
  shard.flush()
  return shard.deltas[0] as Uint8Array
}

/** The second key of each delta that the store gives. */
async function found (store: Store, shard: number, key: string): Promise<string[] | undefined> {
  const deltaLog = await store.cold?.tail(shard, { keys: [key], needsSnapshot: false })
  return deltaLog &&
    Array.from(blobsIn(deltaLog.deltas), ({ blob }) => decodeEntries(blob, limits)[1]?.key ?? '')
}

test('deltas without the key are left out', async t => {
  const store = open(t)
  for (const [n, key] of ['a', 'b', 'a'].entries()) {
    await store.commit(batch({ deltas: [{ shard: 0, delta: deltaOf(key, n) }] }))
  }
  t.deepEqual(await found(store, 0, 'a'), ['number 0', 'number 2'])
  t.deepEqual(await found(store, 0, 'c'), [])
})

test('a read is given all live deltas with its key, across compactions and drops', async t => {
  const step = fc.tuple(fc.nat(5), fc.nat(1), fc.constantFrom('a', 'b', 'c'))
  await fc.assert(
    fc.asyncProperty(fc.array(step, { minLength: 10, maxLength: 40 }), async steps => {
      const store = open(t)
      const logs: Array<Array<[key: string, n: number]>> = [[], []]
      for (const [n, [what, shard, key]] of steps.entries()) {
        if (what < 2) {
          const snapshots = [{ shard, snapshot: bytesOf(1) }]
          await store.commit(batch(what === 0 ? { drops: [shard] } : { snapshots }))
          logs[shard] = []
        } else if (what < 5) {
          // When shard 1 is compacted, most of each row is dead.
          const texts = ['', 'x'.repeat(1000)]
          const deltas = texts.map((text, each) => ({ shard: each, delta: deltaOf(key, n, text) }))
          await store.commit(batch({ deltas }))
          for (const log of logs) log.push([key, n])
        }
        // A row that was copied has several deltas of a shard, and all of them are given.
        const given = await found(store, shard, key)
        const expected = logs[shard]?.map(([its, number]) => [its, `number ${number}`] as const)
          .filter(([its, name]) => its === key || given?.includes(name)).map(([, name]) => name)
        t.deepEqual(given, expected)
      }
      await store.close()
    }),
    runsWithinBudget(t, 30)
  )
})

test('a delta whose key has rotted is not taken for one without the key', async t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const first = open(t, path)
  const deltas = [0, 1].map(shard => ({ shard, delta: deltaOf(`key of shard ${shard}`, shard) }))
  await first.commit(batch({ deltas }))
  await first.close()
  const bytes = readFileSync(path)
  bytes.write('K', bytes.indexOf('key of shard 0'))
  writeFileSync(path, bytes)
  const store = open(t, path)
  t.is(await found(store, 0, 'key of shard 0'), undefined)
  t.deepEqual(await found(store, 1, 'key of shard 1'), ['number 1'])
})

test('a commit does not wait for the first read of a long log', async t => {
  const store = open(t)
  const large = { shard: 0, delta: deltaOf('a', 0, 'x'.repeat(100_000)) }
  for (let n = 0; n < 50; n++) await store.commit(batch({ deltas: [large] }))
  const reading = found(store, 0, 'b')
  await store.commit(batch({ deltas: [{ shard: 0, delta: deltaOf('b', 1) }] }))
  t.deepEqual(await reading, ['number 1'])
})
