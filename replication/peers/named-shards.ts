/**
 * Shards in which a peer has reported data that this node lacks. They are fetched even if the
 * digests agree, because digests leave out GC horizons and so do not show old deletes.
 */
import type { Topology } from '../../engine/topology/topology.js'

export class OfferedShards {
  readonly #topology: Topology
  readonly #byPeer = new Map<string, Set<number>>()

  constructor (topology: Topology) {
    this.#topology = topology
  }

  add (peer: string, shards: readonly number[]): void {
    if (shards.length === 0) return
    this.#byPeer.set(peer, new Set([...this.#offered(peer) ?? [], ...shards]))
  }

  /** Drops parent shards. If the peer still has more, it offers their child shards instead. */
  #offered (peer: string): Set<number> | undefined {
    const offered = this.#byPeer.get(peer)
    if (this.#topology.history === '') return offered
    for (const shard of offered ?? []) if (this.#topology.isParent(shard)) offered?.delete(shard)
    return offered
  }

  /** The offered shards of one placement group. */
  of (peer: string, group: number): number[] {
    const offered = this.#byPeer.get(peer)
    return offered === undefined
      ? []
      : this.#topology.shardsOf(group).filter(shard => offered.has(shard))
  }

  /** The placement groups in which the peer has offered shards. */
  groups (peer: string): number[] {
    const offered = [...this.#offered(peer) ?? []]
    return [...new Set(offered.map(shard => this.#topology.groupOf(shard)))]
  }

  /**
   * Removes shards that were requested. If a diff was rejected, the peer offers the shard again.
   */
  fetched (peer: string, shards: readonly number[]): void {
    const offered = this.#byPeer.get(peer)
    for (const shard of shards) offered?.delete(shard)
    if (offered?.size === 0) this.#byPeer.delete(peer)
  }

  forgetPeer (peer: string): void {
    this.#byPeer.delete(peer)
  }
}
