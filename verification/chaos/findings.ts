/**
 * What a run records: violations with the class of the check that found them, failed calls, and
 * injected faults.
 */
import { messageOf } from '../../engine/base/thrown.js'

/** A mistake that a run has shown, and the class of the check that found it. */
export interface Problem {
  /**
   * `always`: an answer that must never be given, under any fault. `eventually`: something that had
   * to happen, and did not. `at the end`: the final records contradict the acknowledged writes.
   */
  readonly check: 'always' | 'eventually' | 'at the end'
  readonly what: string
}

/** A lost shard means thousands of lost records, and the first few are enough to show it. */
const MAX_PER_CHECK = 50

export function problemsOf (check: Problem['check'], found: readonly string[]): Problem[] {
  const listed = found.slice(0, MAX_PER_CHECK)
  if (found.length > listed.length) {
    listed.push(`and ${found.length - listed.length} more like these`)
  }
  return listed.map(what => ({ check, what }))
}

/** Only all increments together prove a wrong sum, and there may be thousands. */
const MAX_EXCERPT_LINES = 16

/** Appends the lines of the history that prove a violation to its message. */
export function withExcerpt (mistake: string, lines: readonly string[]): string {
  const more = lines.length > MAX_EXCERPT_LINES
    ? [`(${lines.length - MAX_EXCERPT_LINES} earlier lines)`]
    : []
  return [mistake, ...more, ...lines.slice(-MAX_EXCERPT_LINES)].join('\n    ')
}

/*
 * Counts failed calls by error code. A code that no fault explains is a violation, so the first
 * call of each code is kept as evidence.
 */

/** The form that is sent between processes. */
export type FailuresOfCode = readonly [code: string, count: number, firstCall: string]

export class FailedCalls {
  readonly #byCode = new Map<string, FailuresOfCode>()

  /** @param call a description, with the key and the write concern if there are any */
  note (call: string, error: unknown): void {
    const { code = String(error) } = error as { code?: string }
    this.add([code, 1, `${call}: ${messageOf(error)}`])
  }

  add ([code, count, call]: FailuresOfCode): void {
    const [, before = 0, firstCall = call] = this.#byCode.get(code) ?? []
    this.#byCode.set(code, [code, before + count, firstCall])
  }

  get all (): FailuresOfCode[] {
    return [...this.#byCode.values()]
  }

  get counts (): Map<string, number> {
    return new Map(this.all.map(([code, count]) => [code, count]))
  }

  get total (): number {
    return this.all.reduce((sum, [, count]) => sum + count, 0)
  }

  /** Returns a message for each code that is not in `excused`. */
  unexcused (excused: readonly string[]): string[] {
    return this.all.filter(([code]) => !excused.includes(code)).map(([code, count, firstCall]) =>
      withExcerpt(`calls were refused as ${code}, ${count} in all`, [firstCall])
    )
  }
}

/*
 * The record of injected faults, which the oracle and the reports use: single steps, and the time
 * span of each fault.
 */

/**
 * The effect of one step of a fault. After `cut`, nodes that clients can reach are partitioned
 * until the next step. After `mend`, nothing keeps the cluster from recovering.
 */
export type FaultStep = 'harm' | 'cut' | 'mend'

/** Something that was done to the cluster. */
export interface NotedFault {
  readonly what: string
  readonly atMs: number
  readonly step: FaultStep
}

/** From the beginning of a fault to its end. */
export interface FaultSpan {
  readonly kind: string
  readonly fromMs: number
  toMs: number | undefined
  /** When a node first logged an alert during the fault. */
  toldMs: number | undefined
  /** The event and node of that alert. On a busy machine it may have another cause. */
  toldAs?: string
  /** The time of the last repairing step, or the end of the fault if there was none. */
  repairMs: number | undefined
  /**
   * The time of the last join, if the fault ends by starting a node. Recovery counts from there.
   */
  joinedMs?: number
}
