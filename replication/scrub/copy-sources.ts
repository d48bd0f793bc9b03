/**
 * The nodes from which this one has fetched entries of each shard, since all its holders last
 * agreed. A copy of a damaged replica agrees with it, and must not make it the majority (SPEC R38).
 *
 * The store keeps only the names. After a start each shard counts as a copy from all of them.
 *
 *   invariants   a name is in the store before any entry that came from that node
 */
import type { Topology } from '../../engine/topology/topology.js'

/** A setting of the store. */
export interface KeptText {
  /** @throws StoreError */
  readonly read: () => string | undefined
  /** @throws StoreError */
  readonly write: (text: string) => void
}

export class CopySources {
  readonly #kept: KeptText | undefined
  /** Many shards share one list. */
  readonly #byShard = new Map<number, readonly string[]>()
  #saved: readonly string[] = []
  /** The shard that is being compared, until it is copied again. */
  #watched: number | undefined

  /** @param kept undefined for a store that ends with its process */
  constructor (kept: KeptText | undefined) {
    this.#kept = kept
  }

  /** @throws StoreError */
  load (): void {
    this.#saved = (this.#kept?.read() ?? '').split(' ').filter(name => name !== '')
  }

  /** @param shards those of which the store had something */
  restore (shards: Iterable<number>): void {
    for (const shard of this.#saved.length === 0 ? [] : shards) {
      this.#byShard.set(shard, this.#saved)
    }
  }

  of (shard: number): readonly string[] {
    return this.#byShard.get(shard) ?? []
  }

  /** Call it in the turn of the merge. */
  add (shard: number, node: string): void {
    if (this.#watched === shard) this.#watched = undefined
    if (!this.of(shard).includes(node)) this.#byShard.set(shard, [...this.of(shard), node])
    if (!this.#saved.includes(node)) this.#save([...this.#saved, node])
  }

  /** A comparison begins. @returns is to be called where it has found that all holders agree */
  watch (shard: number): () => void {
    this.#watched = shard
    return () => {
      if (this.#watched === shard) this.#byShard.delete(shard)
    }
  }

  /** After a round: forgets shards that are held no longer, and names that no shard has. */
  tidy (topology: Topology, isHeld: (group: number) => boolean): void {
    const names = new Set<string>()
    for (const [shard, nodes] of this.#byShard) {
      if (isHeld(topology.groupOf(shard))) nodes.forEach(node => names.add(node))
      else this.#byShard.delete(shard)
    }
    if (names.size !== this.#saved.length) this.#save([...names])
  }

  #save (names: readonly string[]): void {
    this.#saved = names
    try {
      this.#kept?.write(names.join(' '))
    } catch {
      // A store that fails says so with its next commit. The next round writes the names again.
      this.#saved = [...names, '']
    }
  }
}
