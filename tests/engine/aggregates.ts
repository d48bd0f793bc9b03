/** Field states about counters, maxima and minima, for tests that build entries by hand. */
import { aggregateOf, headOf, type AggregateName } from '../../engine/fields/aggregates.js'
import type { FieldState } from '../../engine/fields/registry.js'
import { plainRow } from '../../engine/fields/operation-rows.js'

/** One operation of incarnation 1. It gets its clock with its entry, unless one is given. */
export function batchOf (
  kind: AggregateName,
  { field, epoch }: { field: string, epoch: number },
  value: number,
  { id, clock = Infinity }: { id?: number, clock?: number } = {}
) {
  const identity = id !== undefined && { identity: 'id', writer: 1, sequence: id } as const
  const head = { ...headOf(kind, field, 1), clock }
  return aggregateOf(head, [{ ...plainRow(epoch, value), ...identity }]) as FieldState
}
