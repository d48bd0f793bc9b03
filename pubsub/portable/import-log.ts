/**
 * Assigns the dots of an import. An import is a writer with its own incarnations, and numbers its
 * entries itself. Any replica therefore recognizes entries that are sent twice.
 *
 * Records that the same consumer groups have seen share an incarnation. A group's cursor then
 * covers exactly the incarnations that it has seen, and no write of any other writer.
 */
import type { TombstoneTable } from '../../engine/archive/table.js'
import { encodeImported, FIRST_IMPORT_CLOCK } from '../../engine/log/imported-tombstones.js'
import { groupedBy } from '../../engine/base/grouped.js'
import { startOf, type Cursor } from '../../engine/cursor.js'
import type { Limits } from '../../engine/limits.js'
import type { Run } from '../../engine/log/run.js'
import { encodeUpdate } from '../../engine/log/update.js'
import type { Entry } from '../../engine/record/entry.js'
import type { Topology } from '../../engine/topology/topology.js'
import { EMPTY_VECTOR, join } from '../../engine/base/state-vector.js'
import { shiftedId, shiftedVector } from '../../engine/split/shifting.js'
import { assertNotReverted } from '../requests/across-splits.js'

interface ImportIncarnation {
  readonly incarnation: number
  readonly seenBy: readonly string[]
}

export class ImportLog {
  readonly #drawIncarnation: () => number
  readonly #limits: Limits
  readonly #incarnations = new Map<string, ImportIncarnation>()
  /** By shard, the state vector of everything that was appended. */
  readonly #ends = new Map<number, Map<number, number>>()
  /** Maps the ids that shard merges have derived from an incarnation back to that incarnation. */
  readonly #shifted = new Map<number, number>()
  #history = ''
  #ofTombstones: number | undefined

  constructor (drawIncarnation: () => number, limits: Limits) {
    this.#drawIncarnation = drawIncarnation
    this.#limits = limits
  }

  /**
   * The incarnation for records seen by these groups. If there are too many incarnations, the
   * record counts as unseen.
   */
  incarnationOf (seenBy: readonly string[]): number {
    const name = JSON.stringify(seenBy)
    let incarnation = this.#incarnations.get(name)
    if (incarnation === undefined) {
      if (seenBy.length > 0 && this.#incarnations.size >= this.#limits.maxImportLives) {
        return this.incarnationOf([])
      }
      this.#incarnations.set(name, incarnation = { incarnation: this.#drawIncarnation(), seenBy })
    }
    return incarnation.incarnation
  }

  /**
   * Follows a split or merge. Child shards inherit the dots of their parents, so an entry that
   * reused one would be dropped as a duplicate.
   * @throws UnavailableError if the client's topology has reverted to the parents
   */
  follow (topology: Topology): void {
    assertNotReverted(topology, this.#history)
    if (topology.history === this.#history) return
    this.#history = topology.history
    for (const [parent, ends] of [...this.#ends].filter(([shard]) => topology.isParent(shard))) {
      this.#ends.delete(parent)
      for (const [child, shift] of topology.generations.routesOf(parent)) {
        this.#ends.set(child, join(this.#ends.get(child) ?? EMPTY_VECTOR, shiftedVector(ends, shift)))
        for (const id of ends.keys()) this.#shifted.set(shiftedId(id, shift), this.#drawnOf(id))
      }
    }
  }

  #drawnOf (id: number): number {
    return this.#shifted.get(id) ?? id
  }

  /** Encodes the next update of a shard. The position of an entry in it determines its dot. */
  append (shard: number, items: ReadonlyArray<{ entry: Entry, incarnation: number }>): Uint8Array {
    const ends = this.#ends.get(shard) ?? new Map<number, number>()
    this.#ends.set(shard, ends)
    const runs: Run[] = []
    for (const [incarnation, its] of groupedBy(items, item => item.incarnation)) {
      const clock = ends.get(incarnation) ?? 0
      ends.set(incarnation, clock + its.length)
      runs.push({ incarnation, clock, length: its.length, entries: its.map(({ entry }) => entry) })
    }
    return encodeUpdate(runs)
  }

  /** The next delta of a shard, with compacted tombstones. */
  appendTombstones (shard: number, table: TombstoneTable, newest: number): Uint8Array {
    const incarnation = this.#ofTombstones ??= this.#drawIncarnation()
    const ends = this.#ends.getOrInsert(shard, new Map())
    const clock = ends.get(incarnation) ?? FIRST_IMPORT_CLOCK
    ends.set(incarnation, clock + 1)
    return encodeImported({ incarnation, clock, newest, table })
  }

  /**
   * Returns a cursor even for shards in which the group has seen nothing. A reader without a cursor
   * would skip imported deletes that were purged meanwhile, although it may still have those
   * records.
   */
  cursorsOf (consumerGroup: string): Cursor[] {
    const incarnations = [...this.#incarnations.values()].filter(({ seenBy }) => seenBy.includes(consumerGroup))
    const its = new Set(incarnations.map(({ incarnation }) => incarnation))
    return [...this.#ends].map(([shard, readDependency]) => ({
      ...startOf(shard),
      readDependency,
      seen: new Map([...readDependency].filter(([id]) => its.has(this.#drawnOf(id))))
    }))
  }
}
