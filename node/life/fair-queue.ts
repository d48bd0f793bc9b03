/**
 * The order in which a busy node takes what waits for its event loop (SPEC B11).
 *
 *   writes     in the order in which they came ---------+
 *                                                       +--> half of the time for each side
 *   requests   a lane for each process, round robin ----+
 *
 * This is fair queuing (Nagle, RFC 970). A process of a thousand consumers keeps a get of another
 * one waiting for one poll, and not for a thousand.
 */
import { turnsOf, type TurnPorts } from '../../engine/turns.js'
import { asError } from '../../engine/base/thrown.js'
import { BusyError } from '../../engine/errors.js'

/** A piece counts for so long at least: a clock may be too coarse for it. */
const LEAST_PIECE_MS = 0.01

interface Job {
  readonly run: () => void
  readonly refuse: (error: Error) => void
}

export class FairQueue {
  readonly #ports: TurnPorts
  /** The caller bounds both. No lane is empty, and the first one is next. */
  readonly #lanes = new Map<string, Job[]>()
  readonly #writes: Job[] = []
  /** How much more time writes have had than requests, while both waited. */
  #leadMs = 0
  #isWorking = false

  constructor (ports: TurnPorts) {
    this.#ports = ports
  }

  /** Whether a piece may be done at once. */
  get isFree (): boolean {
    return this.#isEmpty && !turnsOf(this.#ports).isOver()
  }

  get #isEmpty (): boolean {
    return this.#lanes.size + this.#writes.length === 0
  }

  /** @throws what the piece throws */
  write (piece: () => unknown): Promise<unknown> {
    return this.#add(this.#writes, piece)
  }

  /** @throws BusyError where it has to make room; what the piece throws */
  request (sender: string, piece: () => unknown): Promise<unknown> {
    const lane = this.#lanes.get(sender) ?? []
    this.#lanes.set(sender, lane)
    return this.#add(lane, piece)
  }

  /** Refuses the last request of a process that has more waiting. @returns whether there is one */
  makeRoomFor (sender: string): boolean {
    let longest: Job[] = []
    for (const lane of this.#lanes.values()) if (lane.length > longest.length) longest = lane
    const { length } = longest
    if (length <= (this.#lanes.get(sender)?.length ?? 0) + 1) return false
    longest.pop()?.refuse(
      new BusyError(
        `${length} requests of this process are already queued on the node. Make fewer calls ` +
          'at a time'
      )
    )
    return true
  }

  #add (jobs: Job[], piece: () => unknown): Promise<unknown> {
    return new Promise((resolve, refuse) => {
      jobs.push({ run: () => resolve(piece()), refuse })
      if (!this.#isWorking) void this.#work()
    })
  }

  async #work (): Promise<void> {
    const turns = turnsOf(this.#ports)
    this.#isWorking = true
    while (!this.#isEmpty) {
      await turns.run(() => {
        do this.#doNext()
        while (!this.#isEmpty && !turns.isOver())
      })
    }
    this.#isWorking = false
  }

  #doNext (): void {
    const { clock } = this.#ports
    const isShared = this.#lanes.size > 0 && this.#writes.length > 0
    const isWrite = isShared ? this.#leadMs <= 0 : this.#lanes.size === 0
    const job = isWrite ? this.#writes.shift() : this.#nextRequest()
    const fromMs = clock.monotonicMs()
    try {
      job?.run()
    } catch (error) {
      job?.refuse(asError(error))
    }
    const tookMs = Math.max(LEAST_PIECE_MS, clock.monotonicMs() - fromMs)
    this.#leadMs = isShared ? this.#leadMs + (isWrite ? tookMs : -tookMs) : 0
  }

  #nextRequest (): Job | undefined {
    const [sender, lane] = this.#lanes.entries().next().value as [string, Job[]]
    this.#lanes.delete(sender)
    if (lane.length > 1) this.#lanes.set(sender, lane)
    return lane.shift()
  }
}
