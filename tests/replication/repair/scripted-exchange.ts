/** An exchange on made-up parts, whose rounds and diffs the test provides. */
import type { CacheContext } from '../../../replication/contexts.js'
import { Exchange, type ExchangeParts } from '../../../replication/repair/exchange.js'
import type { RoundComparison } from '../../../replication/repair/sketch-round.js'

export function scriptedExchange (context: CacheContext, parts: ExchangeParts): Exchange {
  return new Exchange(context, {
    ...parts,
    counters: { spent: () => {}, round: () => {} },
    inbox: Object.assign(parts.inbox, { missing: () => ({ state: 'none' }) })
  })
}

/** A round in which the peer is in sync in these placement groups, and these shards differ. */
export function roundOf (groups: readonly number[], shards: readonly number[]): RoundComparison {
  const facts = new Map(groups.map(group => [group, { sequence: 5, isInSync: true }]))
  return { facts, shards, unlike: shards, left: [] }
}
