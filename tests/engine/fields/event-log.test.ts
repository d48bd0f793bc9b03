import { strict as assert } from 'node:assert'
import test from 'ava'
import * as fc from 'fast-check'
import { covers, meet } from '../../../engine/base/state-vector.js'
import { compactWriters } from '../../../engine/blocks/writer-compaction.js'
import { canPatch } from '../../../engine/tombstones/horizon.js'
import { limitsWith } from '../../../engine/limits.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { finish } from '../../../engine/time-slices.js'
import { stampOfOffset, unsetting, type Write } from '../../../engine/write/write.js'
import { assertProperty } from '../../support/properties.js'
import { assertWhole, dump, openShardWithClock, type TestShard } from '../shards.js'

const limits = limitsWith({
  minClaimsToCompact: 2,
  maxRowsPerSummary: 6,
  maxClaimsPerEntry: 4,
  maxEndedIncarnations: 1,
  retryMarginMs: 1
})
const START = 1_000_000
const FOR_EVER = 10 ** 12

const events = fc.array(
  fc.record({
    kind: fc.constantFrom(
      'id',
      'id',
      'id',
      'position',
      'position',
      'expiring',
      'max',
      'min',
      'add',
      'remove',
      'put',
      'sequenced',
      'sequenced',
      'delete',
      'unset'
    ),
    key: fc.constantFrom('a', 'a', 'a', 'b'),
    at: fc.integer({ min: 1, max: 40 }),
    value: fc.integer({ min: -9, max: 99 })
  }),
  { minLength: 1, maxLength: 120, size: 'max' }
)
const steps = fc.array(
  fc.record({
    does: fc.constantFrom(
      'write',
      'write',
      'write',
      'write',
      'flush',
      'sync',
      'sync',
      'sync all',
      'compact',
      'purge',
      'expire',
      'copy'
    ),
    on: fc.nat(2),
    from: fc.nat(2),
    event: fc.nat()
  }),
  { maxLength: 400, size: 'max' }
)

interface Event {
  readonly kind: string
  readonly key: string
  readonly at: number
  readonly value: number
}

function expiryOf ({ kind, value }: Event) {
  return kind === 'expiring' ? START + (value + 10) * 20_000 : Infinity
}

function writeOf (event: Event, offset: number, now: number): Write {
  const { kind, key, at, value } = event
  const head = { key, version: now, stamp: now, row: NO_ROW }
  const operate = (operation: object, writer = 7) =>
    ({
      ...head,
      entered: { writer, sequence: offset },
      operations: [{ ...operation, at }]
    }) as unknown as Write
  const increment = { kind: 'increment', field: 'n', by: value }
  switch (kind) {
    case 'id':
      return operate({ ...increment, once: true })
    case 'expiring':
      return operate({ ...increment, once: true, expires: expiryOf(event) })
    case 'position':
      return operate({ ...increment, partition: 100 + offset % 2 }, 1)
    case 'max':
    case 'min':
      return operate({ kind, field: kind, value })
    case 'add':
    case 'remove':
      return operate({ kind, field: 'tags', element: (value + 9) % 3 })
    case 'sequenced':
      // The numbers do not follow the times. A fifth of them remove the field.
      return operate({ kind, field: 'stock', sequence: value + 9, ...value % 5 !== 0 && { value } })
    case 'put':
      // Version and write time must differ, so the offsets begin above all event times.
      return {
        key,
        version: at,
        stamp: stampOfOffset(offset + 50),
        written: now,
        row: rowOf({ price: value })
      }
    case 'delete':
      return { ...head, version: at }
    default:
      return { ...head, version: at, row: unsetting(['n', 'tags']) }
  }
}

/** What the events of one key come to, by their times alone. */
function expected (log: readonly Event[], now: number) {
  const latest = (...kinds: string[]) =>
    Math.max(0, ...log.filter(({ kind }) => kinds.includes(kind)).map(({ at }) => at))
  const since = (reset: number, ...kinds: string[]) =>
    log.filter(event => kinds.includes(event.kind) && event.at >= reset && expiryOf(event) > now)
  const [deleted, unset] = [latest('delete'), latest('delete', 'unset')]
  const valuesOf = (some: Event[]) => some.map(({ value }) => value)
  const sold = valuesOf(since(unset, 'id', 'position', 'expiring'))
  const [highs, lows] = [valuesOf(since(deleted, 'max')), valuesOf(since(deleted, 'min'))]
  const tags = [0, 1, 2].filter(element => {
    const last = (kind: string) =>
      Math.max(
        -1,
        ...since(unset, kind).filter(it => (it.value + 9) % 3 === element).map(it => it.at)
      )
    return last('add') >= Math.max(0, last('remove'))
  })
  const price = since(deleted + 1, 'put').toSorted((a, b) => a.at - b.at).at(-1)?.value
  const stock = Math.max(...valuesOf(since(deleted, 'sequenced')))
  return {
    ...highs.length > 0 && { max: Math.max(...highs) },
    ...lows.length > 0 && { min: Math.min(...lows) },
    ...sold.length > 0 && { n: sold.reduce((sum, value) => sum + value) },
    ...price !== undefined && { price },
    ...Number.isFinite(stock) && stock % 5 !== 0 && { stock },
    ...tags.length > 0 && { tags }
  }
}

function pull (to: TestShard, from: TestShard) {
  const result = canPatch(from.horizon, to.known)
    ? to.merge(from.encode(to.known))
    : to.reset(from.encode(), from.horizon)
  if (result.outcome === 'refused' || result.outcome === 'gap') {
    throw new Error(JSON.stringify(result))
  }
}

function syncAll (shards: TestShard[]) {
  while (new Set(shards.map(({ digest }) => digest)).size > 1) {
    for (const to of shards) for (const from of shards) if (to !== from) pull(to, from)
  }
}

/** As the maintenance finds it: nothing while another replica has entries that this one lacks. */
function stableAt (shard: TestShard, shards: TestShard[]) {
  return shards.every(other => covers(shard.known, other.known))
    ? shards.map(({ known }) => known).reduce(meet)
    : new Map()
}

for (
  const [title, replayWindow] of [['with deletes', FOR_EVER], ['compacted into spans', 0]] as const
) {
  test(`any order and replay of an event log gives one result: ${title}`, async t => {
    await assertProperty(
      t,
      'tests/engine/fields/event-log.test.ts',
      fc.property(events, steps, (given, plan) => {
        const log = given.filter(({ kind }) =>
          replayWindow > 0 || !['delete', 'unset'].includes(kind)
        )
        if (log.length === 0) return
        let [now, drawn] = [START, 100]
        const shards = [1, 2, 3].map(id => openShardWithClock(id, () => now, limits, 0))
        const write = (shard: TestShard, offset: number) =>
          shard.write(writeOf(log[offset] as Event, offset, now += 2000), offset % 2 === 0)
        for (const { does, on, from, event } of plan) {
          const [shard, other] = [shards[on], shards[from]] as [TestShard, TestShard]
          now += 2000
          if (does === 'write') write(shard, event % log.length)
          else if (does === 'flush') shard.flush()
          else if (does === 'sync' && shard !== other) pull(shard, other)
          else if (does === 'sync all') syncAll(shards)
          else if (does === 'expire') shard.expire()
          else if (does === 'copy') {
            const ended = new Map([...shard.stateVector].filter(([id]) => id !== shard.incarnation))
            const options = { drawIncarnation: () => drawn++, limits }
            for (const { delta } of compactWriters(shard, ended, options)) shard.merge(delta)
          } else if (does === 'purge') {
            const stable = stableAt(shard, shards)
            shard.collect({ stable, before: now, forcedBefore: 0 })
          } else if (does === 'compact') {
            // Two replicas at once, each before it has seen the summaries of the other.
            const both = [shard, other].map(each => [each, stableAt(each, shards)] as const)
            for (const [each, stable] of both) {
              // Without a window, nothing would wait for the other replicas.
              if (replayWindow === 0 && !covers(stable, each.known)) continue
              finish(each.compacting({ stable, now, replayWindow, minAge: replayWindow }))
            }
          }
        }
        log.forEach((_, offset) => write(shards[offset % 3] as TestShard, offset))
        syncAll(shards)
        const records = Object.entries(Object.groupBy(log, ({ key }) => key))
          .map(([key, its]) => [key, expected(its ?? [], now)] as const)
          .filter(([, fields]) => Object.keys(fields).length > 0)
        for (const shard of shards) {
          assert.deepEqual(dump(shard), Object.fromEntries(records))
          assertWhole({ deepEqual: assert.deepEqual, is: assert.equal }, shard)
        }
      }),
      1000
    )
  })
}
