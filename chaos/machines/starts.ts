/**
 * Times the starts of nodes, each in two parts. The fault counts as over once the node has joined,
 * and the time limit for recovery applies from then on.
 *
 *   spawned --loads its code and its store--> joined --fetches what it lacks--> ready
 *
 * A node may have to wait for other starting nodes (SPEC R22). So the second part counts from the
 * last join, or from the end of an injected slowdown.
 *
 * All processes share one machine, which the load saturates. So during the second part the node's
 * event loop gets a higher scheduling priority, if the system permits it.
 */
import { constants, getPriority, setPriority } from 'node:os'

export interface TimedStart {
  readonly node: string
  /** From the spawn until the node was ready. */
  readonly tookMs: number
  /** From the last join of a starting node until this one was ready. */
  readonly catchUpMs: number
  /** Whether its priority was raised when it joined. */
  readonly wentFirst: boolean
}

interface OpenStart {
  pid?: number | undefined
  isHeard: boolean
  /** Restores the normal priority. Set only if the priority was raised. */
  stepBack?: (() => void) | undefined
}

export class NodeStarts {
  /** The nodes that are being started, and are not ready. */
  readonly open = new Set<string>()
  readonly done: TimedStart[] = []
  readonly #starts = new Map<string, OpenStart>()
  readonly #nowMs: () => number
  readonly #raisePriority: typeof raisePriority
  #healedMs = 0

  constructor (nowMs = (): number => performance.now(), goFirst = raisePriority) {
    this.#nowMs = nowMs
    this.#raisePriority = goFirst
  }

  /**
   * @param start reports its process id, and resolves when the node is ready
   * @throws whatever `start` throws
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

  /**
   * Only the first join of a start counts, so a node that is declared dead and rejoins gains no
   * time.
   */
  joined (node: string): void {
    const open = this.#starts.get(node)
    if (open === undefined || open.isHeard) return
    open.isHeard = true
    this.#healedMs = this.#nowMs()
    if (open.pid !== undefined) open.stepBack = this.#raisePriority(open.pid)
  }
}

/**
 * On Linux this affects only the main thread.
 * @returns a function that restores the priority, or undefined if this user may not raise it
 */
function raisePriority (pid: number): (() => void) | undefined {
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
