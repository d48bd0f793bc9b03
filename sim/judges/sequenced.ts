/**
 * The oracle for a field that is ordered by sequence numbers from its source (SPEC E17). The field
 * shows the guaranteed write with the greatest number, or a later one.
 */
import { describe, unknownFieldIn, type FieldOracle } from './field-op.js'

const SEQUENCED_FIELD = 'price'

export const checkSequenced: FieldOracle<'sequenced'> = (fields, { ops, sure }) => {
  const shown = fields[SEQUENCED_FIELD]
  const possible = ops.filter(({ outcome }) => outcome !== 'unchanged')
  const atLeast = possible.filter(op => sure.has(op)).reduce(
    (greatest, { body }) => Math.max(greatest, body.sequence),
    -1
  )
  const same = possible.filter(({ body }) => body.value === shown)
  if (shown !== undefined && same.length === 0) return `${SEQUENCED_FIELD} shows what was never written`
  const nothingYet = shown === undefined && atLeast < 0
  if (!nothingYet && !same.some(({ body }) => body.sequence >= atLeast)) {
    const missed = possible.find(op => sure.has(op) && op.body.sequence === atLeast)
    const source = same.at(-1)
    return `${SEQUENCED_FIELD} is older than ${missed === undefined ? 'it may be' : describe(missed)}` +
      (source === undefined ? '' : `: that of ${describe(source)}`)
  }
  return unknownFieldIn(fields, [SEQUENCED_FIELD])
}
