/**
 * The starts of nodes, each in two parts. A machine is healed when its node is in the cluster
 * again; from then on the node converges, and the bound of a recovery holds.
 *
 *   spawned --loads its code and its store--> joined --fetches what it lacks--> ready
 *
 * A node may have to wait for others that start (SPEC R22). So the second part counts from the last
 * join, or from the end of a slowness that the suite has ordered.
 */

export interface TimedStart {
  readonly node: string
  /** From the spawn until the node was ready. */
  readonly tookMs: number
  /** From the last join of a starting node until this one was ready. */
  readonly catchUpMs: number
}

export class NodeStarts {
  /** The nodes that are being started, and are not ready. */
  readonly open = new Set<string>()
  readonly done: TimedStart[] = []
  readonly #unheard = new Set<string>()
  readonly #nowMs: () => number
  #healedMs = 0

  constructor (nowMs = (): number => performance.now()) {
    this.#nowMs = nowMs
  }

  /** @param start resolves when the node is ready @throws what it throws */
  async timed<T> (node: string, slowMs: number, start: () => Promise<T>): Promise<T> {
    const fromMs = this.#nowMs()
    this.open.add(node)
    this.#unheard.add(node)
    try {
      const started = await start()
      const nowMs = this.#nowMs()
      const catchUpMs = Math.max(0, nowMs - Math.max(fromMs + slowMs, this.#healedMs))
      this.done.push({ node, tookMs: Math.round(nowMs - fromMs), catchUpMs: Math.round(catchUpMs) })
      return started
    } finally {
      this.open.delete(node)
      this.#unheard.delete(node)
    }
  }

  /** Only the first join of a start counts: a node that is taken for gone again gains no time. */
  joined (node: string): void {
    if (this.#unheard.delete(node)) this.#healedMs = this.#nowMs()
  }
}
