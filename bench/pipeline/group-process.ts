/** A node, or some members of a consumer group, for group-scenes.ts. */
import { setTimeout as sleep } from 'node:timers/promises'
import { serveTasks } from '../../cli/demo/cold/task-process.js'
import { connect, openNode, type Cache, type MillpondClient } from '../../index.js'
import { waitFor } from '../../testing/wait-for.js'

export interface GroupPlace {
  readonly cluster: string
  readonly nats: { readonly servers: string }
}

const CACHE = 'items'
const BATCH = 1000
const PATIENCE_MS = 120_000

let cache: Cache
let client: MillpondClient
let records = 0
let lost = 0

const tasks = {
  async node (place: GroupPlace, name: string, shards: number): Promise<void> {
    const caches = { [CACHE]: { shards, replicas: 2 } }
    const node = await openNode({ ...place, name, caches, expectNodes: 2 })
    await node.whenReady()
    cache = node.cache(CACHE)
  },
  async load (count: number): Promise<void> {
    for (let at = 0; at < count; at += BATCH) {
      const puts = Array.from({ length: BATCH }, (_, i) => [`k${at + i}`, { price: i }] as const)
      await cache.putMany(puts, { ack: 'all', timeoutMs: PATIENCE_MS })
    }
  },
  async connect (place: GroupPlace): Promise<void> {
    client = await connect(place, {
      onEvent: event => {
        if (event.type !== 'consumer-assigned') return
        lost += event.lost.shards.length + event.lost.unlistedShards
      }
    })
  },
  /** @param workMs that the program waits for each batch */
  join (group: string, members: number, workMs: number): void {
    const read = async (): Promise<void> => {
      for await (const batch of client.cache(CACHE).consume({ group })) {
        if (workMs > 0) await sleep(workMs)
        await batch.commit()
        records += batch.changes.length
      }
    }
    for (let member = 0; member < members; member++) void read()
  },
  /** Waits until its members have all shards, a cursor in each, and nothing to read. */
  async settled (shards: number): Promise<{ lost: number }> {
    await waitFor(
      async () => {
        await sleep(10)
        const { consumers } = client
        return consumers.every(it => it.shards > 0 && it.cursors === it.shards) &&
          consumers.reduce((sum, it) => sum + it.shards, 0) === shards
      },
      'the members',
      PATIENCE_MS
    )
    return { lost }
  },
  records: () => records
}

export type GroupTasks = typeof tasks
serveTasks(tasks)
