/** Blocks and deltas of which some are missing. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { decodeBlock } from '../../../engine/blocks/snapshot.js'
import { compactWhole } from '../../../engine/blocks/compaction.js'
import { ShardSalvage } from '../../../engine/blocks/salvage.js'
import { limits } from '../../../engine/limits.js'
import { entriesIn, decodeEntries } from '../../../engine/log/update.js'
import { unsetting } from '../../../engine/write/write.js'
import { assertProperty } from '../../support/properties.js'
import { histories, play } from '../histories.js'
import { del, dump, openShard, put } from '../shards.js'

const FILE = 'tests/engine/blocks/salvage.test.ts'
const TINY = { ...limits, maxBlockBytes: 200 }

function salvaged (blocks: readonly Uint8Array[]) {
  const remains = new ShardSalvage(new Map(), TINY)
  for (const block of blocks) remains.block(block)
  const shard = openShard(2)
  shard.merge(remains.diff())
  return shard
}

test('a missing block costs its own entries, and no other record (SPEC S11)', async t => {
  const property = fc.property(histories, steps => {
    const whole = openShard(1)
    for (const delta of play(steps, false).deltas) whole.merge(delta)
    const [first, ...others] = compactWhole(whole, TINY).blocks
    const lost = decodeEntries(decodeBlock(first as Uint8Array).update, TINY).map(({ key }) => key)
    const shard = salvaged(others)
    assert.equal(shard.liveEntries, whole.liveEntries - lost.length)
    for (const key of whole.index.keys()) {
      if (!lost.includes(key)) assert.deepEqual(shard.get(key), whole.get(key))
    }
  })
  await assertProperty(t, FILE, property, 200)
})

test('a block of an earlier compaction revives nothing that a later one lacks (SPEC S11)', t => {
  const whole = openShard(1)
  for (const key of 'ab') whole.write(put(key, 1, { n: 1 }))
  const earlier = compactWhole(whole, TINY).blocks
  whole.write(del('a', 2))
  whole.collect({ stable: whole.stateVector, before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 })
  t.deepEqual([...salvaged([...earlier, ...compactWhole(whole, TINY).blocks]).index.keys()], ['b'])
})

test('nor does it where the incarnation that wrote it was retired since (SPEC S11)', t => {
  const [first, whole] = [openShard(3), openShard(1)]
  first.write(put('a', 1, { n: 1 }))
  whole.merge(first.encode())
  const earlier = compactWhole(whole, limits).blocks
  whole.write(del('a', 2))
  whole.write(put('b', 3, { n: 1 }))
  whole.collect({ stable: whole.stateVector, before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 })
  t.deepEqual(whole.retire(whole.stateVector, new Set([1])), [3])
  for (let i = 0; i < 9; i++) whole.write(put(`more ${i}`, 4, { n: 1 }))
  for (const bounds of [limits, TINY]) {
    const { blocks } = compactWhole(whole, bounds)
    for (const all of [[...earlier, ...blocks], [...blocks, ...earlier]]) {
      t.deepEqual(dump(salvaged(all)), dump(whole))
    }
    const remains = new ShardSalvage(new Map(), bounds)
    for (const block of blocks) remains.block(block)
    remains.delta(first.encode())
    t.false(entriesIn(remains.diff()).some(({ key }) => key === 'a'))
  }
})

test('of two copies of an entry the one counts that has lost more (SPEC S11)', t => {
  const whole = openShard(1)
  whole.write(put('k', 1, { stays: 1, goes: 1 }))
  const earlier = compactWhole(whole, limits).blocks
  whole.write({ key: 'k', version: 2, stamp: 2, row: unsetting(['goes']) })
  whole.collect({ stable: whole.stateVector, before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 })
  t.deepEqual(salvaged([...compactWhole(whole, limits).blocks, ...earlier]).get('k'), { stays: 1 })
})

test('a block of an unknown form does not pass for a key page (SPEC S11)', t => {
  t.throws(() => salvaged([new Uint8Array(64)]), { message: /this release reads/ })
})
