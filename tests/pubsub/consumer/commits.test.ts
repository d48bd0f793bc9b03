/**
 * Committing from one consumer: to whom, in how many messages, and what a refusal means.
 */
import test, { type ExecutionContext } from 'ava'
import { UnavailableError } from '../../../engine/errors.js'
import { limitsWith } from '../../../engine/limits.js'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import { ClientRequests } from '../../support/client-requests.js'
import { startCluster } from '../../support/cluster.js'
import { fill, keysOf, read } from '../cursors/reading.js'

const limits = limitsWith({ maxCursorsPerCommit: 3, maxCursorsInFlight: 8 })

/** A consumer that has read records of 16 shards, and has committed none of them. */
async function beforeCommit (t: ExecutionContext, nodes: readonly string[], replicas: number) {
  const cluster = await startCluster(t, nodes, { seed: 1, replicas, limits })
  const cache = await cluster.client('reader')
  await fill(cluster, cache, 'k', 200)
  const last = (await read(cluster, cache, { commits: false })).at(-1) as ConsumedBatch
  return {
    cluster,
    requests: new ClientRequests(cluster, 'reader'),
    commit: () => cluster.time.wait(last.commit({ timeoutMs: 3000 })),
    unread: async () => {
      await cluster.time.advance(1000) // for the commit to reach the other replicas
      return keysOf(await read(cluster, cache, {}))
    }
  }
}

test('a commit goes in chunks that a node joins in one turn each (SPEC B1, B6)', async t => {
  const { requests, commit, unread } = await beforeCommit(t, ['a'], 1)
  await commit()
  t.deepEqual(requests.of('commit').map(({ cursors }) => cursors.length), [3, 3, 2, 3, 3, 2])
  t.deepEqual(await unread(), [])
})

test('a commit of many shards has only some on their way at once (SPEC B1)', async t => {
  const { cluster: { time }, requests, commit } = await beforeCommit(t, ['a'], 1)
  const sentMs: number[] = []
  requests.fateOf = request => {
    if (request.op === 'commit') sentMs.push(...request.cursors.map(() => time.nowMs))
    return { delayMs: 100 }
  }
  await commit()
  t.deepEqual([...Map.groupBy(sentMs, ms => ms).values()].map(({ length }) => length), [8, 8])
})

test('shards that a replica refuses are committed at another of their group', async t => {
  const { requests, commit, unread } = await beforeCommit(t, ['a', 'b'], 2)
  const error = new UnavailableError('not here')
  requests.fateOf = ({ op, receiver }) =>
    op === 'commit' && receiver === requests.of('commit')[0]?.receiver ? { error } : undefined
  await commit()
  t.deepEqual(await unread(), [])
})

test('a commit that fails for some shards does not say that nothing changed', async t => {
  const { requests, commit } = await beforeCommit(t, ['a', 'b'], 1)
  const error = new UnavailableError('not here')
  requests.fateOf = ({ receiver }) => receiver === 'a' ? { error } : undefined
  t.like(await t.throwsAsync(commit()), {
    code: 'UNAVAILABLE',
    changed: 'maybe',
    message: 'not here; cursors of other shards may have been committed'
  })
})
