/**
 * The event times with which a sink writes the records of a Source.
 *
 * A copy keeps the time of its record, so that later events compare with it as they do in the
 * source. But the version of a record with sequenced fields, maxima or minima can decrease after
 * concurrent writes, and its copy would then lose to the previous one. So the last time of each
 * recent key is remembered, and no copy gets an earlier time.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { limits } from '../../engine/limits.js'

export class CopyTimes {
  #recent = new Map<string, number>()
  #older = new Map<string, number>()

  /**
   * @returns undefined, which means the current time, for a delete from `knownKeys`, which has no
   *   time
   */
  next (key: string, version: number, at: number | undefined): number | undefined {
    if (at === undefined && version === 0) return undefined
    const last = this.#recent.get(key) ?? this.#older.get(key) ?? 0
    const next = Math.max(at ?? version / VERSION_UNITS_PER_MS, last)
    if (this.#recent.size >= limits.maxCopyTimes) {
      this.#older = this.#recent
      this.#recent = new Map()
    }
    this.#recent.set(key, next)
    return next
  }
}
