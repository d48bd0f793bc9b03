/**
 * Has V8 optimize only the functions that stay hot (ADR 33). Node 20 has no cheap optimizing tier,
 * and four threads for the costly one. They take a third of the processor time of a young node.
 *
 * The setting holds for the whole process. So commands call this, and the library never does.
 */
import { setFlagsFromString } from 'node:v8'

/** Bytes of bytecode that a function runs between two looks at it: nine times V8's own. */
const INTERRUPT_BUDGET_BYTES = 600_000
/** That of Node 20. No other was measured, and V8 complains of a flag that it does not know. */
const MEASURED_V8 = '11.3.'

/** @returns false where it has done nothing: on another V8, or where the user has set the flag */
export function optimizeLate (
  { versions, execArgv }: { versions: { v8: string }, execArgv: readonly string[] } = process
): boolean {
  const isSet = execArgv.some(flag => /^--interrupt[-_]budget=/.test(flag))
  if (isSet || !versions.v8.startsWith(MEASURED_V8)) return false
  setFlagsFromString(`--interrupt-budget=${INTERRUPT_BUDGET_BYTES}`)
  return true
}
