/**
 * Coverage: asks peers how much they have seen of the local shards. This proves that a placement
 * group can be dropped here, and finds the tombstones that every replica has seen.
 */
import { decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import type { Residency } from '../../storage/residency/residency.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { splitIntoRequests } from '../messages/shard-lists.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { PeerClient } from './peer-client.js'
import { assertHistory } from './same-shards.js'

/** The content of a placement group. */
export interface GroupContent {
  /** The history of splits and merges that the shard numbers refer to. */
  readonly history: string
  /** The state vector of each shard. */
  readonly vectors: ReadonlyArray<[shard: number, stateVector: Uint8Array]>
  readonly cursors: ReadonlyArray<[shard: number, consumerGroup: string, cursor: Uint8Array]>
}

export class Coverage {
  readonly #context: CacheContext
  readonly #client: PeerClient
  readonly #shards: ShardSet

  constructor (context: CacheContext, client: PeerClient, shards: ShardSet) {
    this.#context = context
    this.#client = client
    this.#shards = shards
  }

  /**
   * Fetches a peer's state vectors of these shards.
   * @throws UnavailableError if the peer has left; whatever PeerClient.ask throws
   */
  async vectors (peer: string, shards: readonly number[]): Promise<Map<number, StateVector>> {
    const { limits } = this.#context
    const answer = await this.#client.ask(this.#client.life(peer), 'vectors', {
      shards: [...shards]
    })
    return new Map(answer.map(([shard, sv]) => [shard, decodeStateVector(sv, limits)]))
  }

  /** Covers all that the group has at the time of the call, and possibly some later changes. */
  async contentOf (group: number): Promise<GroupContent> {
    const { topology, ports } = this.#context
    const [turns, { history }] = [timeSlicerOf(ports), topology]
    const shards = this.#shards
    const vectors: Array<GroupContent['vectors'][number]> = []
    const cursors: Array<GroupContent['cursors'][number]> = []
    if (!shards.cursors.isRead(group)) await shards.withCursors([group], () => {})
    for (const shard of topology.shardsOf(group)) {
      if (turns.isOverSampled()) await turns.next() // a shard may have hundreds of cursors
      const committed = shards.cursors.of([shard])
      if (committed.length === 0 && !hasEntries(shards.at(shard))) continue
      vectors.push([shard, encodeStateVector(shards.known(shard))])
      cursors.push(...committed)
    }
    return { history, vectors, cursors }
  }

  /**
   * Returns the shards in which the peer lacks a record or a committed cursor of `content`. An
   * empty result proves that the peer has all of it.
   * @throws UnavailableError if the peer has left; whatever PeerClient.ask throws
   */
  async lacking (peer: string, { history, vectors, cursors }: GroupContent): Promise<number[]> {
    const { limits, self, topology } = this.#context
    const asked = this.#client.life(peer)
    const lacking = new Set<number>()
    // Shards and cursors count against the same request limit.
    for (const page of splitIntoRequests([...vectors, ...cursors], limits)) {
      const answer = await this.#client.ask(asked, 'covers', {
        from: self.id,
        shards: page.filter(item => item.length === 2),
        cursors: page.filter(item => item.length === 3)
      })
      for (const shard of answer.lacking) lacking.add(shard)
    }
    assertHistory(topology, history)
    return [...lacking]
  }
}

/** Whether a peer could lack something of this shard. Cold shards count too (SPEC S5). */
function hasEntries (residency: Residency): boolean {
  switch (residency.state) {
    case 'resident':
    case 'cold':
      return true
    case 'absent':
      return false
  }
}
