/** Sets without event times, on replicas that are apart for longer than tombstones are kept. */
import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { VERSION_UNITS_PER_MS } from '../../../engine/base/hlc.js'
import { meet } from '../../../engine/base/state-vector.js'
import { canPatch } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { statesOfField } from '../../../engine/record/record.js'
import { NO_ROW } from '../../../engine/row/row.js'
import { writeIdentityOf, type WriteIdentity } from '../../../engine/write/write.js'
import { assertProperty } from '../../support/properties.js'
import { dump, openShardWithClock, type TestShard } from '../shards.js'

const MINUTE_MS = 60_000
const MIN_AGE_MS = 10 * MINUTE_MS

const WITH_ID = writeIdentityOf('id')

const replica = fc.constantFrom(0, 1, 2)
const step = fc.record({
  does: fc.constantFrom('add', 'add with id', 'remove', 'remove', 'pull', 'purge', 'purge', 'wait'),
  at: replica,
  other: replica,
  isRetried: fc.boolean()
})

function pull (to: TestShard, from: TestShard): void {
  if (canPatch(from.horizon, to.known)) to.merge(from.encode(to.known))
  else to.reset(from.encode(), from.horizon)
}

test('replicas agree on a set, whenever each of them purges a removal (SPEC E2, E21)', async t => {
  const property = fc.property(fc.array(step, { minLength: 4, maxLength: 14 }), steps => {
    let now = 1e12
    const all = [1, 2, 3].map(id => openShardWithClock(id, () => now, limits, MIN_AGE_MS))
    /** By writer, the number of its last add, until a removal has seen that. */
    const added = new Map<number, number>()
    const operate = (
      takers: readonly TestShard[],
      kind: 'add' | 'remove',
      entered: WriteIdentity
    ) => {
      const operations = [{ kind, field: 'tags', element: 'x' }]
      const write = { key: 'k', version: ++now, stamp: now, row: NO_ROW, operations, entered }
      for (const shard of takers) {
        if (shard.newerVersionFor(write) > 0) continue
        if (kind === 'add') added.set(entered.writer, entered.sequence)
        for (
          const fieldState of kind === 'add'
            ? []
            : statesOfField(shard.index.get('k'), 'tags')
        ) {
          if (fieldState.kind !== 'add' || fieldState.writer === WITH_ID.writer) continue
          if (added.get(fieldState.writer) === fieldState.sequence) added.delete(fieldState.writer)
        }
        shard.write(write, true)
      }
    }
    operate(all, 'add', { writer: 6, sequence: 1 }) // each side has taken an attempt
    for (const [sequence, { does, at, other, isRetried }] of steps.entries()) {
      const [shard, peer] = [all[at], all[other]] as [TestShard, TestShard]
      const takers = isRetried ? [shard, peer] : [shard]
      if (does === 'wait') now += (2 + 5 * other) * MINUTE_MS * VERSION_UNITS_PER_MS
      else if (does === 'pull') pull(shard, peer)
      else if (does === 'add with id') operate(takers, 'add', WITH_ID)
      else if (does !== 'purge') operate(takers, does, { writer: 7 + at % 2, sequence })
      else {
        // The third replica was given up, so nothing waits for it.
        pull(shard, peer)
        pull(peer, shard)
        const before = now + 1
        now = before + MIN_AGE_MS * VERSION_UNITS_PER_MS
        const stable = meet(shard.known, peer.known)
        for (const each of takers) each.collect({ stable, before, forcedBefore: 0 })
      }
    }
    for (let round = 0; round < 5; round++) {
      for (const to of all) for (const from of all) if (from !== to) pull(to, from)
    }
    assert.equal(new Set(all.map(({ digest }) => digest)).size, 1)
    for (const shard of all) assert.deepEqual(dump(shard), dump(all[0] as TestShard))
    if (added.size === 0) assert.deepEqual(all.map(dump), [{}, {}, {}])
  })
  await assertProperty(t, 'tests/engine/fields/set.test.ts', property, 2000)
})
