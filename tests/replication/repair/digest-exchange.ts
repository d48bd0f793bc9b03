/** An exchange on made-up parts, whose peer answers with digests and unpacked diffs. */
import type { CacheContext } from '../../../replication/contexts.js'
import { Exchange, type ExchangeParts } from '../../../replication/repair/exchange.js'
import { CursorFetch } from '../../../replication/rounds/cursor-fetch.js'
import { DigestTrips } from '../../../replication/rounds/digest-trips.js'

export function digestExchange (context: CacheContext, parts: ExchangeParts): Exchange {
  const cursors = new CursorFetch(context, parts)
  const tally = { spent: () => {}, round: () => {} }
  const exchange = new Exchange(context, {
    ...parts,
    trips: new DigestTrips(context, { ...parts, cursors, tally }),
    tally,
    inbox: Object.assign(parts.inbox, { missing: () => ({ state: 'none' }) })
  })
  const close = exchange.close.bind(exchange)
  exchange.close = () => {
    cursors.close()
    close()
  }
  return exchange
}
