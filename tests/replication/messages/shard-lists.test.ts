/** Lists on their way: bounded in number and in bytes, and nothing of them is left out. */
import test from 'ava'
import { asManyAsFit, mayHaveMore,
  splitIntoRequests } from '../../../replication/transport/envelope.js'

const CAPACITY = { maxItemsPerRequest: 4, maxDiffReplyBytes: 100 }
const listOf = (...sizes: number[]): Array<[shard: number, cursor: Uint8Array]> =>
  sizes.map((size, shard) => [shard, new Uint8Array(size)])

test('cursors of many incarnations go in more requests than small ones (SPEC R1)', t => {
  const sizes = (...list: number[]) =>
    splitIntoRequests(listOf(...list), CAPACITY).map(some => some.map(([, { length }]) => length))
  t.deepEqual(sizes(1, 1, 1, 1, 1), [[1, 1, 1, 1], [1]])
  t.deepEqual(sizes(60, 60, 500, 40, 40), [[60], [60], [500], [40, 40]])
  t.deepEqual(sizes(), [])
})

test('a list that is asked for answer by answer comes whole', t => {
  for (const sizes of [[], [1, 1, 1], [1, 1, 1, 1], [60, 60, 60, 1, 1, 1, 1, 1, 500]]) {
    const list = listOf(...sizes)
    const got: typeof list = []
    let asked = 0
    for (let isWhole = false; !isWhole; asked++) {
      const answer = asManyAsFit(list.slice(got.length), CAPACITY)
      got.push(...answer)
      isWhole = !mayHaveMore(answer, CAPACITY)
    }
    t.deepEqual(got, list)
    t.true(asked <= 5)
  }
})
