/** Two regions of real nodes in this process. Their nats-servers are joined by a leaf node. */
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort, hubConfig, startLeafNode,
  startNatsServer } from '../../verification/chaos/network-nats.js'
import type { Link } from '../../verification/chaos/network-links.js'
import { RunScope } from '../../verification/chaos/scope.js'
import type { TopologyShape } from '../../engine/topology/topology.js'
import type { Cache } from '../../node/cache/cache.js'
import type { MillpondNode } from '../../node/lifecycle/local-node.js'
import { openNode } from '../../node/open-node.js'
import { groupsThatDiffer, type CacheStatus } from '../../pubsub/protocol/status.js'
import { waitFor } from '../../verification/testing/support.js'

const CACHE = 'offers'
const NODES = 2
const DEADLINE_MS = 180_000
/** All nodes share one event loop, on which a status of 30,000 shards takes its time. */
const TIMING = { failureTimeoutMs: 30_000, requestTimeoutMs: 20_000 }

export class LinkedRegions {
  /** By region. Each has all placement groups. */
  readonly nodes = { eu: [] as MillpondNode[], us: [] as MillpondNode[] }

  private constructor (
    readonly link: Link,
    readonly shape: TopologyShape,
    readonly urls: Readonly<Record<'eu' | 'us', string>>
  ) {}

  static async with (
    shape: TopologyShape,
    work: (regions: LinkedRegions) => Promise<void>
  ): Promise<void> {
    const scope = new RunScope(line => console.error(line), new AbortController().signal)
    try {
      const port = await freePort()
      const hub = await startNatsServer({ config: hubConfig(port) })
      scope.teardown(() => hub.kill())
      const { server, link } = await startLeafNode(scope, port)
      const regions = new LinkedRegions(link, shape, { eu: hub.url, us: server.url })
      scope.teardown(() => Promise.all(regions.all.map(node => node.close())))
      await Promise.all(
        (['eu', 'us'] as const).flatMap(region =>
          Array.from({ length: NODES }, (_, n) => regions.open(region, n))
        )
      )
      await regions.untilSame()
      await work(regions)
    } finally {
      await scope.end()
    }
  }

  async open (region: 'eu' | 'us', n: number): Promise<void> {
    const node = this.nodes[region][n] = await openNode(
      {
        cluster: region,
        name: `${region}${n}`,
        caches: { [CACHE]: { ...this.shape, replicas: NODES } },
        regions: { with: region === 'eu' ? 'us' : 'eu' },
        nats: { servers: this.urls[region] },
        expectNodes: NODES,
        timing: { ...TIMING, drainTimeoutMs: 1000 }
      },
      { onEvent: () => {} }
    )
    await node.whenReady()
  }

  get all (): MillpondNode[] {
    return [...this.nodes.eu, ...this.nodes.us]
  }

  cache (region: 'eu' | 'us', n = 0): Cache {
    return (this.nodes[region][n] as MillpondNode).cache(CACHE)
  }

  get statuses (): CacheStatus[] {
    return this.all.flatMap(node => node.status().caches[CACHE] ?? [])
  }

  sumOf (figure: 'bytes' | 'plainBytes' | 'entries' | 'resets'): number {
    return this.statuses.reduce((sum, { regions }) => sum + (regions?.[0]?.[figure] ?? 0), 0)
  }

  until (what: string, isSo: (statuses: CacheStatus[]) => boolean): Promise<void> {
    return waitFor(() => sleep(250).then(() => isSo(this.statuses)), what, DEADLINE_MS)
  }

  untilSame (): Promise<void> {
    return this.until(
      'the regions to be the same',
      statuses =>
        groupsThatDiffer(statuses).length === 0 &&
        statuses.every(({ regions: [link] = [] }) =>
          link?.state === 'linked' && link.unfollowedGroups + link.waitingShards === 0
        )
    )
  }

  async cut (): Promise<void> {
    this.link.cut()
    await this.until('silence', all => all.every(({ regions }) => regions?.[0]?.state === 'silent'))
  }
}
