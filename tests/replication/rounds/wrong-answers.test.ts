/** Answers of a round that do not fit their request, or no longer fit the peer. */
import test from 'ava'
import { encodeCursor, startOf } from '../../../engine/cursor.js'
import { limits } from '../../../engine/limits.js'
import { emptySymbols } from '../../../engine/base/rateless-sketch.js'
import { packDiffs, unpackDiffs, unpackVectors,
  type DiffsAnswer } from '../../../replication/peers/peer-protocol.js'
import { decodeRoundAnswer, encodeRoundAnswer,
  encodeRoundRequest } from '../../../replication/groups/sketches.js'
import { CACHE } from '../../support/cluster.js'
import { apart, together } from './three-nodes.js'

/** Beyond the shards of the cache, and by its number in placement group 0. */
const NO_SHARD = 1600

type Lie = (first: number, whole: Uint8Array) => Partial<DiffsAnswer>
const LIES: Record<string, Lie> = {
  'a diff of no shard': (_, update) => ({
    diffs: [{ shard: NO_SHARD, update, known: Uint8Array.of(0), floor: null, retired: [] }]
  }),
  'a rest that was not asked for': first => ({ rest: [first + 16] }),
  'a shard twice in the rest': first => ({ rest: [first, first] }),
  'a large diff of no shard': () => ({ tooLarge: [[NO_SHARD, 1]] })
}

for (const [what, lie] of Object.entries(LIES)) {
  test(`an answer with ${what} is refused whole, and reported (SPEC R33)`, async t => {
    const { cluster, replicator, hooks, differ } = await apart(t, { expect: ['repair-failed'] })
    const whole = replicator('a').shards.withRecords(0)?.encode() as Uint8Array
    hooks.after = (request, answer) => {
      if (request.op !== 'pull') return answer
      hooks.after = (_, later) => later
      const asked = unpackVectors(request.packed, limits)
      const diffs = unpackDiffs(answer as Uint8Array, asked, limits)
      return packDiffs({ ...diffs, ...lie(asked[0]?.[0] ?? 0, whole) }, asked, limits)
    }
    await differ(5)
    t.is(replicator('b').shards.at(NO_SHARD).state, 'absent')
    t.like(cluster.eventsOf('repair-failed'), [{ node: 'a', error: { code: 'ENVELOPE_REFUSED' } }])
  })
}

test('a round opens no shard that the cache does not have (SPEC R32)', async t => {
  const { replicator, hooks, differ } = await apart(t)
  const update = replicator('a').shards.withRecords(0)?.encode() as Uint8Array
  hooks.after = ({ op }, answer) => {
    const round = op === 'round' ? decodeRoundAnswer(answer as Uint8Array) : undefined
    if (round?.finding.kind !== 'one') return answer
    const shard = round.finding.shard + NO_SHARD
    forged.push(shard)
    return encodeRoundAnswer({ ...round, finding: { kind: 'one', shard, update } })
  }
  const forged: number[] = []
  await differ(1)
  t.deepEqual([...new Set(forged.map(shard => replicator('b').shards.at(shard).state))], ['absent'])
})

test('a round keeps no cursor of a shard that the cache does not have (SPEC R32)', async t => {
  const { cluster, replicator, hooks } = await apart(t)
  const forged = [NO_SHARD, 'one', encodeCursor(startOf(NO_SHARD))]
  hooks.after = ({ op }, answer) => op === 'cursors' ? [forged, ...answer as unknown[]] : answer
  replicator('a').shards.cursors.commit('one', startOf(7))
  const { cursors } = replicator('b').shards
  await cluster.time.until(() => cursors.get(7, 'one') !== undefined, 'the cursor')
  t.is(cursors.get(NO_SHARD, 'one'), undefined)
})

test('a peer that loses entries as it reads them does not vouch for them (SPEC R32)', async t => {
  const { cluster, replicator, keys } = await together(t)
  const { shards, held, peerServer } = replicator('a')
  const first = emptySymbols(1)
  const put = (n: number) => cluster.time.wait(cluster.cache('a').put(keys.get(0) ?? '', { n }))
  shards.sketch(0).addTo(first)
  await put(1)
  const intact = shards.topology.shardsOf(0).map(at =>
    [at, shards.withRecords(at)?.encode()] as const
  )
  await put(2)
  const withEachShard = shards.withEachShard.bind(shards)
  // As a cold shard does whose last delta is damaged (SPEC S20).
  shards.withEachShard = series => {
    shards.withEachShard = withEachShard
    shards.drop(0)
    for (const [shard, update] of intact) shards.merge(shard, update as Uint8Array)
    held.damaged(0)
    return withEachShard(series)
  }
  const q = encodeRoundRequest({ groups: [0], first, probes: null, had: null, wantsValues: false })
  const to = cluster.node('a').status().incarnation
  const answer = await cluster.time.wait(peerServer.answer({ op: 'round', cache: CACHE, to, q }))
  t.like(decodeRoundAnswer(answer as Uint8Array).facts, [{ isInSync: false }])
})
