/** Nodes in virtual time whose shards are cold, on stores that a test can watch and disturb. */
import type { ExecutionContext } from 'ava'
import { CACHE, Cluster, type ClusterOptions } from '../../support/cluster.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { Change } from '../../../engine/changes.js'
import type { NodeConfig } from '../../../node/config.js'
import type { ResidencyStatus } from '../../../pubsub/protocol/status.js'
import { coldReadsBy, type StoredTail } from '../../../storage/store.js'
import { withFilteredDeltaLogs } from '../../../verification/sim/world-disk.js'

export const keyAt = (i: number): string => `k${i}`

export class ColdCluster extends Cluster {
  /** Since the last `cool`: `tail`, `block`, `cursors`, ... */
  readonly reads: string[] = []
  /** Of the blocks and deltas that were read. */
  readBytes = 0
  /** Is awaited before each read, and may throw. */
  beforeRead: (what: string, node: string) => unknown = () => {}
  /** Receives each commit that has blocks. */
  onBlocks: (node: string) => void = () => {}
  isFull = false

  constructor (t: ExecutionContext, options: ClusterOptions = {}) {
    super(t, { shards: 1, groups: 1, replicas: 1, ...options })
    this.onStore = (store, node) => {
      const read = async (what: string): Promise<void> => {
        this.reads.push(what)
        await this.beforeRead(what, node)
      }
      return {
        getMeta: name => store.getMeta(name),
        setMeta: (name, value) => store.setMeta(name, value),
        shards: () => {
          this.reads.push('all')
          return store.shards()
        },
        close: () => store.close(),
        commit: batch => {
          if (batch.blocks.length > 0) this.onBlocks(node)
          return this.isFull ? Promise.reject(new Error('full')) : store.commit(batch)
        },
        readBlock: async (shard, index) => {
          await read('block')
          const block = await store.readBlock(shard, index)
          this.readBytes += block?.length ?? 0
          return block
        },
        cold: coldReadsBy(async (method, argument, filter) => {
          if (method !== 'saveHotSet' && method !== 'mend') await read(method)
          const cold = store.cold && withFilteredDeltaLogs(store.cold)
          const answer = await cold?.[method](argument as never, filter)
          if (method === 'tail') {
            this.readBytes += (answer as StoredTail | undefined)?.deltas.bytes.length ?? 0
          }
          return answer
        })
      }
    }
  }

  /** @param memoryBudgetBytes default: too few for any shard */
  async up (
    name = 'a',
    memoryBudgetBytes = 1024,
    config: Partial<NodeConfig> = {}
  ): Promise<Cache> {
    const node = await this.startNode(name, { memoryBudgetBytes, ...config })
    await this.time.wait(node.whenReady())
    return node.cache(CACHE)
  }

  async load (records: number): Promise<void> {
    const puts = Array.from(
      { length: records },
      (_, i) => this.cache('a').put(keyAt(i), { n: i }, { ack: 'buffered' })
    )
    await this.time.wait(Promise.all(puts))
  }

  residency (name = 'a'): ResidencyStatus {
    return this.node(name).status().caches[CACHE]?.residency as ResidencyStatus
  }

  /** Waits until no shard is resident. */
  async cool (): Promise<void> {
    const isCold = (name: string): boolean => this.residency(name).resident === 0
    await this.time.until(() => [...this.nodes.keys()].every(isCold), 'all shards to be cold')
    this.reads.length = 0
  }

  /** Reads and commits all that waits for a group. */
  changes (group: string, name = 'a'): Promise<Change[]> {
    const read = async (): Promise<Change[]> => {
      const found: Change[] = []
      for await (const batch of this.cache(name).consume({ group, stopWhenIdleMs: 1000 })) {
        found.push(...batch.changes)
        await batch.commit()
      }
      return found
    }
    return this.time.wait(read())
  }
}

/** One node `a`, with records that are all cold. */
export async function startCold (t: ExecutionContext, records: number, options?: ClusterOptions) {
  const cluster = new ColdCluster(t, options)
  const cache = await cluster.up()
  await cluster.load(records)
  await cluster.cool()
  return { cluster, cache, time: cluster.time }
}
