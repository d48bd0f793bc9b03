/** A store that an operator has declared lost for good. */
import { UNNAMED } from './roster/known-store.js'
import type { PresenceCheck } from './moves/roll-call.js'
import type { RosterWatch } from './moves/roster-watch.js'
import type { Scrub } from './scrub/scrub.js'

export interface GivenUpStore {
  readonly id: string
  readonly node: string
}

/**
 * Stops the three components that may be waiting for a store from waiting for it.
 * @param named the id of the store, or the name of its node
 * @returns the stores that this node was waiting for. The scrub knows only node names
 */
export function giveUp (
  named: string,
  [watch, probe, scrub]: readonly [RosterWatch, PresenceCheck, Scrub]
): GivenUpStore[] {
  const given = [...watch.giveUp(named), ...probe.giveUp(named)]
  const hasStood = scrub.giveUp(given[0]?.node ?? named)
  if (hasStood && given.length === 0) return [{ id: UNNAMED, node: named }]
  return given.map(({ id, node }) => ({ id, node }))
}
