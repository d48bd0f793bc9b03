/**
 * How a command fails: with one line on standard error that names the value and the fix, and with
 * an exit status.
 *
 *   1    The command ran, with a negative result: no such record, rejected rows, replicas that
 *        differ, broken input or output, a cluster that stopped answering, or an in-memory node
 *        that could not hand over its data.
 *   2    The command could not start: an unreachable server or cluster, a store that cannot be
 *        opened, or settings that contradict the cluster or the data directory. An invalid flag
 *        and a subject that NATS denies also give 2, even if they only show later.
 *   3    Another process took this node's name, so the node handed over its data and closed.
 *   70   A bug in this program. Only this status comes with a stack trace.
 *
 * The same error may occur during the start or later. Each command therefore marks its start by
 * awaiting its node or client through `starting`.
 */
import { MillpondError, PermissionError } from '../engine/errors.js'
import { withFlagNames } from './settings.js'

export const EXIT = { ok: 0, no: 1, unusable: 2, replaced: 3, internal: 70 } as const

/** Appended to every help text (SPEC I12). docs/command-line.md lists the cases. */
export const EXIT_HELP = `
Exit status:
  ${EXIT.ok}         done
  ${EXIT.no}         a negative result, such as no record, or a failure part way
  ${EXIT.unusable}         refused: a wrong flag or value, no cluster or permission, a bad store
  ${EXIT.replaced}         another process took the name of this node
  ${EXIT.internal}        a bug in Millpond, with a stack trace
  130, 143  ended at once by SIGINT or SIGTERM`

/** Ends a command with a status, and a line on standard error that says why. */
export class CommandError extends Error {
  constructor (readonly status: number, message: string, cause?: unknown) {
    super(message, { cause })
  }
}

/** Error codes that mean an invalid flag or setting. */
const SETTINGS = new Set(['CONFIG_INVALID', 'CONFIG_CONFLICT'])

/**
 * Awaits something that a command needs before it can do anything.
 * @throws CommandError with status 2
 */
export async function starting<T> (begun: Promise<T>): Promise<T> {
  try {
    return await begun
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
    throw new CommandError(EXIT.unusable, inFlags(error.message), error)
  }
}

/** The line to print and the status to end with. */
export function failureOf (error: unknown): { readonly line: string, readonly status: number } {
  if (error instanceof CommandError) {
    const isUnusable = error.status === EXIT.no && isDenial(error)
    return { line: oneLine(error.message), status: isUnusable ? EXIT.unusable : error.status }
  }
  if (error instanceof MillpondError) {
    return {
      line: oneLine(inFlags(error.message)),
      status: SETTINGS.has(error.code) || isDenial(error) ? EXIT.unusable : EXIT.no
    }
  }
  return {
    line: error instanceof Error ? error.stack ?? error.message : String(error),
    status: EXIT.internal
  }
}

/** A denial gets status 2, because a retry does not help and 1 would read as "no such record". */
function isDenial (error: unknown): boolean {
  return error instanceof PermissionError || (error instanceof Error && isDenial(error.cause))
}

/**
 * The library's messages name its options. On the command line, these are replaced by the matching
 * flags.
 */
const FLAGS: ReadonlyArray<readonly [setting: string | RegExp, flag: string]> = [
  ['correct the servers option', 'correct --nats'],
  ['pass them as user and pass, or token', 'give --nats-user and --nats-pass, or --nats-token'],
  [/([Gg])ive the node (another|an empty) data directory/g, '$1ive $2 directory with --data'],
  ['not a NATS server URL:', '--nats: not a NATS server URL:']
]

/**
 * Matches the error for a write concern that exceeds the replicas
 * (replication/deltas/write-concern.ts).
 */
const TOO_MANY = /^write concern (durable )?(\d+) cannot be reached\. .* from 1 to (\d+) .*$/

/**
 * Rewords a message of the library in terms of flags.
 * @param ackFlag the flag that sets the write concern in this command
 */
export function inFlags (message: string, ackFlag: '--ack' | '--stores' = '--ack'): string {
  const [, durable, count, most] = TOO_MANY.exec(message) ?? []
  if (most !== undefined) {
    const has = `the cache has ${most} replica${most === '1' ? '' : 's'}`
    if (ackFlag === '--stores') return `--stores ${count}: ${has}; give ${most} at most`
    const of = durable === undefined ? '' : 'durable:'
    return `--ack ${of}${count}: ${has}; give ${of}majority, ${of}all, or ${of}${most} at most`
  }
  return FLAGS.reduce(
    (text, [setting, flag]) => text.replaceAll(setting, flag),
    withFlagNames(message)
  )
}

function oneLine (message: string): string {
  return message.replaceAll(/\s*\n\s*/g, '; ')
}
