/**
 * Read-your-writes: remembers which replicas took the recent writes of this process. A read of such
 * a record goes there first, until every other replica has the write too.
 *
 * Most writers never read what they wrote, so the keys of a batch are only listed, and are indexed
 * at the first read.
 */
import { fingerprintOf } from '../../engine/base/hash.js'
import { intervals } from '../../engine/timing.js'

interface TakenKeys {
  readonly keys: readonly number[]
  readonly replica: string
  /** On the monotonic clock. */
  readonly atMs: number
}

export class RecentReplicas {
  /** The oldest first. */
  readonly #listed: TakenKeys[] = []
  /** Two generations, so that the old one can be dropped at once without a delete for each key. */
  #young = new Map<number, TakenKeys>()
  #old = new Map<number, TakenKeys>()
  #rotatedMs = -Infinity

  get isEmpty (): boolean {
    return this.#listed.length + this.#young.size + this.#old.size === 0
  }

  /** @param keys key fingerprints. The array is retained */
  took (keys: readonly number[], replica: string, nowMs: number): void {
    this.#forget(nowMs)
    this.#listed.push({ keys, replica, atMs: nowMs })
  }

  /**
   * The replica that has all writes of this process to the record, or undefined if all have them.
   */
  forRead (key: string, nowMs: number): string | undefined {
    this.#forget(nowMs)
    if (this.#listed.length > 0) {
      for (const taken of this.#listed.splice(0)) {
        for (const each of taken.keys) this.#young.set(each, taken)
      }
    }
    const print = fingerprintOf(key)
    const taken = this.#young.get(print) ?? this.#old.get(print)
    return taken === undefined || nowMs - taken.atMs > intervals.followMs ? undefined : taken.replica
  }

  #forget (nowMs: number): void {
    const { followMs } = intervals
    while (nowMs - (this.#listed[0]?.atMs ?? nowMs) > followMs) this.#listed.shift()
    if (nowMs - this.#rotatedMs <= followMs) return
    this.#old = this.#young
    this.#young = new Map()
    this.#rotatedMs = nowMs
  }
}
