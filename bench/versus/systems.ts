/**
 * The systems that are compared, each with its default settings.
 *
 *   millpond   two nodes with data directories. A write returns when both have synced it to disk
 *   redis      the same job as a user would build it: HSET and a set of changed keys, with an
 *              append-only file and a replica. A write returns before either has it
 *   stream     XADD and XREAD on the same Redis. It merges nothing, and its backlog is unbounded
 */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redis, type ChainableCommander } from 'ioredis'
import { connect } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { CACHE, CLUSTER, startCluster, type Place } from '../cluster.js'
import { ensureServer } from '../ensure-server.js'
import { startRedis } from './redis-server.js'
import type { Row } from './workloads.js'

export const BATCH = 1000

interface ShardedPlace extends Place {
  readonly shards: number
}

export interface Running {
  /** The name and version of the server. */
  readonly version: string
  /** For `consume`, in another process. */
  readonly address: string
  /** Of all servers. The first replica comes first. */
  readonly pids: readonly number[]
  readonly putMany: (rows: ReadonlyArray<[key: string, fields: Row]>) => Promise<unknown>
  readonly put: (key: string, fields: Row) => Promise<unknown>
  readonly reads?: {
    readonly get: (key: string) => Promise<Readonly<Record<string, unknown>> | undefined>,
    readonly getMany: (keys: readonly string[]) => Promise<unknown>
  }
}

export interface System {
  readonly start: (place: ShardedPlace) => Promise<Running>
  /** Connects. The function then reads for ever, and gives the field `sent` of each record. */
  readonly consumer: (address: string) => Promise<(take: (sent: unknown) => void) => Promise<void>>
}

const millpond: System = {
  async start (place) {
    const { nats, nodes, cache } = await startCluster(place, ['--shards', String(place.shards)])
    return {
      version: `Node.js ${process.versions.node}`,
      address: nats.url,
      pids: [...nodes.map(({ child }) => child.pid as number), nats.pid],
      putMany: rows => cache.putMany(rows),
      put: (key, fields) => cache.put(key, fields),
      reads: { get: key => cache.get(key), getMany: keys => cache.getMany(keys) }
    }
  },

  async consumer (servers) {
    const cache = (await connect({ cluster: CLUSTER, nats: { servers } })).cache(CACHE)
    return async take => {
      for await (const batch of cache.consume({ group: 'g', batchSize: BATCH })) {
        for (const { fields } of batch.changes) take(fields['sent'])
        await batch.commit()
      }
    }
  }
}

async function startReplicatedRedis ({ folder, teardown }: Place) {
  const program = process.env['REDIS_SERVER'] ?? ensureServer('redis-server')
  const start = async (n: number, ...more: string[]) => {
    const dir = join(folder, String(n))
    mkdirSync(dir)
    const server = await startRedis(program, ['--appendonly', 'yes', '--dir', dir, ...more])
    teardown(server.stop)
    return server
  }
  const primary = await start(0)
  const replica = await start(1, '--replicaof', '127.0.0.1', String(primary.port))
  const client = new Redis(primary.port, '127.0.0.1')
  teardown(() => client.disconnect())
  const isReplicating = async () => (await client.info('replication')).includes('state=online')
  await waitFor(isReplicating, 'the replica of Redis', 60_000)
  const version = `Redis ${/redis_version:(\S+)/.exec(await client.info('server'))?.[1]}`
  return { client, version, address: String(primary.port), pids: [primary.pid, replica.pid] }
}

async function resultsOf<T> (commands: ChainableCommander): Promise<T[]> {
  return (await commands.exec() ?? []).map(([error, result]) => {
    if (error !== null) throw error
    return result as T
  })
}

function hashesOf (client: Redis, keys: readonly string[]): Promise<Row[]> {
  const commands = client.pipeline()
  for (const key of keys) commands.hgetall(key)
  return resultsOf(commands)
}

const redis: System = {
  async start (place) {
    const { client, ...running } = await startReplicatedRedis(place)
    const putMany: Running['putMany'] = rows => {
      const commands = client.pipeline()
      for (const [key, fields] of rows) commands.hset(key, fields)
      return resultsOf(commands.sadd('changed', rows.map(([key]) => key)))
    }
    return {
      ...running,
      putMany,
      put: (key, fields) => putMany([[key, fields]]),
      reads: { get: key => client.hgetall(key), getMany: keys => hashesOf(client, keys) }
    }
  },

  consumer (port) {
    const client = new Redis(Number(port), '127.0.0.1')
    return Promise.resolve(async take => {
      for (;;) {
        const keys = await client.spop('changed', BATCH)
        if (keys.length === 0) await sleep(1)
        else for (const hash of await hashesOf(client, keys)) take(hash['sent'])
      }
    })
  }
}

const stream: System = {
  async start (place) {
    const { client, ...running } = await startReplicatedRedis(place)
    const putMany: Running['putMany'] = rows => {
      const commands = client.pipeline()
      for (const [key, row] of rows) {
        commands.xadd('events', '*', 'k', key, 'v', JSON.stringify(row))
      }
      return resultsOf(commands)
    }
    return { ...running, putMany, put: (key, fields) => putMany([[key, fields]]) }
  },

  consumer (port) {
    const client = new Redis(Number(port), '127.0.0.1')
    return Promise.resolve(async take => {
      for (let last = '0';;) {
        const page = await client.xread('COUNT', BATCH, 'BLOCK', 0, 'STREAMS', 'events', last)
        for (const [id, [, , , json = '']] of page?.[0]?.[1] ?? []) {
          take((JSON.parse(json) as Row)['sent'])
          last = id
        }
      }
    })
  }
}

export const SYSTEMS = { millpond, redis, stream }
export type SystemName = keyof typeof SYSTEMS
