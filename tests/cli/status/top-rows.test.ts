/** The rates of `millpond top`, between looks that no cluster could be made to give on time. */
import test from 'ava'
import { topRowsOf, type TimedNodes } from '../../../cli/commands/status.js'
import type { NodeStatus } from '../../../pubsub/protocol/status.js'

function look (atMs: number, incarnation: number, hits: number, held: number[][]): TimedNodes {
  const offers = {
    held: held.map(([group, sequence]) => ({ group, sequence })),
    residency: { hits, misses: hits }
  }
  return { atMs, nodes: [{ node: 'a', incarnation, caches: { offers } } as unknown as NodeStatus] }
}

test('a node whose store fails is not ready, as for /readyz (SPEC H2, I10)', t => {
  const now = look(1000, 1, 100, [])
  t.like(topRowsOf(now, undefined), [{ isReady: true }])
  Object.assign(now.nodes[0]?.caches['offers'] ?? {}, { isStoreFailing: true })
  t.like(topRowsOf(now, undefined), [{ isReady: false }])
})

test('a rate is of one incarnation, and of groups that it held both times (SPEC I10)', t => {
  const before = look(1000, 1, 100, [[0, 10], [1, 500]])
  const rates = (now: TimedNodes, earlier?: TimedNodes) =>
    topRowsOf(now, earlier).flatMap(row => [row.batchesPerSecond, row.usesPerSecond])
  t.deepEqual(rates(look(3000, 1, 150, [[0, 30], [2, 900]]), before), [10, 50])
  t.deepEqual(rates(look(3000, 2, 150, [[0, 30]]), before), [null, null])
  t.deepEqual(rates(before), [null, null])
})
