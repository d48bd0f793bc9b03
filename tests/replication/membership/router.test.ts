/** Which replica of a placement group is asked first. */
import test from 'ava'
import type { Member } from '../../../replication/membership/heartbeat.js'
import type { Membership } from '../../../replication/membership/membership.js'
import { PHASES, type Phase } from '../../../replication/membership/phases.js'
import { noReplica, Router, type Self } from '../../../replication/membership/router.js'

const shape = { shards: 1, groups: 1, replicas: 1 }

function routerAmong (phases: readonly Phase[], own?: Phase): Router {
  const members = new Map(
    phases.map(phase => [phase, {
      id: phase,
      weight: 1,
      caches: { prices: { ...shape, held: new Map([[0, { phase }]]) } }
    } as unknown as Member])
  )
  return new Router({
    cache: 'prices',
    shape,
    membership: { members, viewVersion: 0 } as unknown as Membership,
    ...own === undefined ? {} : { self: { id: 'self', phase: () => own } as unknown as Self }
  })
}

test('replicas are asked in the order of what they are sure to have (SPEC R18)', t => {
  const order: readonly Phase[] = ['ready', 'leaving', 'stale', 'syncing', 'stray']
  t.deepEqual([...order].sort(), [...PHASES].sort())
  t.deepEqual(routerAmong(PHASES).replicas(0), order)
  for (const [place, own] of order.entries()) {
    const withSelf: string[] = [...order]
    withSelf.splice(place, 0, 'self')
    t.deepEqual(
      routerAmong(PHASES, own).replicas(0),
      withSelf,
      'among equals this node comes first'
    )
  }
})

test('a cluster that started over with other shards holds nothing for an old reader', t => {
  const holding = (shards: number): Member =>
    ({
      id: `n${shards}`,
      weight: 1,
      caches: {
        prices: { shards, groups: 1, replicas: 1, held: new Map([[0, { phase: 'ready' }]]) }
      }
    }) as unknown as Member
  const members = new Map([['n1', holding(1)]])
  const membership = { members, viewVersion: 0 }
  const router = new Router({ cache: 'prices', membership: membership as unknown as Membership })
  t.deepEqual(router.replicas(0), ['n1'])
  members.delete('n1')
  members.set('n4', holding(4))
  membership.viewVersion++
  t.deepEqual(router.replicas(0), [])
})

test('a changed view costs a reader what is held, not members times groups (SPEC B6)', t => {
  const groups = 50
  let looked = 0
  const members = new Map(
    Array.from({ length: groups }, (_, i) => {
      const held = new Map([[i, { phase: 'ready' }]])
      const get = held.get.bind(held)
      held.get = group => {
        looked++
        return get(group)
      }
      const caches = { prices: { shards: groups, groups, replicas: 1, held } }
      return [`n${i}`, { id: `n${i}`, weight: 1, caches } as unknown as Member]
    })
  )
  const membership = { members, viewVersion: 0 } as unknown as Membership
  const router = new Router({ cache: 'prices', membership })
  t.deepEqual(router.groupsWithoutHolder(), [])
  for (let group = 0; group < groups; group++) t.deepEqual(router.replicas(group), [`n${group}`])
  t.true(looked <= groups, `${looked} looks`)
})

test('a process without a connection does not blame the nodes alone', t => {
  const membership = { members: new Map() } as unknown as Membership
  for (const connected of [true, false]) {
    const router = new Router({ cache: 'prices', membership, transport: { connected } })
    for (const { message } of [router.unheard(), noReplica(router, [0])]) {
      t.is(message.includes('lost its connection'), !connected)
    }
  }
})
