/** Compactions, while their shards go on, and what is read from their blocks. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import type { StateVector } from '../../../engine/base/state-vector.js'
import { decodeBlock, decodeSnapshot, isPage,
  type Snapshot } from '../../../engine/blocks/snapshot.js'
import { ShardCompaction, compactWhole,
  type CompactedShard } from '../../../engine/blocks/compaction.js'
import { changesSince, type ChangedRecord } from '../../../engine/changes.js'
import { startOf } from '../../../engine/cursor.js'
import { isTombstone } from '../../../engine/tombstones/purge-rules.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { decodeEntries } from '../../../engine/log/update.js'
import { fieldStatesOf, entriesOf } from '../../../engine/record/record.js'
import { fieldsIn } from '../../../engine/row/row.js'
import { shardOfCompaction } from '../../../verification/sim/checks-at-rest.js'
import { describeSeed, pickSeed } from '../../support/ports.js'
import { assertProperty } from '../../support/properties.js'
import { histories, play } from '../histories.js'
import { openShard, openShardWithClock, put } from '../shards.js'
import { ColdReader } from '../../../bench/storage/cold-reader.js'

const FILE = 'tests/engine/blocks/compaction.test.ts'
const NOW = 300
const races = fc.record({
  steps: histories,
  stampsCollide: fc.boolean(),
  before: fc.nat(12),
  between: fc.array(fc.nat(2), { maxLength: 20 }),
  maxBlockBytes: fc.constantFrom(1, 250, 500, 65_536)
})
type CompactionRace = typeof races extends fc.Arbitrary<infer T> ? T : never

/** A shard merges some deltas of a history before its compaction, and some between the steps. */
function race ({ steps, stampsCollide, before, between, maxBlockBytes }: CompactionRace) {
  const left = [...play(steps, stampsCollide).deltas]
  const shard = openShardWithClock(1, () => NOW)
  const vectors: StateVector[] = [new Map()]
  const merge = (count = 0): void => {
    for (const delta of left.splice(0, count)) {
      shard.merge(delta)
      vectors.push(new Map(shard.stateVector))
    }
  }
  merge(before)
  const compaction = new ShardCompaction(shard, limitsWith({ maxBlockBytes }))
  for (const blocks: Uint8Array[] = [];;) {
    const { index, block, snapshot } = compaction.step()
    blocks.push(block)
    if (snapshot !== null) return { shard, left, vectors, compacted: { snapshot, blocks } }
    merge(between[index])
  }
}

const headOf = ({ snapshot }: CompactedShard) => decodeSnapshot(snapshot, limits) as Snapshot

function readerOf (compacted: CompactedShard, reads: number[] = []): Promise<ColdReader> {
  const read = async (index: number) => {
    reads.push(index)
    return compacted.blocks[index]
  }
  return ColdReader.open(headOf(compacted), read)
}

function filled (records: number) {
  const shard = openShard(1)
  for (let i = 0; i < records; i++) shard.write(put(`k${i}`, 1, { price: i }))
  return shard
}

test('the blocks of a compaction have the shard as of its last step (SPEC S9)', async t => {
  await assertProperty(
    t,
    FILE,
    fc.property(races, drawn => {
      const { shard, compacted } = race(drawn)
      assert.deepEqual(shardOfCompaction(compacted, limits)?.encode(), shard.encode())
      const { facts } = headOf(compacted)
      for (const entry of [...shard.index.values()].flatMap(entriesOf)) {
        const expires = entry.shape.set > 0 ? entry.extra?.expires ?? 0 : 0
        assert.ok(entry.version <= facts.newestVersion)
        assert.ok(expires === 0 || expires >= facts.nextExpiry)
        assert.ok(!isTombstone(entry) || entry.stamp >= facts.oldestTombstone)
        assert.ok(fieldStatesOf(entry).every(({ field }) => facts.claimedFields?.includes(field)))
      }
    }),
    400
  )
})

test('blocks and the deltas behind them answer as their shard does (SPEC S10)', async t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const byKey = (changes: readonly ChangedRecord[]) =>
    Object.fromEntries(
      changes.map(({ key, row, version }) => [`of ${key}`, { version, fields: fieldsIn(row) }])
    )
  for (const drawn of await fc.sample(races, { seed: seed | 0, numRuns: 200 })) {
    const { shard, compacted, left, vectors } = race(drawn)
    const reader = await readerOf(compacted)
    for (const delta of left) {
      shard.merge(delta)
      reader.reader.append(delta)
      reader.reader.append(delta)
    }
    for (const key of [...shard.index.keys(), 'none']) {
      t.deepEqual(await reader.get(key, NOW), shard.get(key))
    }
    for (const seen of vectors) {
      const found: ChangedRecord[] = []
      for (let at = { seen, more: true }; at.more;) {
        const page = at = await reader.changes(at.seen, 2, NOW)
        found.push(...page.changes)
      }
      const page = changesSince(shard, { ...startOf(0), seen }, 100)
      t.deepEqual(byKey(found), byKey(page.outcome === 'changes' ? page.changes : []))
    }
  }
})

test('no block is larger than its bound, but for one of a single entry (SPEC S9)', t => {
  const shard = openShard(1)
  for (let i = 0; i < 3000; i++) {
    const fields = { [`${'€'.repeat(30)}${i}`]: 'x'.repeat(i % 1000 === 500 ? 200_000 : i % 9) }
    const version = i % 2 === 0 ? 1 : 2 ** 52
    shard.write({
      ...put(`${'€'.repeat(i % 150)}${i}`, version, fields, 2 ** 51),
      expires: 2 ** 52
    })
  }
  const compacted = compactWhole(shard, limits)
  const large = compacted.blocks.filter(({ length }) => length > limits.maxBlockBytes)
  t.deepEqual(large.map(block => decodeEntries(decodeBlock(block).update, limits).length), [1, 1,
    1])
  t.deepEqual(shardOfCompaction(compacted, limits)?.encode(), shard.encode())
})

test('a get reads a key page and a block, and a poll no key page (SPEC S10)', async t => {
  const compacted = compactWhole(filled(20_000), limits)
  const reads: number[] = []
  const reader = await readerOf(compacted, reads)
  const keyPagesRead = () => reads.splice(0).map(index => isPage(headOf(compacted), index))
  t.deepEqual(await reader.get('k12345', 0), { price: 12_345 })
  t.deepEqual(keyPagesRead(), [true, false])
  t.is(await reader.get('none', 0), undefined)
  t.deepEqual(keyPagesRead(), [true])
  t.like((await reader.changes(new Map([[1, 15_000]]), 1, 0)).changes, [{ key: 'k15000' }])
  t.deepEqual(keyPagesRead(), [false])
})

test('a change has the part of its record that lies below the cursor (SPEC S10)', async t => {
  const shard = filled(5000)
  const seen = new Map(shard.stateVector)
  shard.write(put('k7', 2, { stock: 3 }))
  const { changes } = await (await readerOf(compactWhole(shard, limits))).changes(seen, 10, 0)
  t.deepEqual(changes.map(({ row, changed }) => [fieldsIn(row), changed]), [
    [{ price: 7, stock: 3 }, ['stock']]
  ])
})

test('a block of another snapshot, or none, is an error and not an answer (SPEC S10)', async t => {
  const { snapshot } = compactWhole(filled(3), limits)
  for (const blocks of [compactWhole(filled(2), limits).blocks, []]) {
    await t.throwsAsync((await readerOf({ snapshot, blocks })).get('k2', 0), { code: 'STORE' })
  }
})
