/**
 * How a command ends badly: one line on standard error that names the value and the fix, and an
 * exit status.
 *
 *   1    the command ran, and the answer is no: no such record, rows refused under --strict or all,
 *        replicas that differ, an output or input that broke off, a cluster that stopped answering
 *        on the way, a node in memory that could not hand over
 *   2    the command could not start: an unreachable server or cluster, a store that cannot be
 *        opened, settings that contradict the cluster's or the data directory's; or a flag cannot
 *        be, which may show only when the cluster was asked; or NATS denies it a subject, whenever
 *        that shows
 *   3    another process began later under the name of this node, which handed over and closed
 *   70   a mistake in this program; only that comes with a stack trace
 *
 * The same error may stop a command at its start or on the way, so each command says where it
 * begins: it awaits its node or client with `starting`.
 */
import { MillpondError, PermissionError } from '../engine/errors.js'
import { withFlagNames } from './settings/sources.js'

export const EXIT = { ok: 0, no: 1, unusable: 2, replaced: 3, internal: 70 } as const

/** The end of each help (SPEC I12). docs/command-line.md has the cases. */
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

/** Codes of errors that say that a flag cannot be. */
const SETTINGS = new Set(['CONFIG_INVALID', 'CONFIG_CONFLICT'])

/** Waits for what a command needs before it can do anything. @throws CommandError of status 2 */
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

/** To run the command again does not help then, and 1 would read as "no such record". */
function isDenial (error: unknown): boolean {
  return error instanceof PermissionError || (error instanceof Error && isDenial(error.cause))
}

/**
 * Messages name the settings of a program. On the command line each has a flag, and its name is
 * what helps there.
 */
const FLAGS: ReadonlyArray<readonly [setting: string | RegExp, flag: string]> = [
  ['correct the servers option', 'correct --nats'],
  ['pass them as user and pass, or token', 'give --nats-user and --nats-pass, or --nats-token'],
  [/([Gg])ive the node (another|an empty) data directory/g, '$1ive $2 directory with --data'],
  ['not a NATS server URL:', '--nats: not a NATS server URL:']
]

/** The refusal of a write concern beyond the replicas (replication/deltas/write-concern.ts). */
const TOO_MANY = /^write concern (durable )?(\d+) cannot be reached\. .* from 1 to (\d+) .*$/

/** @param ackFlag by which the command is told how many replicas must have a write */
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
