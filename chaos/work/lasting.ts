/**
 * A record that expires has to be there until then. The final records cannot show that: it is gone
 * in the end either way. So it is read again and again, once every holder has it.
 */
import type { Cache } from '../../node/cache/cache.js'
import { LAG_MS } from './lag.js'
import type { Truth } from './truth.js'

/** Under load the put alone may take half of it. */
export const LASTING_MS = 8000
const OPTIONS = { ack: 'all', ttlMs: LASTING_MS } as const
const LOOK_MS = 1000
/** The time of the nodes and that of the suite are read from different clocks. */
const MARGIN_MS = 500

/** @param pause waits for so many milliseconds at least, and says whether the load goes on */
export async function putAndLook (
  cache: Pick<Cache, 'put' | 'get'>,
  key: string,
  truth: Truth,
  pause: (ms: number) => Promise<boolean>
): Promise<void> {
  const { nowMs: calledMs, isApart: wasApart } = truth
  const endMs = calledMs + LASTING_MS - MARGIN_MS
  const put = cache.put(key, { lasts: true }, OPTIONS)
  const outcome = await truth.write(key, `put for ${LASTING_MS} ms`, OPTIONS.ack, put)
  const ackedMs = truth.nowMs
  while (await pause(LOOK_MS) && outcome === 'done' && !wasApart && truth.nowMs < endMs) {
    if (calledMs < truth.slowTimeUntilMs) return // its end may have been reckoned from that time
    const readMs = truth.nowMs
    if (truth.isApart || truth.inContactMs(ackedMs, readMs) < LAG_MS) continue
    const read = cache.get(key)
    const isAnswered = await truth.outcomeOf(`${key} read`, read) === 'done'
    if (!isAnswered || truth.nowMs >= endMs || truth.isApart) continue
    truth.judgedExpiries++
    if ((await read)?.['lasts'] === true) continue
    truth.wrong.push(truth.log.withWrites(key, `${key} expired early: read at ${readMs}`))
    return
  }
}
