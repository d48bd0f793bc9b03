/**
 * The identities of increments in the archive (SPEC E9). Like expiries, they are kept for the
 * replay window. After that, only the highest offset of each source partition remains, forever.
 *
 *   id          version: 0        stamp: 0
 *   position    version: offset   stamp: the hash of the row that keeps the highest offset
 *   partition   version: the highest offset whose row was forgotten
 */
import { findTombstone, readTombstone, type TombstoneArchive } from '../archive/archive.js'
import type { CompactedTombstone } from '../archive/table.js'
import { hash53, hashOfText } from '../base/hash.js'
import type { Identity } from '../fields/operation-rows.js'

export function rowOfIdentity (
  key: string,
  field: string,
  identity: Identity
): Omit<CompactedTombstone, 'sinceS' | 'route'> {
  const row = { hash: archivedHashOf(key, field, identity), isExpiry: true } as const
  if (identity.identity !== 'position') return { ...row, version: 0, stamp: 0 }
  const stamp = highestOffsetHashOf(key, field, identity)
  return { ...row, version: identity.sequence, stamp, isPosition: true }
}

export function hasIdentity (
  archive: TombstoneArchive,
  key: string,
  field: string,
  identity: Identity
): boolean {
  return findTombstone(archive, archivedHashOf(key, field, identity)) !== undefined
}

/**
 * Whether a new increment was seen before, or counts as a replay because of its offset.
 * @throws StoreError if the archive cannot be read now
 */
export function isReplay (
  archive: TombstoneArchive,
  key: string,
  field: string,
  identity: Identity
): boolean {
  const find = (hash: bigint) => readTombstone(archive, hash)
  if (find(archivedHashOf(key, field, identity)) !== undefined) return true
  return identity.identity === 'position' &&
    identity.sequence <= (find(BigInt(highestOffsetHashOf(key, field, identity)))?.version ?? -1)
}

/** The prefixes keep these apart from the other hashes in the archive. */
function archivedHashOf (key: string, field: string, { writer, sequence }: Identity): bigint {
  return hashOfText(`\u0000i${writer} ${sequence} ${key.length} ${key}${field}`)
}

/** It has 53 bits, to fit into a stamp. */
function highestOffsetHashOf (key: string, field: string, { writer }: Identity): number {
  return hash53(`\u0000p${writer} ${key.length} ${key}${field}`)
}
