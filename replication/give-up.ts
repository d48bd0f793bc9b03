/** An operator says that a store will not come back. Three parts may be waiting for it. */
import { UNNAMED } from './roster/known-store.js'
import type { RollCall } from './moves/roll-call.js'
import type { RosterWatch } from './moves/roster-watch.js'
import type { Scrub } from './scrub/scrub.js'

export interface GivenUpStore {
  readonly id: string
  readonly node: string
}

/**
 * @param named the id of the store, or the name of its node
 * @returns the stores that this node had waited for. The scrub knows only the names of nodes
 */
export function giveUp (
  named: string,
  [watch, rollCall, scrub]: readonly [RosterWatch, RollCall, Scrub]
): GivenUpStore[] {
  const given = [...watch.giveUp(named), ...rollCall.giveUp(named)]
  const hasStood = scrub.giveUp(given[0]?.node ?? named)
  if (hasStood && given.length === 0) return [{ id: UNNAMED, node: named }]
  return given.map(({ id, node }) => ({ id, node }))
}
