/**
 * Resets the cursors of all consumer groups in placement groups whose data was rolled back (SPEC
 * C39).
 *
 * A consumer's copy may then have records that the cache no longer has, and no delete will ever
 * come for them. The cursors cannot show that, because they were lost or restored along with the
 * data.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { startOf } from '../../engine/cursor.js'
import { eachInSteps, runInSlices } from '../../engine/steps.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { StoredSetting } from '../../storage/store.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { LocalWrites } from '../writes/local-writes.js'

export interface ForcedResetsParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly client: PeerClient
  readonly persister: Persister
  readonly writes: Pick<LocalWrites, 'commitCursor'>
}

/** The consumer groups that have cursors on this node. */
export function consumerGroupNames (
  { shards, held }: Pick<ForcedResetsParts, 'shards' | 'held'>
): string[] | Promise<string[]> {
  return shards.withCursors(held.all, () => [...shards.cursors.consumerGroups().keys()])
}

export class ForcedResets {
  #closed = false

  constructor (private readonly context: CacheContext, private readonly parts: ForcedResetsParts) {}

  /** Call it for placement groups that have gone on without a store that had them. */
  afterLoss (groups: readonly number[]): void {
    const { peers, client } = this.parts
    this.#run(async () => {
      // This node may have no cursors left. Any single peer knows nearly all the names.
      const answers = await Promise.allSettled(
        peers.all().map(async ({ id }) => await client.ask(client.life(id), 'consumerGroups', {}))
      )
      await this.#reset(groups, answers.flatMap(it => it.status === 'fulfilled' ? it.value : []))
    })
  }

  /**
   * Call it at startup. @param mark set in a restored backup, until its cursor resets are stored
   */
  afterRestore (mark: StoredSetting): void {
    if ((mark.read() ?? '') === '') return
    this.#run(async () => {
      await this.#reset(this.parts.held.all, [])
      await this.parts.persister.synced()
      if (!this.#closed) mark.write('')
    })
  }

  #run (work: () => Promise<void>): void {
    const { cache, onEvent } = this.context
    work().catch((error: unknown) => {
      if (!this.#closed) onEvent({ type: 'upkeep-failed', cache, work: 'groups', error })
    })
  }

  async #reset (groups: readonly number[], otherNames: readonly string[]): Promise<void> {
    const { topology, limits, membership } = this.context
    const { shards: { cursors }, held, writes } = this.parts
    const names = new Set([...await consumerGroupNames(this.parts), ...otherNames])
    // Without a cursor the last generation is unknown. A timestamp exceeds any count of starts.
    const date = Math.floor(membership.time.nowMs()) * VERSION_UNITS_PER_MS
    const reset = (shard: number): void => {
      const group = topology.groupOf(shard)
      if (this.#closed || !held.has(group) || held.isParting(group)) return
      for (const name of names) {
        const generation = (cursors.standing(shard, name)?.generation ?? date) + 1
        writes.commitCursor(shard, name, startOf(shard, generation))
      }
    }
    const shards = groups.flatMap(group => topology.shardsOf(group))
    await runInSlices(eachInSteps(shards, limits, reset, () => names.size), this.context)
  }

  close (): void {
    this.#closed = true
  }
}
