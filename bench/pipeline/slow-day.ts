/**
 * A day in virtual time with a consumer 1,000 times slower than the writers. Each millisecond they
 * write one of all records in turn, and one hot key. It takes an hour, so it runs only when named.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { Ports } from '../../engine/ports.js'
import { openNode } from '../../index.js'
import { Scheduler } from '../../sim/world/scheduler.js'
import { atMost, heapBytes, type Target } from '../measure.js'

const HOURS = 24
const START_MS = Date.UTC(2027, 0, 1)
const CONSUMED_PER_SECOND = 2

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
    let [n, sinceHot, mostSinceHot, mostWaiting] = [0, 0, 0, 0]
    const write = (): void => {
      void cache.put(`k${++n % (records - 1)}`, { n }, { ack: 'buffered' })
      void cache.put('hot', { n }, { ack: 'buffered' })
      writer = time.after(1, 'write', write)
    }
    let writer = time.after(1, 'write', write)
    const handling = cache.handle({ group: 'g', ratePerSecond: CONSUMED_PER_SECOND }, ({ key }) => {
      mostSinceHot = Math.max(mostSinceHot, sinceHot = key === 'hot' ? 0 : sinceHot + 1)
    })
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
      atMost(
        `${name}: most deliveries between two of the hot key / live`,
        mostSinceHot / records,
        1
      ),
      atMost(`${name}: largest heap / that of the first hour`, Math.max(...later) / first, 1.1)
    ]
  }
  const day = { isOver: false }
  const targets = live().finally(() => day.isOver = true)
  const [all] = await Promise.all([targets, time.run(() => day.isOver)])
  return all
}
