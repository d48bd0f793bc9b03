/**
 * The current replicas of a record, and which of them would answer reads of it (SPEC R18).
 *
 * If every replica has a write, apart from those that are still fetching, no later reader may miss
 * it: a fetching replica gets it before it answers (SPEC R20). It is not enough that the replicas
 * which would answer now have the write, because a replica that was cut off may continue without
 * what the others accept meanwhile (SPEC R19).
 */
import type { Fields } from '../../engine/base/values.js'
import { heldShardOf } from './shard-contents.js'
import type { Inside } from '../../node/inside.js'
import { isInSync } from '../../replication/membership/phase-names.js'

export interface HeldRecord {
  /** Undefined if the replica has no such record. */
  readonly fields: Fields | undefined
  /** Whether the replica has the record or its tombstone. */
  readonly isKnown: boolean
  /** Whether the replica has a tombstone for the record. */
  readonly isDeleted: boolean
  /** Whether the replica answers reads of the record, including with "not found". */
  readonly answers: boolean
  /**
   * Whether the replica accepts operations. It does not while it hands the placement group over
   * (SPEC R7).
   */
  readonly operates: boolean
  /** Whether the replica is still in its initial sync. */
  readonly isFetching: boolean
}

/** Whether `isSo` holds for every replica that is past its first fetch; false for none. */
export function isEverywhere (
  replicas: readonly HeldRecord[],
  predicate: (replica: HeldRecord) => boolean
): boolean {
  const whole = replicas.filter(({ isFetching }) => !isFetching)
  return whole.length > 0 && whole.every(predicate)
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
      answers: isInSync(phase),
      operates: isInSync(phase) && !replicator.held.isParting(group),
      isFetching: phase === 'syncing'
    }]
  })
}
