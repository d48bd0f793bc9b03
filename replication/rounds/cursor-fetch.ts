/**
 * Fetches the committed cursors that differ in a round. They are merged in chunks, because a cache
 * may have hundreds of thousands.
 */
import { chunksOf } from '../../engine/base/pieces.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { NamedCursor } from '../../storage/committed-cursors.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { mayHaveMore } from '../messages/shard-lists.js'
import type { PeerClient } from '../peers/peer-client.js'

export interface CursorFetchParts {
  readonly client: PeerClient
  readonly shards: Pick<ShardSet, 'cursors'>
  readonly held: Pick<HeldGroups, 'has'>
}

export class CursorFetch {
  readonly #context: CacheContext
  readonly #parts: CursorFetchParts
  #closed = false

  constructor (context: CacheContext, parts: CursorFetchParts) {
    this.#context = context
    this.#parts = parts
  }

  async fetchOf (peer: NodeIncarnation, shards: readonly number[]): Promise<void> {
    const { topology, limits } = this.#context
    for (const some of chunksOf(shards, limits.maxItemsPerRequest)) {
      await this.#fetch(peer, [...new Set(some.map(shard => topology.groupOf(shard)))], some)
    }
  }

  /** Pages through the cursors, up to the largest number that can exist. */
  async #fetch (peer: NodeIncarnation, groups: number[], shards: number[]): Promise<void> {
    const { client } = this.#parts
    const { topology, limits } = this.#context
    const most = groups.flatMap(group => topology.shardsOf(group)).length *
      (limits.maxConsumerGroups + limits.maxForgottenGroups)
    for (let from = 0; from < most;) {
      const cursors = await client.ask(peer, 'cursors', { groups, shards, from })
      await this.#take(cursors)
      if (this.#closed || !mayHaveMore(cursors, limits)) return
      from += cursors.length
    }
  }

  async #take (cursors: readonly NamedCursor[]): Promise<void> {
    const { limits, ports } = this.#context
    for (const some of chunksOf(cursors, limits.maxMergedAtOnce)) {
      await timeSlicerOf(ports).runWithPriority(() => this.#merge(some))
    }
  }

  #merge (cursors: readonly NamedCursor[]): void {
    if (this.#closed) return
    const { shards, held } = this.#parts
    const { topology } = this.#context
    for (const [shard, consumerGroup, cursor] of cursors) {
      if (!topology.includes(shard) || !held.has(topology.groupOf(shard))) continue
      shards.cursors.merge(shard, consumerGroup, cursor)
    }
  }

  close (): void {
    this.#closed = true
  }
}
