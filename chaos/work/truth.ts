/**
 * The calls of writers, the answers to them, and the records that there may be after that. Each key
 * has one writer that awaits each call before the next, but for counters, which all writers share.
 *
 * A call that failed without "nothing changed" may have taken effect, at any time: then both are
 * right.
 */
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import { textOf, type WriteConcern } from '../../replication/deltas/write-concern.js'
import { FailedCalls } from '../failed-calls.js'
import type { FaultSpan, FaultStep, NotedFault } from '../fault-step.js'
import type { TimedStart } from '../machines/starts.js'
import type { CrewTally } from '../crew/crew-process.js'
import { CallLog } from './call-log.js'
import { CursorWatch } from './cursor-watch.js'
import { Lag } from './lag.js'
import { stateOf } from './shown.js'

type Outcome = 'done' | 'maybe' | 'not'

export const DELETE_EVERY = 5

/**
 * State n of a record: every fifth is a delete, the others are a put of n. Records with an odd
 * number are never deleted: a delete within the lag would excuse each "not found".
 */
export function isDelete (key: string, state: number): boolean {
  return (state + 1) % DELETE_EVERY === 0 && !/[13579]$/.test(key)
}

/** After a cut, servers connect again, and nodes exchange what they have before they answer. */
const HEALED_MS = 2000

interface Counter {
  sure: number
  unsure: number
}

interface Series {
  /** The last state that was acknowledged. */
  sure: number
  /** The last that was tried. */
  last: number
  /** Those of which the writer was told that nothing changed. */
  readonly refused: Set<number>
  /** The newest that a reader was shown. */
  read?: number
}

interface ElementState {
  readonly added: Outcome
  readonly removed: Outcome | undefined
  /** The answers about it, and when they came. */
  readonly story: string
}

/** A record that every reader has to find, and since when. */
interface Kept {
  readonly fields: Fields
  readonly isInParts: boolean
  readonly sinceMs: number
}

export class Truth {
  readonly counters = new Map<string, Counter>()
  readonly series = new Map<string, Series>()
  readonly sets = new Map<string, Map<string, ElementState>>()
  readonly #kept = new Map<string, Kept>()
  readonly lag = new Lag()
  readonly cursors = new CursorWatch()
  readonly log = new CallLog(() => this.nowMs)
  /** Nodes that ended before others had all of their placement groups (SPEC R23). */
  lateHandOvers = 0
  /** Answers to readers and consumers that cannot be. */
  readonly wrong: string[] = []
  readonly faults: NotedFault[] = []
  readonly spans: FaultSpan[] = []
  /** Kinds of faults that this machine or this cluster cannot do ... */
  readonly impossible = new Set<string>()
  /** ... and those for which there was no time. */
  notReached: readonly string[] = []
  /** For each rest of the load, the milliseconds until all replicas were the same. */
  readonly rests: number[] = []
  readonly starts: TimedStart[] = []
  readonly failed = new FailedCalls()
  calls = 0
  /** The writes that were acknowledged. */
  written = 0
  /** Records that were read, and could have been too old. */
  judgedReads = 0
  /** Reads of records that had to be there still, although they expire. */
  judgedExpiries = 0
  /** Until then the time that the nodes agree on may be behind that of the suite. */
  slowTimeUntilMs = 0
  /** The last step of a fault that was skipped after all. */
  skippedStepMs = 0
  /** When the last fault began that met a cluster which had recovered. */
  troubledSinceMs = 0
  hasRecovered = true
  #p99Ms = 0
  readonly #beganMs = performance.now()

  /** Notes what is done to the cluster. */
  note (what: string, step: FaultStep = 'harm'): void {
    const { nowMs } = this
    this.faults.push({ what, atMs: nowMs, step })
    this.lag.step(step, nowMs)
    const span = this.spans.at(-1)
    // Harm that follows a mend is to be mended as well.
    if (span !== undefined && span.toMs === undefined) {
      span.mendMs = step === 'mend' ? nowMs : undefined
    }
  }

  /** A node has told of a trouble in its log. */
  told (node: string, event: string): void {
    if (event === 'drain-ended') this.lateHandOvers++
    if (event === 'handler-failed') this.wrong.push(`${node} logged ${event} at ${this.nowMs}`)
    const span = this.spans.at(-1)
    if (span === undefined || span.toMs !== undefined) return
    span.toldMs ??= this.nowMs
    span.toldAs ??= `${event} at ${node}`
  }

  /** A kind of fault begins, which may do several things. */
  begins (kind: string): void {
    const fromMs = this.nowMs
    if (this.hasRecovered) this.troubledSinceMs = fromMs
    this.hasRecovered = false
    this.spans.push({ kind, fromMs, toMs: undefined, toldMs: undefined, mendMs: undefined })
  }

  ends (kind: string): void {
    const span = this.spans.findLast(each => each.kind === kind)
    if (span === undefined) return
    span.toMs = this.nowMs
    if (span.mendMs === undefined) this.lag.step('mend', span.toMs)
    span.mendMs ??= span.toMs
  }

  /** A fault that had begun cannot be done here. */
  cannotDo (kind: string): void {
    const begun = this.spans.findLastIndex(each => each.kind === kind)
    if (begun !== -1) this.spans.splice(begun, 1)
    this.impossible.add(kind)
  }

  /** Whether nodes are cut off from each other, or were a moment ago: each side goes on then. */
  get isApart (): boolean {
    const cut = this.faults.findLastIndex(({ step }) => step === 'cut')
    return cut !== -1 && (this.faults[cut + 1]?.atMs ?? Infinity) > this.nowMs - HEALED_MS
  }

  /** @param what the call in words @returns what became of it */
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

  /** As outcomeOf, for a write that has just been called: it goes into the log with its promise. */
  async write (
    key: string,
    what: string,
    ack: WriteConcern,
    call: Promise<unknown>
  ): Promise<Outcome> {
    const words = `${what} (ack ${textOf(ack)}, called at ${this.nowMs})`
    const outcome = await this.outcomeOf(`${key} ${words}`, call)
    this.log.note(key, `${words}: ${outcome}`)
    return outcome
  }

  /** Counts what a crew was told since it last said so. */
  take ({ done, failed, p99Ms, wrong }: CrewTally): void {
    this.wrong.push(...wrong)
    this.calls += done
    this.written += done
    this.#p99Ms = Math.max(this.#p99Ms, p99Ms)
    for (const [code, count, firstCall] of failed) {
      this.calls += count
      this.failed.add([code, count, `${this.nowMs} ${firstCall}`])
    }
  }

  /**
   * How long 99 of 100 writes took at most, in any process of the crew, since it was last taken.
   */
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

  /** @param isByAll whether the write waited for every holder */
  reached (key: string, state: number, outcome: Outcome, isByAll = false): void {
    const series: Series = this.series.get(key) ?? { sure: -1, last: -1, refused: new Set() }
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

  /** A put that is under way may be read. It must not be refused after that (SPEC K3). */
  wasRead (key: string, fields: Fields | undefined): void {
    const series = this.series.get(key)
    if (series !== undefined && fields?.['state'] === series.last) series.read = series.last
  }

  /** The record has been acknowledged, and is not written any more. */
  keeps (key: string, fields: Fields, isInParts = false): void {
    this.#kept.set(key, { fields, isInParts, sinceMs: this.nowMs })
  }

  /** @param isApart then a record of several writes may show those of one side only */
  isAsKept (key: string, fields: Fields, isApart = false): boolean {
    const kept = this.#kept.get(key)
    const excused = isApart && kept?.isInParts === true ? kept.fields : {}
    return kept !== undefined && stateOf({ ...excused, ...fields }) === stateOf(kept.fields)
  }

  /** The records that are kept since then at least: a holder may still lack the newest. */
  keptBefore (untilMs: number): string[] {
    return [...this.#kept].filter(([, { sinceMs }]) => sinceMs <= untilMs).map(([key]) => key)
  }

  /** @param calledMs when the call was made, as `nowMs` says it */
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
    const state = elements.get(element) ?? { added: 'not', removed: undefined, story: '' }
    const story = `${state.story} ${what} (${outcome}) from ${calledMs} to ${this.nowMs}`
    const now = what === 'added' ? { added: outcome, removed: undefined } : { removed: outcome }
    elements.set(element, { ...state, ...now, story })
  }

  /**
   * How long nothing was done to the cluster after the first of these moments, at most. Where that
   * lies in a cut, the time begins when the cut ends.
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
   * Whether a record may be this one now.
   * @param least its oldest state, -1 for none. Default: the last one that was acknowledged.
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

  /** Every mistake in the final records, in words. */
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
      const stranger = tags.find(element => !elements.has(element))
      if (stranger !== undefined) problems.push(`${key} has ${stranger}, which nobody added`)
      for (const [element, { added, removed, story }] of elements) {
        if (added === 'not' && there.has(element)) problems.push(`${key} has ${element}:${story}`)
        if (added !== 'done') continue
        if (removed === undefined || removed === 'not') {
          if (!there.has(element)) problems.push(`${key} lacks ${element}:${story}`)
        } else if (removed === 'done' && there.has(element)) {
          problems.push(`${element} is back in ${key}:${story}`)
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
