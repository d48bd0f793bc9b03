/** The costs of a shard that has many records, many tombstones, or nothing. */
import assert from 'node:assert/strict'
import { NO_ROW, rowOf } from '../../engine/row/row.js'
import { keyOf } from '../engine/records.js'
import { heapBytes, pause } from '../measure.js'
import type { Costs, Curve } from './curve.js'
import { LoneShard } from './lone-shard.js'

const RECORDS = [10_000, 100_000, 300_000]

export const SHARD_CURVES: readonly Curve[] = [
  {
    name: 'tombstones of a collection',
    sizes: RECORDS,
    measure: collection,
    most: { pauseMs: 10 }
  },
  { name: 'records of a reset', sizes: RECORDS, measure: reset, most: { pauseMs: 10 } },
  { name: 'graves of an empty shard', sizes: [1024], measure: emptied, most: { shardBytes: 4000 } },
  { name: 'records of an idle shard', sizes: [1], measure: idle, most: { shardBytes: 3000 } }
]

function filled (records: number, deleted = 0): LoneShard {
  const lone = new LoneShard()
  for (let i = 0; i < records; i++) lone.put(keyOf(i), i < deleted ? NO_ROW : rowOf({ price: i }))
  lone.shard.flush()
  return lone
}

function collection (tombstones: number): Costs {
  const lone = filled(tombstones, tombstones)
  return { pauseMs: pause(() => assert.equal(lone.collect(), tombstones)) }
}

/** The replica has missed one delete, whose tombstone is gone. */
function reset (records: number): Costs {
  const [peer, { shard }] = [filled(records), new LoneShard(2)]
  shard.merge(peer.shard.encode())
  peer.put(keyOf(0), NO_ROW)
  peer.collect()
  const snapshot = peer.shard.encode()
  const pauseMs = pause(() => shard.reset(snapshot, peer.shard.floor))
  assert.equal(shard.countRecords(), records - 1)
  return { pauseMs }
}

function emptied (graves: number, scale: number): Costs {
  return sizeOfEach(500 / scale, () => {
    const lone = filled(graves, graves)
    assert.equal(lone.collect(), graves)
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
