/**
 * The oracle for records that were deleted once (SPEC R18, R20). Operations on such a record resume
 * only when every replica knows of the delete. So everything before the delete is gone, and every
 * operation after it counts, whichever replica took it.
 *
 * If every replica had an element and its removal is guaranteed, the element is gone, however many
 * replicas took its add. The exception is an add that was lost before the removal: the removal
 * never saw it, and a store that was declared lost may bring it back.
 */
import { checkCounterRange } from './counters.js'
import { describe, unknownFieldIn, type FieldOp, type FieldOracle } from './field-op.js'

export const checkAfterDelete: FieldOracle<'ended'> = (fields, { ops, sure, wasSure, final }) => {
  const end = ops.find(({ body }) => body.ends === true)
  const isPast = (op: FieldOp<'ended'>): boolean => end !== undefined && op.id < end.id
  const increments = ops
    .filter(op => op.body.by !== undefined && !(isPast(op) && end !== undefined && sure.has(end)))
    .map(op => ({ op, by: op.body.by ?? 0, sure: sure.has(op) && !isPast(op) }))
  const problem = checkCounterRange(fields['n'] ?? 0, increments)
  if (problem !== null) return `counter n ${problem}`
  const held = fields['tags'] ?? []
  if (!Array.isArray(held)) return 'tags is no set'
  for (const add of ops) {
    const { adds } = add.body
    if (adds === undefined) continue
    const removal = ops.find(({ body }) => body.removes === adds)
    const isHeld = held.includes(adds)
    const isRemoved = removal !== undefined && sure.has(removal) &&
      wasSure(add, removal.ackedMs ?? Infinity)
    if (final && isHeld && isRemoved) {
      return `element ${adds} is back: ${describe(removal)}, after ${describe(add)}`
    }
    if (!isHeld && removal === undefined && sure.has(add)) {
      return `element ${adds} is missing: ${describe(add)}`
    }
  }
  return unknownFieldIn(fields, ['n', 'tags'])
}
