/**
 * Compacted tombstones of removals from sets and of sequenced fields (SPEC E21, E31). If an add or
 * a value arrives that such a removal cancels, the removal is rebuilt from its row and written
 * again (merge/old-removals.ts).
 *
 *   removal from a set    version: the sequence number of the add    stamp: the epoch
 *   of a sequenced field  version: the epoch                         stamp: the sequence number
 *
 * In both cases, the greater row cancels everything that the smaller one did. For a sequenced
 * field, this holds because a purged removal is also written again next to a removal that does not
 * supersede it. The two are compacted into one before the next purge.
 */
import { findTombstone, isEmpty, type TombstoneArchive } from '../archive/archive.js'
import type { CompactedTombstone } from '../archive/table.js'
import { hash53, hashOfText } from '../base/hash.js'
import type { FieldState } from '../fields/kinds.js'
import type { SequencedState } from '../fields/sequenced.js'
import { cancelsAdd, type SetState } from '../fields/set.js'

/** Returns undefined if the field state is not a removal. */
export function rowOfRemoval (
  key: string,
  fieldState: FieldState
): Pick<CompactedTombstone, 'hash' | 'version' | 'stamp'> | undefined {
  if (fieldState.kind === 'remove') {
    return { hash: hashOfAdd(key, fieldState), version: fieldState.sequence, stamp: fieldState.epoch }
  }
  return fieldState.kind === 'sequenced' && fieldState.value === undefined
    ? { hash: hashOfSequenced(key, fieldState.field), version: fieldState.epoch, stamp: fieldState.sequence }
    : undefined
}

/** The purged removal that cancels this add, if there is one. */
export function purgedRemovalOf (
  archive: TombstoneArchive,
  key: string,
  add: SetState
): SetState | undefined {
  const row = isEmpty(archive) ? undefined : findTombstone(archive, hashOfAdd(key, add))
  if (row === undefined) return undefined
  const removal: SetState = { ...add, kind: 'remove', sequence: row.version, epoch: row.stamp }
  return cancelsAdd(removal, add) ? removal : undefined
}

/** The purged removal of a sequenced field, if it has a greater number or a later timestamp. */
export function purgedRemovalAbove (
  archive: TombstoneArchive,
  key: string,
  { field, sequence, epoch }: Pick<SequencedState, 'field' | 'sequence' | 'epoch'>
): SequencedState | undefined {
  const row = isEmpty(archive) ? undefined : findTombstone(archive, hashOfSequenced(key, field))
  return row === undefined || (row.stamp <= sequence && row.version <= epoch)
    ? undefined
    : { kind: 'sequenced', field, epoch: row.version, sequence: row.stamp, value: undefined }
}

/** Stores of schema 10 have these hashes, so they keep their 53 bits. */
function hashOfAdd (key: string, { field, element, writer }: SetState): bigint {
  return BigInt(hash53(JSON.stringify([key, field, element, writer])))
}

/** The prefix keeps these apart from the hashes of keys and fields. */
export function hashOfSequenced (key: string, field: string): bigint {
  return hashOfText(`\u0000${JSON.stringify([key, field])}`)
}
