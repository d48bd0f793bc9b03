/**
 * `millpond demo --watch`: three nodes in three zones of this process, and the programs of shop.ts,
 * behind the dashboard of the first node until SIGINT or SIGTERM. All data is made up, so records
 * are shown to everybody on this machine, and the token, which is made for this run, is printed.
 */
import { randomBytes } from 'node:crypto'
import { createDashboard } from '../../../dashboard/dashboard.js'
import { intervals } from '../../../engine/timing.js'
import { connect } from '../../../node/client.js'
import { createNetwork } from '../../../node/network.js'
import { serveMetrics } from '../../../node/observe/metrics-server.js'
import { createMetrics } from '../../../node/observe/process-metrics.js'
import { openNode } from '../../../node/open-node.js'
import { runAllStepsInOrder } from '../../../engine/base/every-step.js'
import { EXIT, starting } from '../../failure.js'
import { writeNdjson, writeText } from '../../output.js'
import { onInterrupt } from '../../signals.js'
import { runShop, type ShopOptions } from './shop.js'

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
