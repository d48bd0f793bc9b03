/** The replica that a node fetches from must get all that the node recovered from its store. */
import test from 'ava'
import { TimeoutError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { covers, type StateVector } from '../../../engine/base/state-vector.js'
import { recoveryTimeoutMs } from '../../../engine/timing.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import type { ReplicationEvent } from '../../../replication/events.js'
import { RecoveredState } from '../../../replication/rebalance/recovered-state.js'
import type { PeerClient } from '../../../replication/peers/peer-client.js'
import { PeerServer, type PeerServerParts } from '../../../replication/peers/peer-server.js'
import { VirtualTime } from '../../support/virtual-time.js'

const PACE = { heartbeatMs: 500, failureTimeoutMs: 3000 }

/** Four shards in two placement groups: the even ones are in group 0. Replica b has `theirs`. */
function recovering () {
  const time = new VirtualTime(1)
  const theirs = new Map<number, StateVector>()
  const events: ReplicationEvent[] = []
  const fetched: string[] = []
  const members = new Map([['a', 1], ['b', 1], ['c', 2]])
  const context = {
    cache: 'prices',
    topology: new Topology({ shards: 4, groups: 2 }),
    self: { id: 'a', incarnation: 1 },
    limits: { ...limits, maxItemsPerRequest: 1 },
    ports: time.ports('a'),
    membership: { pace: PACE, members },
    onEvent: (event: ReplicationEvent) => events.push(event)
  } as unknown as CacheContext
  const replica = { isFetching: false }
  const server = new PeerServer(context, {
    shards: {
      hasSeen: (shard: number, all: StateVector) => covers(theirs.get(shard) ?? new Map(), all)
    },
    held: { has: () => true },
    named: { add: () => {} },
    isFetching: () => replica.isFetching,
    fetch: (peer: string, group: number) => fetched.push(`${group} of ${peer}`)
  } as unknown as PeerServerParts)
  let isAway = false
  const client = {
    life: (id: string) => ({ id, incarnation: members.get(id) }),
    ask: (_: unknown, op: string, request: object) =>
      isAway
        ? Promise.reject(new TimeoutError('takes at b', 3000))
        : server.answer({ op, cache: 'prices', to: 1, ...request })
  } as unknown as PeerClient
  const untold = { facts: new Map(), shards: [], unlike: [], left: [] }
  const recovered = new RecoveredState(context, client, { compare: () => Promise.resolve(untold) })
  /** Asks b with every heartbeat. @returns the groups that do not wait at the end */
  const askFor = async (ms: number): Promise<number[]> => {
    for (let left = ms; left > PACE.heartbeatMs; left -= PACE.heartbeatMs) {
      await time.advance(PACE.heartbeatMs)
      if ((await recovered.takenBy('b', [0])).length > 0) return [0]
    }
    return []
  }
  return {
    time,
    theirs,
    replica,
    events,
    fetched,
    members,
    recovered,
    askFor,
    setAway: (away: boolean) => {
      isAway = away
    }
  }
}

test('a group waits until its replica has every shard that was recovered (SPEC R25)', async t => {
  const { theirs, fetched, recovered } = recovering()
  t.deepEqual(await recovered.takenBy('b', [0, 1]), [0, 1], 'nothing was recovered')
  recovered.add(0, () => new Map([[7, 5]]))
  recovered.add(2, () => new Map([[7, 1], [8, 2]]))
  t.deepEqual(await recovered.takenBy('b', [0, 1]), [1])
  t.deepEqual(fetched, ['0 of a', '0 of a'], 'one question for each shard')
  t.regex(
    recovered.lack(0) ?? '',
    /a is waiting until b has fetched the data of placement group 0 .* that a recovered/
  )
  t.is(recovered.lack(1), undefined)
  theirs.set(0, new Map([[7, 5]])).set(2, new Map([[7, 1], [8, 1]]))
  t.deepEqual(await recovered.takenBy('b', [0, 1]), [1], 'one entry of shard 2 is missing')
  theirs.set(2, new Map([[7, 1], [8, 2], [9, 9]]))
  t.deepEqual(await recovered.takenBy('b', [0, 1]), [0, 1])
})

test('a replica that takes nothing more holds nothing up for ever (SPEC R25)', async t => {
  const { time, theirs, events, recovered, askFor } = recovering()
  const timeoutMs = recoveryTimeoutMs(PACE)
  recovered.add(0, () => new Map([[7, 5]]))
  recovered.add(2, () => new Map([[7, 5]]))
  t.deepEqual(await recovered.takenBy('b', [0]), [])
  t.deepEqual(await askFor(timeoutMs), [])
  theirs.set(0, new Map([[7, 5]]))
  t.deepEqual(await recovered.takenBy('b', [0]), [], 'it took one of two shards')
  t.deepEqual([await askFor(timeoutMs), events], [[], []])
  await time.advance(PACE.heartbeatMs)
  t.deepEqual(await recovered.takenBy('b', [0]), [0])
  t.like(events, [{ type: 'repair-failed', node: 'b' }])
  t.is(recovered.lack(0), undefined)
})

test('the time in which a replica was out of reach does not count (SPEC R25)', async t => {
  const { time, events, recovered, setAway } = recovering()
  recovered.add(0, () => new Map([[7, 5]]))
  t.deepEqual(await recovered.takenBy('b', [0]), [])
  setAway(true)
  await time.advance(recoveryTimeoutMs(PACE) / 2)
  await t.throwsAsync(recovered.takenBy('b', [0]), { code: 'TIMEOUT' })
  await time.advance(recoveryTimeoutMs(PACE))
  setAway(false)
  t.deepEqual([await recovered.takenBy('b', [0]), events], [[], []])
})

test('another replica is asked for all of it again (SPEC R25)', async t => {
  const { theirs, members, recovered } = recovering()
  recovered.add(0, () => new Map([[7, 5]]))
  theirs.set(0, new Map([[7, 5]]))
  t.deepEqual(await recovered.takenBy('b', [0]), [0])
  theirs.clear()
  t.deepEqual(await recovered.takenBy('c', [0]), [])
  t.regex(recovered.lack(0) ?? '', /a is waiting until c has/)
  members.delete('c')
  t.is(recovered.lack(0), undefined, 'c has left, and another one is asked next')
})

test('a replica that fetches stops the clock, and does not set it back (SPEC R25)', async t => {
  const { replica, events, recovered, askFor } = recovering()
  const timeoutMs = recoveryTimeoutMs(PACE)
  recovered.add(0, () => new Map([[7, 5]]))
  t.deepEqual(await askFor(timeoutMs * 0.75), [])
  replica.isFetching = true
  t.deepEqual([await askFor(timeoutMs * 3), events], [[], []])
  replica.isFetching = false
  t.deepEqual(await askFor(timeoutMs / 2), [0])
})

test('a group does not wait for what the store has lost since its start (SPEC R25)', async t => {
  const { theirs, recovered } = recovering()
  recovered.add(0, () => new Map([[7, 5]]))
  t.deepEqual(await recovered.takenBy('b', [0]), [])
  recovered.lost(0, () => new Map([[7, 2]]))
  t.deepEqual(await recovered.takenBy('b', [0]), [], 'what is left has to be taken')
  theirs.set(0, new Map([[7, 2]]))
  t.deepEqual(await recovered.takenBy('b', [0]), [0])
})
