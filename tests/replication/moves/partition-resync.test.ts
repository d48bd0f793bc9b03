/** A resync takes few round trips in a row, and fetches what all replicas have only once. */
import { setImmediate as roundTrip } from 'node:timers/promises'
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { PartitionResync,
  type PartitionResyncParts } from '../../../replication/rebalance/partition-resync.js'
import { startCluster } from '../../support/cluster.js'
import { PeerRequests } from '../../support/peer-requests.js'

/** The requests that were under way together in each round trip, and the replicas that count. */
async function roundTripsWith (peers: readonly string[]) {
  const roundTrips: string[] = []
  const sentRoster = new Set<string>()
  const exchanged: string[] = []
  const asked = new Map<string, () => void>()
  const ask = (what: string) => new Promise<void>(resolve => asked.set(what, resolve))
  const resyncs = {
    plan: (busy: Map<string, unknown>) =>
      new Map(
        peers.filter(peer => !busy.has(peer) && !exchanged.includes(peer)).map(peer => [peer, [0]])
      ),
    needsRoster: (peer: string) => !sentRoster.has(peer),
    rosterReceived: (peer: string) => sentRoster.add(peer),
    waitingFor: () => [0],
    resynced: (_: number, peer: string) => exchanged.push(peer)
  }
  const resync = new PartitionResync({
    moving: { postponed: new Set() },
    held: { resyncs, contactLosses: 0 } as unknown as PartitionResyncParts['held'],
    canAsk: () => true,
    fetcher: {
      fetchRoster: peer => ask(`roster ${peer}`).then(() => true),
      prefetch: (_, groups) => Promise.resolve(groups),
      fetch: (peer, _, fetched) => ask(`fetch ${peer}`).then(() => fetched(0, true)),
      catchUp: fetched => Promise.resolve(new Set(fetched))
    },
    onFailed: error => roundTrips.push(String(error)),
    onEnded: () => {}
  }, limitsWith({ maxPeersAtOnce: 3 }))
  resync.step()
  while (asked.size > 0) {
    roundTrips.push([...asked.keys()].join(', '))
    for (const answer of asked.values()) answer()
    asked.clear()
    await roundTrip()
  }
  return { roundTrips, exchanged }
}

// In a cluster, the repairs of gaps run beside the resync, and hide this order.
test('replicas are asked concurrently, and one is fetched from first (SPEC R19)', async t => {
  t.deepEqual(await roundTripsWith(['a', 'b', 'c', 'd']), {
    roundTrips: ['roster a, roster b, roster c', 'fetch a', 'fetch b, fetch c, roster d',
      'fetch d'],
    exchanged: ['a', 'b', 'c', 'd']
  })
})

test('a replica that returns later is asked beside a slow one (SPEC R19)', async t => {
  const shape = { shards: 1, groups: 1, replicas: 3 }
  const cluster = await startCluster(t, ['a', 'b', 'c'], { seed: 1, ...shape })
  const { network, time } = cluster
  network.disconnect('a')
  await time.advance(5000)
  const asked = new Set<string>()
  const requests = new PeerRequests(cluster)
  requests.delayOf = ({ sender, receiver, op }) => {
    if (sender === 'a' && op === 'roster') asked.add(receiver)
    return sender === 'a' ? 2500 : 0
  }
  network.partition('a', 'c')
  network.reconnect('a')
  await time.until(() => asked.has('b'), 'the request to b')
  network.heal()
  await time.advance(1500)
  t.deepEqual([...asked], ['b', 'c'])
  requests.delayOf = () => 0
  await cluster.untilSettled()
})
