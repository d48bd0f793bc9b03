/** Wall clocks that are wrong do no harm while most nodes have the right time (SPEC T1 to T5). */
import { setTimeout as pause } from 'node:timers/promises'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { ScenarioContext, Scenario } from '../scenario.js'
import type { LoadOracle } from '../work/truth.js'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const TTL_MS = 8000
/** A delayed heartbeat makes the cluster time run slightly behind. */
const EARLY_MS = 1000

export const clockScenarios: readonly Scenario[] = [{
  name: 'clocks-wrong',
  shows: 'clocks that are ahead, behind or jump make no write fail, and no record expire early',
  nodes: ['ahead', 'slow', 'jumps', 'right', 'right2'],
  clocks: { ahead: HOUR_MS, slow: -2 * MINUTE_MS, jumps: 0 },
  clients: [{ name: 'client' }, { name: 'slow-client', clockMs: -2 * MINUTE_MS }],
  replicas: 2,
  ack: 'all',
  refusesNothing: true,
  run: async context => {
    const { cluster, chance, sleep, expect } = context
    const end = new AbortController()
    const written = new Map<string, number>()
    const watch = watchExpiring(context, written, end.signal)
    try {
      for (const aheadMs of [HOUR_MS, -HOUR_MS, 90_000, -90_000, 24 * HOUR_MS, 0]) {
        await sleep(chance.between(2500, 3500))
        cluster.programs.setClock('jumps', aheadMs)
      }
      await sleep(2000)
    } finally {
      end.abort()
      await watch
    }
    // A record that expires between the digests of two replicas would make them differ.
    await sleep(TTL_MS + EARLY_MS + 3 * intervals.expirySweepMs)
    const keys = [...written.keys()]
    const records = await cluster.cache.getMany(keys)
    const left = keys.filter((_, i) => records[i] !== undefined)
    expect(
      keys.length > 0 && left.length === 0,
      `records have expired; these have not: ${left.slice(0, 5).join()}`
    )
    for (const name of ['ahead', 'slow', 'jumps']) {
      expect(cluster.eventsOf(name, 'clock-differs') > 0, `${name} says that its clock differs`)
    }
  }
}]

/**
 * Writes records with a time to live, and checks that none expires early.
 * @param written receives their keys, and the time of each put
 */
async function watchExpiring (
  { cluster: { caches }, truth }: ScenarioContext,
  written: Map<string, number>,
  end: AbortSignal
): Promise<void> {
  for (let i = 0; !end.aborted; i++) {
    const cache = caches[i % caches.length] as Cache
    const fromMs = truth.nowMs
    const put = cache.put(`ttl${i}`, { i }, { ttlMs: TTL_MS, ack: 'all' })
    const outcome = await truth.outcomeOf('a put that expires', put)
    if (outcome === 'done') written.set(`ttl${i}`, fromMs)
    await truth.outcomeOf('a read', checkNotExpired(cache, written, truth))
    await pause(50)
  }
}

async function checkNotExpired (
  cache: Cache,
  written: ReadonlyMap<string, number>,
  truth: LoadOracle
): Promise<void> {
  const records = await cache.getMany([...written.keys()])
  const answeredMs = truth.nowMs
  for (const [n, [key, fromMs]] of [...written].entries()) {
    const isThere = records[n] !== undefined
    if (!isThere && answeredMs < fromMs + TTL_MS - EARLY_MS) {
      truth.wrong.push(`${key}, written at ${fromMs}, had expired at ${answeredMs}`)
    }
  }
}
