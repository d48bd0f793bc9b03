/**
 * One exchange of anti-entropy: fetches from a peer everything that it has of some placement groups
 * and that is lacking here.
 *
 *   a round (trip 1, rounds/) -> the shards that differ -> their diffs (trip 2, diff-fetch.ts)
 *
 * One round covers all these groups, unless thousands of shards differ: then the groups of each
 * round are fetched before the next one, and stay fetched where a later one fails.
 *
 * Always a pull: the node that lacks something asks, at its own pace, and merges the answer itself;
 * so flow control is the asking. When exchanges are worth their trips is decided in repairs.ts.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phase-names.js'
import type { RepairCause } from '../rounds/repair-tally.js'
import { DiffFetch, type DiffFetchParts, type FetchTotals } from './diff-fetch.js'
import { FetchProgress } from './fetch-progress.js'
import { MovingGroups } from './moving-groups.js'
import { Transfers } from './transfers.js'
import { assertHistory } from '../peers/same-shards.js'

export interface ExchangeParts extends Omit<DiffFetchParts, 'transfers'> {
  readonly inbox: Inbox
}

export class Exchange {
  readonly moving = new MovingGroups()
  readonly progress: FetchProgress
  readonly transfers: Transfers
  readonly #context: CacheContext
  readonly #parts: ExchangeParts
  readonly #diffs: DiffFetch

  constructor (context: CacheContext, parts: ExchangeParts) {
    this.#context = context
    this.#parts = parts
    const isAwaited = (shard: number): boolean => this.moving.has(context.topology.groupOf(shard))
    this.transfers = new Transfers(context, {
      ...parts,
      isAwaited,
      longMerges: parts.shards.longMerges
    })
    this.#diffs = new DiffFetch(context, { ...parts, transfers: this.transfers })
    this.progress = new FetchProgress(parts.client, this.transfers)
  }

  /**
   * Afterwards, everything that the peer had published in these groups before the call is merged
   * here, unless an update was rejected. Groups in backoff are skipped, and so are groups that go
   * back to their owners, even half-way.
   * @param fetched called as soon as a group that the peer holds is fully merged, so that progress
   *   survives a later failure. `wasInSync` says whether the peer had all acknowledged writes of
   *   the group. It comes from the reply, because the heartbeat by which the peer was chosen may be
   *   old
   * @param postponed collects the groups with a diff above PeerClient.promptBytesAt, which is then
   *   not fetched. By default all diffs are fetched
   * @returns the amount received, in units of limits.maxDiffReplyBytes. It may be a fraction
   * @throws UnavailableError if the peer has left; whatever PeerClient.ask throws; after all
   *   groups, whatever Transfers.fetch has thrown
   */
  async exchange (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasInSync: boolean) => void = () => {},
    postponed?: Set<number>
  ): Promise<number> {
    const { cache, limits, topology, onEvent } = this.#context
    const { client, shards, inbox, rest, named, roundTrips, tally } = this.#parts
    const [asked, { history }] = [client.life(peer), topology]
    let [repaired, bytes] = [0, 0]
    let failure: Error | undefined
    let open: readonly number[] = groups.filter(group => !rest.isGroupInBackoff(peer, group))
    while (open.length > 0) {
      shards.assertCapacity()
      const causes = new Map(open.map(group => [group, causeOf(this.#parts, asked, group)]))
      const found = await roundTrips.compare(asked, open)
      open = found.left
      const offered = [...found.facts.keys()].flatMap(group => named.of(peer, group))
      const wanted = [...new Set([...found.shards, ...offered])]
      const came = wanted.length === found.shards.length ? found.diffs : undefined
      const gains: FetchTotals = { merged: [], entryBytes: 0 }
      const causeIn = (shard: number) => causes.get(topology.groupOf(shard)) ?? 'no-gap'
      const { failed, refused, givenBack, unproven, below, ...outcome } = await this.progress
        .during(left => this.#diffs.fetch({ peer: asked, wanted, came, left, gains, postponed }))
        .finally(() => tally.round(peer, groupedBy(gains.merged, causeIn), gains.entryBytes))
      assertHistory(topology, history)
      const isLeft = (group: number): boolean => givenBack.has(group) || postponed?.has(group) === true
      named.fetched(peer, wanted.filter(shard => !isLeft(topology.groupOf(shard))))
      repaired += gains.merged.length
      bytes += outcome.bytes
      failure ??= outcome.failure
      for (const [group, { sequence, isProven: wasInSync }] of found.facts) {
        if (isLeft(group)) continue
        if (failed.has(group)) rest.failed(peer, group)
        else if (refused.has(group)) rest.begin(peer, group)
        else if (below.has(group)) rest.below(peer, group)
        else rest.fetched(peer, group)
        if (failed.has(group) || refused.has(group) || below.has(group)) continue
        inbox.caughtUp(peer, asked.incarnation, group, sequence)
        if (wasInSync) {
          this.transfers.broken.forget(({ shard }) => topology.groupOf(shard) === group)
        }
        fetched(group, wasInSync && !unproven.has(group))
      }
    }
    if (repaired > 0) onEvent({ type: 'digest-repaired', cache, node: peer, shards: repaired })
    if (failure !== undefined) throw failure
    return bytes / limits.maxDiffReplyBytes
  }

  /**
   * Whether data that the peer has offered may be in transit. Groups whose fetches keep failing do
   * not count: a rejected diff is fetched again and again, and under a rate limit or over a slow
   * link that would look like constant progress.
   */
  isTakingFrom (peer: string): boolean {
    const { named, held, rest } = this.#parts
    return this.progress.hasLongFetchFrom(peer) &&
      named.groups(peer).some(group => held.has(group) && !rest.keepsFailing(peer, group))
  }

  close (): void {
    this.#diffs.close()
    this.transfers.close()
  }
}

/** Why a placement group may lack something that the peer has. */
function causeOf (
  { held, inbox, named }: ExchangeParts,
  peer: NodeIncarnation,
  group: number
): RepairCause {
  const phase = held.phase(group)
  if (!isInSync(phase)) return phase === 'stale' ? 'cut-off' : 'syncing'
  if (named.of(peer.id, group).length > 0) return 'offered'
  return inbox.missing(peer.id, peer.incarnation, group).state === 'none'
    ? 'no-gap'
    : 'lost-batches'
}
