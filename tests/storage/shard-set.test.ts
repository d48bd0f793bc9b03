/**
 * The shards of one node: what is published, what is stored and read back, digests, and what
 * becomes of a group that is given up and taken back.
 */
import { mock } from 'node:test'
import test from 'ava'
import { Shard } from '../../engine/shard.js'
import { Topology } from '../../engine/topology/topology.js'
import { MemoryDisk } from '../../storage/stores/memory-store.js'
import type { Store } from '../../storage/store.js'
import { loadAll, openShardSet } from '../support/open-shard-set.js'

const SHARDS = 8
const GROUPS = 4
const TOPOLOGY = new Topology({ shards: SHARDS, groups: GROUPS })

function open (incarnation: number, store?: Store) {
  const opened = openShardSet(incarnation, {
    shards: SHARDS,
    groups: GROUPS,
    ...store === undefined ? {} : { store }
  })
  const put = (key: string, value: number | null) =>
    opened.put(key, value === null ? null : { value })
  return {
    ...opened,
    get asked () {
      return opened.asked
    },
    put
  }
}

const keys = Array.from({ length: 40 }, (_, i) => `k${i}`)

test('a write asks for a flush once, and the flush hands out its deltas', t => {
  const a = open(1)
  for (const key of keys) a.put(key, 1)
  t.is(a.asked, 1)
  t.deepEqual(a.deltas, [])
  a.shards.flush()
  t.is(a.deltas.length, SHARDS)
  a.put('k1', 2)
  t.is(a.asked, 2)
})

test('equal roots mean equal records, buffered writes included', t => {
  const [a, b] = [open(1), open(2)]
  for (const key of keys) a.put(key, 1)
  t.not(a.shards.root(0), b.shards.root(0))
  a.shards.flush()
  a.deliverTo(b.shards)
  for (let group = 0; group < GROUPS; group++) t.is(a.shards.root(group), b.shards.root(group))
  a.put('k1', 2)
  const group = TOPOLOGY.groupOfKey('k1')
  t.not(a.shards.root(group), b.shards.root(group))
  b.put('k2', 3)
  t.not(
    b.shards.root(TOPOLOGY.groupOfKey('k2')),
    a.shards.root(TOPOLOGY.groupOfKey('k2'))
  )
})

test('the root that a heartbeat carries flushes nothing', t => {
  const a = open(1)
  a.put('k1', 1)
  const group = TOPOLOGY.groupOfKey('k1')
  const logged = a.shards.loggedRoot(group)
  t.deepEqual(a.deltas, [])
  t.is(logged, open(2).shards.loggedRoot(group))
  a.shards.flush()
  t.not(a.shards.loggedRoot(group), logged)
  t.is(a.shards.loggedRoot(group), a.shards.root(group))
})

test('written and merged records are read back, with their digests', async t => {
  const disk = new MemoryDisk()
  const [a, b] = [open(1, disk.open()), open(2)]
  for (const key of keys) (key.endsWith('1') ? b : a).put(key, 1)
  a.put('k5', null)
  a.shards.flush()
  b.shards.flush()
  b.deliverTo(a.shards)
  const roots = Array.from({ length: GROUPS }, (_, group) => a.shards.root(group))
  await a.close()
  const again = open(3, disk.open())
  t.is(loadAll(again.shards, again.store).length, SHARDS)
  t.deepEqual(Array.from({ length: GROUPS }, (_, group) => again.shards.root(group)), roots)
  t.is(again.get('k5'), undefined)
  t.deepEqual(again.get('k11'), { value: 1 })
  t.deepEqual(again.events, [])
})

test('the digest of a shard is computed in the chunk that reads it (SPEC B6)', async t => {
  const disk = new MemoryDisk()
  const a = open(1, disk.open())
  for (const key of keys) a.put(key, 1)
  await a.close()
  const again = open(2, disk.open())
  const digests = mock.getter(Shard.prototype, 'loggedDigest').mock
  const computed: number[] = []
  for (const shard of again.shards.loading(again.store)) {
    if (shard !== null) computed.push(digests.callCount())
  }
  digests.restore()
  t.deepEqual(computed, Array.from({ length: SHARDS }, (_, i) => i + 1))
})

for (const [size, length, count, most] of [['large', 4000, 40, 9], ['tiny', 1, 400, 32]] as const) {
  test(`a shard with many ${size} deltas is read back in chunks, and whole (SPEC B6)`, t => {
    const a = openShardSet(1, { shards: 1, groups: 1 })
    for (let i = 0; i < count; i++) {
      a.put(`k${i}`, { text: 'x'.repeat(length) })
      a.shards.flush()
    }
    const deltas = a.deltas.map(([, delta]) => delta)
    const again = openShardSet(2, { shards: 1, groups: 1 })
    let loaded = 0
    const stored = { shard: 0, snapshot: null, blocks: [], deltas, cursors: [], damaged: 0 }
    const merged = Array.from(again.shards.loading({ shards: () => [stored] }), () => {
      const before = loaded
      loaded = again.shards.withRecords(0)?.countRecords() ?? 0 // each delta has one record
      return loaded - before
    })
    t.is(loaded, count)
    t.true(Math.max(...merged) <= most, `pieces of ${merged.join()} deltas`)
    t.is(again.shards.root(0), a.shards.root(0))
  })
}

test('the first shard is read, made and merged in three chunks, the next in one (SPEC B6)', t => {
  const shape = { shards: 2, groups: 1 }
  const a = openShardSet(1, shape)
  for (const key of keys) a.put(key, { n: 1 })
  a.shards.flush()
  const stored = a.deltas.map(([shard, delta]) => ({
    shard,
    snapshot: null,
    blocks: [],
    deltas: [delta],
    cursors: [],
    damaged: 0
  }))
  const { shards } = openShardSet(2, shape)
  const after = Array.from(
    shards.loading({ shards: () => stored }),
    () =>
      stored.map(({ shard }) => shards.known(shard).size > 0 ? 'merged' : shards.at(shard).state)
  )
  t.deepEqual(after.map(states => states.join()), [
    'absent,absent',
    'resident,absent',
    'merged,absent',
    'merged,merged',
    'merged,merged' // the roots of their placement group
  ])
})

test('a dropped group is gone from memory and disk, and the others stay', async t => {
  const disk = new MemoryDisk()
  const a = open(1, disk.open())
  for (const key of keys) a.put(key, 1)
  a.shards.flush()
  a.shards.drop(1)
  await a.close()
  const again = open(2, disk.open())
  t.deepEqual(loadAll(again.shards, again.store), [0, 2, 3, 4, 6, 7])
})

// Dots are handed out once. A group that was given up and taken back started its log over under the
// same incarnation: its new writes passed for old ones at the peers, and what the peers gave back
// was refused as its own.
test('a group dropped and taken back gets back its own old writes, and its new ones count', t => {
  const [a, b] = [open(1), open(2)]
  for (const key of keys) a.put(key, 1)
  a.shards.flush()
  a.deliverTo(b.shards)
  for (let group = 0; group < GROUPS; group++) a.shards.drop(group)
  a.put('new', 2)
  a.shards.flush()
  a.deliverTo(b.shards)
  t.deepEqual(b.get('new'), { value: 2 })
  for (let shard = 0; shard < SHARDS; shard++) a.shards.merge(shard, b.shards.open(shard).encode())
  for (const key of [...keys, 'new']) t.deepEqual(a.get(key), b.get(key), key)
  t.deepEqual(a.events, [])
  for (let group = 0; group < GROUPS; group++) t.is(a.shards.root(group), b.shards.root(group))
})

test('an update that is refused is not stored', async t => {
  const disk = new MemoryDisk()
  const a = open(1, disk.open())
  t.is(a.shards.merge(0, Uint8Array.of(9, 9, 9)).outcome, 'refused')
  await a.time.wait(a.persister.close())
  t.deepEqual([...a.store.shards()], [])
  t.deepEqual(a.events.map(({ type }) => type), ['update-refused'])
})

test('a damaged cursor is reported and left out', t => {
  const a = open(1)
  a.shards.cursors.merge(0, 'etl', Uint8Array.of(1, 2, 3))
  t.is(a.shards.cursors.get(0, 'etl'), undefined)
  t.deepEqual(a.events.map(({ type }) => type), ['update-refused'])
})

test('reading back queues nothing: the store has it all, cursors too (SPEC S6)', async t => {
  const disk = new MemoryDisk()
  const a = open(1, disk.open())
  a.put('k1', 1)
  a.shards.flush()
  const shard = TOPOLOGY.shardOf('k1')
  const seen = a.shards.known(shard)
  a.shards.cursors.commit('g', {
    shard,
    generation: 0,
    seen,
    readDependency: seen,
    horizon: new Map(),
    retired: new Map()
  })
  const committed = a.shards.cursorRoot(TOPOLOGY.groupOf(shard))
  await a.close()
  const again = open(2, disk.open())
  const empty = again.shards.cursorRoot(TOPOLOGY.groupOf(shard))
  t.not(empty, committed)
  loadAll(again.shards, again.store)
  t.is(again.persister.unstoredBytes, 0)
  t.is(again.shards.cursorRoot(TOPOLOGY.groupOf(shard)), committed)
})
