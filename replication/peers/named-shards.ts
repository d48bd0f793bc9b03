/**
 * Shards of which a peer says that it has something that this node lacks. Digests do not show all
 * of that: they leave floors out, and so what was deleted long ago. These shards are fetched,
 * whatever their digests say.
 */
import type { Topology } from '../../engine/topology/topology.js'

export class NamedShards {
  readonly #topology: Topology
  readonly #byPeer = new Map<string, Set<number>>()

  constructor (topology: Topology) {
    this.#topology = topology
  }

  add (peer: string, shards: readonly number[]): void {
    if (shards.length === 0) return
    this.#byPeer.set(peer, new Set([...this.#named(peer) ?? [], ...shards]))
  }

  /** Parents are named again as their heirs, where the peer still has more. */
  #named (peer: string): Set<number> | undefined {
    const named = this.#byPeer.get(peer)
    if (this.#topology.history === '') return named
    for (const shard of named ?? []) if (this.#topology.isParent(shard)) named?.delete(shard)
    return named
  }

  /** Those of one placement group. */
  of (peer: string, group: number): number[] {
    const named = this.#byPeer.get(peer)
    return named === undefined
      ? []
      : this.#topology.shardsOf(group).filter(shard => named.has(shard))
  }

  /** The placement groups in which the peer has named some. */
  groups (peer: string): number[] {
    const named = [...this.#named(peer) ?? []]
    return [...new Set(named.map(shard => this.#topology.groupOf(shard)))]
  }

  /** The peer was asked for them; one that was refused is named again. */
  fetched (peer: string, shards: readonly number[]): void {
    const named = this.#byPeer.get(peer)
    for (const shard of shards) named?.delete(shard)
    if (named?.size === 0) this.#byPeer.delete(peer)
  }

  forgetPeer (peer: string): void {
    this.#byPeer.delete(peer)
  }
}
