/**
 * Spills shards from memory: idle shards, and temporary shards if the budget is used up (SPEC S15).
 *
 *   temporary --> leaving --flushed, compacted if its delta log is long, stored--> cold
 *                    +--> it has become hot: stays
 *
 * Memory pressure is measured by the bytes of the leaving shards. If these pile up, writers wait.
 */
import type { Shard } from '../../engine/shard.js'
import type { SpillingContext } from './spilling-context.js'
import { runInSlices, type Steps } from '../../engine/steps.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { onlyIfResident } from '../residency/residency.js'
import { metadataOfShard } from '../../engine/cold/shard-row.js'

/**
 * This many recently used temporary shards stay for a while, as the next page of a scan follows.
 */
const KEPT_TEMPORARY_SHARDS = 2
/** A large shard stays for several times as long as its hydration took. */
const KEPT_BYTES_PER_MS = 16 * 1024
const PRESSURE_SHARE = 0.1
const REFUSAL_TIMES = 8

export interface SpillParts {
  readonly isPinned: (shard: number) => boolean
  /** See FlushQueue.log. */
  readonly log: (shard: number) => void
  readonly onSpilled: (found: Shard, tookMs: number) => void
  readonly onRound: () => void
}

interface LeavingShard {
  readonly sinceMs: number
  /** A leaving shard is compacted only once, because under writes its delta log is never short. */
  mayCompact: boolean
}

export class Spiller {
  /** See ShardAccess.pressure. */
  pressure: Promise<void> | undefined
  readonly #context: SpillingContext
  readonly #parts: SpillParts
  readonly #leaving = new Map<number, LeavingShard>()
  /** The temporary shards that stay for now, each with the time until which it stays. */
  readonly #kept = new Map<number, number>()
  #resolve = (): void => {}
  #timer: Timer | undefined
  #isAsked = false

  constructor (context: SpillingContext, parts: SpillParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Whether no round is scheduled or running. */
  get isIdle (): boolean {
    return this.#timer === undefined
  }

  /** Schedules a round. */
  soon (): void {
    const { ports, isRunning } = this.#context
    this.#isAsked = true
    if (isRunning()) {
      this.#timer ??= ports.timers.after(intervals.spillSoonMs, () => void this.#round())
    }
  }

  /** Keeps a shard in memory for a while, because all of it is in use or just was. */
  keep (shard: number, moreMs = 0): void {
    const { ports, account, table } = this.#context
    account.touch(shard)
    if (account.isHot(shard) || table.isSpilled(shard)) return
    const stayMs = moreMs + intervals.minResidenceMs + account.bytesOf(shard) / KEPT_BYTES_PER_MS
    this.#kept.set(shard, ports.clock.monotonicMs() + stayMs)
    const surplus = [...this.#kept].reverse().sort(([, a], [, b]) => b - a).slice(KEPT_TEMPORARY_SHARDS)
    for (const [each] of surplus) this.#kept.delete(each)
  }

  leave (shard: number): void {
    if (this.#leaving.has(shard)) return
    this.#leaving.set(shard, { sinceMs: this.#context.ports.clock.monotonicMs(), mayCompact: true })
    this.soon()
  }

  /** Whether memory has run out, and no spill can help. */
  get isStuck (): boolean {
    const { persister, budget } = this.#context
    return persister.isFailing &&
      budget.excessBytes + persister.unstoredBytes > this.#pressureBytes * REFUSAL_TIMES
  }

  get #pressureBytes (): number {
    const { budget, limits } = this.#context
    return Math.max(limits.minPressureBytes, budget.bytes * PRESSURE_SHARE)
  }

  async #round (): Promise<void> {
    const { isRunning, onFailed, account, budget, persister } = this.#context
    this.#isAsked = false
    await runInSlices(this.#steps(), this.#context, { hasPriority: true, isWanted: isRunning }).catch(
      onFailed
    )
    let bytes = 0
    for (const shard of this.#leaving.keys()) bytes += account.bytesOf(shard)
    const isPressed = isRunning() && !persister.isFailing &&
      Math.min(bytes, budget.excessBytes) > this.#pressureBytes
    if (isPressed) this.pressure ??= new Promise(resolve => this.#resolve = resolve)
    else this.#relieve()
    this.#timer = undefined
    if (this.#isAsked || this.#leaving.size > 0) this.soon()
    this.#parts.onRound()
  }

  *#steps (): Steps {
    const { account, budget, ports, limits } = this.#context
    yield* account.measuring(limits)
    budget.balance(ports.clock.monotonicMs())
    let excess = budget.excessBytes
    for (const shard of this.#leaving.keys()) {
      if (!this.#mayLeave(shard)) this.#leaving.delete(shard)
      else if (!this.#context.persister.isFailing) excess -= account.bytesOf(shard)
    }
    for (const shard of account.temporaryShards) {
      if (excess <= 0) break
      if (this.#leaving.has(shard) || !this.#mayLeave(shard)) continue
      excess -= account.bytesOf(shard)
      this.leave(shard)
    }
    for (const [shard, leaving] of Array.from(this.#leaving)) yield* this.#spill(shard, leaving)
  }

  #mayLeave (shard: number): boolean {
    const { account, table, compactions, ports } = this.#context
    const keptMs = this.#kept.get(shard)
    return account.temporaryShards.has(shard) && !this.#parts.isPinned(shard) && !compactions.isHeld(shard) &&
      (keptMs === undefined || keptMs <= ports.clock.monotonicMs()) &&
      onlyIfResident(table.at(shard))?.blockedBy === null
  }

  /**
   * Whether the store and the queued deltas have the whole shard, in a form that a reader can use.
   */
  #isStored (shard: number): boolean {
    const { compactions, persister } = this.#context
    if (!persister.tails.isPlain(shard)) compactions.soon(shard)
    this.#parts.log(shard)
    compactions.hurry(shard)
    return !compactions.isPending(shard) && !persister.isReplacing(shard)
  }

  *#spill (shard: number, leaving: LeavingShard): Steps {
    const { table, persister, compactions, limits, ports, drawIncarnation } = this.#context
    const found = onlyIfResident(table.at(shard))
    if (found === undefined || !this.#isStored(shard)) return
    if (leaving.mayCompact && !persister.isFailing && persister.tails.isLongToLeave(shard)) {
      leaving.mayCompact = false
      compactions.soon(shard)
      return yield
    }
    const row = yield* table.whileResident(found, metadataOfShard(found, limits))
    if (row !== undefined && this.#mayLeave(shard) && this.#isStored(shard)) {
      if (found.hasRetiredItself) table.writeAs(shard, drawIncarnation())
      table.spill(shard, row)
      this.#leaving.delete(shard)
      this.#parts.onSpilled(found, ports.clock.monotonicMs() - leaving.sinceMs)
    }
    yield
  }

  close (): void {
    this.#timer?.cancel()
    this.#relieve()
  }

  #relieve (): void {
    this.#resolve()
    this.pressure = undefined
  }
}
