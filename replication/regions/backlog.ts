/**
 * The shards that this node has to ask one other region for, in the placement groups that it
 * forwards.
 *
 *   no cursor --all digests--> follows --offer n + 1--> follows
 *                                 |  ^
 *              an offer was missed v  | the changes since its cursor
 *                                 behind
 *
 * A cursor is the number of an offer of one incarnation. It is dropped when another life becomes
 * the source, at a split, and whenever this node may have lost something. None is stored: state
 * vectors alone decide which entries travel.
 *
 *   invariants   a shard that changed at the source up to the cursor is dirty, is being asked for,
 *                or has all of that change
 */
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { ForwarderElection } from './election.js'
import { shortDigest, type ChangedShard } from './region-protocol.js'
import type { ReceivedOffer, RegionSources } from './sources.js'

/**
 * How many digests are kept per shard. The other region offers a state back within a batch or two.
 */
const SERVED_STATES = 3

/** Marks a shard that must be requested whatever its local state is. */
export const NO_DIGEST = -1

export interface FollowedGroup {
  readonly group: number
  readonly life: number
  cursor: number | null
  /** By shard, its digest at the source. The longest waiting come first. */
  readonly dirty: Map<number, number>
}

export interface BacklogParts {
  readonly shards: ShardSet
  readonly election: ForwarderElection
  readonly sources: RegionSources
}

export class RegionBacklog {
  readonly #context: CacheContext
  readonly #parts: BacklogParts
  readonly #followed = new Map<number, FollowedGroup>()
  /** By shard, its recent local digests. A source with one of these has nothing new. */
  readonly #served = new Map<number, number[]>()

  constructor (context: CacheContext, parts: BacklogParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Includes groups whose source is silent, because the same incarnation may reappear. */
  get followed (): FollowedGroup[] {
    return [...this.#followed.values()]
  }

  /** Follows the placement groups that this node forwards now, each at its source. */
  look (): void {
    const { election, sources } = this.#parts
    const groups = new Set(election.groups)
    for (const group of this.#followed.keys()) if (!groups.has(group)) this.#followed.delete(group)
    for (const group of groups) {
      const [life, last] = [sources.of(group)?.life, this.#followed.get(group)]
      if (life === undefined || last?.life === life) continue
      this.#followed.set(group, { group, life, cursor: null, dirty: new Map() })
    }
  }

  isCurrent (followed: FollowedGroup): boolean {
    return this.#followed.get(followed.group) === followed &&
      this.#parts.election.forwards(followed.group)
  }

  isBehind ({ group, cursor }: FollowedGroup): boolean {
    return cursor === null || cursor < (this.#parts.sources.of(group)?.number ?? 0)
  }

  offered ({ life, number, changes, bits }: ReceivedOffer): void {
    const named = this.followed.filter(({ group, life: its }) =>
      its === life && ((bits[group >> 3] ?? 0) >> (group & 7) & 1) === 1
    )
    this.#note(named, changes)
    for (const followed of named) if (followed.cursor === number - 1) followed.cursor = number
  }

  /** The source has answered for these groups as of its offer `number`. */
  caughtUp (groups: FollowedGroup[], number: number, changes: readonly ChangedShard[]): void {
    this.#note(groups, changes)
    for (const followed of groups) followed.cursor = Math.max(followed.cursor ?? 0, number)
  }

  #note (groups: readonly FollowedGroup[], changes: readonly ChangedShard[]): void {
    const { topology } = this.#context
    const byGroup = new Map(groups.map(followed => [followed.group, followed.dirty]))
    for (const [shard, digest] of changes) {
      const dirty = topology.includes(shard) ? byGroup.get(topology.groupOf(shard)) : undefined
      if (dirty === undefined || this.has(shard, digest)) continue
      // Offers may be reordered, so of two digests neither is known to be the latest.
      dirty.set(shard, (dirty.get(shard) ?? digest) === digest ? digest : NO_DIGEST)
    }
  }

  /** Whether the shard is, or was, in the state of that digest here. */
  has (shard: number, digest: number): boolean {
    return this.#served.get(shard)?.includes(digest) === true ||
      shortDigest(this.#parts.shards.digest(shard)) === digest
  }

  served (shard: number): void {
    const digest = shortDigest(this.#parts.shards.digest(shard))
    this.#served.set(shard, [digest, ...this.#served.get(shard) ?? []].slice(0, SERVED_STATES))
  }

  /** Invalidates all followed groups, so that pending replies about parent shards are ignored. */
  followSplit (): void {
    this.#followed.clear()
    this.#served.clear()
  }

  /** Call it if this node may have lost data of the placement group. */
  forget (group: number): void {
    this.#followed.delete(group)
    for (const shard of this.#context.topology.shardsOf(group)) this.#served.delete(shard)
  }
}
