/**
 * The oracle of the in-process load. It records calls, their outcomes and the injected faults, and
 * decides which states of a record are possible.
 *
 * Each register has one writer, which awaits each call before the next. Counters are shared by all
 * writers. A call that failed without "nothing changed" may take effect at any time, so both
 * results are accepted.
 */
import { compareHeights } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import { describeConcern, type WriteConcern } from '../../replication/deltas/write-concern.js'
import { CounterRange, outcomeOfFailure } from '../sim/oracle-rules.js'
import type { TimedStart } from './cluster-nodes.js'
import type { LoadGeneratorTally } from './load-process.js'
import { FailedCalls, withExcerpt, type FaultSpan, type FaultStep,
  type NotedFault } from './findings.js'
import { stateOf } from './oracle-deliveries.js'

/*
 * The calls of the load (load.ts) and their answers, one line each. All lines are passed on to be
 * saved. The latest lines of each record also stay in memory, so that a violation can quote the
 * calls that prove it. They are found by their wording, which the callers of `note` must therefore
 * keep.
 */

/** Older lines are only on disk, and appear in no excerpt. */
const LINES_PER_RECORD = 2000

export class CallLog {
  onLine: (line: string) => void = () => {}
  readonly #nowMs: () => number
  readonly #last = new Map<string, string[]>()

  constructor (nowMs: () => number) {
    this.#nowMs = nowMs
  }

  note (key: string, what: string): void {
    const line = `${this.#nowMs()} ${key} ${what}`
    const lines = this.#last.get(key) ?? []
    this.#last.set(key, lines)
    if (lines.push(line) > LINES_PER_RECORD) lines.shift()
    this.onLine(line)
  }

  /** Appends the writes of these states to a violation about a register. */
  withStates (key: string, mistake: string, states: readonly unknown[]): string {
    const numbers = states.filter(Number.isInteger).join('|')
    return this.#withMatchingLines(key, mistake, new RegExp(` (?:put|delete) (?:${numbers}) `))
  }

  /**
   * Appends all writes of the record that may have taken effect, as for a counter or a permanent
   * record.
   */
  withWrites (key: string, mistake: string): string {
    return this.#withMatchingLines(key, mistake, /\(ack .*: (?:done|maybe)$/)
  }

  /** Appends the last `count` deliveries of the record to a violation about a consumer. */
  withDeliveries (key: string, mistake: string, count: number): string {
    return this.#withMatchingLines(key, mistake, / shown /, count)
  }

  #withMatchingLines (key: string, mistake: string, wanted: RegExp, count = Infinity): string {
    const lines = this.#last.get(key) ?? []
    return withExcerpt(mistake, lines.filter(line => wanted.test(line)).slice(-count))
  }
}

/*
 * Checks that committed cursors never go back (SPEC C8). The nodes are asked after each recovery,
 * while commits may be in flight. So the most advanced replica must have reached the position that
 * the least advanced one had at the previous check.
 */

/**
 * A later generation or writer summary counts as further ahead, however little of it was read
 * (engine/cursor.ts).
 */
export type CursorPlace = readonly [generation: number, entries: number, ...eraHeights: number[]]

/** The committed cursors of one node, keyed by a description of the consumer group and shard. */
export type NodeCursors = Readonly<Record<string, CursorPlace>>

const compare = (a: CursorPlace, b: CursorPlace): number =>
  a[0] - b[0] || compareHeights(a.slice(2), b.slice(2)) || a[1] - b[1]

export class CursorWatch {
  /** Cursors that could have gone back. */
  compared = 0
  /** Whether the last check found no cursor at all, and so proves nothing. */
  isBlind = false
  #least = new Map<string, CursorPlace>()

  /** @returns a message for each cursor that went back since the last check */
  check (nodes: readonly NodeCursors[]): string[] {
    const inOrder = (name: string): CursorPlace[] =>
      nodes.map(cursors => cursors[name]).filter(each => each !== undefined).sort(compare)
    const wentBack = [...this.#least].flatMap(([name, before]) => {
      const now = inOrder(name).at(-1)
      if (now !== undefined && compare(now, before) >= 0) return []
      return [
        `${name} was at ${inWords(before)}, and is ${
          now === undefined ? 'gone' : `at ${inWords(now)}`
        }`
      ]
    })
    this.compared += this.#least.size
    const names = nodes.flatMap(cursors => Object.keys(cursors))
    this.#least = new Map(names.map(name => [name, inOrder(name)[0] as CursorPlace]))
    this.isBlind = names.length === 0
    return wentBack
  }
}

function inWords ([generation, entries, writerSummary]: CursorPlace): string {
  return `entry ${entries}${
    writerSummary === undefined ? '' : ` after summary ${writerSummary}`
  } of generation ` +
    generation
}

/*
 * Tracks the oldest state of a record that a read may return (SPEC R27). A read may miss a write
 * only on a replica that has not confirmed it, and only for the allowed lag. A write is "due" once
 * every read must show it:
 *
 * - If all replicas confirmed it, it is due once the lag has passed, unless nodes are partitioned.
 * - Otherwise it is due once the replicas have been in contact for the lag. They count as in
 *   contact while no fault is active, and all of them confirm some write in each heartbeat
 *   interval. This excuses a busy machine.
 *
 * A write that was due once stays due.
 */

/**
 * Connected replicas have everything within this time, which allows for reconnects and heartbeats.
 */
export const LAG_MS = 2000
export const CONFIRMED_EVERY_MS = 500

export interface Acknowledgement {
  readonly state: number
  readonly atMs: number
  /** Whether every replica has confirmed the write. */
  readonly isByAll: boolean
}

export class StalenessBound {
  /** The last write of each record that is due. */
  readonly #due = new Map<string, Acknowledgement>()
  /** The acknowledged writes of each record that are not due yet. */
  readonly #acknowledged = new Map<string, Acknowledgement[]>()
  /** Since when replicas are in contact; Infinity under a fault. */
  #contactSinceMs = 0
  #confirmedMs = 0
  /** Writes that were acknowledged until then have reached every replica. */
  #spreadUntilMs = -Infinity

  step (step: FaultStep, atMs: number): void {
    this.#contactSinceMs = step === 'mend' ? atMs : Infinity
  }

  acknowledge (key: string, acknowledgement: Acknowledgement): void {
    const ofKey = this.#acknowledged.get(key) ?? []
    this.#acknowledged.set(key, ofKey)
    ofKey.push(acknowledgement)
    if (acknowledgement.isByAll) this.#confirmed(acknowledgement.atMs)
  }

  /**
   * @param isPartitioned whether nodes are partitioned, or were a moment ago
   * @returns the last write that a read starting now must not miss
   */
  due (key: string, nowMs: number, isPartitioned: boolean): Acknowledgement | undefined {
    const ofKey = this.#acknowledged.get(key) ?? []
    const last = ofKey.findLastIndex(({ atMs, isByAll }) =>
      atMs <= this.#spreadUntilMs || (isByAll && !isPartitioned && atMs <= nowMs - LAG_MS)
    )
    const due = ofKey[last]
    if (due !== undefined) this.#due.set(key, due)
    ofKey.splice(0, last + 1)
    return this.#due.get(key)
  }

  #confirmed (atMs: number): void {
    if (atMs - this.#confirmedMs > CONFIRMED_EVERY_MS) {
      this.#contactSinceMs = Math.max(this.#contactSinceMs, atMs)
    }
    this.#confirmedMs = atMs
    if (this.#contactSinceMs <= atMs - LAG_MS) this.#spreadUntilMs = atMs - LAG_MS
  }
}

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
  readonly counters = new Map<string, CounterRange>()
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
      return outcomeOfFailure(error) === 'unchanged' ? 'not' : 'maybe'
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
    const counter = this.counters.get(key) ?? new CounterRange()
    this.counters.set(key, counter)
    if (outcome !== 'not') counter.add(by, outcome === 'done')
    if (outcome === 'done') this.written++
  }

  /** @param isByAll whether the write waited for every replica */
  reached (key: string, state: number, outcome: Outcome, isByAll = false): void {
    const series: RegisterHistory = this.series.get(key) ??
      { sure: -1, last: -1, refused: new Set() }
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
  check (records: ReadonlyMap<string, Fields>): string[] {
    const problems: string[] = []
    for (const [key, range] of this.counters) {
      const n = (records.get(key)?.['n'] ?? 0) as number
      const isBack = range.most === 0 && records.has(key)
      if (isBack || !range.allows(n)) {
        problems.push(
          this.log.withWrites(key, `${key} is ${n}, not ${range.least} to ${range.most}`)
        )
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
      if (unknownElement !== undefined) {
        problems.push(`${key} has ${unknownElement}, which nobody added`)
      }
      for (const [element, { added, removed, scenario }] of elements) {
        if (added === 'not' && there.has(element)) {
          problems.push(`${key} has ${element}:${scenario}`)
        }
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
