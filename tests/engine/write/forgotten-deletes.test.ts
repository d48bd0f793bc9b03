/**
 * An event has the effect that it would have with all tombstones there. Only a shard in which an
 * earlier release had forgotten deletes may refuse it instead.
 */
import test from 'ava'
import * as fc from 'fast-check'
import { isDeepStrictEqual } from 'node:util'
import { EventTooOldError } from '../../../engine/errors.js'
import type { Operation } from '../../../engine/fields/registry.js'
import { purgedVersionOf } from '../../../engine/tombstones/horizon.js'
import { limits } from '../../../engine/limits.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import type { Write } from '../../../engine/write/write.js'
import { assertProperty } from '../../support/properties.js'
import { finish } from '../../../engine/time-slices.js'
import { forgetIntoSketch } from '../legacy-horizons.js'
import { del, dump, openShard, openShardWithClock, put, replace,
  type TestShard } from '../shards.js'

const SECOND = 1e6
const NOW = 1000 * SECOND
const TOO_OLD = { instanceOf: EventTooOldError, code: 'EVENT_TOO_OLD' }

function collect (shard: TestShard): void {
  shard.collect({ stable: shard.stateVector, before: Infinity, forcedBefore: 0 })
}

function operate (key: string, at: number, operation: Operation): Write {
  return { key, version: at, stamp: at, row: NO_ROW, operations: [operation] }
}

/** Its one cell says of every name that it may have been deleted at 500. */
function forgetful (): TestShard {
  const shard = openShard(1)
  for (let i = 0; i < 40; i++) shard.write(del(`other ${i}`, 500, NOW))
  collect(shard)
  forgetIntoSketch(shard)
  return shard
}

test('an event that a forgotten delete may hide is refused, unless it asks (SPEC E28)', t => {
  const shard = forgetful()
  shard.write(put('k', 600, { there: 1 }, NOW))
  const before = shard.encode()
  for (const event of [put, replace].map(call => call('k', 500, { there: 2, not: 2 }, NOW + 2))) {
    t.throws(() => shard.write(event), { ...TOO_OLD, message: /"k": field not .*1970.*'take'/ })
  }
  t.false(shard.write(put('k', 500, { there: 2 }, NOW + 4)), 'a value decides')
  t.deepEqual(shard.encode(), before)
  shard.write(put('k', 501, { later: 3 }, NOW + 6))
  shard.write({ ...put('k', 400, { backfilled: 4 }, NOW + 8), takesForgotten: true })
  shard.write(put('k', 450, { backfilled: 5 }, NOW + 10))
  t.deepEqual(shard.get('k'), { there: 1, later: 3, backfilled: 5 })
})

test('a replacement of a value is not raised above later events (SPEC E3, E28)', t => {
  for (
    const [later, left] of [[del('k', 50), undefined], [put('k', 50, { a: 50 }), {
      a: 50
    }]] as const
  ) {
    const [shard, other] = [forgetful(), openShard(2)]
    other.write(put('k', 10, { a: 10 }))
    shard.merge(other.encode())
    other.write(later)
    shard.write(replace('k', 20, { a: 20 }, NOW))
    t.deepEqual(shard.get('k'), { a: 20 })
    shard.merge(other.encode())
    t.deepEqual(shard.get('k'), left)
  }
})

test('an old delete leaves later operations, and an old one is refused (SPEC E18, E28)', t => {
  const shard = forgetful()
  const sequenced = { kind: 'sequenced', field: 'n', sequence: 1, value: 1 } as const
  t.throws(() => shard.write(operate('k', NOW, { ...sequenced, at: 400 })), TOO_OLD)
  shard.write(operate('k', NOW, sequenced))
  shard.write(operate('k', NOW, { kind: 'increment', field: 'm', by: 1 }))
  shard.write(operate('k', NOW, { kind: 'add', field: 'tags', element: 'y' }))
  shard.write(del('k', 400, NOW + 2))
  t.deepEqual(shard.get('k'), { n: 1, m: 1, tags: ['y'] })
})

const NEVER = { deleteS: 0, expiryS: 0 }

test('a delete that is past its retention refuses no event (SPEC E28)', t => {
  const shard = openShard(1)
  shard.write(del('old', 500, 10 * SECOND))
  shard.write(del('young', 500, 20 * SECOND))
  collect(shard)
  finish(shard.forgetting({ ...NEVER, deleteS: 20 }))
  for (const key of ['old', 'young', 'new']) shard.write(put(key, 100, { v: 1 }, NOW))
  t.deepEqual(Object.keys(dump(shard)).sort(), ['new', 'old'])
})

test('expiries are forgotten apart from deletes, counted from their end (SPEC E28)', t => {
  const shard = openShardWithClock(1, () => NOW)
  shard.write({ key: 'unset before', version: 4, stamp: 4, row: rowOf({ v: undefined }) })
  collect(shard)
  for (const key of ['expired', 'unset before']) {
    shard.write({ ...put(key, 5, { v: 1 }), expires: NOW })
  }
  shard.write(del('deleted', 5))
  shard.expire()
  collect(shard)
  const remembered = (expiryS: number): number[] => {
    finish(shard.forgetting({ ...NEVER, expiryS }))
    return ['expired', 'unset before', 'deleted'].map(key =>
      purgedVersionOf(shard.horizon, key, 'v')
    )
  }
  t.deepEqual(remembered(NOW / SECOND), [5, 5, 5])
  t.deepEqual(remembered(Infinity), [-1, 5, 5])
})

for (
  const late of [put('k', 100, { v: 1 }, NOW),
    operate('k', 100, { kind: 'max', field: 'v', value: 1 })]
) {
  const what = late.operations === undefined ? 'event' : 'operation'
  test(`a tombstone hides an ${what} of a replica that has forgotten it (SPEC E2)`, t => {
    const [forgot, kept] = [1, 2].map(id => openShardWithClock(id, () => NOW, limits, 1000)) as [
      TestShard,
      TestShard
    ]
    forgot.write(del('k', 500))
    kept.merge(forgot.encode())
    collect(forgot)
    finish(forgot.forgetting({ ...NEVER, deleteS: Infinity }))
    t.true(forgot.write(late))
    kept.merge(forgot.encode(kept.known))
    forgot.merge(kept.encode(forgot.known))
    t.deepEqual([dump(forgot), dump(kept)], [{}, {}])
  })
}

test('any number of deletes hides their own old events, and no others (SPEC E28)', t => {
  const shard = openShard(1)
  const keys = Array.from({ length: 20_000 }, (_, i) => `k${i}`)
  keys.forEach((key, i) => {
    shard.write(del(key, 1000 + i))
    if (i % 2000 === 1999) collect(shard)
  })
  t.is(shard.index.size, 0)
  t.false(keys.some(key => shard.write(put(key, 999, { v: 1 }, NOW))))
  t.true(keys.every(key => shard.write(put(`other ${key}`, 999, { v: 1 }, NOW))))
})

const Step = fc.record({
  kind: fc.constantFrom('put', 'replace', 'unset', 'delete', 'increment', 'add', 'collect'),
  key: fc.constantFrom('k', 'l', 'm'),
  field: fc.constantFrom('a', 'b'),
  at: fc.integer({ min: 1, max: 12 }),
  replica: fc.nat(1),
  isConfirmed: fc.boolean()
})

function writeOf (
  { kind, key, field, at }: typeof Step extends fc.Arbitrary<infer S> ? S : never,
  stamp: number
): Write {
  const version = at * 10
  if (kind === 'increment') return operate(key, stamp, { kind, field: 'n', by: 1 })
  if (kind === 'add') return operate(key, stamp, { kind, field: 's', element: stamp })
  if (kind === 'delete') return del(key, version, stamp)
  const unset = { [field]: undefined, [field === 'a' ? 'n' : 's']: undefined }
  if (kind === 'unset') return { key, version, stamp, row: rowOf(unset) }
  return (kind === 'put' ? put : replace)(key, version, { [field]: stamp }, stamp)
}

test('an accepted event has the same effect as with all tombstones (SPEC E28)', async t => {
  let refused = 0
  const History = fc.array(Step, { maxLength: 40, size: 'max' })
  await assertProperty(
    t,
    'tests/engine/write/forgotten-deletes.test.ts',
    fc.property(History, fc.constantFrom(0, 0, 1, 2), (history, cells) => {
      let now = NOW
      const replicas = [1, 2].map(id => openShardWithClock(id, () => now))
      const whole = openShardWithClock(9, () => now)
      return history.every(step => {
        const write = writeOf(step, now += 10)
        try {
          for (const shard of step.kind === 'collect' ? replicas : []) {
            collect(shard)
            if (cells > 0) forgetIntoSketch(shard, cells)
          }
          if (step.kind !== 'collect') replicas[step.replica]?.write(write, step.isConfirmed)
          if (step.kind !== 'collect') whole.write(write)
        } catch (error) {
          if (!(error instanceof EventTooOldError) || cells === 0) throw error
          refused++
        }
        for (const from of [...replicas, ...replicas]) {
          for (const to of replicas) to.merge(from.encode(to.known))
        }
        return replicas.every(shard => isDeepStrictEqual(dump(shard), dump(whole)))
      })
    }),
    400
  )
  t.true(refused > 0)
})
