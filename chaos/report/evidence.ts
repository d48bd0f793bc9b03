/**
 * The traces of a run, for the one who has to explain its verdict: a log of the faults, the links
 * and the warnings of all nodes, by one clock. The folder of a cluster is gone with the run.
 */
import { appendFileSync, existsSync } from 'node:fs'
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { makeFolder } from '../../storage/stores/files/folders.js'

const LOG = 'events.log'
const CALLS = 'calls.log'
const EVIDENCE = 'evidence'
/** Only a folder that has this file is ever removed. */
const MARKER_FILE = '.millpond-chaos'
/** Only a log that begins like this is ever removed. */
const OWN_LOG = /^\d+ run: begins at /
const CALLS_PER_WRITE = 1000
/** Nodes also log recoveries as warnings (node/observe/logger.ts). */
const RECOVERY_EVENT = /"connected":true|"msg":"[a-z]+-(?:allowed|agrees|held|recovered)"/

export class Evidence {
  readonly #folder: string
  readonly #nowMs: () => number
  readonly #calls: string[] = []

  /** @param folder has the stores of the nodes, and the history of writers and consumers */
  constructor (folder: string, nowMs: () => number) {
    this.#folder = folder
    this.#nowMs = nowMs
    this.note('run', `begins at ${new Date().toISOString()}`)
  }

  note (who: string, text: string): void {
    const lines = text.trimEnd().split('\n').map(line => `${this.#nowMs()} ${who}: ${line}\n`)
    this.#append(LOG, lines)
  }

  /** Appends a line of the call log (call-log.ts). */
  noteCall (line: string): void {
    if (this.#calls.push(`${line}\n`) === CALLS_PER_WRITE) {
      this.#append(CALLS, this.#calls.splice(0))
    }
  }

  #append (file: string, lines: readonly string[]): void {
    try {
      appendFileSync(join(this.#folder, file), lines.join(''))
    } catch {
      // Connections may still close after the folder has been removed.
    }
  }

  /**
   * Copies the log into a folder.
   * @param isBroken if true, the history and the stores are copied too
   * @param disks by node, the folders of stores that lie elsewhere
   */
  async keep (
    folder: string,
    isBroken: boolean,
    disks: ReadonlyMap<string, string> = new Map()
  ): Promise<void> {
    await prepareReportFolder(folder)
    await cp(join(this.#folder, LOG), join(folder, LOG))
    const evidence = join(folder, EVIDENCE)
    if (!isBroken) return
    await mkdir(evidence)
    await writeFile(join(evidence, MARKER_FILE), '')
    this.#append(CALLS, this.#calls.splice(0))
    await cp(this.#folder, evidence, { recursive: true })
    for (const [node, disk] of disks) await cp(disk, join(evidence, node), { recursive: true })
  }
}

/**
 * Creates the folder of a report, and removes the log and the evidence of an earlier run.
 * @throws Error if that fails, or if the folder has an `evidence` or a log that no run wrote
 */
export async function prepareReportFolder (folder: string): Promise<void> {
  makeFolder(folder)
  const [evidence, log] = [join(folder, EVIDENCE), join(folder, LOG)]
  const foreign = (path: string): Error =>
    new Error(`${path} is not from an earlier run, and would be overwritten`)
  if (existsSync(evidence) && !existsSync(join(evidence, MARKER_FILE))) throw foreign(evidence)
  if (existsSync(log) && !OWN_LOG.test(await readFile(log, 'latin1'))) throw foreign(log)
  await rm(evidence, { recursive: true, force: true })
  await rm(log, { force: true })
}

/**
 * Extracts the events that report problems.
 * @param text lines of a node's log
 */
export function alertsIn (text: string): string[] {
  return text.split('\n').filter(line => !RECOVERY_EVENT.test(line))
    .flatMap(line => /"msg":"([^"]*)"/.exec(line)?.[1] ?? [])
}
