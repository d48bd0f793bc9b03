/**
 * A journal stores the replies of a long transfer, so that the node can resume it after a restart
 * (SPEC R31). Its pages lie among the deltas of their shard, but are never merged from there. A
 * compaction would delete them, so the shard is compacted only after its journal has ended.
 *
 * Invariant: a shard has at most one open journal.
 */
import { JOURNAL_FORM } from '../engine/log/premise.js'
import type { CompactionScheduler } from './folds.js'
import type { ShardTable } from './residency/shard-table.js'
import type { Persister } from './write-behind/persister.js'

export class Journals {
  readonly #table: ShardTable
  readonly #persister: Persister
  readonly #compactions: CompactionScheduler
  #restored = new Map<number, Uint8Array[]>()

  constructor (table: ShardTable, persister: Persister, compactions: CompactionScheduler) {
    this.#table = table
    this.#persister = persister
    this.#compactions = compactions
  }

  isOpen (shard: number): boolean {
    return this.#compactions.isHeld(shard)
  }

  /**
   * Whether a journal of the shard may begin. The delta log of a cold shard accepts only updates.
   */
  mayBegin (shard: number): boolean {
    return !this.isOpen(shard) && !this.#table.isSpilled(shard)
  }

  append (shard: number, page: Uint8Array): void {
    this.#open(shard)
    const delta = new Uint8Array(page.length + 1).fill(JOURNAL_FORM, 0, 1)
    delta.set(page, 1)
    this.#persister.delta(shard, delta)
  }

  /** Takes a journal page that was read from the store. */
  restore (shard: number, delta: Uint8Array): void {
    if (this.#table.topology.isParent(shard)) return // peers no longer answer for a parent
    this.#open(shard)
    const pages = this.#restored.get(shard) ?? []
    pages.push(delta.subarray(1))
    this.#restored.set(shard, pages)
  }

  /** Returns the restored pages by shard, only once. The caller must end each journal. */
  takeRestored (): Map<number, Uint8Array[]> {
    const restored = this.#restored
    this.#restored = new Map()
    return restored
  }

  end (shard: number): void {
    this.#compactions.release(shard)
  }

  #open (shard: number): void {
    this.#table.open(shard) // an absent shard is never compacted
    this.#compactions.hold(shard)
  }
}
