/** The answer of a node to a commit: in which shards it did not count (SPEC C11). */
import test from 'ava'
import { encodeCursor, startOf, type Cursor } from '../../../../engine/cursor.js'
import { limits } from '../../../../engine/limits.js'
import { Topology } from '../../../../engine/topology/topology.js'
import { commitCursors } from '../../../../pubsub/requests/answer/committed.js'
import type { Replicator } from '../../../../replication/replicator.js'
import { CommittedCursors } from '../../../../storage/committed-cursors.js'

const at = (generation: number, clock: number): Cursor => {
  const seen = new Map(clock === 0 ? [] : [[7, clock]])
  return { ...startOf(1, generation), seen, witness: seen }
}

function committing () {
  const cursors = new CommittedCursors({ limits, onMoved: () => {}, onEvent: () => {} })
  const replicator = {
    topology: new Topology({ shards: 2, groups: 1 }),
    held: { has: () => true },
    shards: { cursors },
    writes: {
      storeCursors: () => {},
      commitCursor: (_: number, group: string, cursor: Cursor) => cursors.commit(group, cursor)
    }
  } as unknown as Replicator
  return (cursor: Cursor) =>
    commitCursors(replicator, {
      cache: 'prices',
      consumerGroup: 'test',
      cursors: [[1, encodeCursor(cursor)]]
    }, limits)
}

test('a commit behind the start of another is told that it does not count', async t => {
  const commit = committing()
  t.deepEqual(await commit(at(0, 5)), [])
  t.deepEqual(await commit(at(0, 3)), [], 'another one of the group was further on')
  t.deepEqual(await commit(at(1, 0)), [], 'a start takes its place')
  t.deepEqual(await commit(at(0, 9)), [[1, 1, false]], 'and has nothing yet')
  t.deepEqual(await commit(at(1, 2)), [])
})

test('a start that does not take the place of the cursor there is told so', async t => {
  const commit = committing()
  await commit(at(1, 2))
  t.deepEqual(await commit(at(1, 0)), [[1, 1, true]])
  t.deepEqual(await commit(at(2, 0)), [])
  t.deepEqual(await commit(at(2, 0)), [], 'two that start over at once')
})
