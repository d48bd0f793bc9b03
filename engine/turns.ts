/**
 * Turns of the event loop, for work that would not let it go on.
 *
 * A promise that is resolved already goes on in the same turn. So a loop of awaited writes, or of
 * pages that this node has in memory, runs without timers and messages until it ends: no flush, no
 * heartbeat, and other nodes take this one for dead. Work of that kind asks here between its
 * pieces, and waits for the next turn once the work of this one has taken its budget. All work on
 * one event loop shares the budget, but for flushes and the work on other members, which have their
 * own (replication/deltas/flush-schedule.ts, replication/membership/hearing.ts).
 *
 *   first ask --begins to count--> isOver after intervals.turnBudgetMs --next()--> a new turn
 *                    |                                                                 ^
 *                    +-- the loop went on by itself -----------------------------------+
 *
 * There are three queues. Requests are many, and each is one piece. A commit or a fetch is one work
 * of many pieces, and would wait behind all requests with each of them: it goes ahead. Puts and
 * gets of the program take microseconds, and wait behind neither (calls/paced-queue.ts).
 *
 * Messages that arrive have no budget. Where they make a turn long, one budget is a fiftieth of the
 * time, and a recovery takes as many turns as it has pieces. So after a long turn the work that
 * goes ahead has credit: half the time for which it had to wait.
 *
 * A piece is never cut: the longest turn is the budget or the credit, and one piece, whose size has
 * bounds of its own (limits.ts).
 */
import { PacedQueue } from './calls/paced-queue.js'
import type { Ports } from './ports.js'
import { intervals } from './timing.js'

/** Small pieces between two looks at the clock: a look costs a twentieth of a buffered write. */
const SMALL_PIECES_PER_LOOK = 32

export type TurnPorts = Pick<Ports, 'clock' | 'timers'>

/** Those that wait for the next turn, in the order in which they came. */
class TurnQueue {
  #woken: Promise<void> | undefined
  #resolve: () => void = () => {}

  wait (): Promise<void> {
    return this.#woken ??= new Promise(resolve => {
      this.#resolve = resolve
    })
  }

  wake (): void {
    this.#woken = undefined
    this.#resolve()
  }
}

export class Turns {
  readonly #ports: TurnPorts
  /** When work first asked in this turn; undefined before. */
  #beganMs: number | undefined
  #pieces = 0
  /** Whether a small piece has found this turn over: it is so for all that follow. */
  #isFull = false
  readonly #calls = new PacedQueue()
  readonly #ahead = new TurnQueue()
  readonly #behind = new TurnQueue()
  /** Whether work that goes ahead has used this turn up: the others begin the next one then. */
  #isFilledAhead = false
  /** When the last piece ended that went ahead. */
  #wentAheadMs = -Infinity
  /** Until then work goes ahead although the turn is over. */
  #creditEndsMs = -Infinity

  constructor (ports: TurnPorts) {
    this.#ports = ports
  }

  /**
   * Whether the work of this turn has taken its budget.
   * @param dueMs a timer that must not be late, on the monotonic clock: from then on the turn is
   *   over too
   */
  isOver (dueMs = Infinity): boolean {
    const nowMs = this.#ports.clock.monotonicMs()
    this.#beganMs ??= this.#begin(nowMs)
    return nowMs - this.#beganMs >= intervals.turnBudgetMs || nowMs >= dueMs
  }

  /** As isOver, for pieces of microseconds: it looks at the clock once in a few. */
  isOverAtLast (dueMs?: number): boolean {
    if (this.#isFull) return true
    if (++this.#pieces < SMALL_PIECES_PER_LOOK) return false
    this.#pieces = 0
    return this.#isFull = this.isOver(dueMs)
  }

  /** A piece that passed for small is about to take long: the next one looks at the clock. */
  beforeLargePiece (): void {
    this.isOver()
    this.#pieces = SMALL_PIECES_PER_LOOK
  }

  #begin (nowMs: number): number {
    this.#ports.timers.after(0, () => {
      this.#giveCredit(Math.max(nowMs, this.#wentAheadMs))
      this.#beganMs = undefined
      this.#isFull = false
      if (this.#isFilledAhead) this.#behind.wake()
      this.#isFilledAhead = false
      this.#ahead.wake()
      this.#behind.wake()
      if (!this.#calls.isEmpty) void this.#letCallsGo()
    })
    return nowMs
  }

  #giveCredit (waitsSinceMs: number): void {
    const nowMs = this.#ports.clock.monotonicMs()
    const waitedMs = nowMs - waitsSinceMs
    this.#creditEndsMs = waitedMs > intervals.longTurnMs
      ? nowMs + Math.min(waitedMs / 2, intervals.maxTurnCreditMs)
      : -Infinity
  }

  /** For a budget after the pieces that have waited: these may use up every turn. */
  async #letCallsGo (): Promise<void> {
    const { clock } = this.#ports
    await Promise.resolve()
    const fromMs = clock.monotonicMs()
    const isFull = (): boolean =>
      this.#isFull || clock.monotonicMs() - fromMs >= intervals.turnBudgetMs
    await this.#calls.letGo(fromMs, isFull)
    if (!this.#calls.isEmpty) this.#beganMs ??= this.#begin(fromMs)
  }

  /**
   * As next, for a small call of the program: where many wait, it may be some turns later.
   * @param timeoutMs of the call. It waits for half of that at most, and the rest of a turn
   */
  nextForCall (timeoutMs: number): Promise<void> {
    const nowMs = this.#ports.clock.monotonicMs()
    this.#beganMs ??= this.#begin(nowMs)
    return this.#calls.wait(nowMs + timeoutMs / 2)
  }

  /** As nextForCall where this turn is over; else it resolves at once. */
  async giveWay (timeoutMs: number): Promise<void> {
    if (this.isOver()) await this.nextForCall(timeoutMs)
  }

  /**
   * Ends as the call does, and gives way before. A call may end in many ways without having waited,
   * and its program may repeat it at once.
   * @param timeoutMs as for nextForCall. Default: 0, since the call may have used its time up
   */
  async atEnd<T> (call: Promise<T>, timeoutMs = 0): Promise<T> {
    try {
      return await call
    } finally {
      await this.giveWay(timeoutMs)
    }
  }

  /** Resolves in the next turn, after the messages and timers that are already due. */
  next (): Promise<void> {
    this.#beganMs ??= this.#begin(this.#ports.clock.monotonicMs())
    return this.#behind.wait()
  }

  /**
   * Does a piece of work, at once or in the first turn that has room for it. Those that wait go on
   * in the order in which they came.
   * @param waitsOn is called in each later turn that has no room, and throws to end the wait
   * @throws what the piece throws, or `waitsOn`
   */
  async run<T> (piece: () => T, waitsOn?: () => void): Promise<T> {
    for (let waits = 0; this.isOver(); waits++) {
      if (waits > 0) waitsOn?.()
      await this.next()
    }
    return piece()
  }

  /**
   * As run, but before those that wait there. They get at least every other turn.
   * @throws what the piece throws
   */
  async runAhead<T> (piece: () => T): Promise<T> {
    const { clock } = this.#ports
    while (this.isOver() && clock.monotonicMs() >= this.#creditEndsMs) await this.#ahead.wait()
    const result = piece()
    this.#wentAheadMs = clock.monotonicMs()
    this.#isFilledAhead ||= this.isOver()
    return result
  }
}

const known = new WeakMap<TurnPorts, Turns>()

/** The turns of the event loop behind these ports. */
export function turnsOf (ports: TurnPorts): Turns {
  let turns = known.get(ports)
  if (turns === undefined) known.set(ports, turns = new Turns(ports))
  return turns
}
