/**
 * Where a record is read: on this node, at the holder that took the last write of this process to
 * it, or at any holder. So a program reads what it wrote.
 */
import { isProven, isReadHere, type Phase } from '../../../replication/membership/phase-names.js'
import type { Router } from '../../../replication/membership/router.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { ReadContext } from '../../context.js'

/** The replica of this node. */
export const HERE = Symbol('here')

/**
 * Where a record is read: here, or at the holder that has the last write of this process to it, or
 * at any (undefined).
 */
export function placeToRead (
  { router, holderToRead }: ReadContext,
  local: Replicator | undefined,
  key: string,
  group: number
): typeof HERE | string | undefined {
  const last = holderToRead?.(key)
  return local !== undefined && isReadLocally(local.held.phase(group), group, router, last)
    ? HERE
    : last
}

/**
 * Whether the replica of this node is read: where it has the last write of this process to the
 * record, also while its group moves away.
 * @param last the holder that has that write; undefined where all may have it
 */
function isReadLocally (
  phase: Phase | undefined,
  group: number,
  router: Router,
  last: string | undefined
): boolean {
  if (last !== undefined && last === router.here) return isProven(phase)
  return isReadHere(phase) && (last === undefined || !router.holders(group).includes(last))
}
