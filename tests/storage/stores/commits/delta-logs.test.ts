/**
 * The delta logs of all shards share their memory: no chunk may come into the delta log of another
 * shard.
 */
import test from 'ava'
import { SimRandom } from '../../../../verification/sim/random.js'
import { StoredDeltaLogs } from '../../../../storage/stores/sqlite-deltas.js'
import { describeSeed, pickSeed } from '../../../support/ports.js'

test('each shard has the chunks that it was given and has not lost, in any history', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const deltaLogs = new StoredDeltaLogs()
  const expected = new Map<number, Array<[row: number, length: number]>>()
  for (let row = 1; row <= 5000; row++) {
    const shard = random.int(0, 5) * 13_000
    const chunks = expected.get(shard) ?? []
    const length = random.int(0, 99)
    deltaLogs.add(shard, row, row, length)
    chunks.unshift([row, length])
    const below = random.int(0, 9) === 0 ? random.int(0, 100) : 0
    const asked: typeof chunks = []
    deltaLogs.remove(shard, (...chunk) => asked.push(chunk) > 0 && chunk[1] < below)
    t.deepEqual(asked, chunks)
    expected.set(shard, chunks.filter(chunk => chunk[1] >= below))
  }
})

test('a delta log of tens of thousands keeps its chunks, and hands their room to the next', t => {
  const deltaLogs = new StoredDeltaLogs()
  const rows = Array.from({ length: 20_000 }, (_, i) => 2 ** 40 + i)
  for (const shard of [0, 1]) {
    rows.forEach((row, i) => deltaLogs.add(shard, i + 1, row, 10))
    const removed: number[] = []
    deltaLogs.remove(shard, row => removed.push(row) > 0)
    t.deepEqual(removed.reverse(), rows)
  }
})

test('numbers for a commit that fails are given again', t => {
  const deltaLogs = new StoredDeltaLogs()
  deltaLogs.compacted(7, 3)
  const deltas = [7, 2, 7].map(shard => ({ shard }))
  t.deepEqual([deltaLogs.numbersFor(deltas), deltaLogs.numbersFor(deltas)], [[4, 1, 5], [4, 1, 5]])
})

test('a delta is live behind its snapshot, also where a later one was found before it', t => {
  const deltaLogs = new StoredDeltaLogs()
  deltaLogs.compacted(0, 3)
  t.deepEqual([5, 4, 3].map(seq => deltaLogs.add(0, seq, 1, 10)), [true, true, false])
  t.is(deltaLogs.lastOf(0), 5)
})
