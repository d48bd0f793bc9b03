/**
 * The replicas that took the recent writes of this process. A read of such a record goes there
 * first, until every other replica has the write too.
 *
 * Most writers never read what they wrote. So the keys of a batch are only listed, and are indexed
 * when a read asks.
 */
import { fingerprintOf } from '../../engine/base/hash.js'
import { intervals } from '../../engine/timing.js'

interface TakenKeys {
  readonly keys: readonly number[]
  readonly holder: string
  /** On the monotonic clock. */
  readonly atMs: number
}

export class FollowedHolders {
  /** The oldest first. */
  readonly #listed: TakenKeys[] = []
  /** In two generations: the old one goes at once, without a delete for each key. */
  #young = new Map<number, TakenKeys>()
  #old = new Map<number, TakenKeys>()
  #turnedMs = -Infinity

  get isEmpty (): boolean {
    return this.#listed.length + this.#young.size + this.#old.size === 0
  }

  /** @param keys their fingerprints. The list is kept */
  took (keys: readonly number[], holder: string, nowMs: number): void {
    this.#forget(nowMs)
    this.#listed.push({ keys, holder, atMs: nowMs })
  }

  /** The replica that has every write of this process to the record; undefined where all have. */
  forRead (key: string, nowMs: number): string | undefined {
    this.#forget(nowMs)
    if (this.#listed.length > 0) {
      for (const taken of this.#listed.splice(0)) {
        for (const each of taken.keys) this.#young.set(each, taken)
      }
    }
    const print = fingerprintOf(key)
    const taken = this.#young.get(print) ?? this.#old.get(print)
    return taken === undefined || nowMs - taken.atMs > intervals.followMs ? undefined : taken.holder
  }

  #forget (nowMs: number): void {
    const { followMs } = intervals
    while (nowMs - (this.#listed[0]?.atMs ?? nowMs) > followMs) this.#listed.shift()
    if (nowMs - this.#turnedMs <= followMs) return
    this.#old = this.#young
    this.#young = new Map()
    this.#turnedMs = nowMs
  }
}
