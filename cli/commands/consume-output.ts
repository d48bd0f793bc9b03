/**
 * Where a batch is sent, and whether it may then be committed. A commit asserts that the changes
 * were processed. A pipe cannot confirm that, because it accepts lines that its reader may never
 * read.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fstatSync, fsync } from 'node:fs'
import { promisify } from 'node:util'
import { OutputError } from '../../connectors/files/output-error.js'
import { messageOf } from '../../engine/base/thrown.js'
import { ConfigError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { WatchedBatch } from '../../pubsub/views/watch.js'
import { CommandError, EXIT } from '../failure.js'
import { LineWriter } from '../output.js'
import type { Printing } from '../terminal/printing.js'
import { printChanges } from './records/lines.js'

export interface OutputFlags {
  /** A shell command that gets each batch on its standard input. */
  readonly exec?: string
  /**
   * Whether to commit batches once standard output has accepted them. Default: yes, unless it is a
   * pipe.
   */
  readonly commit?: boolean
}

export interface ConsumeOutput {
  /** Whether a batch that was delivered is to be committed. */
  readonly commits: boolean
  /** @returns false if the reader has exited */
  deliver: (batch: WatchedBatch) => Promise<boolean>
}

export function consumeOutput (
  { exec, commit }: OutputFlags,
  { lines: stdout, signal }: Printing
): ConsumeOutput {
  // An unset shell variable gives an empty command, which would succeed and commit every batch
  // unread.
  if (exec?.trim() === '') throw new ConfigError('--exec is empty: give a command')
  if (exec !== undefined) {
    return {
      commits: commit ?? true,
      deliver: batch => execute(exec, batch, signal)
    }
  }
  const target = fstatSync(process.stdout.fd)
  const commits = commit ?? (target.isFile() || target.isCharacterDevice())
  let mustWarn = !commits && commit === undefined
  return {
    commits,
    async deliver (batch) {
      if (mustWarn && batch.changes.length > 0) {
        mustWarn = false
        process.stderr.write(
          'millpond: nothing is committed, because there is no way to know what the reader ' +
            'of a pipe has processed. Use --exec <command>, or give --commit or --no-commit\n'
        )
      }
      if (!await printChanges(batch, stdout)) return false
      if (commits && target.isFile() && batch.changes.length > 0) await syncStdout()
      return true
    }
  }
}

async function syncStdout (): Promise<void> {
  await promisify(fsync)(process.stdout.fd).catch((error: unknown) => {
    throw new OutputError(`writing the output failed: ${messageOf(error)}`, error)
  })
}

/**
 * @returns false if the command was killed because it kept running after `stop`
 * @throws CommandError if the command fails by itself
 */
async function execute (command: string, batch: WatchedBatch, stop: AbortSignal): Promise<boolean> {
  if (batch.changes.length + batch.resets.length === 0) return true
  if (stop.aborted) return false
  const child = spawn(command, { shell: true, stdio: ['pipe', 'inherit', 'inherit'] })
  const endSoon = (): void => void setTimeout(() => child.kill(), intervals.slowReaderMs).unref()
  stop.addEventListener('abort', endSoon)
  const [[status, signal]] = await Promise.all([
    once(child, 'exit') as Promise<[number | null, string | null]>,
    printChanges(batch, new LineWriter(child.stdin)).finally(() => child.stdin.end())
  ]).finally(() => stop.removeEventListener('abort', endSoon))
  if (child.killed) return false
  if (status === 0) return true
  throw new CommandError(
    EXIT.no,
    `the command of --exec ended with ${signal ?? `status ${status}`}. Its batch is not ` +
      'committed, and is delivered again in the next run'
  )
}
