/** A cluster with records, whose shards a test doubles. */
import type { ExecutionContext } from 'ava'
import type { Cache, ConsumeOptions, NodeConfig } from '../../../index.js'
import type { Exported } from '../../../pubsub/admin/export-format.js'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'
import { keysOf } from '../zones/zoned-cluster.js'

/** No multiple of the placement groups. */
export const FIRST = 6
export const SPLIT_KEYS = keysOf(120)

export async function splitCluster (
  t: ExecutionContext,
  names: readonly string[] = ['a', 'b'],
  options: ClusterOptions = {},
  more: Partial<NodeConfig> = {}
) {
  const shape = { shards: FIRST, groups: 4, replicas: options.replicas ?? 2 }
  const cluster = new Cluster(t, { ...shape, ...options })
  const config = { caches: { [CACHE]: { ...shape, indexes: { n: 'range' as const } } }, ...more }
  const start = (...some: string[]) => Promise.all(some.map(it => cluster.startNode(it, config)))
  await start(...names)
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  const cache = client.cache(CACHE)
  const putAll = (n: number) =>
    cluster.time.wait(Promise.all(SPLIT_KEYS.map(key => cache.put(key, { n }, { ack: 'durable' }))))
  await putAll(0)
  const untilSplit = (shards: number) =>
    cluster.time.until(() =>
      [...cluster.nodes.values()].map(node => node.status().caches[CACHE])
        .every(it => it?.shards === shards && it.parentsLeft === 0), `${shards} shards`)
  const split = async (shards: number) => {
    await cluster.time.wait(client.split(CACHE, shards))
    await untilSplit(shards)
  }
  const merge = async (shards: number) => {
    await cluster.time.wait(client.merge(CACHE, shards))
    await untilSplit(shards)
  }
  /** After a restart of all nodes, each of them has these fields under every key. */
  const assertStored = async (fields: object) => {
    for (const name of names) await cluster.close(name)
    await start(...names)
    await cluster.untilSettled()
    for (const node of names) {
      const records = await cluster.scan(cluster.cache(node), node)
      t.deepEqual([...records.values()], SPLIT_KEYS.map(() => fields))
    }
  }
  return { cluster, client, cache, start, putAll, split, merge, untilSplit, assertStored }
}

/** A consumer that commits each batch, until it is stopped. */
export function consuming (cluster: Cluster, cache: Cache, options: ConsumeOptions) {
  const stop = new AbortController()
  const seen = { keys: [] as string[], resets: 0, cursor: '', rows: new Map<number, string>() }
  const ended = (async () => {
    for await (const batch of cache.consume({ ...options, signal: stop.signal })) {
      seen.keys.push(...batch.changes.map(({ key }) => key))
      seen.resets += batch.resets.length
      seen.cursor = batch.cursor
      for (const [shard, text] of batch.shardCursors) seen.rows.set(shard, text)
      await batch.commit()
    }
  })()
  const end = async () => {
    await cluster.time.advance(5000)
    stop.abort()
    await cluster.time.wait(ended)
    return seen
  }
  return { seen, end }
}

/** An import that waits after half of SPLIT_KEYS, until it is told to go on. */
export async function halfImported (cluster: Cluster, cache: Cache, items: readonly Exported[]) {
  const half = SPLIT_KEYS.length / 2
  let [given, goOn] = [0, (): void => {}]
  const importing = cache.import((async function* () {
    for (const item of items) {
      if (++given === half) await new Promise<void>(resolve => goOn = resolve)
      yield item
    }
  })())
  await cluster.time.until(() => given === half, 'half of the import')
  return { importing, goOn }
}
