/** A cluster that scrubs one shard every few seconds, and the ways to damage a replica of it. */
import type { ExecutionContext } from 'ava'
import { entriesOf } from '../../../engine/record/record.js'
import { cloneEntry, type Entry } from '../../../engine/record/entry.js'
import type { Shard } from '../../../engine/shard.js'
import { flipValue } from '../../../verification/sim/faults-corruption.js'
import type { ShardSet } from '../../../storage/shard-set.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'
import type { NodeConfig } from '../../../node/config.js'

export const PERIOD_MS = 2000
export const THREE = ['a', 'b', 'c']

export class Scrubbed extends Cluster {
  /** With records k0, k1, ... whose `n` is twice their number, compared once by each node. */
  static async open (
    t: ExecutionContext,
    names: readonly string[],
    { records = 40, config = {}, ...options }:
      & ClusterOptions
      & { readonly records?: number, readonly config?: Partial<NodeConfig> } = {}
  ): Promise<Scrubbed> {
    const cluster = new Scrubbed(t, {
      shards: 1,
      groups: 1,
      replicas: names.length,
      ...options,
      timing: { scrubPeriodMs: PERIOD_MS, ...options.timing }
    })
    await Promise.all(names.map(name => cluster.startNode(name, config)))
    await cluster.untilSettled()
    const puts = Array.from(
      { length: records },
      (_, i) => cluster.cache('a').put(`k${i}`, { n: i * 2 })
    )
    await cluster.time.wait(Promise.all(puts))
    await cluster.flush()
    await cluster.untilSettled()
    await cluster.round()
    return cluster
  }

  shards (name: string): ShardSet {
    const shards = this.insides.get(name)?.replicas.get(CACHE)?.replicator.shards
    if (shards === undefined) throw new Error(`${name} does not run`)
    return shards
  }

  scrubOf (name: string) {
    return this.insides.get(name)?.replicas.get(CACHE)?.replicator.maintenance.scrub.status
  }

  /** Until each node that scrubs has made a whole round. */
  async round (): Promise<void> {
    const names = [...this.nodes.keys()].filter(name => this.scrubOf(name)?.periodMs !== 0)
    const ends = names.map(name => (this.scrubOf(name)?.rounds ?? 0) + 2)
    const isOver = (name: string, i: number) => (this.scrubOf(name)?.rounds ?? 0) >= (ends[i] ?? 0)
    await this.time.until(() => names.every(isOver), 'a round of the scrub')
  }

  /** Changes the shard behind its state vector; with `isStored` its store too. */
  async damage (name: string, change: (found: Shard) => void, isStored = false): Promise<void> {
    const shards = this.shards(name)
    await this.time.wait(shards.during(0, async () => {
      change(shards.open(0))
      if (isStored) shards.compactions.now(shards.open(0))
      await shards.context.persister.synced()
    }))
  }

  /** As one node has it. */
  async recordAt (name: string, key: string) {
    const shards = this.shards(name)
    const read = shards.withShard(0, { kind: 'keys', keys: [key] }, () => shards.record(0, key))
    return await this.time.wait(Promise.resolve(read))
  }

  /** Each verdict of a node once, as `node verdict nodes`. */
  get alarms (): string[] {
    const all = this.events.flatMap(({ node, event }) =>
      event.type === 'scrub-differs'
        ? [`${node} ${event.verdict} ${event.nodes.toSorted().join('')}`]
        : []
    )
    return [...new Set(all)].sort()
  }
}

export function entryOf (found: Shard, key: string): Entry {
  const [entry] = entriesOf(found.objectsOf(key))
  if (entry === undefined) throw new Error(`there is no record ${key}`)
  return entry
}

export const flipping = (key: string) => (found: Shard): void => flipValue(entryOf(found, key))

/** Gives a record other entries under dots that the shard has seen. */
export function replace (found: Shard, key: string, entries: readonly Entry[]): void {
  const records = new Map([[key, entries.map(cloneEntry)]])
  found.repair({ cut: new Map(found.known), records, below: new Map() })
}
