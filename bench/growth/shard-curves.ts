/** The costs of a shard that has many records, many tombstones, or nothing. */
import assert from 'node:assert/strict'
import { NO_ROW, rowOf } from '../../engine/row/row.js'
import { RecordTable } from '../../engine/record/record-table.js'
import { keyOf } from '../engine/records.js'
import { heapBytes, pause } from '../measure.js'
import { SHORT_TURNS, type Costs, type Curve } from './curve.js'
import { LoneShard } from './lone-shard.js'
import { warmed, withSteps } from './pauses.js'
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { changesSince } from '../../engine/changes.js'
import { encodeCursor, startOf } from '../../engine/cursor.js'
import { encodeHorizon } from '../../engine/tombstones/horizon.js'
import { limits } from '../../engine/limits.js'
import { decodeUpdate } from '../../engine/log/update.js'
import { eachInSteps, type Steps } from '../../engine/time-slices.js'
import { ShardLog } from '../../engine/log/log.js'

const RECORDS = [10_000, 100_000, 300_000]

export const SHARD_CURVES: readonly Curve[] = [
  {
    name: 'tombstones of a collection',
    sizes: RECORDS,
    measure: warmed(collection, 30_000),
    most: SHORT_TURNS
  },
  { name: 'records of a reset', sizes: RECORDS, measure: reset, most: SHORT_TURNS },
  {
    name: 'lives of a shard',
    sizes: [500, 5000],
    measure: old,
    mostRatio: { cursorBytes: 1.5, vectorBytes: 1.5, horizonBytes: 1.5 }
  },
  { name: 'graves of an empty shard', sizes: [1024], measure: emptied, most: { shardBytes: 4000 } },
  { name: 'records of an idle shard', sizes: [1], measure: idle, most: { shardBytes: 3000 } },
  { name: 'for comparison, keys of a plain Map', sizes: RECORDS, measure: plainMap },
  { name: 'for comparison, bare logs', sizes: [30_000], measure: bareLogs }
]

function filled (records: number, deleted = 0): LoneShard {
  const lone = new LoneShard()
  for (let i = 0; i < records; i++) lone.put(keyOf(i), i < deleted ? NO_ROW : rowOf({ price: i }))
  lone.shard.flush()
  return lone
}

function collection (tombstones: number): Costs {
  const lone = filled(tombstones, tombstones)
  const costs = stepCosts(lone.collecting(() => {}))
  assert.equal(lone.shard.liveEntries, 0)
  return costs
}

function stepCosts (steps: Steps<unknown>): Costs {
  return { allMs: withSteps(() => steps.next().done === true) }
}

/**
 * Each life overwrites one record. The sizes go up and down with writer summaries: these are the
 * greatest.
 */
function old (incarnations: number): Costs {
  const lone = new LoneShard()
  let [cursor, cursorBytes, vectorBytes] = [startOf(0), 0, 0]
  for (let life = 0; life < incarnations; life++) {
    const earlier = new LoneShard(2 ** 31 + life)
    earlier.put('k', rowOf({ life }))
    lone.shard.merge(earlier.shard.encode())
    const page = changesSince(lone.shard, cursor, 10)
    assert(page.outcome === 'changes')
    cursor = page.cursor
    cursorBytes = Math.max(cursorBytes, encodeCursor(cursor).length)
    vectorBytes = Math.max(vectorBytes, encodeStateVector(lone.shard.known).length)
    lone.takeOver()
  }
  return { cursorBytes, vectorBytes, horizonBytes: encodeHorizon(lone.shard.horizon).length }
}

/** The replica has missed one delete, whose tombstone is gone. */
function reset (records: number): Costs {
  const [peer, { shard }] = [filled(records), new LoneShard(2)]
  shard.merge(peer.shard.encode())
  peer.put(keyOf(0), NO_ROW)
  peer.collect()
  const runs = decodeUpdate(peer.shard.encode(), limits) // a transfer does that block by block
  const costs = stepCosts(shard.merging(runs, peer.shard.horizon))
  assert.equal(shard.countRecords(), records - 1)
  return costs
}

function emptied (purgedVersions: number, scale: number): Costs {
  return sizeOfEach(500 / scale, () => {
    const lone = filled(purgedVersions, purgedVersions)
    assert.equal(lone.collect(), purgedVersions)
    return lone
  })
}

function idle (records: number, scale: number): Costs {
  return sizeOfEach(10_000 / scale, () => filled(records))
}

function sizeOfEach (count: number, make: () => LoneShard): Costs {
  const before = heapBytes()
  const all = Array.from({ length: count }, make)
  return { shardBytes: (heapBytes() - before) / all.length }
}

/** The pauses that V8 makes by itself, while objects come into a Map and leave it. */
function plainMap (keys: number): Costs {
  const map = new Map<string, object>()
  const toggle = (i: number): unknown => map.delete(keyOf(i)) || map.set(keyOf(i), { price: i })
  return stepCosts(
    eachInSteps(Array.from({ length: keys * 2 }, (_, i) => i % keys), limits, toggle)
  )
}

/** The share of the empty table and log in two puts to each of so many new shards. */
function bareLogs (shards: number): Costs {
  const allMs = pause(() => {
    const logs = Array.from(
      { length: shards },
      () => new ShardLog(limits, new RecordTable(limits, 0))
    )
    for (const clock of [0, 1]) {
      for (const log of logs) log.append([{ incarnation: 1, clock, length: 1, entries: null }])
    }
  })
  return { putUs: allMs * 1000 / (shards * 2) }
}
