/**
 * A day in virtual time with a consumer 1,000 times slower than the writers. Each millisecond they
 * write one of all records in turn, and one hot key. It takes an hour, so it runs only when named.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { Ports } from '../../engine/ports.js'
import { openNode, type Change } from '../../index.js'
import { Scheduler } from '../../sim/world/scheduler.js'
import { atMost, heapBytes, type Target } from '../measure.js'

const HOURS = 24
const START_MS = Date.UTC(2027, 0, 1)
const CONSUMED_PER_SECOND = 2

/** From the first delivery of the hot key on. A pass is of one shard, and shards differ in size. */
class HotWaits {
  ofAll = 0
  #shard: number | undefined
  readonly #keys = new Set<string>()
  #since = { all: 0, shard: 0 }
  #mostOfShard = 0

  get ofShard (): number {
    return this.#shard === undefined ? Infinity : this.#mostOfShard / this.#keys.size
  }

  note ({ key, shard }: Change): void {
    if (key === 'hot') this.#shard = shard
    if (this.#shard === undefined) return
    this.ofAll = Math.max(this.ofAll, ++this.#since.all)
    if (shard !== this.#shard) return
    this.#keys.add(key)
    this.#mostOfShard = Math.max(this.#mostOfShard, ++this.#since.shard)
    if (key === 'hot') this.#since = { all: 0, shard: 0 }
  }
}

export async function slowDay (name: string, quick: boolean): Promise<Target[]> {
  const [records, hourMs] = quick ? [10, 2000] : [1000, 3_600_000]
  setFlagsFromString('--expose-gc')
  globalThis.gc ??= runInNewContext('gc') as NonNullable<typeof globalThis.gc>
  const time = new Scheduler({ onEvent: () => {}, afterEvent: () => {} })
  const ports: Ports = {
    clock: { wallMs: () => START_MS + time.nowMs, monotonicMs: () => time.nowMs },
    timers: { after: (delayMs, run) => time.after(delayMs, 'timer', run) },
    random: { uint32: () => Math.floor(Math.random() * 2 ** 32) }
  }
  const live = async (): Promise<Target[]> => {
    const caches = { items: { shards: 16, replicas: 1 } }
    const node = await openNode({ cluster: 'day', caches }, { ports })
    const cache = node.cache('items')
    let [n, mostWaiting] = [0, 0]
    const hot = new HotWaits()
    const write = (): void => {
      void cache.put(`k${++n % (records - 1)}`, { n }, { ack: 'buffered' })
      void cache.put('hot', { n }, { ack: 'buffered' })
      writer = time.after(1, 'write', write)
    }
    let writer = time.after(1, 'write', write)
    const options = { group: 'g', ratePerSecond: CONSUMED_PER_SECOND }
    const handling = cache.handle(options, change => hot.note(change))
    const heaps: number[] = []
    for (let hour = 0; hour < HOURS; hour++) {
      await time.sleep(hourMs)
      mostWaiting = Math.max(mostWaiting, (await cache.describeGroup('g'))?.lag.keys ?? Infinity)
      heaps.push(heapBytes())
    }
    writer.cancel()
    await handling.drain()
    await node.close()
    const [first = 0, ...later] = heaps
    return [
      atMost(`${name}: most waiting / live records`, mostWaiting / records, 1),
      atMost(`${name}: longest wait of the hot key, in passes over its shard`, hot.ofShard, 1),
      atMost(`${name}: the same in passes over all records`, hot.ofAll / records, 16),
      atMost(`${name}: largest heap / that of the first hour`, Math.max(...later) / first, 1.1)
    ]
  }
  const day = { isOver: false }
  const targets = live().finally(() => day.isOver = true)
  const [all] = await Promise.all([targets, time.run(() => day.isOver)])
  return all
}
