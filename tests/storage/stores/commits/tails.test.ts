/** The tails of all shards share their memory: no piece may come into the tail of another shard. */
import test from 'ava'
import { SimRandom } from '../../../../sim/random.js'
import { StoredTails } from '../../../../storage/stores/commits/tails.js'
import { describeSeed, pickSeed } from '../../../support/ports.js'

test('each shard has the pieces that it was given and has not lost, in any history', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  const tails = new StoredTails()
  const expected = new Map<number, Array<[row: number, length: number]>>()
  for (let row = 1; row <= 5000; row++) {
    const shard = random.int(0, 5) * 13_000
    const pieces = expected.get(shard) ?? []
    const length = random.int(0, 99)
    tails.add(shard, row, row, length)
    pieces.unshift([row, length])
    const below = random.int(0, 9) === 0 ? random.int(0, 100) : 0
    const asked: typeof pieces = []
    tails.remove(shard, (...piece) => asked.push(piece) > 0 && piece[1] < below)
    t.deepEqual(asked, pieces)
    expected.set(shard, pieces.filter(piece => piece[1] >= below))
  }
})

test('a tail of tens of thousands keeps its pieces, and hands their room to the next', t => {
  const tails = new StoredTails()
  const rows = Array.from({ length: 20_000 }, (_, i) => 2 ** 40 + i)
  for (const shard of [0, 1]) {
    rows.forEach((row, i) => tails.add(shard, i + 1, row, 10))
    const removed: number[] = []
    tails.remove(shard, row => removed.push(row) > 0)
    t.deepEqual(removed.reverse(), rows)
  }
})

test('numbers for a commit that fails are given again', t => {
  const tails = new StoredTails()
  tails.folded(7, 3)
  const deltas = [7, 2, 7].map(shard => ({ shard }))
  t.deepEqual([tails.numbersFor(deltas), tails.numbersFor(deltas)], [[4, 1, 5], [4, 1, 5]])
})

test('a delta is live behind its snapshot, also where a later one was found before it', t => {
  const tails = new StoredTails()
  tails.folded(0, 3)
  t.deepEqual([5, 4, 3].map(seq => tails.add(0, seq, 1, 10)), [true, true, false])
  t.is(tails.lastOf(0), 5)
})
