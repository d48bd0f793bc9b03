/**
 * Two nodes compare shards only while they have the same history of splits and merges (SPEC R65).
 * Otherwise a shard that one of them does not know would look empty, and its placement group would
 * look complete.
 */
import { UnavailableError } from '../../engine/errors.js'
import type { Topology } from '../../engine/topology/topology.js'

/** Batches carry their own history, and the other operations do not refer to shards. */
const WITHOUT_SHARDS: ReadonlySet<string> = new Set(['resend', 'roster', 'knows', 'consumerGroups'])

export function isAboutShards (op: string): boolean {
  return !WITHOUT_SHARDS.has(op)
}

/**
 * @param history the history at the time that the work began
 * @throws UnavailableError if the current history differs
 */
export function assertHistory (topology: Pick<Topology, 'history'>, history: unknown): void {
  if (topology.history === history) return
  throw new UnavailableError(
    'the shards are being split or merged, and one of the two nodes has not applied that yet'
  )
}
