/**
 * The trips to a peer of a release without sketches (UPGRADING.md). The peer answers with the
 * digest of every shard of each placement group that differs, and with all committed cursors.
 */
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { isProven } from '../membership/phase-names.js'
import { BYTES_OF } from '../peers/answer-bytes.js'
import type { AskedVectors } from '../peers/packed-diffs.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { PeerAnswer } from '../peers/peer-protocol.js'
import type { Comparison, Trips } from './comparison.js'
import type { CursorFetch } from './cursor-fetch.js'
import type { RepairTally } from './repair-tally.js'

export interface TripParts {
  readonly client: PeerClient
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly cursors: CursorFetch
  readonly tally: Pick<RepairTally, 'spent'>
}

export class DigestTrips implements Trips {
  readonly #context: CacheContext
  readonly #parts: TripParts

  constructor (context: CacheContext, parts: TripParts) {
    this.#context = context
    this.#parts = parts
  }

  async compare (peer: NodeLife, groups: readonly number[]): Promise<Comparison> {
    const { topology, limits } = this.#context
    const { client, shards, cursors, tally } = this.#parts
    const size = Math.max(1, Math.floor(limits.maxItemsPerRequest / topology.shardsOf(0).length))
    const page = groups.slice(0, size)
    await shards.withCursors(page, () => {})
    const answer = await client.ask(peer, 'digests', {
      groups: page.map(group => [group, shards.root(group)]),
      withCursors: true
    })
    const answers = Array.isArray(answer) ? answer : answer.digests
    tally.spent('sketches', answers.flatMap(([, , digests]) => digests ?? []).join('').length)
    const differing = answers.flatMap(([group, , digests]) => this.#differing(group, digests))
    // First: the answers with diffs say whether the peer still holds the groups.
    if (Array.isArray(answer)) await cursors.fetch(peer, answers.map(([group]) => group))
    else await cursors.take(answer.cursors)
    return {
      facts: new Map(
        answers.map(([group, sequence, , said = true]) => [group, { sequence, isProven: said }])
      ),
      shards: differing,
      left: groups.slice(size)
    }
  }

  async diffs (peer: NodeLife, asked: AskedVectors): Promise<PeerAnswer<'diffs'>> {
    const { client, tally } = this.#parts
    const answer = await client.ask(peer, 'diffs', { shards: asked.map(pair => [...pair]) })
    tally.spent('vectors', asked.reduce((sum, [, known]) => sum + known.length, 0))
    tally.spent('diffs', BYTES_OF.diffs(answer))
    return answer
  }

  /**
   * All shards where this node is not proven: the oldest releases leave retired lives out of their
   * digests.
   * @param digests of the peer's shards; null where the group is the same
   */
  #differing (group: number, digests: readonly string[] | null): readonly number[] {
    const { shards, held } = this.#parts
    const all = this.#context.topology.shardsOf(group)
    if (!isProven(held.phase(group))) return all
    return all.filter((shard, i) => digests !== null && shards.digest(shard) !== digests[i])
  }
}
