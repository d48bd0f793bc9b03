/**
 * The slices that one member of a consumer group reads (SPEC C24). An assignment takes effect only
 * between two batches, so the program can commit its batch before another member continues.
 *
 *   wanted   in the coordinator's last assignment, and not refused by a replica since
 *   held     claimed in the member's heartbeats; only these can be committed
 *   leaving  no longer wanted, and no longer read. Still held until released, which can happen
 *            at any time. The consumer drops their state between two batches
 *   lost     given to another member while still held. Work on them is late, and is aborted
 */
import type { Topology } from '../../engine/topology/topology.js'
import type { SliceTerm } from '../protocol/membership.js'

/** The term of each slice. Such a map is never changed once it has been handed out. */
export type Terms = ReadonlyMap<number, number>

export class MemberShare {
  held: Terms = new Map()
  /** Whether the coordinator has said that no more slices are on their way to this member. */
  isStable = false
  /** False for a fixed share. Its requests carry no terms, so no replica fences them. */
  hasTerms = true
  #wanted = new Map<number, number>()
  /** By slice, the lowest term under which it may be read again. */
  readonly #fenced = new Map<number, number>()
  /** The same for slices that were revoked, because another member may have had them meanwhile. */
  readonly #spent = new Map<number, number>()
  /** By slice, the latest term under which it was lost. */
  readonly #lost = new Map<number, number>()
  /** By held slice, the controller that aborts the work on it. */
  readonly #aborts = new Map<number, AbortController>()
  /** For each leaving slice, whether it has been released. */
  readonly #leaving = new Map<number, boolean>()
  #isDue = false
  #shardCount = 0

  /** @param onChange called when `beginLeaving` or `apply` has something to do */
  constructor (private topology: Topology, private readonly onChange: () => void) {}

  /** Whether `beginLeaving` or `apply` has something to do. */
  get isDue (): boolean {
    return this.#isDue
  }

  /** Follows a split or merge. The slices stay the same, but their shards change. */
  follow (topology: Topology): void {
    this.topology = topology
    this.#shardCount = this.shardsOf([...this.held.keys()]).length
  }

  /**
   * The lowest usable terms, for the heartbeat. The coordinator takes back a grant with a lower
   * term.
   */
  get fenced (): SliceTerm[] {
    return [...new Set([...this.#fenced.keys(), ...this.#spent.keys()])]
      .filter(slice => !this.held.has(slice)).map(slice => [slice, this.#leastTerm(slice)])
  }

  #leastTerm (slice: number): number {
    return Math.max(this.#fenced.get(slice) ?? 0, this.#spent.get(slice) ?? 0)
  }

  get shardCount (): number {
    return this.#shardCount
  }

  /**
   * Whether the member holds the shard under the same term as in `then`.
   * @param then the terms at some earlier time. Default: the current ones
   */
  has (shard: number, then = this.held): boolean {
    const slice = this.topology.sliceOf(shard)
    return then.has(slice) && then.get(slice) === this.held.get(slice)
  }

  /** Whether a position that was read under the terms `then` may still be committed. */
  mayCommit (shard: number, then = this.held): boolean {
    const slice = this.topology.sliceOf(shard)
    return this.has(shard, then) && (this.#fenced.get(slice) ?? 0) <= (then.get(slice) as number)
  }

  /**
   * Whether the member holds the shard under the same term as in `then`, and it is not being
   * revoked.
   */
  keeps (shard: number, then = this.held): boolean {
    const slice = this.topology.sliceOf(shard)
    return this.has(shard, then) && this.#wanted.get(slice) === then.get(slice)
  }

  /**
   * Gives up the shard's slice with work undone. Nothing more is read or committed under that term.
   */
  abandon (shard: number, then = this.held): void {
    const slice = this.topology.sliceOf(shard)
    const later = (then.get(slice) ?? 0) + 1
    this.#fenced.set(slice, Math.max(later, this.#fenced.get(slice) ?? 0))
    this.#fence(slice, later)
  }

  /** Whether another member was given the shard while this one held it under these terms. */
  hasLost (shard: number, then = this.held): boolean {
    const slice = this.topology.sliceOf(shard)
    return (this.#lost.get(slice) ?? -1) >= (then.get(slice) ?? Infinity)
  }

  /** A signal for work on a shard that is held now. It is aborted if the shard is lost. */
  signalOf (shard: number): AbortSignal {
    return this.#aborts.getOrInsertComputed(
      this.topology.sliceOf(shard),
      () => new AbortController()
    ).signal
  }

  abortWork (): void {
    for (const work of this.#aborts.values()) work.abort()
  }

  /** @param later the term of the member that has the slice now. Default: any later one */
  lose (slice: number, later = (this.held.get(slice) ?? 0) + 1): void {
    const term = this.held.get(slice)
    if (term === undefined || term >= later) return
    this.#lost.set(slice, term)
    this.#fenced.set(slice, Math.max(later, this.#fenced.get(slice) ?? 0))
    this.#fence(slice, later)
    this.#aborts.get(slice)?.abort()
  }

  get leaving (): number[] {
    return [...this.#leaving.keys()]
  }

  /** @returns the slices that are no longer wanted. Each is returned only once */
  beginLeaving (): number[] {
    const slices = slicesNotIn(this.held, this.#wanted).filter(slice => !this.#leaving.has(slice))
    for (const slice of slices) this.#leaving.set(slice, false)
    return slices
  }

  /** Gives up these leaving slices. The next `apply` returns them as lost. */
  release (slices: readonly number[]): void {
    for (const slice of slices) this.#leaving.set(slice, true)
    this.held = new Map([...this.held].filter(([slice]) => this.#leaving.get(slice) !== true))
    this.#want(this.#wanted)
  }

  hasSomeOf (group: number): boolean {
    return this.topology.slicesOf(group).some(slice => this.held.has(slice))
  }

  shardsOf (slices: readonly number[]): number[] {
    return slices.flatMap(slice => this.topology.shardsOfSlice(slice))
  }

  /** The terms to send with a request about these shards. A slice that is not held has term 0. */
  termsOf (shards: readonly number[]): SliceTerm[] {
    const slices = new Set(shards.map(shard => this.topology.sliceOf(shard)))
    return [...slices].map(slice => [slice, this.held.get(slice) ?? 0])
  }

  /**
   * Takes the coordinator's assignment.
   * @returns false if some slices were ignored because their term is too old
   */
  assigned (slices: readonly SliceTerm[]): boolean {
    const given = slices.filter(([slice]) => this.topology.includesSlice(slice))
    const usable = given.filter(([slice, term]) => term >= this.#leastTerm(slice))
    this.#want(new Map(usable))
    return usable.length === given.length
  }

  /**
   * Notes that a replica has seen a later term. The refused request may predate the term held now.
   */
  refused (shard: number, later: number): void {
    const slice = this.topology.sliceOf(shard)
    this.lose(slice, later)
    this.#fence(slice, later)
  }

  #fence (slice: number, later: number): void {
    if ((this.#wanted.get(slice) ?? later) >= later) return
    this.#fenced.set(slice, later)
    this.isStable = false
    this.#want(new Map([...this.#wanted].filter(([each]) => each !== slice)))
  }

  #want (wanted: Map<number, number>): void {
    this.#wanted = wanted
    for (const [slice, term] of this.held) {
      if (wanted.get(slice) !== term) this.#spent.set(slice, term + 1)
    }
    this.#isDue = [...this.#leaving.values()].includes(true) ||
      [...wanted.keys()].some(slice => !this.held.has(slice)) ||
      slicesNotIn(this.held, wanted).some(slice => !this.#leaving.has(slice))
    if (this.#isDue) this.onChange()
  }

  /**
   * Applies the pending assignment.
   * @returns the slices lost and gained. A slice with a new term is in both lists, because another
   *   member may have had it meanwhile
   */
  apply (): { readonly lost: number[], readonly gained: number[] } {
    const [before, lost] = [this.held, this.leaving.filter(slice => !this.held.has(slice))]
    for (const slice of lost) {
      this.#leaving.delete(slice)
      this.#aborts.delete(slice)
    }
    this.held = new Map([...this.#wanted, ...before])
    this.#isDue = false
    this.#shardCount = this.shardsOf([...this.held.keys()]).length
    return { lost, gained: slicesNotIn(this.held, before) }
  }
}

/**
 * A fixed share for watching one key. It covers the key's whole placement group, because lost hints
 * are detected by the digest of that group.
 */
export function shareOfKey (topology: Topology, key: string): MemberShare {
  return fixedShare(topology, [topology.groupOf(topology.shardOf(key))])
}

/** A share of whole placement groups, which no coordinator has assigned. */
export function fixedShare (topology: Topology, groups: readonly number[]): MemberShare {
  const share = new MemberShare(topology, () => {})
  share.hasTerms = false
  const slices = groups.flatMap(group => topology.slicesOf(group))
  share.isStable = share.assigned(slices.map(slice => [slice, 0]))
  share.apply()
  return share
}

function slicesNotIn (terms: Terms, others: Terms): number[] {
  return [...terms.keys()].filter(slice => others.get(slice) !== terms.get(slice))
}
