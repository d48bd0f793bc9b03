/** Calls that are repeated for a time, some of them at once. */
import type { Cache } from '../../index.js'
import { machineMs, quantile } from '../measure.js'
import { BATCH } from '../versus/systems.js'
import type { Row } from '../versus/workloads.js'

export const BATCHES_IN_FLIGHT = 4

export interface Rate {
  readonly perSecond: number
  /** Of one call. */
  readonly p95Ms?: number
}

/** @param call is given the number of the call */
export async function repeat (
  forMs: number,
  atOnce: number,
  call: (n: number) => Promise<unknown>,
  mostCalls = Infinity
): Promise<Required<Rate>> {
  const [fromMs, latencies] = [machineMs(), [] as number[]]
  let next = 0
  await Promise.all(Array.from({ length: atOnce }, async () => {
    for (let askedMs = fromMs; askedMs < fromMs + forMs && next < mostCalls;) {
      await call(next++)
      const nowMs = machineMs()
      latencies.push(nowMs - askedMs)
      askedMs = nowMs
    }
  }))
  return { perSecond: next / (machineMs() - fromMs) * 1000, p95Ms: quantile(latencies, 0.95) }
}

/** @param work returns how many records it has handled */
export async function rateOf (work: () => Promise<number>): Promise<Rate> {
  const fromMs = machineMs()
  return { perSecond: await work() / (machineMs() - fromMs) * 1000 }
}

export async function putAll (
  cache: Cache,
  count: number,
  rowOf: (n: number) => [key: string, fields: Row]
): Promise<number> {
  let next = 0
  await Promise.all(Array.from({ length: BATCHES_IN_FLIGHT }, async () => {
    while (next < count) {
      const from = next
      next = Math.min(count, next + BATCH)
      await cache.putMany(Array.from({ length: next - from }, (_, n) => rowOf(from + n)))
    }
  }))
  return count
}
