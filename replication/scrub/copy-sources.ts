/**
 * For each shard, the nodes from which this one has fetched entries since all replicas last agreed.
 * A copy of a damaged replica agrees with it, and must not turn it into a majority (SPEC R38).
 *
 * An agreement says nothing about the records that the comparison left out, so those still count as
 * copies. The store keeps only the node names, so after a restart each shard counts as a copy from
 * all of them. A name is stored before any entry that came from that node.
 */
import type { Limits } from '../../engine/limits.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { StoredSetting } from '../../storage/store.js'
import { copyToChildren } from '../../engine/topology/heirs.js'

export interface CopiedFrom {
  readonly sources: readonly string[]
  /** Hashes of the only keys of the shard that count as copies. Default: all do. */
  readonly copiedKeys?: readonly number[] | undefined
}

const NOT_COPIED: CopiedFrom = { sources: [] }

export class CopySources {
  readonly #kept: StoredSetting | undefined
  readonly #limits: Limits
  /** Many shards share one object. */
  readonly #byShard = new Map<number, CopiedFrom>()
  #saved: readonly string[] = []
  /** The shard that is being compared, until it is copied again. */
  #watched: number | undefined

  /** @param kept undefined for an in-memory store */
  constructor (kept: StoredSetting | undefined, limits: Limits) {
    this.#kept = kept
    this.#limits = limits
  }

  /** @throws StoreError */
  load (): void {
    this.#saved = (this.#kept?.read() ?? '').split(' ').filter(name => name !== '')
  }

  /** @param shards the shards of which the store had data */
  restore (shards: Iterable<number>): void {
    const copied = { sources: this.#saved }
    for (const shard of this.#saved.length === 0 ? [] : shards) this.#byShard.set(shard, copied)
  }

  /** The child shards of a copy are copies. */
  followSplit (topology: Topology): void {
    copyToChildren(topology, this.#byShard, (a, b) => {
      const sources = [...new Set([...a.sources, ...b.sources])]
      const keys = a.copiedKeys && b.copiedKeys && new Set([...a.copiedKeys, ...b.copiedKeys])
      const areFew = keys !== undefined && keys.size <= this.#limits.maxCopiedKeys
      return areFew ? { sources, copiedKeys: [...keys] } : { sources }
    })
  }

  of (shard: number): CopiedFrom {
    return this.#byShard.get(shard) ?? NOT_COPIED
  }

  /** Call it synchronously with the merge. */
  add (shard: number, node: string): void {
    if (this.#watched === shard) this.#watched = undefined
    const { sources } = this.of(shard)
    this.#byShard.set(shard, { sources: sources.includes(node) ? sources : [...sources, node] })
    if (!this.#saved.includes(node)) this.#save([...this.#saved, node])
  }

  /** Call it when a comparison begins. @returns a function to call if all replicas agree */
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

  /**
   * Call it after a round. It drops shards that are no longer held, and names that no shard uses.
   */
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
      // A failing store is reported at its next commit. The next round writes the names again.
      this.#saved = [...names, '']
    }
  }
}
