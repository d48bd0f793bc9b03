/**
 * Asks peers what they have seen of the shards here: to prove that a placement group may be given
 * up, and to find tombstones that every replica has seen.
 */
import { decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import type { Residency } from '../../storage/residency/residency.js'
import { turnsOf } from '../../engine/turns.js'
import { questionsOf } from '../messages/shard-lists.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { PeerClient } from './peer-client.js'
import { assertHistory } from './same-shards.js'

/** The content of a placement group. */
export interface GroupContent {
  /** The splits and merges that its shards are numbered by. */
  readonly history: string
  /** By shard, the entries that were seen. */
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
   * The state vectors that a peer has of these shards.
   * @throws UnavailableError when the peer has left; as PeerClient.ask does
   */
  async vectors (peer: string, shards: readonly number[]): Promise<Map<number, StateVector>> {
    const { limits } = this.#context
    const answer = await this.#client.ask(this.#client.life(peer), 'vectors', {
      shards: [...shards]
    })
    return new Map(answer.map(([shard, sv]) => [shard, decodeStateVector(sv, limits)]))
  }

  /** All that is here of a group when this is called, and perhaps some of what comes meanwhile. */
  async contentOf (group: number): Promise<GroupContent> {
    const { topology, ports } = this.#context
    const [turns, { history }] = [turnsOf(ports), topology]
    const shards = this.#shards
    const vectors: Array<GroupContent['vectors'][number]> = []
    const cursors: Array<GroupContent['cursors'][number]> = []
    if (!shards.cursors.isRead(group)) await shards.withCursors([group], () => {})
    for (const shard of topology.shardsOf(group)) {
      if (turns.isOverAtLast()) await turns.next() // a shard may have hundreds of cursors
      const committed = shards.cursors.of([shard])
      if (committed.length === 0 && !hasEntries(shards.at(shard))) continue
      vectors.push([shard, encodeStateVector(shards.known(shard))])
      cursors.push(...committed)
    }
    return { history, vectors, cursors }
  }

  /**
   * The shards of a group of which the peer lacks something: a record or a committed cursor. An
   * empty answer proves that the peer covers the content.
   * @throws UnavailableError when the peer has left; as PeerClient.ask does
   */
  async lacking (peer: string, { history, vectors, cursors }: GroupContent): Promise<number[]> {
    const { limits, self, topology } = this.#context
    const asked = this.#client.life(peer)
    const lacking = new Set<number>()
    // Shards and cursors share the bound of a question.
    for (const page of questionsOf([...vectors, ...cursors], limits)) {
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

/** Whether a peer may lack something of a shard: a cold one has entries like any other (S5). */
function hasEntries (residency: Residency): boolean {
  switch (residency.state) {
    case 'resident':
    case 'cold':
      return true
    case 'absent':
      return false
  }
}
