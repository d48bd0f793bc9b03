/**
 * Fetches from one other region what it has and this one lacks (SPEC R51). Two requests at most
 * are on their way to each of its nodes, for all placement groups that this node forwards from
 * there: one for a large shard, and one for all others. So batches grow with the round trip, few
 * answers queue on a slow link, and no write waits for the whole of a large shard.
 *
 * A shard is asked of one region at a time, or a third region would send the same entries again.
 * So a request claims its shards, for one requestTimeoutMs. A request to a node that has failed
 * to answer claims none (SPEC R55). A transfer in blocks may take hours. It renews a claim of its
 * own kind, which keeps back only other transfers of the shard.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { UnavailableError } from '../../engine/errors.js'
import type { CacheContext } from '../contexts.js'
import type { TombstonePins } from '../upkeep/spared-shards.js'
import type { FollowedGroup } from './backlog.js'
import { RegionDiffs, type RegionDiffsParts, type WantedShard } from './region-diffs.js'
import { decodeChangedShards } from './region-protocol.js'
import { OutOfReachError } from './region-wire.js'
import { KeyedBackoff } from './rests.js'

/** The longest backoff for a node. It is short, so that a link is used soon after it heals. */
const NODE_BACKOFF_HEARTBEATS = 4

export interface ForwarderParts extends RegionDiffsParts {
  readonly spared: Pick<TombstonePins, 'askedFor'>
  /** Called when leases have ended. */
  readonly onDone: () => void
}

/** By incarnation, the number of shards that are being requested from it. */
type PendingShardCounts = Map<number, number>

export class RegionForwarder {
  readonly #context: CacheContext
  readonly #parts: ForwarderParts
  readonly #diffs: RegionDiffs
  readonly #nodeBackoff: KeyedBackoff
  readonly #asking: PendingShardCounts = new Map()
  readonly #askingForLarge: PendingShardCounts = new Map()
  /** Incarnations whose last reply reported changes that this node has not fetched yet. */
  readonly #hasCaughtUp = new Set<number>()
  #turn = 0
  #closed = false

  constructor (context: CacheContext, parts: ForwarderParts) {
    this.#context = context
    this.#parts = parts
    this.#nodeBackoff = new KeyedBackoff(context, NODE_BACKOFF_HEARTBEATS)
    this.#diffs = new RegionDiffs(context, parts, {
      onAsking: wanted => {
        this.#lease(wanted, 'blocks')
        parts.spared.askedFor(wanted.shard)
      },
      onFailed: error => this.#report(error)
    })
  }

  get figures (): { readonly waitingShards: number, readonly failingShards: number } {
    const dirty = this.#parts.backlog.followed.flatMap(({ dirty: its }) => [...its.keys()])
    const asked = [...this.#asking.values(), ...this.#askingForLarge.values()]
    return {
      waitingShards: asked.reduce((sum, some) => sum + some, dirty.length),
      failingShards: dirty.filter(shard => this.#diffs.backoff.hasFailed(shard)).length
    }
  }

  /** Sends a request to each source that has something new and no request in flight. */
  go (): void {
    const { backlog, sources } = this.#parts
    if (this.#closed) return
    this.#nodeBackoff.keepOnly(incarnation => sources.has(incarnation))
    for (const incarnation of this.#hasCaughtUp) if (!sources.has(incarnation)) this.#hasCaughtUp.delete(incarnation)
    const open = backlog.followed.filter(followed =>
      (followed.dirty.size > 0 || backlog.isBehind(followed)) &&
      !(this.#asking.has(followed.life) && this.#diffs.large.size === 0) &&
      !this.#nodeBackoff.isInBackoff(followed.life) &&
      sources.of(followed.group)?.life === followed.life && backlog.isCurrent(followed)
    )
    for (const [incarnation, groups] of groupedBy(open, followed => followed.life)) {
      if (!this.#asking.has(incarnation)) this.#askForMany(incarnation, groups)
      if (!this.#askingForLarge.has(incarnation)) this.#askForLarge(incarnation, groups)
    }
  }

  #askForMany (incarnation: number, groups: readonly FollowedGroup[]): void {
    const { large } = this.#diffs
    const behind = groups.filter(followed => this.#parts.backlog.isBehind(followed))
    // Alternate between listing and fetching: a source may change faster than it can be listed.
    const fetches = this.#hasCaughtUp.delete(incarnation) || behind.length === 0
    const most = fetches ? this.#context.limits.maxShardsPerPoll : 0
    const wanted = this.#choose(groups, most, shard => !large.has(shard))
    if (behind.length + wanted.length === 0) return
    const work = wanted.length > 0 ? this.#diffs.run(incarnation, wanted) : this.#catchUp(incarnation, behind)
    this.#follow(this.#asking, incarnation, wanted.length, work)
  }

  #askForLarge (incarnation: number, groups: readonly FollowedGroup[]): void {
    const { large, broken } = this.#diffs
    if (large.size === 0) return
    const goesOn = this.#choose(groups, 1, (shard, group) => broken.get(group)?.shard === shard)
    const wanted = goesOn.length > 0 ? goesOn : this.#choose(groups, 1, shard => large.has(shard))
    if (wanted.length > 0) {
      this.#follow(this.#askingForLarge, incarnation, 1, this.#diffs.run(incarnation, wanted))
    }
  }

  #follow (asked: PendingShardCounts, incarnation: number, shards: number, work: Promise<void>): void {
    asked.set(incarnation, shards)
    void work.then(() => this.#nodeBackoff.succeeded(incarnation), (error: unknown) => {
      this.#nodeBackoff.failed(incarnation)
      this.#report(error)
    }).then(() => {
      asked.delete(incarnation)
      this.#parts.onDone()
    })
  }

  /** A broken link is not reported as a failure. The `region-link` event covers it. */
  #report (error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#closed || error instanceof OutOfReachError) return
    onEvent({ type: 'region-failed', cache, region: this.#parts.wire.region, error })
  }

  async #catchUp (incarnation: number, behind: readonly FollowedGroup[]): Promise<void> {
    const { topology, limits } = this.#context
    const { wire, backlog } = this.#parts
    const groups = behind.toSorted((a, b) => (a.cursor ?? -1) - (b.cursor ?? -1))
      .slice(0, topology.groupsFor(limits.maxShardsPerHint))
    const since = groups.map(({ group, cursor }): [number, number | null] => [group, cursor])
    const least = this.#parts.sources.of(behind[0]?.group ?? 0)?.number ?? 0
    const { number, changes } = await wire.ask(incarnation, { op: 'changes', since })
    // Without this error, the request would be repeated at once, and for ever.
    if (number < least) {
      throw new UnavailableError('a reply is older than the last change notification')
    }
    if (!this.#closed) backlog.caughtUp(groups, number, decodeChangedShards(changes, limits))
    this.#hasCaughtUp.add(incarnation)
  }

  /** Takes shards out of the backlog. Each request starts at a different placement group. */
  #choose (
    groups: readonly FollowedGroup[],
    most: number,
    fits: (shard: number, followed: FollowedGroup) => boolean
  ): WantedShard[] {
    const { shards, backlog, claims } = this.#parts
    const { backoff, large, broken } = this.#diffs
    const [nowMs, first] = [this.#context.ports.clock.monotonicMs(), this.#turn % groups.length]
    const wanted: WantedShard[] = []
    for (const followed of [...groups.slice(first), ...groups.slice(0, first)]) {
      for (const [shard, digest] of followed.dirty) {
        if (wanted.length >= most) break
        const isLeased = (claims.diffs.get(shard)?.untilMs ?? 0) > nowMs ||
          (large.has(shard) && (claims.blocks.get(shard)?.untilMs ?? 0) > nowMs)
        if (!fits(shard, followed) || backoff.isInBackoff(shard) || isLeased) continue
        followed.dirty.delete(shard)
        if (backlog.has(shard, digest)) {
          large.delete(shard)
          if (broken.get(followed)?.shard === shard) broken.delete(followed)
        } else wanted.push({ shard, followed, since: new Map(shards.known(shard)) })
      }
    }
    if (wanted.length > 0) this.#turn++
    for (const one of wanted) this.#lease(one, 'diffs')
    return wanted
  }

  #lease (by: WantedShard, op: keyof ForwarderParts['claims']): void {
    const { ports, timing } = this.#context
    if (this.#nodeBackoff.hasFailed(by.followed.life)) return
    const untilMs = ports.clock.monotonicMs() + timing.requestTimeoutMs
    this.#parts.claims[op].set(by.shard, { by, untilMs })
  }

  followSplit (): void {
    this.#diffs.followSplit()
  }

  close (): void {
    this.#closed = true
    this.#diffs.close()
  }
}
