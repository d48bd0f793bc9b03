/**
 * The command line as a user starts it, run to its end; verification/chaos/cluster-nodes.ts starts
 * it.
 */
import type { ExecutionContext } from 'ava'
import { startMillpond, startNode as startAsGiven,
  type Ended } from '../../verification/chaos/cluster-nodes.js'

export { startMillpond, type Ended,
  type MillpondProcess } from '../../verification/chaos/cluster-nodes.js'

/** The reason of a failure may stand at the end of standard output, behind many records. */
const LAST_CHARACTERS = 4000

/** A node that is in memory and begins a cache alone, unless the arguments say otherwise. */
export const startNode: typeof startAsGiven = (scope, args, ...rest) =>
  startAsGiven(scope, [
    ...args,
    ...args.includes('--data') ? [] : ['--memory'],
    ...args.includes('--expect-nodes') ? [] : ['--expect-nodes', '1']
  ], ...rest)

/** Runs a command to its end. @param input what it reads on standard input */
export async function millpond (
  t: ExecutionContext,
  args: readonly string[],
  input = ''
): Promise<Ended> {
  const started = startMillpond(t, args)
  started.child.stdin.end(input)
  return await started.ended
}

/** Runs a command that has to succeed, and gives what it printed. */
export async function output (
  t: ExecutionContext,
  args: readonly string[],
  input = ''
): Promise<string> {
  const { status, signal, stdout, stderr } = await millpond(t, args, input)
  if (status !== 0) {
    const said = `${stderr}${stdout.slice(-LAST_CHARACTERS)}`
    throw new Error(`millpond ${args.join(' ')} ended with ${status ?? signal}: ${said}`)
  }
  return stdout
}

/** The lines of NDJSON text as objects. */
export function parseLines<T> (text: string): T[] {
  return text.split('\n').filter(line => line !== '').map(line => JSON.parse(line) as T)
}
