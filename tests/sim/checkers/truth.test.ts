/** Which replicas count for an acknowledged put that loses to an earlier event of the future. */
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { WriteConcern } from '../../../replication/deltas/write-concern.js'
import { checkAcknowledged, watchLogging } from '../../../verification/sim/checks-replicas.js'
import { Model } from '../../../verification/sim/oracle-registers.js'
import type { NodeMachine } from '../../../verification/sim/world-machines.js'
import { ShardLineage } from '../../../storage/shard-table.js'
import { openShard, put, type TestShard } from '../../engine/shards.js'

/** Two replicas, of which `other` has the event. */
function scenario (t: ExecutionContext, concern: WriteConcern) {
  const model = new Model()
  t.teardown(watchLogging(model))
  const submit = (order: number) =>
    model.submit({
      place: 'alpha/offers',
      key: 'k',
      fields: ['a'],
      order,
      concern,
      needed: 2,
      submittedMs: 0
    })
  const [replica, other] = [openShard(1), openShard(2)]
  other.write(put('k', 300, { a: submit(0).value }, 1))
  const op = submit(1)
  return {
    replica,
    other,
    take: (value = op.value) => replica.write(put('k', 2, { a: value }), true),
    submit,
    check: (isStored = true) =>
      checkAcknowledged(
        model,
        op,
        [machineOf('replica', replica, true), machineOf('other', other, isStored)],
        () => new Set()
      )
  }
}

function machineOf (name: string, shard: TestShard, isStored: boolean): NodeMachine {
  const topology = new Topology({ shards: 1, groups: 1 })
  const at = () => ({ state: 'resident', shard }) as const
  const replicator = {
    topology,
    shards: { at, lineage: new ShardLineage(topology, limits, at) }
  }
  return {
    name,
    inside: { replicas: new Map([['offers', { replicator }]]) },
    disk: () => ({ names: () => isStored })
  } as unknown as NodeMachine
}

function send (from: TestShard, to: TestShard): void {
  from.flush()
  for (const delta of from.deltas) to.merge(delta)
}

const ONLY_REPLICA = { message: /is held by replica, 2 were promised/ }

test.serial('a put that lost everywhere is held where it was merged (SPEC R8, T2)', t => {
  const { replica, other, take, check } = scenario(t, 'all')
  take()
  t.throws(check, ONLY_REPLICA)
  send(other, replica)
  t.throws(check, ONLY_REPLICA, 'both show the event, and one has never seen the put')
  send(replica, other)
  t.notThrows(check)
})

test.serial('a put that lost is held where a later one was merged for it (SPEC K12)', t => {
  const { replica, other, take, submit, check } = scenario(t, 'all')
  take(submit(2).value)
  send(other, replica)
  t.throws(check, ONLY_REPLICA)
  send(replica, other)
  t.notThrows(check)
})

test.serial('a durable put that lost still needs its stores (SPEC K6)', t => {
  const { replica, other, take, check } = scenario(t, { durable: 2 })
  take()
  send(other, replica)
  send(replica, other)
  t.throws(() => check(false), ONLY_REPLICA)
  t.notThrows(check)
})

test.serial('a put that its replica took below the event is held nowhere (SPEC T2)', t => {
  const { replica, other, take, check } = scenario(t, 'all')
  send(other, replica)
  take()
  send(replica, other)
  t.throws(check, { message: /is held by no node/ })
})
