/** Lost hints: a placement group stays suspect until its replica has told its digests. */
import test from 'ava'
import { UnavailableError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { systemPorts } from '../../../node/system.js'
import { ReplicaChoice, type ConsumerScope } from '../../../pubsub/consumer/scope.js'
import { Positions } from '../../../pubsub/consumer/positions.js'
import { LostHints } from '../../../pubsub/consumer/change-watch.js'
import type { Router } from '../../../replication/membership/router.js'

/** Two placement groups, held by a and b, of which each check finds that something is new there. */
function looking (answer: (replica: string, groups: readonly number[]) => Promise<unknown>) {
  const topology = new Topology({ shards: 2, groups: 2 })
  const positions = new Positions(topology, limits)
  const asked: string[] = []
  const lost = new LostHints({
    context: {
      limits,
      slots: { run: (_: unknown, ask: () => unknown) => ask() },
      router: { cache: 'prices', topology, rootAt: () => 'another' },
      requests: {
        begin: () => ({}),
        ask: (replica: string, _: string, { groups }: { readonly groups: number[] }) => {
          asked.push(replica)
          return answer(replica, groups)
        }
      }
    },
    replicas: new ReplicaChoice(
      { replicas: (group: number) => [['a'], ['b']][group] } as unknown as Router,
      systemPorts.clock
    ),
    positions
  } as unknown as ConsumerScope)
  return { lost, positions, asked }
}

const news = (groups: readonly number[]) => groups.map(group => [group, 'another'])

test('the shards of a replica that cannot be asked are read, at another one (SPEC C6)', async t => {
  const { lost, positions, asked } = looking(async (replica, groups) => {
    if (replica === 'a') throw new UnavailableError('a is away')
    return news(groups)
  })
  await lost.check()
  t.deepEqual(asked, [])
  await t.throwsAsync(lost.check(), { message: 'a is away' })
  t.deepEqual(new Set(positions.dirty()), new Set([0, 1]))
})

test('a replica that does not answer holds up no check of the others (SPEC C6)', async t => {
  const { lost, positions, asked } = looking((replica, groups) =>
    replica === 'a' ? new Promise(() => {}) : Promise.resolve(news(groups))
  )
  for (let i = 0; i < 4; i++) {
    void lost.check()
    await new Promise(resolve => setImmediate(resolve))
  }
  t.deepEqual(asked, ['a', 'b', 'b'])
  t.deepEqual([...positions.dirty()], [1])
})
