/**
 * Generated constructors. A field layout that is read often gets a function that builds its records
 * as object literals. With one loop for all layouts, V8 would look up each name of each record.
 *
 * Field names are untrusted, so they enter the code only as JSON string literals. A process that
 * forbids code generation from strings falls back to the loop, with the same results.
 */
import type { RecordConstructor, Shape } from './shape.js'

/** A constructor is slower than the loop until V8 has optimized it, which takes milliseconds. */
export const READS_BEFORE_CONSTRUCTOR = 4096
/** V8 stores a larger literal as a dictionary. */
const MOST_NAMES = 120

/** Counts a read, and returns the layout's constructor once it has one. */
export function constructorOf (shape: Shape): RecordConstructor | undefined {
  if (shape.reads < READS_BEFORE_CONSTRUCTOR && ++shape.reads === READS_BEFORE_CONSTRUCTOR) {
    shape.construct = compiled(shape)
  }
  return shape.construct
}

function compiled ({ names, set }: Shape): RecordConstructor | undefined {
  if (set < names.length || set > MOST_NAMES) return undefined
  const cells = names.map(name => `${JSON.stringify(name)}: values.next()`)
  try {
    // oxlint-disable-next-line typescript/no-implied-eval
    return new Function('values', `return { ${cells.join(', ')} }`) as RecordConstructor
  } catch {
    return undefined
  }
}
