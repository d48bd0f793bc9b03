/**
 * Where this process wrote to a record a moment ago, its next calls follow that write to the same
 * holder, also while holders change because nodes join and leave.
 *
 *   writes   follow one that is on its way. A removal takes only the adds that its holder has seen,
 *            and a delete only the increments. Later they go where those of all others go
 *   reads    follow for `followMs` more: every other holder has the write by then
 *
 * Writes that never pause would follow for ever, and the old holder could not give the record up:
 * so they change over after maxKeptBackMs all the same.
 */
import { intervals } from '../../engine/timing.js'

interface FollowedRecord {
  readonly holder: string
  /** On their way there. */
  writes: number
  /** When the last one was answered, on the monotonic clock. */
  answeredMs: number
  /** How many batches of puts had been taken when the last one was sent: later ones are newer. */
  afterPuts: number
  /** Since when another holder would be asked first. */
  outdatedMs: number | undefined
}

interface TakenPuts {
  readonly number: number
  readonly keys: ReadonlyMap<string, unknown>
  readonly holder: string
  readonly answeredMs: number
}

/** A batch of so many is kept whole: such batches are few, and a read looks into each. */
const MANY_KEYS = 256

export class FollowedHolders {
  /** By key, in two generations: the old one goes at once, without a delete for each record. */
  #young = new Map<string, FollowedRecord>()
  #old = new Map<string, FollowedRecord>()
  #turnedMs = -Infinity
  #putsTaken = 0
  /** Large batches, the oldest first. */
  readonly #puts: TakenPuts[] = []

  get isEmpty (): boolean {
    return this.#young.size + this.#old.size + this.#puts.length === 0
  }

  /**
   * The holder that a write to this record is to follow others to; undefined for none.
   * @param first the holder that would be asked otherwise
   */
  forWrite (key: string, first: string | undefined, nowMs: number): string | undefined {
    const record = this.#get(key)
    if (record === undefined || record.writes === 0) return undefined
    record.outdatedMs = record.holder === first ? undefined : record.outdatedMs ?? nowMs
    return nowMs - (record.outdatedMs ?? nowMs) > intervals.maxKeptBackMs
      ? undefined
      : record.holder
  }

  /** The holder that has every write of this process to the record; undefined where all have. */
  forRead (key: string, nowMs: number): string | undefined {
    this.#tidy(nowMs)
    const record = this.#get(key)
    for (let i = this.#puts.length - 1; i >= 0; i--) {
      const { number, keys, holder } = this.#puts[i] as TakenPuts
      if (record !== undefined && number <= record.afterPuts) break
      if (keys.has(key)) return holder
    }
    return record === undefined || isOver(record, nowMs) ? undefined : record.holder
  }

  /** A holder has taken puts that `sent` was not told of. */
  tookPuts (keys: TakenPuts['keys'], holder: string, answeredMs: number): void {
    this.#tidy(answeredMs)
    if (keys.size < MANY_KEYS) {
      for (const key of keys.keys()) {
        this.takenAt(key, holder, answeredMs)
      }
    } else this.#puts.push({ number: ++this.#putsTaken, keys, holder, answeredMs })
  }

  #get (key: string): FollowedRecord | undefined {
    return this.#young.get(key) ?? this.#old.get(key)
  }

  /** Forgets the old generation, but for its records that are not over. */
  #tidy (nowMs: number): void {
    while (nowMs - (this.#puts[0]?.answeredMs ?? nowMs) > intervals.followMs) this.#puts.shift()
    if (nowMs - this.#turnedMs <= intervals.followMs) return
    const kept = new Map<string, FollowedRecord>()
    this.#old.forEach((record, key) => {
      if (!isOver(record, nowMs) && !this.#young.has(key)) kept.set(key, record)
    })
    this.#old = this.#young
    this.#young = kept
    this.#turnedMs = nowMs
  }

  sent (key: string, holder: string, nowMs: number): void {
    const record = this.#get(key)
    const afterPuts = this.#putsTaken
    if (record?.holder === holder) {
      record.writes++
      record.afterPuts = afterPuts
    } else {
      this.#young.set(key, {
        holder,
        writes: 1,
        answeredMs: nowMs,
        afterPuts,
        outdatedMs: undefined
      })
    }
  }

  /** A write was taken, such as by this node itself. */
  takenAt (key: string, here: string, nowMs: number): void {
    this.sent(key, here, nowMs)
    this.answered(key, here, false, nowMs)
  }

  /** @param failed the holder did not take the write: the next one need not go there */
  answered (key: string, holder: string, failed: boolean, nowMs: number): void {
    this.#tidy(nowMs)
    const record = this.#get(key)
    if (record?.holder !== holder) return
    if (failed) {
      this.#young.delete(key)
      this.#old.delete(key)
      return
    }
    record.writes = Math.max(0, record.writes - 1) // one of before a failure may be answered yet
    record.answeredMs = nowMs
  }
}

function isOver ({ writes, answeredMs }: FollowedRecord, nowMs: number): boolean {
  return writes === 0 && nowMs - answeredMs > intervals.followMs
}
