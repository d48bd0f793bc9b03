/**
 * The nodes from which this one has fetched entries of each shard, since all its holders last
 * agreed. A copy of a damaged replica agrees with it, and must not make it the majority (SPEC R38).
 *
 * An agreement says nothing of the records that it has left out, so these still count as copies.
 * The store keeps only the names. After a start each shard counts as a copy from all of them.
 *
 *   invariants   a name is in the store before any entry that came from that node
 */
import type { Limits } from '../../engine/limits.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { KeptText } from '../../storage/store.js'
import { copyToHeirs } from '../../engine/topology/heirs.js'

export interface CopiedFrom {
  readonly sources: readonly string[]
  /** Hashes of the only keys of the shard that count as copies. Default: all do. */
  readonly copiedKeys?: readonly number[] | undefined
}

const NOT_COPIED: CopiedFrom = { sources: [] }

export class CopySources {
  readonly #kept: KeptText | undefined
  readonly #limits: Limits
  /** Many shards share one object. */
  readonly #byShard = new Map<number, CopiedFrom>()
  #saved: readonly string[] = []
  /** The shard that is being compared, until it is copied again. */
  #watched: number | undefined

  /** @param kept undefined for a store that ends with its process */
  constructor (kept: KeptText | undefined, limits: Limits) {
    this.#kept = kept
    this.#limits = limits
  }

  /** @throws StoreError */
  load (): void {
    this.#saved = (this.#kept?.read() ?? '').split(' ').filter(name => name !== '')
  }

  /** @param shards those of which the store had something */
  restore (shards: Iterable<number>): void {
    const copied = { sources: this.#saved }
    for (const shard of this.#saved.length === 0 ? [] : shards) this.#byShard.set(shard, copied)
  }

  /** The heirs of a copy are copies. */
  followSplit (topology: Topology): void {
    copyToHeirs(topology, this.#byShard, (a, b) => {
      const sources = [...new Set([...a.sources, ...b.sources])]
      const keys = a.copiedKeys && b.copiedKeys && new Set([...a.copiedKeys, ...b.copiedKeys])
      const areFew = keys !== undefined && keys.size <= this.#limits.maxCopiedKeys
      return areFew ? { sources, copiedKeys: [...keys] } : { sources }
    })
  }

  of (shard: number): CopiedFrom {
    return this.#byShard.get(shard) ?? NOT_COPIED
  }

  /** Call it in the turn of the merge. */
  add (shard: number, node: string): void {
    if (this.#watched === shard) this.#watched = undefined
    const { sources } = this.of(shard)
    this.#byShard.set(shard, { sources: sources.includes(node) ? sources : [...sources, node] })
    if (!this.#saved.includes(node)) this.#save([...this.#saved, node])
  }

  /** A comparison begins. @returns is to be called where it has found that all holders agree */
  watch (shard: number): (leftOut: ReadonlySet<number>) => void {
    this.#watched = shard
    return leftOut => {
      if (this.#watched !== shard) return
      const { sources, copiedKeys: before = [...leftOut] } = this.of(shard)
      const copiedKeys = before.filter(hash => leftOut.has(hash))
      if (sources.length === 0 || copiedKeys.length === 0) this.#byShard.delete(shard)
      else if (copiedKeys.length <= this.#limits.maxCopiedKeys) {
        this.#byShard.set(shard, { sources, copiedKeys })
      }
    }
  }

  /** After a round: forgets shards that are held no longer, and names that no shard has. */
  tidy (topology: Topology, isHeld: (group: number) => boolean): void {
    const names = new Set<string>()
    for (const [shard, { sources }] of this.#byShard) {
      if (isHeld(topology.groupOf(shard))) sources.forEach(node => names.add(node))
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
