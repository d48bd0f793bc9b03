/**
 * The calls of writers, the answers to them, and the records that there may be after that. Each key
 * has one writer that awaits each call before the next, but for counters, which all writers share.
 *
 * A call that failed without "nothing changed" may have taken effect, at any time: then both are
 * right.
 */
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import { describeConcern, type WriteConcern } from '../../replication/deltas/write-concern.js'
import { FailedCalls } from '../failed-calls.js'
import type { FaultSpan, FaultStep, NotedFault } from '../fault-step.js'
import type { TimedStart } from '../machines/starts.js'
import type { LoadGeneratorTally } from '../crew/crew-process.js'
import { CallLog } from './call-log.js'
import { CursorWatch } from './cursor-watch.js'
import { StalenessBound } from './lag.js'
import { stateOf } from './shown.js'

type Outcome = 'done' | 'maybe' | 'not'

export const DELETE_EVERY = 5

/**
 * Every fifth state of a record is a delete, and any other state n is a put of n. Odd-numbered
 * records are never deleted, because a delete within the lag would excuse every "not found".
 */
export function isDelete (key: string, state: number): boolean {
  return (state + 1) % DELETE_EVERY === 0 && !/[13579]$/.test(key)
}

/**
 * After a partition, servers need this long to reconnect, and nodes to resync before they answer.
 */
const HEALED_MS = 2000

interface Counter {
  sure: number
  unsure: number
}

interface RegisterHistory {
  /** The last state that was acknowledged. */
  sure: number
  /** The last that was tried. */
  last: number
  /** The states whose write failed with "nothing changed". */
  readonly refused: Set<number>
  /** The newest state that a reader received. */
  read?: number
}

interface ElementState {
  readonly added: Outcome
  readonly removed: Outcome | undefined
  /** The outcomes of the calls for this element, with their times. */
  readonly scenario: string
}

/** A permanent record that every reader must find, and since when. */
interface PermanentRecord {
  readonly fields: Fields
  readonly isInParts: boolean
  readonly sinceMs: number
}

export class LoadOracle {
  readonly counters = new Map<string, Counter>()
  readonly series = new Map<string, RegisterHistory>()
  readonly sets = new Map<string, Map<string, ElementState>>()
  readonly #kept = new Map<string, PermanentRecord>()
  readonly lag = new StalenessBound()
  readonly cursors = new CursorWatch()
  readonly log = new CallLog(() => this.nowMs)
  /** Nodes that ended before others had all of their placement groups (SPEC R23). */
  lateHandOvers = 0
  /** Answers to readers and consumers that violate a guarantee. */
  readonly wrong: string[] = []
  readonly faults: NotedFault[] = []
  readonly spans: FaultSpan[] = []
  /** Kinds of faults that this machine or cluster does not support. */
  readonly impossible = new Set<string>()
  /** Kinds of faults for which there was no time. */
  notReached: readonly string[] = []
  /** For each pause of the load, the milliseconds until all replicas were identical. */
  readonly rests: number[] = []
  readonly starts: TimedStart[] = []
  readonly failed = new FailedCalls()
  calls = 0
  /** The writes that were acknowledged. */
  written = 0
  /** Reads that were checked for staleness. */
  judgedReads = 0
  /** Reads that checked that a record had not expired early. */
  judgedExpiries = 0
  /** Until this time, the cluster time may be behind the clock of the suite. */
  slowTimeUntilMs = 0
  /** The last step of a fault that was skipped after all. */
  skippedStepMs = 0
  /** When the last fault began that hit a fully recovered cluster. */
  troubledSinceMs = 0
  hasRecovered = true
  #p99Ms = 0
  readonly #beganMs = performance.now()

  /** Records one step of a fault. */
  note (what: string, step: FaultStep = 'harm'): void {
    const { nowMs } = this
    this.faults.push({ what, atMs: nowMs, step })
    this.lag.step(step, nowMs)
    const span = this.spans.at(-1)
    // Harm that follows a repair needs another repair.
    if (span !== undefined && span.toMs === undefined) {
      span.repairMs = step === 'mend' ? nowMs : undefined
    }
  }

  /** Records an alert from a node's log. */
  told (node: string, event: string): void {
    if (event === 'drain-ended') this.lateHandOvers++
    if (event === 'handler-failed') this.wrong.push(`${node} logged ${event} at ${this.nowMs}`)
    const span = this.spans.at(-1)
    if (span === undefined || span.toMs !== undefined) return
    span.toldMs ??= this.nowMs
    span.toldAs ??= `${event} at ${node}`
  }

  /** Opens the span of a fault, which may have several steps. */
  begins (kind: string): void {
    const fromMs = this.nowMs
    if (this.hasRecovered) this.troubledSinceMs = fromMs
    this.hasRecovered = false
    this.spans.push({ kind, fromMs, toMs: undefined, toldMs: undefined, repairMs: undefined })
  }

  ends (kind: string): void {
    const span = this.spans.findLast(each => each.kind === kind)
    if (span === undefined) return
    span.toMs = this.nowMs
    if (span.repairMs === undefined) this.lag.step('mend', span.toMs)
    span.repairMs ??= span.toMs
  }

  /** Discards the span of a fault that turned out to be impossible here. */
  cannotDo (kind: string): void {
    const begun = this.spans.findLastIndex(each => each.kind === kind)
    if (begun !== -1) this.spans.splice(begun, 1)
    this.impossible.add(kind)
  }

  /** Whether nodes are partitioned, or were a moment ago. Each side then continues by itself. */
  get isPartitioned (): boolean {
    const cut = this.faults.findLastIndex(({ step }) => step === 'cut')
    return cut !== -1 && (this.faults[cut + 1]?.atMs ?? Infinity) > this.nowMs - HEALED_MS
  }

  /**
   * Awaits a call, and classifies its outcome.
   * @param what a description of the call
   */
  async outcomeOf (what: string, call: Promise<unknown>): Promise<Outcome> {
    this.calls++
    try {
      await call
      return 'done'
    } catch (error) {
      this.failed.note(`${this.nowMs} ${what}`, error)
      if (!(error instanceof MillpondError)) {
        this.wrong.push(`not a MillpondError: ${String(error)}`)
      }
      return (error as { changed?: string }).changed === 'no' ? 'not' : 'maybe'
    }
  }

  /**
   * Like outcomeOf, for a write that was just called. It also logs the write with its write
   * concern.
   */
  async write (
    key: string,
    what: string,
    ack: WriteConcern,
    call: Promise<unknown>
  ): Promise<Outcome> {
    const words = `${what} (ack ${describeConcern(ack)}, called at ${this.nowMs})`
    const outcome = await this.outcomeOf(`${key} ${words}`, call)
    this.log.note(key, `${words}: ${outcome}`)
    return outcome
  }

  /** Adds the latest tally of a load generator process. */
  take ({ done, failed, p99Ms, wrong }: LoadGeneratorTally): void {
    this.wrong.push(...wrong)
    this.calls += done
    this.written += done
    this.#p99Ms = Math.max(this.#p99Ms, p99Ms)
    for (const [code, count, firstCall] of failed) {
      this.calls += count
      this.failed.add([code, count, `${this.nowMs} ${firstCall}`])
    }
  }

  /** Returns the highest p99 write latency of any load generator process since the last call. */
  takeP99 (): number {
    const taken = this.#p99Ms
    this.#p99Ms = 0
    return taken
  }

  added (key: string, by: number, outcome: Outcome): void {
    const counter = this.counters.get(key) ?? { sure: 0, unsure: 0 }
    this.counters.set(key, counter)
    if (outcome === 'done') {
      counter.sure += by
      this.written++
    }
    if (outcome === 'maybe') counter.unsure += by
  }

  /** @param isByAll whether the write waited for every replica */
  reached (key: string, state: number, outcome: Outcome, isByAll = false): void {
    const series: RegisterHistory = this.series.get(key) ?? { sure: -1, last: -1, refused: new Set() }
    this.series.set(key, series)
    if (outcome === 'not' && series.read === state) {
      this.wrong.push(this.log.withStates(key, `${key} was read as a refused put`, [state]))
    }
    if (outcome === 'not') series.refused.add(state)
    else series.last = state
    if (outcome === 'done') {
      series.sure = state
      this.lag.acknowledge(key, { state, atMs: this.nowMs, isByAll })
      this.written++
    }
  }

  /** A put in flight may be read, but must not be refused after that (SPEC K3). */
  wasRead (key: string, fields: Fields | undefined): void {
    const series = this.series.get(key)
    if (series !== undefined && fields?.['state'] === series.last) series.read = series.last
  }

  /** Records that a record is acknowledged, and will not be written again. */
  keeps (key: string, fields: Fields, isInParts = false): void {
    this.#kept.set(key, { fields, isInParts, sinceMs: this.nowMs })
  }

  /**
   * @param isPartitioned if true, a record made of several writes may show only those of one side
   */
  isAsKept (key: string, fields: Fields, isPartitioned = false): boolean {
    const kept = this.#kept.get(key)
    const excused = isPartitioned && kept?.isInParts === true ? kept.fields : {}
    return kept !== undefined && stateOf({ ...excused, ...fields }) === stateOf(kept.fields)
  }

  /**
   * The permanent records that were acknowledged by `untilMs`. A replica may still lack newer ones.
   */
  keptBefore (untilMs: number): string[] {
    return [...this.#kept].filter(([, { sinceMs }]) => sinceMs <= untilMs).map(([key]) => key)
  }

  /** @param calledMs when the call was made, on the clock of `nowMs` */
  element (
    key: string,
    element: string,
    what: 'added' | 'removed',
    outcome: Outcome,
    calledMs: number
  ): void {
    if (outcome === 'done') this.written++
    const elements = this.sets.get(key) ?? new Map<string, ElementState>()
    this.sets.set(key, elements)
    const state = elements.get(element) ?? { added: 'not', removed: undefined, scenario: '' }
    const scenario = `${state.scenario} ${what} (${outcome}) from ${calledMs} to ${this.nowMs}`
    const now = what === 'added' ? { added: outcome, removed: undefined } : { removed: outcome }
    elements.set(element, { ...state, ...now, scenario })
  }

  /**
   * The time from `fromMs` until the next fault step, or until `toMs` if that comes first. If
   * `fromMs` lies in a partition, the time starts when the partition ends.
   */
  inContactMs (fromMs: number, toMs: number): number {
    const last = this.faults.findLastIndex(({ atMs }) => atMs <= fromMs)
    const isCut = this.faults[last]?.step === 'cut'
    const beginsMs = isCut ? this.faults[last + 1]?.atMs ?? Infinity : fromMs
    const endsMs = this.faults[last + (isCut ? 2 : 1)]?.atMs ?? Infinity
    return Math.max(0, Math.min(toMs, endsMs) - beginsMs)
  }

  /** Milliseconds since the beginning. */
  get nowMs (): number {
    return Math.round(performance.now() - this.#beganMs)
  }

  /**
   * Whether a read may return these fields now.
   * @param least the oldest allowed state, or -1 for none. Default: the last one that was
   *   acknowledged
   */
  isPossible (key: string, fields: Fields | undefined, least?: number): boolean {
    const { last, refused, ...series } = this.series.get(key) ?? { sure: -1, last: -1 }
    const sure = least ?? series.sure
    if (fields !== undefined) {
      const state = fields['state'] as number
      return state >= sure && state <= last && !isDelete(key, state) && refused?.has(state) !== true
    }
    if (sure === -1) return true
    for (let state = sure; state <= last; state++) {
      if (isDelete(key, state) && refused?.has(state) !== true) return true
    }
    return false
  }

  keys (): string[] {
    return [...this.counters.keys(), ...this.series.keys(), ...this.sets.keys(),
      ...this.#kept.keys()]
  }

  /** Returns a message for each violation in the final records. */
  judge (records: ReadonlyMap<string, Fields>): string[] {
    const problems: string[] = []
    for (const [key, { sure, unsure }] of this.counters) {
      const n = (records.get(key)?.['n'] ?? 0) as number
      const isBack = sure + unsure === 0 && records.has(key)
      if (isBack || !Number.isInteger(n) || n < sure || n > sure + unsure) {
        problems.push(this.log.withWrites(key, `${key} is ${n}, not ${sure} to ${sure + unsure}`))
      }
    }
    for (const [key, { sure, last }] of this.series) {
      if (!this.isPossible(key, records.get(key))) {
        const is = `${key} is ${JSON.stringify(records.get(key))}`
        const mistake = `${is}; acknowledged ${sure}, tried ${last}`
        problems.push(this.log.withStates(key, mistake, [records.get(key)?.['state'], sure]))
      }
    }
    for (const [key, elements] of this.sets) {
      const tags = (records.get(key)?.['tags'] ?? []) as string[]
      const there = new Set(tags)
      if (there.size < tags.length) problems.push(`${key} has an element twice`)
      const unknownElement = tags.find(element => !elements.has(element))
      if (unknownElement !== undefined) problems.push(`${key} has ${unknownElement}, which nobody added`)
      for (const [element, { added, removed, scenario }] of elements) {
        if (added === 'not' && there.has(element)) problems.push(`${key} has ${element}:${scenario}`)
        if (added !== 'done') continue
        if (removed === undefined || removed === 'not') {
          if (!there.has(element)) problems.push(`${key} lacks ${element}:${scenario}`)
        } else if (removed === 'done' && there.has(element)) {
          problems.push(`${element} is back in ${key}:${scenario}`)
        }
      }
    }
    for (const key of this.#kept.keys()) {
      const found = records.get(key)
      if (found !== undefined && this.isAsKept(key, found)) continue
      const is = found === undefined ? 'gone' : JSON.stringify(found).slice(0, 100)
      problems.push(this.log.withWrites(key, `${key} is ${is}`))
    }
    return problems
  }
}
