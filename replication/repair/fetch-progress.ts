/** The progress of a cache's fetches, so that the status shows movement during a long one. */
import type { PeerClient } from '../peers/peer-client.js'
import type { RateLimitStats } from '../peers/rates/rated-questions.js'
import type { TransferProgress, Transfers } from './transfers.js'

/** Updated by a running fetch. */
export interface ShardsLeft {
  shards: number
}

export interface FetchStats {
  readonly fetchedBytes: number
  readonly shardsToFetch: number
  readonly transfers: TransferProgress[]
  readonly repairLimits?: RateLimitStats
}

export class FetchProgress {
  readonly #client: Pick<PeerClient, 'fetchedBytes' | 'rated'>
  readonly #transfers: Pick<Transfers, 'progress'>
  readonly #fetches = new Set<ShardsLeft>()

  constructor (
    client: Pick<PeerClient, 'fetchedBytes' | 'rated'>,
    transfers: Pick<Transfers, 'progress'>
  ) {
    this.#client = client
    this.#transfers = transfers
  }

  async during<T> (fetch: (left: ShardsLeft) => Promise<T>): Promise<T> {
    const left = { shards: 0 }
    this.#fetches.add(left)
    try {
      return await fetch(left)
    } finally {
      this.#fetches.delete(left)
    }
  }

  /** Whether a fetch from the peer is running that may take minutes to finish any shard. */
  hasLongFetchFrom (peer: string): boolean {
    return this.#client.rated?.hasWaiting(peer) === true ||
      this.#transfers.progress.some(({ node }) => node === peer)
  }

  get figures (): FetchStats {
    return {
      ...this.#client.rated && { repairLimits: { ...this.#client.rated.figures } },
      fetchedBytes: this.#client.fetchedBytes,
      shardsToFetch: [...this.#fetches].reduce((sum, { shards }) => sum + shards, 0),
      transfers: this.#transfers.progress
    }
  }
}
