/** Nodes of one process, the first of them behind its dashboard, and requests to that. */
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Scope } from '../../verification/chaos/scope.js'
import type { DetailedRecord } from '../../dashboard/records/records.js'
import type { Overview } from '../../dashboard/stats/cluster-view.js'
import { createDashboard, type DashboardOptions } from '../../dashboard/index.js'
import { createMetrics, createNetwork, openNode, serveMetrics, type Cache,
  type NodeConfig } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'

export const TOKEN = 'the-token-of-this-test'

const CACHES = {
  c: { shards: 8, groups: 4, replicas: 1, indexes: { n: 'range' } },
  letters: { shards: 1, replicas: 1 }
} as const

export function viewerOf (url: string, token?: string) {
  const headers: Record<string, string> = token ? { authorization: `Bearer ${token}` } : {}
  const raw = (name: string, query: Record<string, string> = {}, more: RequestInit = {}) =>
    fetch(new URL(`/api/${name}?${new URLSearchParams(query).toString()}`, url), {
      headers,
      ...more
    })
  async function get<T> (name: string, query?: Record<string, string>): Promise<T> {
    const answer = await raw(name, query)
    if (!answer.ok) throw new Error(`${name}: ${answer.status} ${await answer.text()}`)
    return await answer.json() as T
  }
  return {
    raw,
    get,
    /** The states of a record, as the node streams them. */
    async *states (cache: string, key: string): AsyncGenerator<DetailedRecord, void> {
      const { body } = await raw('changes', { cache, key })
      for await (const line of createInterface(Readable.from(body as AsyncIterable<Uint8Array>))) {
        const state = JSON.parse(line) as DetailedRecord
        yield state
      }
    },
    async act (body: object): Promise<{ status: number, body: Record<string, unknown> }> {
      const answer = await raw('act', {}, { method: 'POST', body: JSON.stringify(body) })
      return { status: answer.status, body: await answer.json() as Record<string, unknown> }
    },
    async overviewWhen (what: string, holds: (overview: Overview) => boolean): Promise<Overview> {
      let last: Overview | undefined
      // Each request has a connection of its own.
      const isSo = async () => holds(last = await get<Overview>('overview')) || sleep(50, false)
      await waitFor(isSo, what, 60_000)
      return last as Overview
    }
  }
}

export async function served (
  t: Pick<Scope, 'teardown'>,
  options: DashboardOptions = {},
  more: Partial<NodeConfig> = {},
  wiring: Parameters<typeof openNode>[1] = {}
) {
  const [metrics, network] = [createMetrics({ processMetrics: false }), createNetwork()]
  const dashboard = createDashboard(metrics, options)
  const server = await serveMetrics(metrics, { port: 0, dashboard })
  t.teardown(async () => {
    dashboard.close()
    await server.close()
  })
  const open = async (name: string, own: Partial<NodeConfig> = {}) => {
    const timing = { joinWaitMs: name === 'a' ? 0 : 100, settleMs: 10, drainTimeoutMs: 100 }
    const config = { cluster: 'test', name, caches: CACHES, timing, ...more, ...own }
    const node = await openNode(config, {
      network,
      onEvent () {},
      ...wiring,
      ...name === 'a' && { metrics }
    })
    t.teardown(() => node.close())
    await node.whenReady()
    return node
  }
  const node = await open('a')
  const url = new URL('/', server.url).href
  const [viewer, admin] = [viewerOf(url), viewerOf(url, TOKEN)]
  return {
    url,
    server,
    dashboard,
    metrics,
    network,
    node,
    get cache () {
      return node.cache('c')
    },
    open,
    viewer,
    admin
  }
}

/** Has the group `g` fail for all that waits, so that each key becomes a dead letter. */
export async function failAll (
  cache: Cache,
  deadLetters: Cache,
  reason: string
): Promise<void> {
  let hasFailed = false
  const handling = cache.handle({ group: 'g', attempts: 1, deadLetters }, () => {
    hasFailed = true
    throw new Error(reason)
  })
  await waitFor(
    async () => hasFailed && (await cache.describeGroup('g'))?.lag.keys === 0,
    'all to be dead letters'
  )
  await handling.drain()
}
