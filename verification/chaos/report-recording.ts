/**
 * Records a run while it is under way: its evidence, its timeline and its progress lines.
 *
 * The evidence helps to explain a verdict: a log of the faults, the links and the warnings of all
 * nodes, on one clock. It has to be copied out, because the cluster's folder is removed with the
 * run.
 */
import { appendFileSync, existsSync } from 'node:fs'
import { cp, mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { availableParallelism, loadavg } from 'node:os'
import { join } from 'node:path'
import { makeFolder } from '../../storage/stores/files.js'
import type { ClusterHealth } from './cluster.js'
import type { LoadOracle } from './oracle.js'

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

  /** Appends a line of the call log (oracle.ts). */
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

/*
 * Samples a run once a second: acknowledged writes, failed calls, consumer lag, and cluster health.
 */

const SAMPLE_MS = 1000
const ANSWERED_MS = 1000

export interface LoadSample {
  readonly atMs: number
  /** The time since the sample before this one: timers are late on a busy machine. */
  readonly forMs: number
  /** Writes that were acknowledged since the sample before this one. */
  readonly written: number
  /** Calls that failed since then, by code. */
  readonly failed: Readonly<Record<string, number>>
  /** The highest p99 write latency of any load generator process, or 0 if no write ended. */
  readonly p99Ms: number
  /** Whether all nodes that should run see each other, and none lacks anything. */
  readonly isWhole: boolean
  /** Batches that replicas know of, but have not merged. */
  readonly lag: number
  /** When the nodes were asked for `isWhole`. */
  readonly askedMs: number
  /** Shards that may have unread changes for consumer groups. */
  readonly behind: number
  /** The load average of the last minute, with the run's own share. Windows has 0. */
  readonly loadPerProcessor?: number
}

export interface TimelineParts {
  readonly outlook: ClusterHealth
  readonly truth: LoadOracle
  readonly behind: () => number
}

export class Timeline {
  readonly samples: LoadSample[] = []
  readonly #parts: TimelineParts
  #timer: NodeJS.Timeout | undefined
  /** When the pending health check began, or Infinity if there is none. */
  #openMs = Infinity
  #last = { isWhole: true, lag: 0, askedMs: 0 }
  #atMs = 0
  #written = 0
  #errors: ReadonlyMap<string, number> = new Map()

  constructor (parts: TimelineParts) {
    this.#parts = parts
  }

  start (): void {
    const { truth } = this.#parts
    this.#atMs = truth.nowMs
    this.#written = truth.written
    this.#errors = truth.failed.counts
    this.#timer = setInterval(() => this.#take(), SAMPLE_MS)
  }

  #take (): void {
    const { outlook, truth, behind } = this.#parts
    const { nowMs, written, failed: { counts: errors } } = truth
    const failed = [...errors].map(([code, count]) =>
      [code, count - (this.#errors.get(code) ?? 0)] as const
    )
    this.samples.push({
      ...this.#last,
      atMs: nowMs,
      forMs: nowMs - this.#atMs,
      written: written - this.#written,
      failed: Object.fromEntries(failed.filter(([, count]) => count > 0)),
      p99Ms: truth.takeP99(),
      // A paused node does not answer.
      isWhole: this.#last.isWhole && nowMs - this.#openMs < ANSWERED_MS,
      behind: behind(),
      loadPerProcessor: (loadavg()[0] ?? 0) / availableParallelism()
    })
    this.#atMs = nowMs
    this.#written = written
    this.#errors = errors
    if (this.#openMs !== Infinity) return
    this.#openMs = nowMs
    void outlook.look().then(({ lacks, lag }) => {
      this.#openMs = Infinity
      this.#last = { isWhole: lacks === '', lag, askedMs: nowMs }
    })
  }

  end (): void {
    clearInterval(this.#timer)
  }
}

/*
 * Progress lines during a run. A storm may take half an hour, and its user may not want to wait if
 * it already failed in the first minute.
 */

/** The report lists more of them, with excerpts of the history. */
const MAX_PRINTED = 10

export interface RunProgressParts {
  readonly truth: Pick<LoadOracle, 'nowMs' | 'written'>
  /** The messages of all violations found so far. */
  readonly mistakes: () => readonly string[]
  readonly print: (line: string) => void
}

export class RunProgress {
  readonly #parts: RunProgressParts
  readonly #printed = new Set<string>()

  constructor (parts: RunProgressParts) {
    this.#parts = parts
  }

  /** Prints any new violations, and then a line such as `12:07, 4,012,300 writes: node-killed`. */
  tell (what: string): void {
    const mistakes = this.#parts.mistakes()
    for (const mistake of mistakes) {
      if (this.#printed.size === MAX_PRINTED) break
      if (!this.#printed.has(mistake)) this.#print(`BROKEN: ${mistake.split('\n', 1).join()}`)
      this.#printed.add(mistake)
    }
    this.#print(mistakes.length === 0 ? what : `${what} (${mistakes.length} broken so far)`)
  }

  #print (what: string): void {
    const { truth: { nowMs, written }, print } = this.#parts
    const seconds = Math.floor(nowMs / 1000)
    const time = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`
    print(`${time}, ${written.toLocaleString('en-US')} writes: ${what}`)
  }
}
