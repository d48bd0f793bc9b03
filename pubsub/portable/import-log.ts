/**
 * The dots of an import. An import is a writer with incarnations of its own, and numbers its
 * entries itself. So a holder that gets some twice knows them, and so does the next holder.
 *
 * Records that the same consumer groups have seen share an incarnation. The cursor of a group then
 * covers exactly the incarnations that it has seen, and no write of anybody else.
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
import { assertNotBack } from '../requests/across-splits.js'

interface ImportLife {
  readonly incarnation: number
  readonly seenBy: readonly string[]
}

export class ImportLog {
  readonly #drawIncarnation: () => number
  readonly #limits: Limits
  readonly #lives = new Map<string, ImportLife>()
  /** By shard, the state vector of all that was logged. */
  readonly #ends = new Map<number, Map<number, number>>()
  /** The ids that merges have made of an incarnation, each with that one. */
  readonly #shifted = new Map<number, number>()
  #history = ''
  #ofTombstones: number | undefined

  constructor (drawIncarnation: () => number, limits: Limits) {
    this.#drawIncarnation = drawIncarnation
    this.#limits = limits
  }

  /** The incarnation for such a record. Where there are too many, nobody has seen it. */
  lifeOf (seenBy: readonly string[]): number {
    const name = JSON.stringify(seenBy)
    let life = this.#lives.get(name)
    if (life === undefined) {
      if (seenBy.length > 0 && this.#lives.size >= this.#limits.maxImportLives) {
        return this.lifeOf([])
      }
      this.#lives.set(name, life = { incarnation: this.#drawIncarnation(), seenBy })
    }
    return life.incarnation
  }

  /**
   * Heirs have the dots of their parents: an entry that took one again would pass for known.
   * @throws UnavailableError where the client has gone back to parents
   */
  follow (topology: Topology): void {
    assertNotBack(topology, this.#history)
    if (topology.history === this.#history) return
    this.#history = topology.history
    for (const [parent, ends] of [...this.#ends].filter(([shard]) => topology.isParent(shard))) {
      this.#ends.delete(parent)
      for (const [heir, shift] of topology.generations.routesOf(parent)) {
        this.#ends.set(heir, join(this.#ends.get(heir) ?? EMPTY_VECTOR, shiftedVector(ends, shift)))
        for (const id of ends.keys()) this.#shifted.set(shiftedId(id, shift), this.#drawnOf(id))
      }
    }
  }

  #drawnOf (id: number): number {
    return this.#shifted.get(id) ?? id
  }

  /** The next update of a shard. Its place in that says the dot of an entry. */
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
   * Also where the group has seen nothing of a shard: a reader without a cursor would pass over
   * imported deletes that were dropped meanwhile, and may have their records from before.
   */
  cursorsOf (consumerGroup: string): Cursor[] {
    const lives = [...this.#lives.values()].filter(({ seenBy }) => seenBy.includes(consumerGroup))
    const its = new Set(lives.map(({ incarnation }) => incarnation))
    return [...this.#ends].map(([shard, witness]) => ({
      ...startOf(shard),
      witness,
      seen: new Map([...witness].filter(([id]) => its.has(this.#drawnOf(id))))
    }))
  }
}
