/** Nodes of an earlier release know of no hosts in placement, and all have to agree on owners. */
import test from 'ava'
import type { Member } from '../../../replication/membership/heartbeat.js'
import { CACHE } from '../../support/cluster.js'
import { keysOf, ZonedCluster } from './zoned-cluster.js'

const NAMES = ['a1', 'a1x', 'a2', 'a2x']
const GROUPS = 16

test('hosts count once the last node of an earlier release is replaced (SPEC R40)', async t => {
  const cluster = new ZonedCluster(t, { replicas: 2, groups: GROUPS, shards: GROUPS })
  const earlier = new Set(NAMES)
  // An earlier node neither says that it places by hosts, nor reads that of others.
  cluster.onInside = ({ membership }, name) => {
    const members = membership.members as Map<string, Member>
    const set = members.set.bind(members)
    members.set = (id, member) =>
      set(
        id,
        earlier.has(id) || earlier.has(name) ? { ...member, placesByHost: undefined } : member
      )
    for (const [id, member] of members) members.set(id, member)
  }
  const onOneHost = (): number =>
    Array.from({ length: GROUPS }, (_, group) => cluster.holders(group))
      .filter(([first = '', second = '']) => first.slice(0, 2) === second.slice(0, 2)).length
  await cluster.start(...NAMES)
  await cluster.untilSettled()
  const crowded = onOneHost()
  t.true(crowded > 0)
  const keys = keysOf(100)
  await cluster.write(cluster.cache('a1'), keys)
  for (const name of NAMES) {
    t.is(onOneHost(), crowded)
    await cluster.close(name)
    earlier.delete(name)
    await cluster.start(name)
    await cluster.untilSettled() // all are ready, and name the same owners
  }
  t.is(onOneHost(), 0)
  t.is((await cluster.scan(cluster.node('a1').cache(CACHE))).size, keys.length)
})
