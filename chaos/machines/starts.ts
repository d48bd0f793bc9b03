/**
 * The starts of nodes, each in two parts. A machine is healed when its node is in the cluster
 * again; from then on the node converges, and the bound of a recovery holds.
 *
 *   spawned --loads its code and its store--> joined --fetches what it lacks--> ready
 *
 * A node may have to wait for others that start (SPEC R22). So the second part counts from the last
 * join, or from the end of a slowness that the suite has ordered.
 *
 * All processes of a run share one machine, and the load fills it. So for the second part the event
 * loop of the node goes first for a processor, where the system permits that.
 */
import { constants, getPriority, setPriority } from 'node:os'

export interface TimedStart {
  readonly node: string
  /** From the spawn until the node was ready. */
  readonly tookMs: number
  /** From the last join of a starting node until this one was ready. */
  readonly catchUpMs: number
  /** Whether it went first for a processor from its join on. */
  readonly wentFirst: boolean
}

interface OpenStart {
  pid?: number | undefined
  isHeard: boolean
  /** Set where the node goes first; it ends that. */
  stepBack?: (() => void) | undefined
}

export class NodeStarts {
  /** The nodes that are being started, and are not ready. */
  readonly open = new Set<string>()
  readonly done: TimedStart[] = []
  readonly #starts = new Map<string, OpenStart>()
  readonly #nowMs: () => number
  readonly #letGoFirst: typeof letGoFirst
  #healedMs = 0

  constructor (nowMs = (): number => performance.now(), goFirst = letGoFirst) {
    this.#nowMs = nowMs
    this.#letGoFirst = goFirst
  }

  /**
   * @param start tells the id of its process, and resolves when the node is ready
   * @throws what it throws
   */
  async timed<T> (
    node: string,
    slowMs: number,
    start: (onSpawn: (pid: number | undefined) => void) => Promise<T>
  ): Promise<T> {
    const fromMs = this.#nowMs()
    const open: OpenStart = { isHeard: false }
    this.open.add(node)
    this.#starts.set(node, open)
    try {
      const started = await start(pid => open.pid = pid)
      const nowMs = this.#nowMs()
      this.done.push({
        node,
        tookMs: Math.round(nowMs - fromMs),
        catchUpMs: Math.round(Math.max(0, nowMs - Math.max(fromMs + slowMs, this.#healedMs))),
        wentFirst: open.stepBack !== undefined
      })
      return started
    } finally {
      this.open.delete(node)
      this.#starts.delete(node)
      open.stepBack?.()
    }
  }

  /** Only the first join of a start counts: a node that is taken for gone again gains no time. */
  joined (node: string): void {
    const open = this.#starts.get(node)
    if (open === undefined || open.isHeard) return
    open.isHeard = true
    this.#healedMs = this.#nowMs()
    if (open.pid !== undefined) open.stepBack = this.#letGoFirst(open.pid)
  }
}

/**
 * On Linux it is the main thread alone that goes first.
 * @returns a function that ends it; undefined where this user may not raise a priority
 */
function letGoFirst (pid: number): (() => void) | undefined {
  const trySet = (priority: number): boolean => {
    try {
      setPriority(pid, priority)
      return true
    } catch {
      return false // not permitted, or the process has ended
    }
  }
  return trySet(constants.priority.PRIORITY_HIGH) ? () => trySet(getPriority()) : undefined
}
