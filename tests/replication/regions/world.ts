/** Regions of whole nodes on virtual time. The name of a node is its region's and a digit. */
import type { ExecutionContext } from 'ava'
import type { Fields } from '../../../engine/base/values.js'
import type { NodeConfig } from '../../../node/config.js'
import { groupsThatDiffer, type CacheStatus } from '../../../pubsub/protocol/status.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'

export const TWO = { eu: ['us'], us: ['eu'] }
export const THREE = { ap: ['eu', 'us'], eu: ['ap', 'us'], us: ['ap', 'eu'] }
export const CHAIN = { ap: ['eu'], eu: ['ap', 'us'], us: ['eu'] }

type Layout = Readonly<Record<string, string[]>>
type Figure = 'bytes' | 'plainBytes' | 'entries' | 'resets' | 'failingShards'

export class World extends Cluster {
  constructor (t: ExecutionContext, readonly layout: Layout, options: ClusterOptions) {
    super(t, { shards: 4, groups: 2, ...options })
  }

  /** @param nodes of each region */
  static async of (t: ExecutionContext, layout: Layout, options: ClusterOptions = {}, nodes = 2) {
    const world = new World(t, layout, options)
    const names = Object.keys(layout).flatMap(it => [1, 2, 3].slice(0, nodes).map(n => it + n))
    await Promise.all(names.map(name => world.run(name)))
    await world.untilSame()
    return world
  }

  async run (name: string, config: Partial<NodeConfig> = {}): Promise<void> {
    const cluster = name.slice(0, 2)
    await this.startNode(name, {
      cluster,
      regions: { with: this.layout[cluster] ?? [] },
      ...config
    })
  }

  namesIn (region: string): string[] {
    return [...this.nodes.keys()].filter(name => name.startsWith(region))
  }

  statuses (region = ''): CacheStatus[] {
    return this.namesIn(region).flatMap(name => this.node(name).status().caches[CACHE] ?? [])
  }

  links (region = '') {
    return this.statuses(region).flatMap(({ regions = [] }) => regions)
  }

  sumOf (figure: Figure, region = ''): number {
    return this.links(region).reduce((sum, link) => sum + link[figure], 0)
  }

  async cutOff (region: string): Promise<void> {
    const inside = this.namesIn(region)
    this.network.partition(inside, this.namesIn('').filter(name => !inside.includes(name)))
    await this.untilLinks(region, 'silent')
  }

  /** From now on all messages from one region to another share one queue. */
  narrowLinks (bytesPerSecond: number): { bytes: number } {
    const { clock, timers } = this.time.ports('links')
    const [carried, freeAtMs] = [{ bytes: 0 }, new Map<string, number>()]
    for (const transport of this.transports.values()) {
      const publish = transport.publish.bind(transport)
      transport.publish = (subject, bytes, replyTo) => {
        if (!subject.startsWith('mpr.')) return publish(subject, bytes, replyTo)
        const [link, nowMs] = [subject.split('.', 3).join(), clock.monotonicMs()]
        const endMs = Math.max(nowMs, freeAtMs.get(link) ?? 0) +
          bytes.length * 1000 / bytesPerSecond
        freeAtMs.set(link, endMs)
        carried.bytes += bytes.length
        const own = bytes.slice()
        timers.after(endMs - nowMs, () => transport.connected && publish(subject, own, replyTo))
        return true
      }
    }
    return carried
  }

  untilLinks (region: string, state: string): Promise<void> {
    return this.time.until(() => this.links(region).every(it => it.state === state), state)
  }

  untilSame (): Promise<void> {
    return this.time.until(
      () =>
        this.statuses().every(({ held }) => held.every(({ phase }) => phase === 'ready')) &&
        groupsThatDiffer(this.statuses()).length === 0 &&
        this.links().every(it =>
          it.state === 'linked' && it.unfollowedGroups + it.waitingShards === 0
        ),
      'the regions to be the same'
    )
  }

  async fill (node: string, prefix: string, count: number, fields: Fields = { n: 1 }) {
    const records = Array.from({ length: count }, (_, n) => [prefix + n, fields] as const)
    await this.time.wait(this.cache(node).putMany(records, { ack: 'durable' }))
  }

  recordsAt (node: string): Promise<Map<string, Fields>> {
    return this.scan(this.cache(node))
  }

  countOf (type: Parameters<Cluster['eventsOf']>[0], region = ''): number {
    return this.events.filter(({ node, event }) => event.type === type && node.startsWith(region))
      .length
  }
}
