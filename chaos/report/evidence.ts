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
const MARK = '.millpond-chaos'
/** And only a log that begins so. */
const OWN_LOG = /^\d+ run: begins at /
const CALLS_PER_WRITE = 1000
/** Nodes log the ends of troubles as warnings too (node/observe/logger.ts). */
const GOOD_NEWS = /"connected":true|"msg":"[a-z]+-(?:allowed|agrees|held|recovered)"/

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

  /** Writes down a line of the log of calls (call-log.ts). */
  noteCall (line: string): void {
    if (this.#calls.push(`${line}\n`) === CALLS_PER_WRITE) {
      this.#append(CALLS, this.#calls.splice(0))
    }
  }

  #append (file: string, lines: readonly string[]): void {
    try {
      appendFileSync(join(this.#folder, file), lines.join(''))
    } catch {
      // Connections still end when the folder is gone.
    }
  }

  /**
   * Copies the log into a folder.
   * @param isBroken then the history and the stores go there too
   * @param disks by node, the folders of stores that lie elsewhere
   */
  async keep (
    folder: string,
    isBroken: boolean,
    disks: ReadonlyMap<string, string> = new Map()
  ): Promise<void> {
    await makeRoomIn(folder)
    await cp(join(this.#folder, LOG), join(folder, LOG))
    const evidence = join(folder, EVIDENCE)
    if (!isBroken) return
    await mkdir(evidence)
    await writeFile(join(evidence, MARK), '')
    this.#append(CALLS, this.#calls.splice(0))
    await cp(this.#folder, evidence, { recursive: true })
    for (const [node, disk] of disks) await cp(disk, join(evidence, node), { recursive: true })
  }
}

/**
 * Makes the folder of a report, without the log and the evidence of an earlier run.
 * @throws Error where it cannot, or has another's `evidence` or log
 */
export async function makeRoomIn (folder: string): Promise<void> {
  makeFolder(folder)
  const [evidence, log] = [join(folder, EVIDENCE), join(folder, LOG)]
  const foreign = (path: string): Error =>
    new Error(`${path} is not from an earlier run, and would be overwritten`)
  if (existsSync(evidence) && !existsSync(join(evidence, MARK))) throw foreign(evidence)
  if (existsSync(log) && !OWN_LOG.test(await readFile(log, 'latin1'))) throw foreign(log)
  await rm(evidence, { recursive: true, force: true })
  await rm(log, { force: true })
}

/** The events that tell of troubles. @param text lines of the log of a node */
export function troublesIn (text: string): string[] {
  return text.split('\n').filter(line => !GOOD_NEWS.test(line))
    .flatMap(line => /"msg":"([^"]*)"/.exec(line)?.[1] ?? [])
}
