/**
 * Runs the phases of one part of `scale`, and records what the nodes did in each.
 *
 * A call that fails is counted, and the phase goes on. Only the end of a node stops the part. Each
 * phase is printed when it ends, so that a run which is cut short still gives its figures.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import type { CacheStatus } from '../../pubsub/protocol/status.js'
import { answerOf, fileOf } from '../../verification/chaos/cluster-nodes.js'
import { CACHE, residentBytes, startCluster, type BenchCluster, type Place } from '../cluster.js'
import { machineMs, short, type Target } from '../measure.js'
import type { Stalls } from './node-probe.js'

const PROGRESS_MS = 30_000
/** Calls that fail at once would otherwise keep the client busy. */
const AFTER_FAILURE_MS = 50

export interface PartSetting {
  readonly name: string
  readonly records: number
  /** Undefined for the default budget. */
  readonly memoryMib: number | undefined
  /** The duration of a timed phase. */
  readonly phaseMs: number
  /** The time limit for all loading together, for the full read, and for the fetch. */
  readonly limitMs: number
  /** The folder for CPU profiles. */
  readonly profile: string | undefined
  readonly print: (line: string) => void
}

/** Stalls and memory are the largest of any node. A figure that a node did not give is NaN. */
export interface Phase extends Stalls {
  readonly name: string
  /** The size of the cache at the end of the phase. */
  readonly records: number
  readonly seconds: number
  /** Records that were written or read. */
  readonly perSecond: number
  readonly failedCalls: number
  readonly wrongRecords: number
  readonly firstFailure: string | undefined
  readonly residentBytes: number
  /** Of the first node, as are the evictions. */
  readonly coldShards: number
  /** Since the node started. */
  readonly evictions: number
}

/** It is filled while the part runs. */
export interface PartResults {
  readonly phases: Phase[]
  /** Those that have no bound. */
  readonly figures: Record<string, number>
  readonly targets: Target[]
}

/** The counts of a running phase. */
export class Tally {
  done = 0
  failedCalls = 0
  wrongRecords = 0
  firstFailure: string | undefined

  constructor (private readonly assertRunning: () => void) {}

  /**
   * @returns whether the call succeeded
   * @throws Error if a node has ended
   */
  async attempt (call: () => Promise<unknown>): Promise<boolean> {
    try {
      await call()
      return true
    } catch (error) {
      this.failedCalls++
      this.firstFailure ??= messageOf(error)
      await sleep(AFTER_FAILURE_MS)
      this.assertRunning()
      return false
    }
  }
}

export class PartRun {
  /** The records below this number are all written. */
  loaded = 0

  private constructor (
    readonly setting: PartSetting,
    readonly results: PartResults,
    readonly place: Place,
    readonly cluster: BenchCluster
  ) {}

  /** Starts one node, with one replica. */
  static async start (setting: PartSetting, results: PartResults, place: Place): Promise<PartRun> {
    const { memoryMib, profile } = setting
    const probe = fileOf(new URL('./node-probe.js', import.meta.url).href)
    if (profile !== undefined) probe.searchParams.set('profile', profile)
    const budget = memoryMib === undefined ? [] : ['--memory-mib', String(memoryMib)]
    const cluster = await startCluster(place, ['--replicas', '1', ...budget], 1, [probe.href])
    return new PartRun(setting, results, place, cluster)
  }

  /** @throws Error if a node has ended, other than by the benchmark's own signal */
  readonly assertRunning = (): void => {
    for (const node of this.cluster.nodes) {
      const end = node.child.exitCode ?? node.child.signalCode
      if (end === null || node.child.killed) continue
      throw new Error(`a node ended with ${end}. The end of its log:\n${node.stderr.slice(-2000)}`)
    }
  }

  /** @returns undefined if the node does not answer */
  async status (node = 0): Promise<CacheStatus | undefined> {
    const status = await this.cluster.client.statusOf(`n${node}`).catch(() => undefined)
    return status?.caches[CACHE]
  }

  note (name: string, value: number): void {
    this.results.figures[name] = value
    this.#print(`${name}: ${short(value)}`)
  }

  judge (target: Target): void {
    this.results.targets.push(target)
    this.#print(`${target.name}: ${short(target.value)}, ${target.pass ? 'ok' : 'MISSED'}`)
  }

  /**
   * @param check verifies the work, outside the measured time
   * @throws Error if a node has ended
   */
  async phase (
    name: string,
    work: (tally: Tally) => Promise<unknown>,
    check?: (tally: Tally) => Promise<unknown>
  ): Promise<Phase> {
    const { cluster: { nodes }, results: { phases } } = this
    const tally = new Tally(this.assertRunning)
    await Promise.allSettled(nodes.map(node => answerOf(node, 'begin')))
    const fromMs = machineMs()
    const progress = this.#printProgress(name, tally)
    await work(tally).finally(() => clearInterval(progress))
    const seconds = (machineMs() - fromMs) / 1000
    const file = [this.setting.name, String(phases.length + 1).padStart(2, '0'), name, this.loaded]
      .join('-').replaceAll(/\W+/g, '-')
    const stalls = await Promise.all(
      nodes.map((node, n) =>
        answerOf(node, `end ${file}-n${n}`).catch(() => undefined) as Promise<Stalls | undefined>
      )
    )
    const residency = (await this.status())?.residency
    const memory = this.#residentBytes()
    await check?.(tally)
    const phase: Phase = {
      name,
      records: this.loaded,
      seconds,
      perSecond: tally.done / seconds,
      failedCalls: tally.failedCalls,
      wrongRecords: tally.wrongRecords,
      firstFailure: tally.firstFailure,
      stallMs: Math.max(...stalls.map(it => it?.stallMs ?? NaN)),
      ownStallMs: Math.max(...stalls.map(it => it?.ownStallMs ?? NaN)),
      residentBytes: memory,
      coldShards: residency?.cold ?? NaN,
      evictions: residency?.spilled.shards ?? NaN
    }
    phases.push(phase)
    const cells = COLUMNS.map(([label, key]) => `${label} ${short(phase[key])}`)
    this.#print(`${name}: ${cells.join(', ')}`)
    if (phase.firstFailure !== undefined) this.#print(`first failure: ${phase.firstFailure}`)
    this.assertRunning()
    return phase
  }

  #printProgress (name: string, tally: Tally): NodeJS.Timeout {
    let before = 0
    return setInterval(() => {
      const perSecond = (tally.done - before) / PROGRESS_MS * 1000
      before = tally.done
      this.#print(
        `${name}, so far: ${short(tally.done)} records, now ${short(perSecond)}/s, ` +
          `${tally.failedCalls} failed calls, resident bytes ${short(this.#residentBytes())}`
      )
    }, PROGRESS_MS)
  }

  #residentBytes (): number {
    return Math.max(
      ...this.cluster.nodes.map(({ child }) =>
        (child.exitCode ?? child.signalCode) === null ? residentBytes(child.pid) : NaN
      )
    )
  }

  #print (line: string): void {
    this.setting.print(`[${this.setting.name}] ${line}`)
  }
}

export const COLUMNS = [
  ['size', 'records'],
  ['seconds', 'seconds'],
  ['records/s', 'perSecond'],
  ['stall ms', 'stallMs'],
  ['own stall ms', 'ownStallMs'],
  ['resident bytes', 'residentBytes'],
  ['cold shards', 'coldShards'],
  ['evictions', 'evictions'],
  ['failed', 'failedCalls'],
  ['wrong', 'wrongRecords']
] as const satisfies ReadonlyArray<readonly [string, keyof Phase]>
