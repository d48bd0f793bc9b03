/** Choosing the replica for a key, so that a process reads its own writes. */
import { isInSync, isReadHere, type Phase } from '../../../replication/membership/phase-names.js'
import type { Router } from '../../../replication/membership/router.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { ReadContext } from '../../context.js'

/** The replica of this node. */
export const HERE = Symbol('here')

/**
 * Returns HERE to read locally, the name of the replica that has this process's last write to the
 * key, or undefined if any replica will do.
 */
export function replicaForKey (
  { router, replicaToRead }: ReadContext,
  local: Replicator | undefined,
  key: string,
  group: number
): typeof HERE | string | undefined {
  const last = replicaToRead?.(key)
  return local !== undefined && isReadLocally(local.held.phase(group), group, router, last)
    ? HERE
    : last
}

/**
 * Whether to read this node's replica. If it has this process's last write to the key, it is read
 * even while its placement group is moving away.
 * @param last the replica that has that write, or undefined if any replica will do
 */
function isReadLocally (
  phase: Phase | undefined,
  group: number,
  router: Router,
  last: string | undefined
): boolean {
  if (last !== undefined && last === router.here) return isInSync(phase)
  return isReadHere(phase) && (last === undefined || !router.replicas(group).includes(last))
}
