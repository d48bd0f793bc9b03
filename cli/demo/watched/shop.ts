/**
 * The demo's applications: feeds at a varying rate, and consumer groups that each show a different
 * state.
 *
 *   search     two members that keep up
 *   repricer   is rate-limited, and falls behind while the feeds are fast
 *   mailer     fails for a few items, which become dead letters; a replay succeeds
 *   archive    has no consumer: its lag grows, it holds tombstones back, and it can be reset
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { MillpondError } from '../../../engine/errors.js'
import type { Cache } from '../../../node/cache/cache.js'
import { marketplaceEvents, type MarketplaceOptions } from '../marketplace.js'

const STEP_MS = 50
/** The rate in events per second oscillates around this, with a period of one minute. */
const MEAN_RATE = 1200
/** One event in this many is accompanied by a get and an increment of `views`. */
const VIEW_EVERY = 5
/** Changes per second that the repricer takes. */
const SLOW_RATE = 400
const MAX_DEAD_LETTERS = 12

export interface ShopOptions extends Pick<MarketplaceOptions, 'seed' | 'items'> {
  readonly signal: AbortSignal
}

/** Resolves after the signal, once all programs have ended. */
export async function runShop (market: Cache, letters: Cache, options: ShopOptions): Promise<void> {
  const { signal } = options
  await market.resetGroup('archive', 'latest')
  const read = async (group: string, name: string, more = {}): Promise<void> => {
    for await (const batch of market.consume({ group, member: { name }, signal, ...more })) {
      await batch.commit()
    }
  }
  const failed = new Set<string>()
  const mailer = market.handle(
    { group: 'mailer', member: { name: 'mailer-1' }, attempts: 1, deadLetters: letters, signal },
    ({ key, fields }) => {
      if (fields['stock'] !== 0 || failed.has(key) || failed.size === MAX_DEAD_LETTERS) return
      failed.add(key)
      throw new Error('the mail server refused the sold-out notice')
    }
  )
  await Promise.all([
    feed(market, options),
    read('search', 'search-1'),
    read('search', 'search-2'),
    read('repricer', 'repricer-1', { ratePerSecond: SLOW_RATE }),
    mailer.ended
  ])
}

async function feed (market: Cache, { seed, items, signal }: ShopOptions): Promise<void> {
  const events = marketplaceEvents({ seed, items, events: Number.MAX_SAFE_INTEGER, startMs: 0 })
  for (let step = 0; !signal.aborted; step++) {
    const rate = MEAN_RATE * (1 + 0.7 * Math.sin(step * STEP_MS / 60_000 * 2 * Math.PI))
    const calls: Array<Promise<unknown>> = [sleep(STEP_MS)]
    for (let done = 0; done < rate * STEP_MS / 1000; done++) {
      const next = events.next()
      if (next.done === true) return
      const { key, fields: { deleted, ...fields } } = next.value
      calls.push(deleted === true ? market.delete(key) : market.put(key, fields))
      if (deleted === true || done % VIEW_EVERY !== 0) continue
      calls.push(market.get(key), market.increment(key, 'views'))
    }
    await Promise.all(calls.map(call => call.catch(skipTimeout)))
  }
}

/** Calls time out when the machine stalls. The events are made up, so the demo goes on. */
function skipTimeout (error: unknown): void {
  if (!(error instanceof MillpondError && (error.retryable || error.changed === 'maybe'))) {
    throw error
  }
}
