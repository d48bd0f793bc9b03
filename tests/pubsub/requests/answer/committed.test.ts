/** The answer of a node to a commit: in which shards it did not count (SPEC C11). */
import { setImmediate } from 'node:timers/promises'
import test from 'ava'
import { encodeCursor, startOf, type Cursor } from '../../../../engine/cursor.js'
import { limits } from '../../../../engine/limits.js'
import { Topology } from '../../../../engine/topology/topology.js'
import { commitCursors, committedCursors } from '../../../../pubsub/server/group-cursors.js'
import type { Replicator } from '../../../../replication/replicator.js'
import { CommittedCursors } from '../../../../storage/committed-cursors.js'

const at = (generation: number, clock: number): Cursor => {
  const seen = new Map(clock === 0 ? [] : [[7, clock]])
  return { ...startOf(1, generation), seen, readDependency: seen }
}

const shape = { shards: 2, groups: 1 }

/** @param stored resolves when its store has the cursors */
function replica (stored = Promise.resolve()): Replicator {
  const cursors = new CommittedCursors({ limits, onMoved: () => {}, onEvent: () => {} })
  const writes = {
    startsStored: () => stored,
    commitCursor: (_: number, group: string, cursor: Cursor) => cursors.commit(group, cursor)
  }
  return {
    topology: new Topology(shape),
    held: { has: () => true, phase: () => 'ready' },
    shards: { cursors },
    writes
  } as unknown as Replicator
}

function committing (replicator = replica()) {
  return (cursor: Cursor) =>
    commitCursors(replicator, {
      cache: 'prices',
      shape,
      consumerGroup: 'test',
      cursors: [[1, encodeCursor(cursor)]]
    }, limits)
}

test('a commit behind the start of another is told that it does not count', async t => {
  const commit = committing()
  t.deepEqual(await commit(at(0, 5)), [])
  t.deepEqual(await commit(at(0, 3)), [], 'another one of the group was further on')
  t.deepEqual(await commit(at(1, 0)), [], 'a start takes its place')
  t.deepEqual(await commit(at(0, 9)), [[1, 1, 'superseded']])
  t.deepEqual(await commit(at(1, 2)), [])
})

test('a start that does not take the place of the cursor there is told so', async t => {
  const commit = committing()
  await commit(at(1, 2))
  t.deepEqual(await commit(at(1, 0)), [[1, 1, 'superseded']])
  t.deepEqual(await commit(at(2, 0)), [])
  t.deepEqual(await commit(at(2, 0)), [], 'two that start over at once')
})

test('no answer reports a start before the store has it, and others do not wait', async t => {
  let store = (): void => {}
  const replicator = replica(new Promise(resolve => store = resolve))
  const commit = committing(replicator)
  const ask = (consumerGroup: string) =>
    committedCursors(replicator, { cache: 'prices', shape, consumerGroup, groups: [0] }, limits)
  const answers = {
    first: commit(at(1, 0)),
    again: commit(at(1, 0)),
    next: ask('test'),
    other: ask('other')
  }
  const answered: string[] = []
  const all = Object.entries(answers).map(async ([name, answer]) => {
    await answer
    answered.push(name)
  })
  await setImmediate()
  t.deepEqual(answered, ['other'])
  store()
  await Promise.all(all)
})
