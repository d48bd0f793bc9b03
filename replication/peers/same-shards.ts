/**
 * Two nodes compare shards only while both have the same history (SPEC R65). A shard that one of
 * them does not know would pass for an empty one, and a placement group for one that is whole.
 */
import { UnavailableError } from '../../engine/errors.js'
import type { Topology } from '../../engine/topology/topology.js'

/** Batches name their history themselves, and the others name no shards. */
const WITHOUT_SHARDS: ReadonlySet<string> = new Set(['resend', 'roster', 'knows', 'consumerGroups'])

export function isAboutShards (op: string): boolean {
  return !WITHOUT_SHARDS.has(op)
}

/** @param history the one that a piece of work has begun with. @throws UnavailableError */
export function assertHistory (topology: Pick<Topology, 'history'>, history: unknown): void {
  if (topology.history === history) return
  throw new UnavailableError(
    'the shards are being split or merged, and one of the two nodes has not applied that yet'
  )
}
