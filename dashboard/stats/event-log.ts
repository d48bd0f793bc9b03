/**
 * The recent events of the cluster and of this node, as sentences (SPEC W5).
 *
 * Each change of the cluster has its own entry, so that one incident never hides another. Events of
 * this node may come in floods. They have their own bound, and one that repeats within a minute is
 * counted in its first entry.
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { MillpondEvent } from '../../node/events.js'
import { levelOf } from '../../node/observe/logger.js'
import { sentenceOf } from './event-sentences.js'
import type { Severity } from './overview.js'

export interface LoggedEvent {
  /** By the wall clock. */
  readonly atMs: number
  readonly tone: Severity | 'good' | 'info'
  /** It has no key, no value and no error message, which may quote both (SPEC W2). */
  readonly text: string
}

export interface NodeEvent extends LoggedEvent {
  readonly type: MillpondEvent['type']
  readonly count: number
  readonly lastMs: number
}

const TONES: Partial<Record<string, Severity>> = { error: 'critical', warn: 'warning' }

export class EventLog {
  readonly #ofCluster: LoggedEvent[] = []
  readonly #ofNode: Array<NodeEvent & { count: number, lastMs: number }> = []

  constructor (private readonly clock: Clock, private readonly limits: Limits) {}

  add (tone: LoggedEvent['tone'], text: string, atMs = this.clock.wallMs()): void {
    this.#ofCluster.push({ atMs: Math.round(atMs), tone, text })
    if (this.#ofCluster.length > this.limits.maxStatusItems) this.#ofCluster.shift()
  }

  addNodeEvent (event: MillpondEvent): void {
    const text = sentenceOf(event)
    if (text === undefined) return
    const [all, atMs] = [this.#ofNode, Math.round(this.clock.wallMs())]
    const same = all.findLast(it => it.text === text)
    if (same !== undefined && atMs - same.lastMs < intervals.dashboardRecentMs) {
      same.count++
      same.lastMs = atMs
      return
    }
    const tone = TONES[levelOf(event)] ?? 'info'
    all.push({ type: event.type, atMs, tone, text, count: 1, lastMs: atMs })
    if (all.length <= this.limits.maxStatusItems) return
    all.splice(Math.max(0, all.findIndex(it => it.tone !== 'critical')), 1)
  }

  get nodeEvents (): readonly NodeEvent[] {
    return this.#ofNode
  }

  /** The latest first. */
  get all (): LoggedEvent[] {
    return [...this.#ofCluster, ...this.#ofNode].sort((a, b) => a.atMs - b.atMs).reverse()
  }
}
