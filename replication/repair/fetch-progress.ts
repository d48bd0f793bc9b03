/** How far the fetches of a cache are, for its status: one that takes minutes is seen to move. */
import type { PeerClient } from '../peers/peer-client.js'
import type { RateFigures } from '../peers/rates/rated-questions.js'
import type { TransferProgress, Transfers } from './transfers.js'

/** A fetch keeps it up to date. */
export interface ShardsLeft {
  shards: number
}

export interface FetchFigures {
  readonly fetchedBytes: number
  readonly shardsToFetch: number
  readonly transfers: TransferProgress[]
  readonly repairLimits?: RateFigures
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

  /** Whether a fetch from the peer goes on that may finish no shard for minutes. */
  isAtWorkWith (peer: string): boolean {
    return this.#client.rated?.hasWaiting(peer) === true ||
      this.#transfers.progress.some(({ node }) => node === peer)
  }

  get figures (): FetchFigures {
    return {
      ...this.#client.rated && { repairLimits: { ...this.#client.rated.figures } },
      fetchedBytes: this.#client.fetchedBytes,
      shardsToFetch: [...this.#fetches].reduce((sum, { shards }) => sum + shards, 0),
      transfers: this.#transfers.progress
    }
  }
}
