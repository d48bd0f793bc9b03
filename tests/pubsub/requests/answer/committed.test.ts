/** The answer of a node to a commit: in which shards it did not count (SPEC C11). */
import test, { type ExecutionContext } from 'ava'
import { encodeCursor, startOf, type Cursor } from '../../../../engine/cursor.js'
import { requesterOf } from '../../../support/client-requests.js'
import { CACHE as cache, startCluster } from '../../../support/cluster.js'

const at = (generation: number, clock: number): Cursor => {
  const seen = new Map(clock === 0 ? [] : [[7, clock]])
  return { ...startOf(1, generation), seen, readDependency: seen }
}

const shape = { shards: 2, groups: 1 }

async function open (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a'], { ...shape, replicas: 1 })
  const ask = requesterOf(cluster, 'a')
  const send = (cursor: Cursor) =>
    ask('commit', { cache, shape, consumerGroup: 'test', cursors: [[1, encodeCursor(cursor)]] })
  return { cluster, ask, send, commit: (cursor: Cursor) => cluster.time.wait(send(cursor)) }
}

test('a commit behind the start of another is told that it does not count', async t => {
  const { commit } = await open(t)
  t.deepEqual(await commit(at(0, 5)), [])
  t.deepEqual(await commit(at(0, 3)), [], 'another one of the group was further on')
  t.deepEqual(await commit(at(1, 0)), [], 'a start takes its place')
  t.deepEqual(await commit(at(0, 9)), [[1, 1, 'superseded']])
  t.deepEqual(await commit(at(1, 2)), [])
})

test('a start that does not take the place of the cursor there is told so', async t => {
  const { commit } = await open(t)
  await commit(at(1, 2))
  t.deepEqual(await commit(at(1, 0)), [[1, 1, 'superseded']])
  t.deepEqual(await commit(at(2, 0)), [])
  t.deepEqual(await commit(at(2, 0)), [], 'two that start over at once')
})

test('no answer reports a start before the store has it, and others do not wait', async t => {
  const { cluster, ask, send } = await open(t)
  cluster.commitMs = 200
  const cursorsOf = (consumerGroup: string) =>
    ask('cursors', { cache, shape, consumerGroup, groups: [0] })
  const answers = {
    first: send(at(1, 0)),
    again: send(at(1, 0)),
    next: cursorsOf('test'),
    other: cursorsOf('other')
  }
  const answered: string[] = []
  const all = Object.entries(answers).map(async ([name, answer]) => {
    await answer
    answered.push(name)
  })
  await cluster.time.advance(150)
  t.deepEqual(answered, ['other'])
  await cluster.time.wait(Promise.all(all))
})
