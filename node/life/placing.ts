/**
 * Changes the weight, zone or host of a running node, or drains it (SPEC R44, R45, ADR 81). The
 * node tells its place in each heartbeat, and all compute placement from that. So a change is one
 * more heartbeat, and placement groups move as after a join.
 *
 *   invariants   a change is taken whole or not at all, and ends with the process
 */
import { UnavailableError } from '../../engine/errors.js'
import type { NodePlace } from '../../pubsub/requests/status-protocol.js'
import type { View } from '../../replication/contexts.js'
import type { Replicator } from '../../replication/replicator.js'
import { checkPlaceChange } from '../config.js'
import type { NodeContext } from '../node-context.js'
import type { NodeSelf } from './node-self.js'

export interface PlacingParts {
  readonly self: NodeSelf
  readonly membership: Pick<View, 'selfChanged'>
  readonly replicators: ReadonlyMap<string, Pick<Replicator, 'placeGroups'>>
}

/** @throws ConfigError; UnavailableError where the node is leaving. Nothing has changed then */
export function changePlace (
  { limits, onEvent }: NodeContext,
  { self, membership, replicators }: PlacingParts,
  given: unknown
): NodePlace {
  const change = checkPlaceChange(given, limits)
  if (Object.keys(change).length === 0) return self.place
  if (self.weight === 0) throw new UnavailableError(`${self.name} is leaving`)
  self.change(change)
  membership.selfChanged()
  for (const replicator of replicators.values()) replicator.placeGroups()
  onEvent({ type: 'place-changed', ...self.place })
  return self.place
}
