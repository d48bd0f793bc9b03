/**
 * The replicas of a record as they are now, and which of them would answer for it (SPEC R18).
 *
 * No later reader may miss a write that every holder had but those that are still fetching: one of
 * these has it before it answers (SPEC R20). It is not enough that those have it which would answer
 * now. A holder that was cut off may go on without what the others take meanwhile (SPEC R19).
 */
import type { Fields } from '../../engine/base/values.js'
import { heldShardOf } from './shard-contents.js'
import type { Inside } from '../../node/inside.js'
import { isProven } from '../../replication/membership/phase-names.js'

export interface HeldRecord {
  /** Undefined: it has none. */
  readonly fields: Fields | undefined
  /** Whether it has one, or knows that there was one. */
  readonly isKnown: boolean
  /** Whether it knows that there was one, which was deleted. */
  readonly isDeleted: boolean
  /** Whether it answers reads of the record, and says that it has none. */
  readonly answers: boolean
  /** Whether it takes operations. One that is giving the placement group up does not (SPEC R7). */
  readonly operates: boolean
  /** Whether it is still to become whole for the first time. */
  readonly isFetching: boolean
}

/** Whether `isSo` holds for every replica that is past its first fetch; false for none. */
export function isEverywhere (
  replicas: readonly HeldRecord[],
  isSo: (replica: HeldRecord) => boolean
): boolean {
  const whole = replicas.filter(({ isFetching }) => !isFetching)
  return whole.length > 0 && whole.every(isSo)
}

/** The record on each host that holds its placement group. */
export function replicasOf (
  hosts: Iterable<{ readonly inside: Inside | undefined }>,
  cache: string,
  key: string
): HeldRecord[] {
  return [...hosts].flatMap(({ inside }) => {
    const replicator = inside?.replicas.get(cache)?.replicator
    if (replicator === undefined) return []
    const shard = replicator.topology.shardOf(key)
    const group = replicator.topology.groupOf(shard)
    const phase = replicator.held.phase(group)
    if (phase === undefined) return []
    const found = heldShardOf(replicator.shards, key)
    const fields = found?.get(key)
    const isKnown = found?.index.has(key) === true
    return [{
      fields,
      isKnown,
      isDeleted: isKnown && fields === undefined,
      answers: isProven(phase),
      operates: isProven(phase) && !replicator.held.isParting(group),
      isFetching: phase === 'syncing'
    }]
  })
}
