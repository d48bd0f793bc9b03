import test from 'ava'
import type { StoreBatch } from '../../../storage/store.js'
import { limitsWith } from '../../../engine/limits.js'
import { finish } from '../../../engine/time-slices.js'
import { MemoryDisk } from '../../../storage/stores/memory-store.js'
import { loadAll, openShardSet } from '../../support/open-shard-set.js'

const SETTINGS = { shards: 1, groups: 1, limits: limitsWith({ maxItemsPerStep: 2 }) }

/** `b` has missed a put and two deletes, of which one hides a write that only `b` has. */
async function beforeReset () {
  const disk = new MemoryDisk()
  const [a, b] = [openShardSet(1, SETTINGS), openShardSet(2, { ...SETTINGS, store: disk.open() })]
  b.put('own', { v: 0 })
  for (let v = 0; v < 10; v++) a.put(`k${v}`, { v })
  a.shards.flush()
  a.deliverTo(b.shards)
  for (const key of ['k0', 'own']) a.put(key, null)
  a.put('new', { v: 1 })
  a.shards.collect(0, { stable: a.shards.known(0), before: Infinity, forcedBefore: 0 })
  await b.time.wait(b.persister.synced())
  b.deltas.length = 0
  const steps = b.shards.longMerges.run(0, a.shards.open(0).encode(), a.shards.open(0).horizon)
  return { a, b, disk, steps }
}

test('no part of a long reset shows, is stored or is sent before its end (SPEC S14)', async t => {
  const { b, disk, steps } = await beforeReset()
  const shown =
    () => [b.shards.digest(0), [...b.shards.known(0)], b.shards.horizon(0).newest, b.deltas.length,
      b.persister.unstoredBytes]
  const before = shown()
  let count = 0
  for (; steps.next().done !== true; count++) {
    b.shards.flush()
    t.deepEqual(shown(), before)
  }
  t.true(count > 10)
  t.is(b.deltas.length, 1)
  await b.close()
  const next = openShardSet(3, { ...SETTINGS, store: disk.open() })
  loadAll(next.shards, next.store)
  t.deepEqual(['k0', 'own', 'new'].map(next.get), [undefined, undefined, { v: 1 }])
})

test('a write after any step finds the whole reset done (SPEC S14)', async t => {
  for (let count = 1; count < 25; count++) {
    const { b, steps } = await beforeReset()
    for (let i = 0; i < count; i++) steps.next()
    b.put('k1', { v: -1 })
    t.deepEqual(['k0', 'k1', 'own', 'new'].map(b.get), [undefined, { v: -1 }, undefined, { v: 1 }])
    t.true(steps.next().done)
  }
})

test('a delta waits behind a long reset (SPEC S14)', async t => {
  const { a, b, steps } = await beforeReset()
  steps.next()
  a.put('later', { v: 2 })
  const diff = a.shards.open(0).encode()
  t.is(b.shards.merge(0, diff).outcome, 'gap')
  t.is(finish(steps).outcome, 'merged')
  t.is(b.shards.merge(0, diff).outcome, 'merged')
})

test('a shard that is dropped during a long reset stays dropped (SPEC S14)', async t => {
  const { b, steps } = await beforeReset()
  steps.next()
  b.shards.drop(0)
  t.deepEqual([finish(steps).outcome, b.shards.at(0).state], ['gap', 'absent'])
})

test('a crash keeps no long merge without the unsets that follow from it (SPEC S14)', async t => {
  const settings = { ...SETTINGS, limits: limitsWith({ maxCommitBytes: 1024 }) }
  const [a, b] = [openShardSet(1, settings), openShardSet(2, settings)]
  for (const key of ['deleted', 'other']) a.put(key, { text: 'x'.repeat(2000) })
  const commits: StoreBatch[] = []
  b.store.commit = batch => Promise.resolve(void commits.push(batch))
  for (const key of ['earlier', 'deleted']) b.put(key, null)
  b.shards.collect(0, { stable: b.shards.known(0), before: Infinity, forcedBefore: 0 })
  finish(b.shards.longMerges.run(0, a.shards.open(0).encode(), null))
  await b.time.wait(b.persister.synced())
  t.true(commits.length > 1)
  const store = new MemoryDisk().open()
  for (const batch of commits) {
    await store.commit(batch)
    const next = openShardSet(3, settings)
    loadAll(next.shards, store)
    t.is(next.get('deleted'), undefined)
    if (batch === commits.at(-1)) t.truthy(next.get('other'))
  }
})
