/**
 * Committing from one consumer: to whom, in how many messages, and what a missing replica means.
 */
import test from 'ava'
import type { Call } from '../../../engine/async/call.js'
import { encodeCursor, startOf } from '../../../engine/cursor.js'
import { UnavailableError } from '../../../engine/errors.js'
import { limitsWith } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { Commits } from '../../../pubsub/consumer/commits.js'
import type { ShardCursor } from '../../../pubsub/cursors.js'
import { ConsumerScope } from '../../../pubsub/consumer/scope.js'
import type { ConsumerContext } from '../../../pubsub/context.js'
import type { RequestBody } from '../../../pubsub/protocol/requests.js'

const SHAPE = { shards: 8, groups: 2 }
const CURSORS = Array.from(
  { length: SHAPE.shards },
  (_, shard): ShardCursor => [shard, encodeCursor(startOf(shard))]
)

const CALL: Call = { timeoutMs: 1000, deadlineMs: 1000, signal: undefined }

/** Commits to replicas as named per placement group; `anywhere` is what is asked of any replica. */
function committing (
  replicas: readonly string[][],
  refusing: ReadonlySet<string> = new Set()
) {
  const asked: Array<[holder: string, shards: number[]]> = []
  const anywhere: Array<[group: number, shards: number[]]> = []
  const shardsIn = ({ cursors }: RequestBody<'commit'>): number[] => cursors.map(([shard]) => shard)
  const context = {
    router: {
      cache: 'prices',
      topology: new Topology(SHAPE),
      replicas: (group: number) => replicas[group]
    },
    requests: {
      ask: async (replica: string, _op: string, request: RequestBody<'commit'>) => {
        asked.push([replica, shardsIn(request)])
        if (refusing.has(replica)) throw new UnavailableError('not here')
        return []
      },
      askReplica: async (
        _: unknown,
        group: number,
        _op: string,
        request: RequestBody<'commit'>
      ) => {
        anywhere.push([group, shardsIn(request)])
        if (replicas[group]?.length === 0) throw new UnavailableError('no holder')
        return []
      }
    },
    ports: { clock: { wallMs: () => 0, monotonicMs: () => 0 } },
    limits: limitsWith({ maxCursorsPerCommit: 3, maxCursorsInFlight: 8 })
  } as unknown as ConsumerContext
  return {
    commits: new Commits(new ConsumerScope(context, 'test', new AbortController().signal)),
    asked,
    anywhere
  }
}

test('a commit goes in chunks that a node joins in one turn each (SPEC B1, B6)', async t => {
  const { commits, asked, anywhere } = committing([['a'], ['a']])
  await commits.write(CURSORS, CALL)
  t.deepEqual(asked, [['a', [0, 1, 2]], ['a', [3, 4, 5]], ['a', [6, 7]]])
  t.deepEqual(anywhere, [])
})

test('shards that a replica refuses are committed at another of their group', async t => {
  const { commits, anywhere } = committing([['a', 'b'], ['b']], new Set(['a']))
  await commits.write(CURSORS, CALL)
  t.deepEqual(anywhere, [[0, [0, 2, 4]], [0, [6]]])
})

test('a commit does not resolve while a shard has no replica', async t => {
  const { commits, asked } = committing([[], ['b']])
  await t.throwsAsync(commits.write(CURSORS, CALL), { code: 'UNAVAILABLE' })
  t.deepEqual(asked.flatMap(([, shards]) => shards), [1, 3, 5, 7])
})

test('a commit that a silent replica may have taken does not say that nothing changed', async t => {
  const { commits } = committing([[], ['a']], new Set(['a']))
  t.like(await t.throwsAsync(commits.write(CURSORS, CALL)), {
    code: 'UNAVAILABLE',
    changed: 'maybe',
    message: 'no holder; cursors of other shards may have been committed'
  })
})

test('a commit of many shards has only some on their way at once (SPEC B1)', async t => {
  const { commits, asked } = committing([['a'], ['a']])
  const writing = commits.write([...CURSORS, ...CURSORS], CALL)
  t.is(asked.length, 3)
  await writing
  t.is(asked.length, 6)
})
