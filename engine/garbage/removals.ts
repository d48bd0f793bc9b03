/**
 * Compacted tombstones of removals from sets and of sequenced fields (SPEC E21, E31). When an add
 * or a value arrives that such a removal took back, the removal is rebuilt from its row and written
 * again (merge/old-removals.ts).
 *
 *   removal from a set    version: the sequence number of the add    stamp: the epoch
 *   of a sequenced field  version: the epoch                         stamp: the sequence number
 *
 * In both, the greater row takes back all that the smaller one did. For a sequenced field that is
 * because a purged removal is also written again beside a removal that does not supersede it, and
 * the two are compacted into one before the next purge.
 */
import { findTombstone, isEmpty, type TombstoneArchive } from '../archive/archive.js'
import type { CompactedTombstone } from '../archive/table.js'
import { hash53, hashOfText } from '../base/hash.js'
import type { Claim } from '../fields/kinds.js'
import type { SequencedClaim } from '../fields/sequenced.js'
import { takesBack, type SetClaim } from '../fields/set.js'

/** Undefined for a claim that is no removal. */
export function rowOfRemoval (
  key: string,
  claim: Claim
): Pick<CompactedTombstone, 'hash' | 'version' | 'stamp'> | undefined {
  if (claim.kind === 'remove') {
    return { hash: hashOfAdd(key, claim), version: claim.sequence, stamp: claim.epoch }
  }
  return claim.kind === 'sequenced' && claim.value === undefined
    ? { hash: hashOfSequenced(key, claim.field), version: claim.epoch, stamp: claim.sequence }
    : undefined
}

/** The purged removal that takes this add back, if there is one. */
export function purgedRemovalOf (
  archive: TombstoneArchive,
  key: string,
  add: SetClaim
): SetClaim | undefined {
  const row = isEmpty(archive) ? undefined : findTombstone(archive, hashOfAdd(key, add))
  if (row === undefined) return undefined
  const removal: SetClaim = { ...add, kind: 'remove', sequence: row.version, epoch: row.stamp }
  return takesBack(removal, add) ? removal : undefined
}

/** The purged removal of a sequenced field, if it has a greater number or a later date. */
export function purgedRemovalAbove (
  archive: TombstoneArchive,
  key: string,
  { field, sequence, epoch }: Pick<SequencedClaim, 'field' | 'sequence' | 'epoch'>
): SequencedClaim | undefined {
  const row = isEmpty(archive) ? undefined : findTombstone(archive, hashOfSequenced(key, field))
  return row === undefined || (row.stamp <= sequence && row.version <= epoch)
    ? undefined
    : { kind: 'sequenced', field, epoch: row.version, sequence: row.stamp, value: undefined }
}

/** Stores of schema 10 have these hashes, so they keep their 53 bits. */
function hashOfAdd (key: string, { field, element, writer }: SetClaim): bigint {
  return BigInt(hash53(JSON.stringify([key, field, element, writer])))
}

/** The prefix keeps these apart from the hashes of keys and fields (floor.ts). */
export function hashOfSequenced (key: string, field: string): bigint {
  return hashOfText(`\u0000${JSON.stringify([key, field])}`)
}
