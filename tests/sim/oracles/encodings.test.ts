/** Replicas are compared by their bytes, whatever each of them has dropped. */
import test from 'ava'
import { compareEncodings, encodingsOf } from '../../../verification/sim/oracle-encodings.js'
import { limits } from '../../../engine/limits.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { Shard } from '../../../engine/shard.js'

const shardOf = (incarnation: number): Shard =>
  new Shard({ limits, shard: 3, incarnation, onDelta: () => {}, onEvent: () => {} })

/** It has a record of one incarnation, and a tombstone of another. */
function replicaWith (price: number): Shard {
  const [replica, other] = [shardOf(1), shardOf(2)]
  replica.write({ key: 'kept', version: 1, stamp: 1, row: rowOf({ price }) })
  other.write({ key: 'gone', version: 2, stamp: 2, row: NO_ROW, clears: true })
  replica.merge(other.encode())
  return replica
}

function collected (shard: Shard): Shard {
  shard.collect({ stable: shard.known, before: 3, forcedBefore: 0 })
  shard.retire(shard.known, new Set())
  return shard
}

const compared = (a: Shard, b: Shard) =>
  compareEncodings(new Map([['a', [encodingsOf(a)]], ['b', [encodingsOf(b)]]]))

test('replicas that have dropped the same are compared in both ways (SPEC E2)', t => {
  t.deepEqual(compared(replicaWith(1), replicaWith(1)), {
    pairs: { all: 1, asItIs: 1, collected: 1 },
    problems: []
  })
})

test('a tombstone and an incarnation that only one replica has dropped are no difference', t => {
  const whole = replicaWith(1)
  t.deepEqual(compared(whole, collected(replicaWith(1))), {
    pairs: { all: 1, asItIs: 0, collected: 1 },
    problems: []
  })
  t.is(whole.liveEntries, 2, 'the replica itself keeps its tombstone')
})

test('another value under the same dot is found, whatever was dropped (SPEC E2)', t => {
  for (const other of [replicaWith(2), collected(replicaWith(2))]) {
    t.regex(
      compared(replicaWith(1), other).problems.join(),
      /^b has other bytes of shard 3 than a: digests \w+ and \w+$/
    )
  }
})
