/** Which nodes tell consumers what has changed. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import type { Fields } from '../../../../engine/base/values.js'
import { limits, limitsWith } from '../../../../engine/limits.js'
import { poll } from '../../../../pubsub/server/poll.js'
import type { Phase } from '../../../../replication/membership/phases.js'
import type { Replicator } from '../../../../replication/replicator.js'
import { assertProperty } from '../../../support/properties.js'
import { openShardSet } from '../../../support/open-shard-set.js'
import { decodeChanges } from '../../../../pubsub/protocol/codecs.js'
import { withoutWaiting } from '../../../support/cold-shard.js'

function pollIn (phase: Phase, hasSharedTime: boolean): number | undefined {
  const { shards, put } = openShardSet(1, { shards: 1, groups: 1 })
  put('k', { n: 1 })
  const held = { has: () => true, phase: () => phase, lack: () => 'it lacks something' }
  const writes = { shardsStored: () => undefined }
  const parts = { cache: 'prices', shards, topology: shards.topology, held, hasSharedTime, writes }
  const replicator = parts as unknown as Replicator
  const [page] = withoutWaiting(poll)(replicator, {
    cache: 'prices',
    shape: shards.topology.shape,
    consumerGroup: 'g',
    shards: [[0, null]],
    limit: 10
  }, limits)
  return page === undefined ? undefined : decodeChanges(page.changes, 0, limits).length
}

test('a node that may lack something reports changes, once it has heard another (SPEC T3)', t => {
  for (const phase of ['syncing', 'stale', 'stray'] as const) {
    t.is(pollIn(phase, true), 1)
    t.throws(() => pollIn(phase, false), { message: 'it lacks something' }, phase)
  }
  for (const phase of ['ready', 'leaving'] as const) t.is(pollIn(phase, false), 1)
})

// A placement group that waits for a lost store had kept all others from being read.
test('a group of which nothing may be told holds up no other (SPEC C12, T3)', t => {
  const { shards, put } = openShardSet(1, { shards: 2, groups: 2 })
  for (const key of ['a', 'b', 'c', 'd', 'e', 'f']) put(key, { n: 1 })
  const held = { has: () => true, phase: (group: number) => group === 0 ? 'syncing' : 'ready' }
  const parts = { cache: 'prices', shards, topology: shards.topology, held, hasSharedTime: false }
  const [waiting, ready] = withoutWaiting(poll)(
    parts as unknown as Replicator,
    { cache: 'prices', shape: shards.topology.shape, shards: [[0, null], [1, null]], limit: 10 },
    limits
  )
  t.like(waiting, { shard: 0, behind: true, unproven: true })
  t.true(decodeChanges(ready?.changes as Uint8Array, 1, limits).length > 0)
})

const SMALL_IS_LARGE = limitsWith({ largeRecordBytes: 200 })
const LONG = 'x'.repeat(100)

/** A reader that asks for shards without a page first, as consumers do. */
function withReader (count: number, limit = 100) {
  const { shards, put } = openShardSet(1, { shards: count, groups: 1 })
  const held = { has: () => true, phase: () => 'ready' }
  const replicator = { shards, topology: shards.topology, held } as unknown as Replicator
  const cursors = new Map<number, Uint8Array | null>(
    [...shards.topology.allShards()].map(shard => [shard, null])
  )
  const copy = new Map<string, Fields>()
  const next = (): string[] => {
    const pages = withoutWaiting(poll)(
      replicator,
      { cache: 'c', shape: shards.topology.shape, shards: [...cursors], limit },
      SMALL_IS_LARGE
    )
    return pages.flatMap(({ shard, cursor, changes }) => {
      cursors.delete(shard)
      cursors.set(shard, cursor)
      return decodeChanges(changes, shard, limits).map(({ key, fields }) => {
        copy.set(key, fields)
        return key
      })
    })
  }
  return { shards, put, next, copy }
}

test('a large record has a reply of its own (SPEC B15)', t => {
  for (const shards of [1, 4]) {
    const { put, next, copy } = withReader(shards)
    for (let i = 0; i < 20; i++) {
      put(`k${i}`, { i })
      if (i % 5 === 2) put('large', { [`f${i}`]: LONG })
    }
    const replies = Array.from({ length: 8 }, next)
    t.deepEqual(replies.filter(keys => keys.includes('large')), [['large']])
    t.is(copy.size, 21)
  }
})

test('a large record that changes all the time starves no other, nor itself (SPEC B15)', t => {
  const { shards, put, next, copy } = withReader(1)
  let count = 0
  for (let round = 0; round < 30; round++) {
    for (let i = 0; i < 10; i++) {
      put(`k${count++}`, { i })
      put('large', { [`f${count}`]: LONG })
      shards.flush()
    }
    next()
  }
  t.true(copy.size > count - 40, `${copy.size} of ${count}`)
  t.true(Object.keys(copy.get('large') ?? {}).length > count - 40)
})

test('a reader of large and small records misses no change (SPEC C1, B15)', async t => {
  const write = fc.tuple(fc.nat(4), fc.nat(5), fc.boolean())
  const steps = fc.array(fc.option(write, { freq: 4 }), { minLength: 20, maxLength: 80 })
  const property = fc.property(
    steps,
    fc.constantFrom(1, 2),
    fc.constantFrom(2, 9),
    (all, first, second) => {
      const { shards, put, next, copy } = withReader(first, second)
      all.forEach((step, i) => {
        if (step === null) next()
        else put(`k${step[0]}`, { [`f${step[1]}`]: step[2] ? `${i}${LONG}` : i })
      })
      for (let i = 0; i < 40; i++) next()
      for (const key of ['k0', 'k1', 'k2', 'k3', 'k4']) {
        assert.deepEqual(copy.get(key), shards.record(shards.topology.shardOf(key), key))
      }
    }
  )
  await assertProperty(t, 'tests/pubsub/requests/answer/poll.test.ts', property, 300)
})
