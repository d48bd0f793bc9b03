/**
 * An approximate upper bound on what an entry adds to a change of its record, in bytes. Each name
 * counts twice, because a change has it both in its values and in its list of changed fields.
 * Tombstones therefore count too.
 */
import { measuredBytes } from '../base/values.js'
import type { FieldState, Operation } from '../fields/kinds.js'
import type { Row } from '../row/row.js'
import type { Entry } from './entry.js'

export function bytesOfEntry (entry: Entry): number {
  return entry.hasFieldStates ? bytesOfFieldStates(entry.extra?.fieldStates ?? []) : bytesOfRow(entry)
}

export function bytesOfRow ({ shape, bytes }: Row): number {
  return shape.nameBytes * 2 + bytes.length
}

export function bytesOfFieldStates (fieldStates: readonly FieldState[]): number {
  return fieldStates.reduce((sum, fieldState) => sum + bytesOfFieldChange(fieldState), 0)
}

export function bytesOfFieldChange (use: FieldState | Operation): number {
  const name = measuredBytes(use.field) * 2 + 8 // at least its size in a row that unsets it
  if ('rows' in use) return name
  if ('bytes' in use) return name + use.bytes.length
  if ('update' in use) return name + use.update.length
  if ('element' in use) return use.kind === 'add' ? name + measuredBytes(use.element) : name
  return name + ('value' in use && use.value !== undefined ? measuredBytes(use.value) : 0)
}

/**
 * The size of the operations that a record keeps for its aggregates. Readers never receive them.
 */
export function bytesOfOperations (fieldStates: readonly FieldState[]): number {
  return fieldStates.reduce((sum, fieldState) => sum + ('rows' in fieldState ? fieldState.rows.length : 0), 0)
}
