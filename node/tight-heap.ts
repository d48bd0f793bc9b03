/**
 * Has V8 collect its old generation sooner (ADR 57). By itself it lets that grow to four times its
 * live bytes, and shards that were spilled are all old garbage.
 *
 * The setting holds for the whole process. So commands call this, and the library never does.
 */
import { setFlagsFromString } from 'node:v8'

const GROWTH_PERCENT = 25

/** Does nothing where the user has set the flag. */
export function keepHeapTight (): void {
  if (process.execArgv.some(flag => /^--heap[-_]growing[-_]percent=/.test(flag))) return
  setFlagsFromString(`--heap-growing-percent=${GROWTH_PERCENT}`)
}
