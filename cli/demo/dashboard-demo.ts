/**
 * `millpond demo --watch`: runs three nodes in three zones and some sample applications in this
 * process, with the dashboard of the first node, until SIGINT or SIGTERM. All data is made up, so
 * records are visible to every user of this machine, and the admin token of this run is printed.
 */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { createDashboard } from '../../dashboard/dashboard.js'
import { runAllStepsInOrder } from '../../engine/async/concurrency.js'
import { MillpondError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { connect } from '../../node/client.js'
import { serveMetrics } from '../../node/observe/metrics-server.js'
import { createMetrics } from '../../node/observe/metrics.js'
import { openNode } from '../../node/open-node.js'
import { createNetwork } from '../../node/system.js'
import { EXIT, starting } from '../failure.js'
import { writeNdjson, writeText } from '../output.js'
import { onInterrupt } from '../terminal.js'
import { marketplaceEvents, type MarketplaceOptions } from './marketplace.js'

/*
 * The demo's applications: feeds at a varying rate, and consumer groups that each show a different
 * state.
 *
 *   search     two members that keep up
 *   repricer   is rate-limited, and falls behind while the feeds are fast
 *   mailer     fails for a few items, which become dead letters; a replay succeeds
 *   archive    has no consumer: its lag grows, it holds tombstones back, and it can be reset
 */

const STEP_MS = 50
/** The rate in events per second oscillates around this, with a period of one minute. */
const MEAN_RATE = 1200
/** One event in this many is accompanied by a get and an increment of `views`. */
const VIEW_EVERY = 5
/** Changes per second that the repricer takes. */
const SLOW_RATE = 400
const MAX_DEAD_LETTERS = 12

interface ShopOptions extends Pick<MarketplaceOptions, 'seed' | 'items'> {
  readonly signal: AbortSignal
}

/** Resolves after the signal, once all programs have ended. */
async function runShop (market: Cache, letters: Cache, options: ShopOptions): Promise<void> {
  const { signal } = options
  await market.resetGroup('archive', 'latest')
  const read = async (group: string, name: string, more = {}): Promise<void> => {
    for await (const batch of market.consume({ group, member: { name }, signal, ...more })) {
      await batch.commit()
    }
  }
  const failed = new Set<string>()
  const mailer = market.handle(
    { group: 'mailer', member: { name: 'mailer-1' }, attempts: 1, deadLetters: letters, signal },
    ({ key, fields }) => {
      if (fields['stock'] !== 0 || failed.has(key) || failed.size === MAX_DEAD_LETTERS) return
      failed.add(key)
      throw new Error('the mail server refused the sold-out notice')
    }
  )
  await Promise.all([
    feed(market, options),
    read('search', 'search-1'),
    read('search', 'search-2'),
    read('repricer', 'repricer-1', { ratePerSecond: SLOW_RATE }),
    mailer.ended
  ])
}

async function feed (market: Cache, { seed, items, signal }: ShopOptions): Promise<void> {
  const events = marketplaceEvents({ seed, items, events: Number.MAX_SAFE_INTEGER, startMs: 0 })
  for (let step = 0; !signal.aborted; step++) {
    const rate = MEAN_RATE * (1 + 0.7 * Math.sin(step * STEP_MS / 60_000 * 2 * Math.PI))
    const calls: Array<Promise<unknown>> = [sleep(STEP_MS)]
    for (let done = 0; done < rate * STEP_MS / 1000; done++) {
      const next = events.next()
      if (next.done === true) return
      const { key, fields: { deleted, ...fields } } = next.value
      calls.push(deleted === true ? market.delete(key) : market.put(key, fields))
      if (deleted === true || done % VIEW_EVERY !== 0) continue
      calls.push(market.get(key), market.increment(key, 'views'))
    }
    await Promise.all(calls.map(call => call.catch(skipTimeout)))
  }
}

/** Calls time out when the machine stalls. The events are made up, so the demo goes on. */
function skipTimeout (error: unknown): void {
  if (!(error instanceof MillpondError && (error.retryable || error.changed === 'maybe'))) {
    throw error
  }
}

const ZONES = { a: 'east', b: 'west', c: 'north' }
const CACHES = {
  market: {
    shards: 1024,
    groups: 16,
    replicas: 2,
    indexes: { price: 'range', warehouse: 'equality' }
  },
  'dead-letters': { shards: 4, replicas: 2 }
} as const

export interface WatchedFlags extends Omit<ShopOptions, 'signal'> {
  /** 0 picks any free port. */
  readonly port: number
  readonly json?: boolean
}

export async function runWatched ({ port, json, ...shop }: WatchedFlags): Promise<number> {
  const interrupt = onInterrupt()
  const ending = new AbortController()
  /** Cleanup steps, in reverse order of opening. */
  const open: Array<() => Promise<unknown> | void> = [() => interrupt.end()]
  try {
    const [metrics, network] = [createMetrics(), createNetwork()]
    const adminToken = randomBytes(12).toString('hex')
    const dashboard = createDashboard(metrics, { show: 'records', adminToken })
    const server = await serveMetrics(metrics, { port, dashboard })
    open.unshift(() => dashboard.close(), () => server.close())
    const nodes = await starting(Promise.all(
      Object.entries(ZONES).map(([name, zone], at) => {
        const timing = { joinWaitMs: intervals.demoJoinWaitMs }
        const config = { cluster: 'demo', name, zone, caches: CACHES, timing }
        return openNode(config, { network, ...at === 0 && { metrics } })
      })
    ))
    open.unshift(() => Promise.all(nodes.map(node => node.close())))
    for (const node of nodes) await node.whenReady()
    const client = await connect({ cluster: 'demo' }, { network })
    open.unshift(() => ending.abort(), () => client.close())
    const url = new URL('/', server.url).href
    await (json === true ? writeNdjson([{ dashboard: url, adminToken }]) : writeText(
      `The demo's dashboard is at ${url} until Ctrl-C.\nTo pause, reset and replay there, ` +
        `unlock it with this run's token: ${adminToken}\n`
    ))
    await runShop(client.cache('market'), client.cache('dead-letters'), {
      ...shop,
      signal: AbortSignal.any([interrupt.signal, ending.signal])
    })
    return EXIT.ok
  } finally {
    await runAllStepsInOrder(open.map(close => async () => {
      await close()
    }))
  }
}
