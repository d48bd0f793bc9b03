/**
 * The oracle for sets (SPEC E16). A removal cancels the adds that its replica had seen. Little can
 * be promised if any replica, or several, may have taken the removal. Two things do hold:
 *
 * - A guaranteed add is present, unless a removal was attempted that may have seen it.
 * - An element is gone if a guaranteed removal saw its only add, however many replicas took that
 *   add.
 *
 * A removal cannot have seen an add if it finished before the add began and was sent to only one
 * replica.
 */
import type { Element } from '../../engine/fields/set.js'
import { describe, unknownFieldIn, type FieldOp, type FieldOracle } from './field-op.js'

const SET_FIELD = 'tags'

export const checkSets: FieldOracle<'set'> = (fields, { ops, sure, final }) => {
  const held = fields[SET_FIELD] ?? []
  if (!Array.isArray(held) || held.length === 0 && SET_FIELD in fields) return 'is no set'
  if (new Set(held).size !== held.length) return 'holds an element twice'
  const byElement = operationsByElement(ops)
  const unknown = (held as Element[]).find(element =>
    byElement.get(element)?.some(op => op.body.add && mayCount(op)) !== true
  )
  if (unknown !== undefined) return `holds ${String(unknown)}, which was never added`
  if (final) {
    for (const [element, changes] of byElement) {
      const problem = checkElement(held.includes(element), changes.filter(mayCount), sure)
      if (problem !== null) return `element ${String(element)} ${problem}`
    }
  }
  return unknownFieldIn(fields, [SET_FIELD])
}

interface ElementIndex {
  readonly byElement: Map<Element, Array<FieldOp<'set'>>>
  /** How many operations have been indexed. */
  count: number
}

/**
 * Keyed by the operation list of a record, which only grows. The index is kept because a set is
 * checked each time it is seen.
 */
const INDEXES = new WeakMap<object, ElementIndex>()

function operationsByElement (ops: ReadonlyArray<FieldOp<'set'>>): ElementIndex['byElement'] {
  const index: ElementIndex = INDEXES.get(ops) ?? { byElement: new Map(), count: 0 }
  INDEXES.set(ops, index)
  const { byElement } = index
  for (const op of ops.slice(index.count)) {
    for (const element of op.body.elements) {
      byElement.set(element, [...byElement.get(element) ?? [], op])
    }
  }
  index.count = ops.length
  return byElement
}

function mayCount ({ outcome }: FieldOp<'set'>): boolean {
  return outcome !== 'unchanged'
}

function checkElement (
  isHeld: boolean,
  changes: ReadonlyArray<FieldOp<'set'>>,
  sure: ReadonlySet<FieldOp<'set'>>
): string | null {
  const adds = changes.filter(({ body }) => body.add)
  const removals = changes.filter(({ body }) => !body.add)
  if (isHeld) {
    const [add, ...others] = adds
    const removal = removals.find(op => op.body.seen && sure.has(op))
    return add !== undefined && others.length === 0 && removal !== undefined
      ? `is back: ${describe(removal)} had seen ${describe(add)}`
      : null
  }
  const lost = adds.find(add =>
    sure.has(add) &&
    removals.every(removal =>
      removal.body.seen && removal.id < add.id && (removal.endedMs ?? Infinity) <= add.submittedMs
    )
  )
  return lost === undefined
    ? null
    : `is missing: ${describe(lost)}, and no removal can have seen it`
}
