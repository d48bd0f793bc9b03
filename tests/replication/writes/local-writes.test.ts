/** Writes that a replica takes before it has all of a placement group. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { Write } from '../../../engine/write/write.js'
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import { InProcessNetwork } from '../../../replication/transport/in-process-network.js'
import { openReplica } from '../../support/replica.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'

const SHAPE = { shards: 4, groups: 2, replicas: 2 }
const WRITES: ReadonlyArray<readonly [what: string, body: Pick<Write, 'row' | 'operations'>]> = [
  ['increment', { row: NO_ROW, operations: [{ kind: 'increment', field: 'n', by: 1 }] }],
  ['removal', { row: NO_ROW, operations: [{ kind: 'remove', field: 's', element: 'x' }] }],
  ['raise', { row: NO_ROW, operations: [{ kind: 'max', field: 'm', value: 1 }] }]
]

test('a buffered write waits for a store that is behind, and does not fail with it', async t => {
  const time = new VirtualTime(1)
  const network = new InProcessNetwork({ limits, ...time.ports('network') })
  const replica = openReplica(network, time, 'a', { ...SHAPE, replicas: 1 })
  const { replicator, persister } = replica
  await time.until(() => replicator.held.in('ready').length === SHAPE.groups, 'a to be ready')
  Object.defineProperty(persister, 'backlogged', { value: true })
  for (const synced of [() => Promise.reject(new Error('full')), () => new Promise(() => {})]) {
    persister.synced = synced as () => Promise<void>
    const shard = new Topology(SHAPE).shardOf('k')
    const write = { key: 'k', version: 1, stamp: 1, row: rowOf({ n: 1 }) }
    await time.wait(replicator.writes.take(shard, write, 'buffered', 100))
    t.deepEqual(replicator.shards.record(shard, 'k'), { n: 1 })
  }
  replica.close()
})

// The phase was looked at on the node where a write entered, which might see another one there.
test('an owner that fetches a group takes puts of it, and no operation (SPEC R18)', async t => {
  const time = new VirtualTime(1)
  const network = new InProcessNetwork({ limits, ...time.ports('network') })
  const replica = openReplica(network, time, 'a', SHAPE)
  const { replicator, replicator: { held } } = replica
  await time.until(() => held.in('ready').length === SHAPE.groups, 'a to be ready')
  const shard = new Topology(SHAPE).shardOf('k')
  const take = async (body: Pick<Write, 'row' | 'operations'>, version: number): Promise<void> =>
    await time.wait(
      replicator.writes.take(shard, { key: 'k', version, stamp: version, ...body }, 'buffered', 100)
    )
  held.phase = () => 'syncing'
  for (const [what, body] of WRITES) {
    const error = await t.throwsAsync(take(body, 1), { code: 'UNAVAILABLE' }, what)
    t.like(error, { changed: 'no', retryable: true })
  }
  t.is(replicator.shards.record(shard, 'k'), undefined)
  await take({ row: rowOf({ n: 1 }) }, 2)
  t.deepEqual(replicator.shards.record(shard, 'k'), { n: 1 })
  held.phase = () => 'ready'
  await take({ row: NO_ROW, operations: [{ kind: 'max', field: 'm', value: 1 }] }, 3)
  t.deepEqual(replicator.shards.record(shard, 'k'), { n: 1, m: 1 })
  replica.close()
})

/** A replica without peers, and so many writes that it takes together. */
async function takenTogether (count: number, concern: WriteConcern) {
  const time = new VirtualTime(1)
  const network = new InProcessNetwork({ limits, ...time.ports('network') })
  const replica = openReplica(network, time, 'a', SHAPE)
  const { writes, held, topology, outbox } = replica.replicator
  await time.until(() => held.in('ready').length === SHAPE.groups, 'a to be ready')
  // Without peers no delta is sent, so they are collected at the outbox.
  const deltas: Uint8Array[] = []
  const addDelta = outbox.addDelta.bind(outbox)
  outbox.addDelta = (shard, delta, notes) => {
    deltas.push(delta)
    addDelta(shard, delta, notes)
  }
  const take = async (key: string): Promise<void> =>
    await writes.take(
      topology.shardOf(key),
      { key, version: 1, stamp: 1, row: rowOf({ n: 1 }) },
      concern,
      100
    )
  const taken = writes.together(() => Array.from({ length: count }, (_, i) => take(`k${i}`)))
  const next = Promise.allSettled(count > limits.maxAckWaiters ? [take('next')] : [])
  return { time, replica, deltas, next, outcomes: await time.wait(Promise.allSettled(taken)) }
}

test('durable writes of one batch make one delta per shard, and are stored', async t => {
  const { time, replica, deltas, outcomes } = await takenTogether(100, 'durable')
  t.true(outcomes.every(({ status }) => status === 'fulfilled'))
  t.true(replica.commits() > 0)
  t.is(replica.persister.unstoredBytes, 0)
  await time.advance(100)
  t.is(deltas.length, SHAPE.shards)
  replica.close()
})

test('a durable write of a batch that finds no capacity to wait has changed nothing', async t => {
  const most = limits.maxAckWaiters
  const { replica, outcomes, next } = await takenTogether(most + 1, { durable: 2 })
  t.like(outcomes[most - 1], { reason: { code: 'WRITE_CONCERN' } })
  t.like(outcomes[most], { reason: { code: 'TOO_BUSY', changed: 'no' } })
  t.like(await next, [{ reason: { code: 'TOO_BUSY' } }], 'writes that share a wait count each')
  t.is(replica.get(`k${most}`), undefined)
  replica.close()
})
