/** A resync takes few trips in a row, and fetches what all replicas have only once. */
import { setImmediate as roundTrip } from 'node:timers/promises'
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { PartitionResync,
  type PartitionResyncParts } from '../../../replication/rebalance/group-moves.js'

/** The requests that were under way together, trip by trip, and the replicas that count. */
async function roundTripsWith (peers: readonly string[], silent = '', late = '') {
  const roundTrips: string[] = []
  const told = new Set<string>()
  const exchanged: string[] = []
  const asked = new Map<string, () => void>()
  const ask = (what: string) => new Promise<void>(resolve => asked.set(what, resolve))
  const resyncs = {
    apart: (busy: Map<string, unknown>) =>
      new Map(
        peers.filter(peer => !busy.has(peer) && !exchanged.includes(peer)).map(peer => [peer, [0]])
      ),
    needsRoster: (peer: string) => !told.has(peer),
    told: (peer: string) => told.add(peer),
    waitingFor: () => [0],
    exchanged: (_: number, peer: string) => exchanged.push(peer)
  }
  const reuniter = new PartitionResync({
    moving: { postponed: new Set() },
    held: { resyncs, contactLosses: 0 } as unknown as PartitionResyncParts['held'],
    canAsk: peer => peer !== late || roundTrips.length > 0,
    learnRoster: peer => ask(`roster ${peer}`).then(() => peer !== silent),
    fetch: (peer, groups) => ask(`fetch ${peer}`).then(() => [...groups]),
    whole: fetched => Promise.resolve(new Set(fetched)),
    onFailed: error => roundTrips.push(String(error)),
    onEnded: () => {}
  }, limitsWith({ maxPeersAtOnce: 3 }))
  reuniter.step()
  while (asked.size > 0) {
    roundTrips.push([...asked.keys()].join(', '))
    for (const answer of asked.values()) answer()
    asked.clear()
    await roundTrip()
    if (late !== '') reuniter.step()
  }
  return { roundTrips, exchanged }
}

test('a few holders are asked side by side, and one is fetched from first (SPEC R19)', async t => {
  t.deepEqual(await roundTripsWith(['a', 'b', 'c', 'd']), {
    roundTrips: ['roster a, roster b, roster c', 'fetch a', 'fetch b, fetch c, roster d',
      'fetch d'],
    exchanged: ['a', 'b', 'c', 'd']
  })
})

test('a holder that does not tell its roster does not count, and others do (SPEC R19)', async t => {
  t.deepEqual(await roundTripsWith(['a', 'b'], 'a'), {
    roundTrips: ['roster a, roster b', 'fetch b'],
    exchanged: ['b']
  })
})

test('a holder that is heard later is asked beside the first one (SPEC R19)', async t => {
  t.deepEqual(await roundTripsWith(['a', 'b'], '', 'b'), {
    roundTrips: ['roster a', 'fetch a, roster b', 'fetch b'],
    exchanged: ['a', 'b']
  })
})
