/**
 * Fetches from one other region what it has and this one lacks (SPEC R51). Two questions at most
 * are on their way to each of its nodes, for all placement groups that this node forwards from
 * there: one for a large shard, and one for all others. So batches grow with the round trip, few
 * answers queue on a slow link, and no write waits for the whole of a large shard.
 *
 * A shard is asked of one region at a time, or a third region would send the same entries again.
 * So a question claims its shards, for one requestTimeoutMs. A question to a node that has failed
 * to answer claims none (SPEC R55). A transfer in blocks may take hours. It renews a claim of its
 * own kind, which keeps back only other transfers of the shard.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { UnavailableError } from '../../engine/errors.js'
import type { CacheContext } from '../contexts.js'
import type { SparedShards } from '../upkeep/spared-shards.js'
import type { FollowedGroup } from './backlog.js'
import { RegionDiffs, type RegionDiffsParts, type WantedShard } from './region-diffs.js'
import { decodeChangedShards } from './region-protocol.js'
import { OutOfReachError } from './region-wire.js'
import { Rests } from './rests.js'

/** The longest rest of a node: a link that heals is to be used soon. */
const NODE_REST_BEATS = 4

export interface ForwarderParts extends RegionDiffsParts {
  readonly spared: Pick<SparedShards, 'askedFor'>
  /** Claims have ended. */
  readonly onDone: () => void
}

/** By life, how many shards it is being asked for. */
type AskedLives = Map<number, number>

export class RegionForwarder {
  readonly #context: CacheContext
  readonly #parts: ForwarderParts
  readonly #diffs: RegionDiffs
  readonly #nodeRests: Rests
  readonly #asking: AskedLives = new Map()
  readonly #askingForLarge: AskedLives = new Map()
  /** Lives whose last answer told of changes that this node has yet to ask for. */
  readonly #hasCaughtUp = new Set<number>()
  #turn = 0
  #closed = false

  constructor (context: CacheContext, parts: ForwarderParts) {
    this.#context = context
    this.#parts = parts
    this.#nodeRests = new Rests(context, NODE_REST_BEATS)
    this.#diffs = new RegionDiffs(context, parts, {
      onAsking: wanted => {
        this.#claim(wanted, 'blocks')
        parts.spared.askedFor(wanted.shard)
      },
      onFailed: error => this.#tell(error)
    })
  }

  get figures (): { readonly waitingShards: number, readonly failingShards: number } {
    const dirty = this.#parts.backlog.followed.flatMap(({ dirty: its }) => [...its.keys()])
    const asked = [...this.#asking.values(), ...this.#askingForLarge.values()]
    return {
      waitingShards: asked.reduce((sum, some) => sum + some, dirty.length),
      failingShards: dirty.filter(shard => this.#diffs.rests.hasFailed(shard)).length
    }
  }

  /** Asks each source that has something, and is not being asked. */
  go (): void {
    const { backlog, sources } = this.#parts
    if (this.#closed) return
    this.#nodeRests.keepOnly(life => sources.has(life))
    for (const life of this.#hasCaughtUp) if (!sources.has(life)) this.#hasCaughtUp.delete(life)
    const open = backlog.followed.filter(followed =>
      (followed.dirty.size > 0 || backlog.isBehind(followed)) &&
      !(this.#asking.has(followed.life) && this.#diffs.large.size === 0) &&
      !this.#nodeRests.isResting(followed.life) &&
      sources.of(followed.group)?.life === followed.life && backlog.isCurrent(followed)
    )
    for (const [life, groups] of groupedBy(open, followed => followed.life)) {
      if (!this.#asking.has(life)) this.#askForMany(life, groups)
      if (!this.#askingForLarge.has(life)) this.#askForLarge(life, groups)
    }
  }

  #askForMany (life: number, groups: readonly FollowedGroup[]): void {
    const { large } = this.#diffs
    const behind = groups.filter(followed => this.#parts.backlog.isBehind(followed))
    // By turns: a source may change faster than its changes are asked for.
    const fetches = this.#hasCaughtUp.delete(life) || behind.length === 0
    const most = fetches ? this.#context.limits.maxShardsPerPoll : 0
    const wanted = this.#choose(groups, most, shard => !large.has(shard))
    if (behind.length + wanted.length === 0) return
    const work = wanted.length > 0 ? this.#diffs.run(life, wanted) : this.#catchUp(life, behind)
    this.#follow(this.#asking, life, wanted.length, work)
  }

  #askForLarge (life: number, groups: readonly FollowedGroup[]): void {
    const { large, broken } = this.#diffs
    if (large.size === 0) return
    const goesOn = this.#choose(groups, 1, (shard, group) => broken.get(group)?.shard === shard)
    const wanted = goesOn.length > 0 ? goesOn : this.#choose(groups, 1, shard => large.has(shard))
    if (wanted.length > 0) {
      this.#follow(this.#askingForLarge, life, 1, this.#diffs.run(life, wanted))
    }
  }

  #follow (asked: AskedLives, life: number, shards: number, work: Promise<void>): void {
    asked.set(life, shards)
    void work.then(() => this.#nodeRests.succeeded(life), (error: unknown) => {
      this.#nodeRests.failed(life)
      this.#tell(error)
    }).then(() => {
      asked.delete(life)
      this.#parts.onDone()
    })
  }

  /** A cut link is no failure: the event `region-link` says that the region is silent. */
  #tell (error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#closed || error instanceof OutOfReachError) return
    onEvent({ type: 'region-failed', cache, region: this.#parts.wire.region, error })
  }

  async #catchUp (life: number, behind: readonly FollowedGroup[]): Promise<void> {
    const { topology, limits } = this.#context
    const { wire, backlog } = this.#parts
    const groups = behind.toSorted((a, b) => (a.cursor ?? -1) - (b.cursor ?? -1))
      .slice(0, topology.groupsFor(limits.maxShardsPerHint))
    const since = groups.map(({ group, cursor }): [number, number | null] => [group, cursor])
    const least = this.#parts.sources.of(behind[0]?.group ?? 0)?.number ?? 0
    const { number, changes } = await wire.ask(life, { op: 'changes', since })
    // It would be asked again at once, and for ever.
    if (number < least) {
      throw new UnavailableError('a reply is older than the last change notification')
    }
    if (!this.#closed) backlog.caughtUp(groups, number, decodeChangedShards(changes, limits))
    this.#hasCaughtUp.add(life)
  }

  /** Takes shards out of the backlog. Each question begins with another placement group. */
  #choose (
    groups: readonly FollowedGroup[],
    most: number,
    fits: (shard: number, followed: FollowedGroup) => boolean
  ): WantedShard[] {
    const { shards, backlog, claims } = this.#parts
    const { rests, large, broken } = this.#diffs
    const [nowMs, first] = [this.#context.ports.clock.monotonicMs(), this.#turn % groups.length]
    const wanted: WantedShard[] = []
    for (const followed of [...groups.slice(first), ...groups.slice(0, first)]) {
      for (const [shard, digest] of followed.dirty) {
        if (wanted.length >= most) break
        const isClaimed = (claims.diffs.get(shard)?.untilMs ?? 0) > nowMs ||
          (large.has(shard) && (claims.blocks.get(shard)?.untilMs ?? 0) > nowMs)
        if (!fits(shard, followed) || rests.isResting(shard) || isClaimed) continue
        followed.dirty.delete(shard)
        if (backlog.has(shard, digest)) {
          large.delete(shard)
          if (broken.get(followed)?.shard === shard) broken.delete(followed)
        } else wanted.push({ shard, followed, since: new Map(shards.known(shard)) })
      }
    }
    if (wanted.length > 0) this.#turn++
    for (const one of wanted) this.#claim(one, 'diffs')
    return wanted
  }

  #claim (by: WantedShard, op: keyof ForwarderParts['claims']): void {
    const { ports, timing } = this.#context
    if (this.#nodeRests.hasFailed(by.followed.life)) return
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
