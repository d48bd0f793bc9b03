/**
 * Checks that a record does not expire early. The final records cannot show that, because it is
 * gone by then either way. So it is read repeatedly, once every replica has it.
 */
import type { Cache } from '../../node/cache/cache.js'
import { LAG_MS } from './lag.js'
import type { LoadOracle } from './truth.js'

/** Under load the put alone may take half of it. */
export const EXPIRY_TTL_MS = 8000
const OPTIONS = { ack: 'all', ttlMs: EXPIRY_TTL_MS } as const
const POLL_MS = 1000
/** The time of the nodes and that of the suite are read from different clocks. */
const MARGIN_MS = 500

/** @param pause waits at least this many milliseconds, and returns whether the load continues */
export async function putAndCheckExpiry (
  cache: Pick<Cache, 'put' | 'get'>,
  key: string,
  truth: LoadOracle,
  pause: (ms: number) => Promise<boolean>
): Promise<void> {
  const { nowMs: calledMs, isPartitioned: wasPartitioned } = truth
  const endMs = calledMs + EXPIRY_TTL_MS - MARGIN_MS
  const put = cache.put(key, { lasts: true }, OPTIONS)
  const outcome = await truth.write(key, `put for ${EXPIRY_TTL_MS} ms`, OPTIONS.ack, put)
  const ackedMs = truth.nowMs
  while (await pause(POLL_MS) && outcome === 'done' && !wasPartitioned && truth.nowMs < endMs) {
    // its expiry may have been computed from the slow clock
    if (calledMs < truth.slowTimeUntilMs) return
    const readMs = truth.nowMs
    if (truth.isPartitioned || truth.inContactMs(ackedMs, readMs) < LAG_MS) continue
    const read = cache.get(key)
    const isAnswered = await truth.outcomeOf(`${key} read`, read) === 'done'
    if (!isAnswered || truth.nowMs >= endMs || truth.isPartitioned) continue
    truth.judgedExpiries++
    if ((await read)?.['lasts'] === true) continue
    truth.wrong.push(truth.log.withWrites(key, `${key} expired early: read at ${readMs}`))
    return
  }
}
