/**
 * A record that expires has to be there until then. The final records cannot show that: it is gone
 * in the end either way. So it is read once every holder has it, and before its time is up.
 */
import type { Cache } from '../../node/cache/cache.js'
import { SOON_TTL_MS } from '../../sim/workloads/fields/dated.js'
import { LAG_MS } from './lag.js'
import type { Truth } from './truth.js'

const OPTIONS = { ack: { durable: 'all' }, ttlMs: SOON_TTL_MS } as const
/** The time of the nodes and that of the suite are read from different clocks. */
const MARGIN_MS = 200

/** @param pause waits for so many milliseconds at least, and says whether the load goes on */
export async function putAndLook (
  cache: Pick<Cache, 'put' | 'get'>,
  key: string,
  truth: Truth,
  pause: (ms: number) => Promise<boolean>
): Promise<void> {
  const { nowMs: calledMs, isApart: wasApart } = truth
  const put = cache.put(key, { lasts: true }, OPTIONS)
  const outcome = await truth.write(key, `put for ${SOON_TTL_MS} ms`, OPTIONS.ack, put)
  const ackedMs = truth.nowMs
  if (!await pause(LAG_MS + MARGIN_MS) || outcome !== 'done' || wasApart) return
  const readMs = truth.nowMs
  const read = cache.get(key)
  if (await truth.outcomeOf(`${key} read`, read) !== 'done' || await read !== undefined) return
  const isDue = !truth.isApart && truth.inContactMs(ackedMs, readMs) >= LAG_MS
  if (isDue && truth.nowMs < calledMs + SOON_TTL_MS - MARGIN_MS) {
    truth.wrong.push(truth.log.withWrites(key, `${key} has ended early: read at ${readMs}`))
  }
}
