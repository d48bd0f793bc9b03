/**
 * A function for each shape that is read often, which makes its records as object literals. One
 * loop for all shapes has V8 look up each name of each record.
 *
 * Names come from outside. They enter the code only as JSON texts, which are string literals. A
 * process that forbids code from strings gets no constructors, and the same records.
 */
import type { RecordConstructor, Shape } from './shape.js'

/** A constructor is slower than the loop until V8 has optimized it, which takes milliseconds. */
export const READS_BEFORE_CONSTRUCTOR = 4096
/** V8 makes a larger literal a dictionary. */
const MOST_NAMES = 120

/** Counts a read. */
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
