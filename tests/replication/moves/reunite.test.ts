/** A reunion takes few trips in a row, and fetches what all holders have only once. */
import { setImmediate as trip } from 'node:timers/promises'
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { Reuniter, type ReuniteParts } from '../../../replication/moves/reunite.js'

/** The questions that were under way together, trip by trip, and the holders that count. */
async function tripsWith (peers: readonly string[], silent = '', late = '') {
  const trips: string[] = []
  const told = new Set<string>()
  const exchanged: string[] = []
  const asked = new Map<string, () => void>()
  const ask = (what: string) => new Promise<void>(resolve => asked.set(what, resolve))
  const reunions = {
    apart: (busy: Map<string, unknown>) =>
      new Map(
        peers.filter(peer => !busy.has(peer) && !exchanged.includes(peer)).map(peer => [peer, [0]])
      ),
    needsRoster: (peer: string) => !told.has(peer),
    told: (peer: string) => told.add(peer),
    waitingFor: () => [0],
    exchanged: (_: number, peer: string) => exchanged.push(peer)
  }
  const reuniter = new Reuniter({
    moving: { putOff: new Set() },
    held: { reunions, contactLosses: 0 } as unknown as ReuniteParts['held'],
    canAsk: peer => peer !== late || trips.length > 0,
    learnRoster: peer => ask(`roster ${peer}`).then(() => peer !== silent),
    fetch: (peer, groups) => ask(`fetch ${peer}`).then(() => [...groups]),
    whole: fetched => Promise.resolve(new Set(fetched)),
    onFailed: error => trips.push(String(error)),
    onEnded: () => {}
  }, limitsWith({ maxPeersAtOnce: 3 }))
  reuniter.step()
  while (asked.size > 0) {
    trips.push([...asked.keys()].join(', '))
    for (const answer of asked.values()) answer()
    asked.clear()
    await trip()
    if (late !== '') reuniter.step()
  }
  return { trips, exchanged }
}

test('a few holders are asked side by side, and one is fetched from first (SPEC R19)', async t => {
  t.deepEqual(await tripsWith(['a', 'b', 'c', 'd']), {
    trips: ['roster a, roster b, roster c', 'fetch a', 'fetch b, fetch c, roster d', 'fetch d'],
    exchanged: ['a', 'b', 'c', 'd']
  })
})

test('a holder that does not tell its roster does not count, and others do (SPEC R19)', async t => {
  t.deepEqual(await tripsWith(['a', 'b'], 'a'), {
    trips: ['roster a, roster b', 'fetch b'],
    exchanged: ['b']
  })
})

test('a holder that is heard later is asked beside the first one (SPEC R19)', async t => {
  t.deepEqual(await tripsWith(['a', 'b'], '', 'b'), {
    trips: ['roster a', 'fetch a, roster b', 'fetch b'],
    exchanged: ['a', 'b']
  })
})
