/**
 * The event time that the shards of a Source have reached (SPEC P3). A shard that has had no record
 * for a while is idle, and does not hold the watermark back. Idle time does not count during
 * backpressure, because the shards are not polled then.
 */
import { copyToChildren } from '../../engine/topology/heirs.js'
import type { Topology } from '../../engine/topology/topology.js'

export class Watermark {
  /** By shard that is not idle: its greatest event time, and when it last had a record. */
  readonly #active = new Map<number, { atMs: number, heardMs: number }>()
  #greatestMs = -Infinity
  #reachedMs = -Infinity
  #firstMs: number | undefined

  constructor (private readonly idleAfterMs: number, private readonly latenessMs: number) {}

  note (shard: number, atMs: number, nowMs: number): void {
    const known = this.#active.get(shard)
    if (known === undefined) this.#active.set(shard, { atMs, heardMs: nowMs })
    else [known.atMs, known.heardMs] = [Math.max(known.atMs, atMs), nowMs]
    this.#greatestMs = Math.max(this.#greatestMs, atMs)
    this.#firstMs ??= nowMs
  }

  /**
   * Moves the state of parent shards to their children. A parent gets no more records, and would
   * hold the watermark back until it is idle.
   */
  follow (topology: Topology): void {
    copyToChildren(topology, this.#active, (a, b) => ({
      atMs: Math.min(a.atMs, b.atMs),
      heardMs: Math.max(a.heardMs, b.heardMs)
    }))
    // Copy the entries, because siblings share their parent's object and `note` changes it in
    // place.
    for (const [shard, known] of this.#active) this.#active.set(shard, { ...known })
  }

  /**
   * @param isCaughtUp whether every shard has been read. If not, the watermark first advances after
   *   `idleAfterMs`
   */
  at (nowMs: number, isCaughtUp: boolean): { watermarkMs: number | undefined, isIdle: boolean } {
    let leastMs = this.#greatestMs
    for (const [shard, { atMs, heardMs }] of this.#active) {
      if (nowMs - heardMs >= this.idleAfterMs) this.#active.delete(shard)
      else leastMs = Math.min(leastMs, atMs)
    }
    if (isCaughtUp || nowMs - (this.#firstMs ?? nowMs) >= this.idleAfterMs) {
      this.#reachedMs = Math.max(this.#reachedMs, leastMs - this.latenessMs)
    }
    const watermarkMs = this.#reachedMs === -Infinity ? undefined : this.#reachedMs
    return { watermarkMs, isIdle: this.#active.size === 0 }
  }
}
