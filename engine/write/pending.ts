/**
 * The pending entries of a shard, which wait for the next flush. A pending entry has incarnation 0,
 * and its field states have the clock Infinity. There are two sorts:
 * - Entries are already in the index, and may be superseded there before they are logged.
 * - Losers lost to an existing entry and are not in the index. They are logged anyway, so that
 *   replicas can confirm them. A loser is applied again once it has its dot, and can then win only
 *   if it is a retry of an existing entry.
 */
import type { Entry } from '../record/entry.js'
import type { Limits } from '../limits.js'
import { LazyMap, LazySet } from '../lazy-collections.js'

/**
 * An entry, or the id of a packed record. An id occurs at least once for each pending part of the
 * record.
 */
export type Pending = Entry | number

/** The order in which entries are logged: losers first. */
export interface FlushBatch {
  readonly entries: readonly Pending[]
  /** The losers among the entries. */
  readonly losers: readonly Entry[]
}

/** Shared by all idle shards. A push to an empty array would allocate 17 elements. */
const NO_ENTRIES: Entry[] = []

export class PendingEntries {
  readonly #most: number
  #entries: Pending[] = NO_ENTRIES
  #losers = NO_ENTRIES
  /** By key. */
  readonly #withFieldStates = new LazyMap<string, Entry>()
  /** Tombstones of the log that have a retry among the losers. */
  readonly #loggedAgain = new LazySet<Entry>()
  #dead = 0
  #isUndecided = false

  constructor ({ maxPendingEntries }: Limits) {
    this.#most = maxPendingEntries
  }

  get size (): number {
    return this.#entries.length + this.#losers.length
  }

  get isFull (): boolean {
    return this.size >= this.#most
  }

  add (entry: Entry): void {
    this.#entries = pushed(this.#entries, entry)
    if (entry.hasFieldStates) this.#withFieldStates.set(entry.key, entry)
  }

  addPacked (id: number): void {
    this.#entries = pushed(this.#entries, id)
  }

  /** Replaces the id of a packed record with the object that its pending part was unpacked to. */
  unpacked (id: number, entry: Entry): void {
    this.#entries[this.#entries.lastIndexOf(id)] = entry
  }

  /** The record's pending entry with field states. There is at most one. */
  withFieldStates (key: string): Entry | undefined {
    const entry = this.#withFieldStates.get(key)
    return entry?.live === true ? entry : undefined
  }

  keep (loser: Entry): void {
    loser.live = false
    this.#losers = pushed(this.#losers, loser)
  }

  /** Keeps a loser that may win once it has a dot. It has to be logged before anything is read. */
  keepUndecided (loser: Entry): void {
    this.keep(loser)
    this.#isUndecided = true
  }

  /** Keeps the retry of a tombstone of the log, unless one is kept already. */
  keepOnce (tombstone: Entry, retry: Entry): void {
    if (this.#loggedAgain.has(tombstone)) return
    this.#loggedAgain.add(tombstone)
    this.keep(retry)
  }

  /** Counts a pending entry that was superseded. */
  died (): void {
    this.#dead++
  }

  /**
   * If the buffer is full, this first drops superseded entries, unless that would free too little.
   * @returns whether to flush now, because the buffer is still full or only a dot can decide
   *   whether a loser wins
   */
  needsFlush (): boolean {
    if (this.#isUndecided) return true
    if (!this.isFull) return false
    if (this.#dead * 2 < this.size) return true
    this.#entries = this.#entries.filter(isLive)
    this.#dead = 0
    return false
  }

  /** The entries for a flush to log. They stay here until `clear`. */
  get waiting (): FlushBatch {
    const losers = this.#losers
    const live = this.#dead === 0 ? this.#entries : this.#entries.filter(isLive)
    return { losers, entries: losers.length === 0 ? live : [...losers, ...live] }
  }

  /** Forgets all of them, once they were logged. */
  clear (): void {
    this.#entries = this.#losers = NO_ENTRIES
    this.#withFieldStates.clear()
    this.#loggedAgain.clear()
    this.#dead = 0
    this.#isUndecided = false
  }
}

function isLive (entry: Pending): boolean {
  return typeof entry === 'number' || entry.live
}

function pushed<T> (entries: T[], entry: T): T[] {
  if (entries.length === 0) return [entry]
  entries.push(entry)
  return entries
}
