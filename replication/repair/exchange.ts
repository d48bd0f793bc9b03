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
import type { NodeLife } from '../membership/heartbeat.js'
import { isProven } from '../membership/phase-names.js'
import type { RepairCause } from '../rounds/repair-tally.js'
import { DiffFetch, type DiffFetchParts, type FetchGains } from './diff-fetch.js'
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
   * Afterwards everything that the peer had published of these groups before is merged here, except
   * where one of its updates was refused. Groups that rest are left out, and so are those that
   * have gone back to their owners, also half-way.
   * @param fetched hears of each group that the peer holds and of which everything was merged, as
   *   soon as it was: what was fetched stays fetched where the rest fails. It is told whether the
   *   peer had all that was acknowledged of the group, by its own word when it was asked: the
   *   heartbeat by which it was chosen may have been an old one
   * @param putOff is given the groups with a diff above PeerClient.promptBytesAt, which is not
   *   fetched then. Default: all are fetched
   * @returns how much came, in full answers (limits.maxDiffReplyBytes); it may be a fraction
   * @throws UnavailableError when the peer has left; as PeerClient.ask does; in the end as
   *   Transfers.fetch does
   */
  async exchange (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasProven: boolean) => void = () => {},
    putOff?: Set<number>
  ): Promise<number> {
    const { cache, limits, topology, onEvent } = this.#context
    const { client, shards, inbox, rest, named, trips, tally } = this.#parts
    const [asked, { history }] = [client.life(peer), topology]
    let [repaired, bytes] = [0, 0]
    let failure: Error | undefined
    let open: readonly number[] = groups.filter(group => !rest.groupRests(peer, group))
    while (open.length > 0) {
      shards.assertRoom()
      const causes = new Map(open.map(group => [group, causeOf(this.#parts, asked, group)]))
      const found = await trips.compare(asked, open)
      open = found.left
      const offered = [...found.facts.keys()].flatMap(group => named.of(peer, group))
      const wanted = [...new Set([...found.shards, ...offered])]
      const came = wanted.length === found.shards.length ? found.diffs : undefined
      const gains: FetchGains = { merged: [], entryBytes: 0 }
      const causeIn = (shard: number) => causes.get(topology.groupOf(shard)) ?? 'no-gap'
      const { failed, refused, givenBack, unproven, below, ...rests } = await this.progress
        .during(left => this.#diffs.fetch({ peer: asked, wanted, came, left, gains, putOff }))
        .finally(() => tally.round(peer, groupedBy(gains.merged, causeIn), gains.entryBytes))
      assertHistory(topology, history)
      const isLeft = (group: number): boolean => givenBack.has(group) || putOff?.has(group) === true
      named.fetched(peer, wanted.filter(shard => !isLeft(topology.groupOf(shard))))
      repaired += gains.merged.length
      bytes += rests.bytes
      failure ??= rests.failure
      for (const [group, { sequence, isProven: wasProven }] of found.facts) {
        if (isLeft(group)) continue
        if (failed.has(group)) rest.failed(peer, group)
        else if (refused.has(group)) rest.begin(peer, group)
        else if (below.has(group)) rest.below(peer, group)
        else rest.fetched(peer, group)
        if (failed.has(group) || refused.has(group) || below.has(group)) continue
        inbox.caughtUp(peer, asked.incarnation, group, sequence)
        if (wasProven) {
          this.transfers.broken.forget(({ shard }) => topology.groupOf(shard) === group)
        }
        fetched(group, wasProven && !unproven.has(group))
      }
    }
    if (repaired > 0) onEvent({ type: 'digest-repaired', cache, node: peer, shards: repaired })
    if (failure !== undefined) throw failure
    return bytes / limits.maxDiffReplyBytes
  }

  /**
   * Whether what the peer has offered may be on its way. A refused diff is fetched again and
   * again: under a limit of repair, or over a slow link, that work has no pause.
   */
  isTakingFrom (peer: string): boolean {
    const { named, held, rest } = this.#parts
    return this.progress.isAtWorkWith(peer) &&
      named.groups(peer).some(group => held.has(group) && !rest.isInVain(peer, group))
  }

  close (): void {
    this.#diffs.close()
    this.transfers.close()
  }
}

/** Why a placement group may lack something that the peer has. */
function causeOf (
  { held, inbox, named }: ExchangeParts,
  peer: NodeLife,
  group: number
): RepairCause {
  const phase = held.phase(group)
  if (!isProven(phase)) return phase === 'stale' ? 'cut-off' : 'syncing'
  if (named.of(peer.id, group).length > 0) return 'offered'
  return inbox.missing(peer.id, peer.incarnation, group).state === 'none'
    ? 'no-gap'
    : 'lost-batches'
}
