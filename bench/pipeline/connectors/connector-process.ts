/** A node, a writer or a reader, for connector-scenes.ts. */
import { Readable, Writable, type Transform } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { serveTasks } from '../../../cli/demo/cold/task-process.js'
import { AsyncMap, Mark, Source } from '../../../connectors/index.js'
import { Lookups } from '../../../connectors/mapping/lookups.js'
import { ConcurrentMap } from '../../../connectors/mapping/concurrent-map.js'
import { piecesOf } from '../../../engine/base/pieces.js'
import { connect, openNode, type Cache } from '../../../index.js'
import { systemPorts } from '../../../node/system-ports.js'
import { quantile } from '../../measure.js'
import { putsOf, type Put } from '../events.js'
import { redis } from '../redis-system.js'
import type { Place, System } from '../system.js'
import type { Figures } from '../trials.js'

export type LookedUp = 'millpond' | 'redis'

interface TimedKey {
  readonly key: string
  readonly sentMs: number
}

const CLUSTER = 'connectors'

let cache: Cache
let peer: System
let puts: Put[]
let writing: Promise<number> | undefined
let isWriting = false

/** The same stream and the same gathering of keys, with an MGET in the place of getMany. */
class RedisMap extends ConcurrentMap<TimedKey, TimedKey> {
  readonly #lookups = new Lookups(peer as unknown as Cache, systemPorts.timers, {} as never)

  protected async resultOf (item: TimedKey): Promise<TimedKey> {
    if (await this.#lookups.get(item.key) === undefined) throw new Error(`${item.key} is missing`)
    return item
  }
}

function mapOf (system: LookedUp): Transform {
  if (system === 'redis') return new RedisMap({})
  return new AsyncMap(cache, { key: ({ key }: TimedKey) => key, map: item => item, miss: 'error' })
}

/** Gives how many are due, about each millisecond. */
async function* paced (perSecond: number, goesOn: () => boolean): AsyncGenerator<number> {
  const fromMs = performance.now()
  for (let done = 0; goesOn(); await sleep(1)) {
    const due = Math.min(4096, Math.floor((performance.now() - fromMs) * perSecond / 1000) - done)
    done += due
    if (due > 0) yield due
  }
}

const anyPut = (): Put => puts[Math.floor(Math.random() * puts.length)] as Put
const write = (system: LookedUp, some: readonly Put[]): Promise<unknown> =>
  system === 'redis'
    ? Promise.resolve(peer.write?.(some, {}))
    : cache.putMany(some, { ack: 'buffered', timeoutMs: 60_000 })

const tasks = {
  async node (servers: string): Promise<void> {
    const caches = { items: { shards: 64, replicas: 1 } }
    await (await openNode({ cluster: CLUSTER, nats: { servers }, caches })).whenReady()
  },
  async connect (servers: string, redisPort: number, records: number): Promise<void> {
    cache = (await connect({ cluster: CLUSTER, nats: { servers } })).cache('items')
    peer = await redis({ system: 'redis-keys', redisPort } as Place, false)
    puts = putsOf({ puts: records, live: records, feeds: 1, shapes: 1 })
  },
  async load (system: LookedUp): Promise<void> {
    for (const some of piecesOf(puts, 1000)) await write(system, some)
  },
  beginWriting (system: LookedUp, perSecond: number): void {
    isWriting = true
    writing = (async () => {
      const fromMs = performance.now()
      let written = 0
      for await (const due of paced(perSecond, () => isWriting)) {
        await write(system, Array.from({ length: due }, anyPut))
        written += due
      }
      return written / (performance.now() - fromMs) * 1000
    })()
  },
  /** @returns the writes per second */
  async endWriting (): Promise<number> {
    isWriting = false
    return await writing ?? 0
  },
  /** @param perSecond null for as many as it takes. A latency counts from before the stream */
  async lookUp (system: LookedUp, perSecond: number | null, forMs: number): Promise<Figures> {
    const [fromMs, tookMs] = [performance.now(), [] as number[]]
    const goesOn = (): boolean => performance.now() - fromMs < forMs
    const next = (): TimedKey => ({ key: anyPut()[0], sentMs: performance.now() })
    const keys = new Readable({
      objectMode: true,
      read: () => perSecond === null && keys.push(goesOn() ? next() : null)
    })
    const end = new Writable({
      objectMode: true,
      write ({ sentMs }: TimedKey, _, goOn) {
        tookMs.push(performance.now() - sentMs)
        goOn()
      }
    })
    const done = pipeline(keys, mapOf(system), end)
    if (perSecond !== null) {
      for await (const due of paced(perSecond, goesOn)) {
        for (let i = 0; i < due; i++) keys.push(next())
      }
      keys.push(null)
    }
    await done
    const [p50Ms, p95Ms, p99Ms] = [0.5, 0.95, 0.99].map(share => quantile(tookMs, share)) as [
      number,
      number,
      number
    ]
    return { perSecond: tookMs.length / (performance.now() - fromMs) * 1000, p50Ms, p95Ms, p99Ms }
  },
  /** It takes and commits a cursor each second. @returns its records per second */
  async read (group: string, forMs: number): Promise<number> {
    const source = new Source(cache, { group, markEveryRecords: 2 ** 31 - 1 })
    const fromMs = performance.now()
    let saved = ''
    setTimeout(() => source.stop(), forMs)
    for await (const item of source) {
      if (!(item instanceof Mark)) continue
      saved = item.cursor
      await item.commit()
    }
    return saved === '' ? 0 : source.counts.read / (performance.now() - fromMs) * 1000
  }
}

export type ConnectorTasks = typeof tasks
serveTasks(tasks)
