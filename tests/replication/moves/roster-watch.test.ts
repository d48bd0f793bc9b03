/** The roster follows what the heartbeats of other nodes say. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import type { Member } from '../../../replication/membership/heartbeat.js'
import { RosterWatch, type RosterWatchParts } from '../../../replication/rebalance/roster-watch.js'
import { Roster } from '../../../replication/groups/roster.js'
import { emptyRoot } from '../../../storage/group-digests.js'
import { VirtualTime } from '../../support/virtual-time.js'

const TIMING = { memoryLostAfterMs: 60_000, diskLostAfterMs: 600_000 }

test('a store that was given its first entries while it fetched is waited for (SPEC R22)', t => {
  const ports = new VirtualTime(1).ports('a')
  const view = { viewVersion: 1, deafMs: 0, pace: { heartbeatMs: 500, failureTimeoutMs: 3000 } }
  const group = { phase: 'syncing', sequence: 0, root: emptyRoot(1) }
  const store = { id: 'of b', durable: true, openedMs: 1 }
  const peer = { id: 'b', incarnation: 2, count: 1 } as unknown as Member
  const members = [peer]
  const roster = new Roster({
    self: { id: 'of a', durable: true, node: 'a' },
    clock: ports.clock,
    timing: TIMING,
    maxStores: limits.maxRosterStores
  })
  const watch = new RosterWatch({
    cache: 'prices',
    shape: { replicas: 2 },
    topology: new Topology({ shards: 1, groups: 1 }),
    store: { id: 'of a', durable: true, openedMs: 1 },
    self: { id: 'a' },
    ports,
    membership: view,
    messenger: { transport: { connected: true, onConnection: () => ({ close: () => {} }) } }
  } as unknown as CacheContext, {
    roster,
    keepsFetched: () => true,
    inSync: { changes: 0 },
    onUpdate: () => {},
    held: { all: [], phase: () => undefined },
    peers: {
      all: () => members,
      cacheOf: () => ({ store, held: new Map([[0, group]]) }),
      groupAt: () => group
    }
  } as unknown as RosterWatchParts)
  watch.onHeartbeat(peer)
  group.root = 'of one entry that another node sent'
  watch.onHeartbeat({ ...peer, count: 2 })
  members.pop()
  view.viewVersion++
  watch.update()
  t.deepEqual(roster.missing(0).map(({ id }) => id), ['of b'])
  watch.close()
})
