/**
 * Carries the damage that a store has found over to the roster, which decides what may be served.
 *
 * Once damage is quarantined, the store looks intact. So a SQLite store writes a marker (DAMAGED)
 * in the same transaction. The marker stays until a restart is safe without it: either each marked
 * shard was stored again from memory, or the stored roster records its placement group as damaged.
 */
import type { Topology } from '../../engine/topology/topology.js'
import { ANY_SHARD, DAMAGED, type Store } from '../../storage/store.js'

export interface DamageMarkerParts {
  readonly store: Store
  readonly topology: Topology
  /** Whether the shard has yet to be read back, or to be stored again. */
  readonly isBeingRepaired: (shard: number) => boolean
  /** Resolves when everything that was passed to the store is durable. */
  readonly synced: () => Promise<void>
}

export class DamageMarker {
  readonly #parts: DamageMarkerParts
  /** Shards that were reported as damaged, and may be in the marker. */
  readonly #shards = new Set<number>()
  #reports = 0
  #isLoaded = false
  #isRosterSaved = true

  constructor (parts: DamageMarkerParts) {
    this.#parts = parts
  }

  /** Only a store with a quarantine keeps a marker. */
  get #isKept (): boolean {
    return this.#parts.store.quarantined !== undefined
  }

  reported (shard: number): void {
    this.#shards.add(shard)
    this.#reports++
  }

  /**
   * Call it once the store is loaded.
   * @param record writes the placement groups that have lost records into the roster
   * @throws StoreError
   */
  handOver (record: (groups: number[]) => void): void {
    const { store, topology } = this.#parts
    const marked = this.#isKept
      ? (store.getMeta(DAMAGED) ?? '').split(',').filter(it => it !== '')
      : [...this.#shards]
    this.#shards.clear()
    // The shard number itself may be damaged.
    const isAny = marked.some(it => it === ANY_SHARD || !topology.knows(Number(it)))
    const groups = isAny ? topology.allGroups() : marked.map(it => topology.groupOf(Number(it)))
    record([...new Set(groups)])
    this.#isLoaded = true
    if (marked.length > 0) this.#clear()
  }

  /** Wraps each save of the roster. */
  savingRoster (save: () => void): void {
    const hadFailed = !this.#isRosterSaved
    this.#isRosterSaved = false
    save()
    this.#isRosterSaved = true
    if (hadFailed && this.#shards.size === 0) this.#clear()
  }

  /** Call it after each commit of the store. */
  committed (): void {
    const { isBeingRepaired, synced } = this.#parts
    if (this.#shards.size === 0 || !this.#isLoaded) return
    if (this.#shards.values().some(isBeingRepaired)) return
    const reports = this.#reports
    this.#shards.clear()
    void synced().then(() => {
      if (reports === this.#reports) this.#clear()
    }, () => {}) // the persister reports a commit that fails
  }

  #clear (): void {
    const { store } = this.#parts
    if (!this.#isKept || !this.#isLoaded || !this.#isRosterSaved) return
    try {
      if ((store.getMeta(DAMAGED) ?? '') !== '') store.setMeta(DAMAGED, '')
    } catch {
      // A leftover marker is safe: the next start treats those placement groups as damaged again.
    }
  }
}
