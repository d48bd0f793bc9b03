/**
 * The answers of a long transfer, kept for the next life of the node (SPEC R31). They rest among
 * the deltas of their shard, and are never merged from there. A fold would delete them, so the
 * shard is folded only once its journal has ended.
 *
 *   invariants   a shard has one open journal at most
 */
import { JOURNAL_FORM } from '../engine/log/premise.js'
import type { Folds } from './folds.js'
import type { ShardTable } from './residency/shard-table.js'
import type { Persister } from './write-behind/persister.js'

export class Journals {
  readonly #table: ShardTable
  readonly #persister: Persister
  readonly #folds: Folds
  #restored = new Map<number, Uint8Array[]>()

  constructor (table: ShardTable, persister: Persister, folds: Folds) {
    this.#table = table
    this.#persister = persister
    this.#folds = folds
  }

  isOpen (shard: number): boolean {
    return this.#folds.isHeld(shard)
  }

  /** Whether a journal of the shard may begin. A cold tail takes only updates. */
  mayBegin (shard: number): boolean {
    return !this.isOpen(shard) && !this.#table.isSpilled(shard)
  }

  append (shard: number, page: Uint8Array): void {
    this.#open(shard)
    const delta = new Uint8Array(page.length + 1).fill(JOURNAL_FORM, 0, 1)
    delta.set(page, 1)
    this.#persister.delta(shard, delta)
  }

  /** Takes a delta of that form from the store. */
  restore (shard: number, delta: Uint8Array): void {
    if (this.#table.topology.isParent(shard)) return // no peer answers for a parent any more
    this.#open(shard)
    const pages = this.#restored.get(shard) ?? []
    pages.push(delta.subarray(1))
    this.#restored.set(shard, pages)
  }

  /** The pages of the store, by shard, once. The caller has to end each journal. */
  takeRestored (): Map<number, Uint8Array[]> {
    const restored = this.#restored
    this.#restored = new Map()
    return restored
  }

  end (shard: number): void {
    this.#folds.release(shard)
  }

  #open (shard: number): void {
    this.#table.open(shard) // an absent shard is never folded
    this.#folds.hold(shard)
  }
}
