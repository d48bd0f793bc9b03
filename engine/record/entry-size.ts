/**
 * About how many bytes an entry adds to a change of its record, at most. A name counts twice: a
 * change has it in its row, and among the fields that changed. So tombstones count too.
 */
import { measuredBytes } from '../base/values.js'
import type { Claim, Operation } from '../fields/kinds.js'
import type { Row } from '../row/row.js'
import type { Entry } from './entry.js'

export function bytesOfEntry (entry: Entry): number {
  return entry.hasClaims ? bytesOfClaims(entry.extra?.claims ?? []) : bytesOfRow(entry)
}

export function bytesOfRow ({ shape, bytes }: Row): number {
  return shape.nameBytes * 2 + bytes.length
}

export function bytesOfClaims (claims: readonly Claim[]): number {
  return claims.reduce((sum, claim) => sum + bytesOfUse(claim), 0)
}

export function bytesOfUse (use: Claim | Operation): number {
  const name = measuredBytes(use.field) * 2 + 8 // no less than in the row that unsets it
  if ('rows' in use) return name
  if ('bytes' in use) return name + use.bytes.length
  if ('update' in use) return name + use.update.length
  if ('element' in use) return use.kind === 'add' ? name + measuredBytes(use.element) : name
  return name + ('value' in use && use.value !== undefined ? measuredBytes(use.value) : 0)
}

/** The operations that a record keeps of its aggregates. Readers get none of them. */
export function bytesOfOperations (claims: readonly Claim[]): number {
  return claims.reduce((sum, claim) => sum + ('rows' in claim ? claim.rows.length : 0), 0)
}
