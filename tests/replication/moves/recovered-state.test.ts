/** The replica that a node fetches from must get all that the node recovered from its store. */
import test, { type ExecutionContext } from 'ava'
import { covers, decodeStateVector, type StateVector } from '../../../engine/base/state-vector.js'
import { limits, limitsWith } from '../../../engine/limits.js'
import { recoveryTimeoutMs } from '../../../engine/timing.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import type { PeerClient } from '../../../replication/peers/peer-client.js'
import { RecoveredState } from '../../../replication/rebalance/recovered-state.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { LOST, PeerRequests, type SentRequest } from '../../support/peer-requests.js'
import { VirtualTime } from '../../support/virtual-time.js'

const PACE = { heartbeatMs: 500, failureTimeoutMs: 3000 }
const TIMEOUT_MS = recoveryTimeoutMs(PACE)
const SHAPE = { shards: 3, groups: 1 }
const WAITS = /^old is waiting until (\w) has fetched the data of placement group 0 .* recovered/

/**
 * Node `old` returns with one record in each shard to replicas that started empty while it was
 * down. Their requests are lost, so they cannot fetch from it. A reply has room for one record.
 */
async function returned (t: ExecutionContext, replicas: readonly string[] = ['a']) {
  const cluster = await startCluster(t, ['old'], {
    seed: 1,
    ...SHAPE,
    replicas: 3,
    limits: limitsWith({ maxDiffReplyBytes: 1000 })
  })
  const topology = new Topology(SHAPE)
  const keys = new Map<number, string>()
  for (let i = 0; keys.size < SHAPE.shards; i++) keys.set(topology.shardOf(`k${i}`), `k${i}`)
  for (const key of keys.values()) void cluster.cache('old').put(key, { text: 'x'.repeat(700) })
  await cluster.flush()
  await cluster.close('old')
  await cluster.start(...replicas)
  await cluster.untilSettled()
  const requests = new PeerRequests(cluster)
  const onlyOld = ({ sender }: SentRequest): number => sender === 'old' ? 0 : LOST
  requests.delayOf = onlyOld
  const old = await cluster.startNode('old')
  await cluster.time.until(() => WAITS.test(old.waitsFor ?? ''), 'old to wait for a replica')
  return {
    cluster,
    time: cluster.time,
    requests,
    onlyOld,
    old,
    recordsAt: (name: string) => cluster.node(name).status().caches[CACHE]?.records,
    gaveUp: (): boolean =>
      cluster.events.some(({ node, event }) =>
        node === 'old' && event.type === 'repair-failed' &&
        String(event.error).includes('a did not accept the data')
      )
  }
}

test('a node is not ready until its replica has all that it recovered (SPEC R25)', async t => {
  const { time, requests, old, recordsAt, gaveUp } = await returned(t)
  await time.advance(TIMEOUT_MS / 2)
  t.regex(old.waitsFor ?? '', WAITS)
  requests.delayOf = () => 0
  await time.wait(old.whenReady())
  t.deepEqual([recordsAt('a'), gaveUp()], [SHAPE.shards, false])
})

test('a replica that takes nothing is waited for until a timeout (SPEC R25)', async t => {
  const { time, old, recordsAt, gaveUp } = await returned(t)
  await time.advance(TIMEOUT_MS - 1000)
  t.regex(old.waitsFor ?? '', WAITS)
  await time.wait(old.whenReady(), 'old to give up', 3000)
  t.deepEqual([recordsAt('a'), gaveUp()], [0, true])
})

test('each shard that the replica takes restarts the timeout (SPEC R25)', async t => {
  const { time, requests, old, recordsAt, gaveUp } = await returned(t)
  let nextMs = time.nowMs + TIMEOUT_MS / 2
  requests.delayOf = ({ sender, op }) => {
    if (sender === 'old' || op !== 'pull') return 0
    if (time.nowMs < nextMs) return LOST
    nextMs = time.nowMs + TIMEOUT_MS / 2
    return 0
  }
  const beganMs = time.nowMs
  await time.wait(old.whenReady())
  t.true(time.nowMs - beganMs > TIMEOUT_MS)
  t.deepEqual([recordsAt('a'), gaveUp()], [SHAPE.shards, false])
})

test('the time in which a replica was out of reach does not count (SPEC R25)', async t => {
  const { time, requests, onlyOld, old, gaveUp } = await returned(t)
  await time.advance(1000)
  requests.delayOf = () => LOST
  await time.advance(TIMEOUT_MS * 1.5)
  requests.delayOf = onlyOld
  await time.advance(TIMEOUT_MS / 2)
  t.regex(old.waitsFor ?? '', WAITS)
  t.false(gaveUp())
})

test('if that replica dies, another one has to take the data (SPEC R25)', async t => {
  const { cluster, time, requests, old, recordsAt } = await returned(t, ['a', 'b'])
  const awaited = (): string => WAITS.exec(old.waitsFor ?? '')?.[1] ?? ''
  const [dead, other] = awaited() === 'a' ? ['a', 'b'] : ['b', 'a']
  cluster.kill(dead)
  await time.until(() => awaited() === other, 'old to wait for the other replica', TIMEOUT_MS)
  requests.delayOf = () => 0
  await time.wait(old.whenReady())
  t.is(recordsAt(other), SHAPE.shards)
})

// In a cluster, this needs a cold shard whose damage shows only after it was offered.
test('a group does not wait for what the store has lost since its start (SPEC R25)', async t => {
  const context = {
    topology: new Topology(SHAPE),
    self: { id: 'old' },
    limits,
    ports: new VirtualTime(1).ports('old'),
    membership: { pace: PACE }
  } as unknown as CacheContext
  let theirs: StateVector = new Map()
  const client = {
    incarnationOf: (id: string) => ({ id, incarnation: 1 }),
    ask: async (_: unknown, __: string, { shards }: SentRequest<'takes'>) => ({
      lacking: shards.filter(([, known]) => !covers(theirs, decodeStateVector(known, limits)))
        .map(([shard]) => shard),
      isFetching: false
    })
  } as unknown as PeerClient
  const round = { facts: new Map(), shards: [], unlike: [], left: [] }
  const recovered = new RecoveredState(context, client, { compare: () => Promise.resolve(round) })
  recovered.add(0, () => new Map([[7, 5]]))
  t.deepEqual(await recovered.takenBy('a', [0]), [])
  recovered.lost(0, () => new Map([[7, 2]]))
  t.deepEqual(await recovered.takenBy('a', [0]), [], 'what is left has to be taken')
  theirs = new Map([[7, 2]])
  t.deepEqual(await recovered.takenBy('a', [0]), [0])
})
