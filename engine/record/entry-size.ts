/** About how many bytes an entry adds to its record, where that is read. */
import type { Claim, Operation } from '../fields/kinds.js'
import { measuredBytes } from '../base/values.js'
import { sizeOfRow } from '../row/row.js'
import type { Entry } from './entry.js'

/** Tombstones count for nothing: a full record must get room by them. */
export function bytesOfEntry (entry: Entry): number {
  if (!entry.hasClaims) return entry.shape.set === 0 ? 0 : sizeOfRow(entry)
  return bytesOfClaims(entry.extra?.claims ?? [])
}

export function bytesOfClaims (claims: readonly Claim[]): number {
  return claims.reduce((sum, claim) => sum + bytesOfUse(claim), 0)
}

/** The name of a set is not counted for each of its elements. */
export function bytesOfUse (use: Claim | Operation): number {
  if (use.kind === 'remove') return 0
  if ('element' in use) return measuredBytes(use.element)
  return measuredBytes(use.field) + measuredBytes('value' in use ? use.value ?? null : 0)
}
