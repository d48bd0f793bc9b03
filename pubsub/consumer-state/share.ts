/**
 * The slices that one member of a consumer group reads (SPEC C24). An assignment takes effect
 * between two batches only, so a program can commit its batch before another member goes on.
 *
 *   wanted   as the coordinator has said last, without those that a holder has refused since
 *   held     as the beats claim them, and as commits may count
 *   leaving  no longer wanted, and not read. They are held until they are released, which may be
 *            at any time. The consumer forgets them between two batches
 *   lost     given to another member while still held: work on them is late, and is aborted
 */
import type { Topology } from '../../engine/topology/topology.js'
import type { SliceTerm } from '../groups/member-protocol.js'

/** By slice. A map that was given out never changes. */
export type Terms = ReadonlyMap<number, number>

export class MemberShare {
  held: Terms = new Map()
  /** Whether the coordinator has said that it has no more for this member at present. */
  isStable = false
  #wanted = new Map<number, number>()
  /** By slice, the least term under which it may be read again. */
  readonly #fenced = new Map<number, number>()
  /** The same for a slice that was to be given up: another member may have had it meanwhile. */
  readonly #spent = new Map<number, number>()
  /** By slice, the latest term under which it was lost. */
  readonly #lost = new Map<number, number>()
  /** By held slice, for the work on it. */
  readonly #aborts = new Map<number, AbortController>()
  /** By slice, whether it was released. */
  readonly #leaving = new Map<number, boolean>()
  #isDue = false
  #shardCount = 0

  /** @param onNews is called when `beginLeaving` or `apply` has something to do */
  constructor (private topology: Topology, private readonly onNews: () => void) {}

  /** Whether `beginLeaving` or `apply` has something to do. */
  get isDue (): boolean {
    return this.#isDue
  }

  /** After a split: the slices are the same, and have more shards. */
  follow (topology: Topology): void {
    this.topology = topology
    this.#shardCount = this.shardsOf([...this.held.keys()]).length
  }

  /** For the coordinator, which takes back a slice that has a later term. */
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

  /** @param then whether it has the shard under the same term as then. Default: now */
  has (shard: number, then = this.held): boolean {
    const slice = this.topology.sliceOf(shard)
    return then.has(slice) && then.get(slice) === this.held.get(slice)
  }

  /** Whether a commit of the shard may count, which was read under these terms. */
  mayCommit (shard: number, then = this.held): boolean {
    const slice = this.topology.sliceOf(shard)
    return this.has(shard, then) && (this.#fenced.get(slice) ?? 0) <= (then.get(slice) as number)
  }

  /** Whether the member has the shard under the same term as then, and is not to lose it. */
  keeps (shard: number, then = this.held): boolean {
    const slice = this.topology.sliceOf(shard)
    return this.has(shard, then) && this.#wanted.get(slice) === then.get(slice)
  }

  /** Work is left undone, so nothing of the slice is committed or read under that term any more. */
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

  /** For work on a shard that is held now. It is aborted if the shard is lost. */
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

  /** @returns the slices that are no longer wanted, each once */
  beginLeaving (): number[] {
    const slices = beyond(this.held, this.#wanted).filter(slice => !this.#leaving.has(slice))
    for (const slice of slices) this.#leaving.set(slice, false)
    return slices
  }

  /** Gives these leaving slices up. The next `apply` names them as lost. */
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

  /** For a request about these shards. The term of a slice that is not held is 0. */
  termsOf (shards: readonly number[]): SliceTerm[] {
    const slices = new Set(shards.map(shard => this.topology.sliceOf(shard)))
    return [...slices].map(slice => [slice, this.held.get(slice) ?? 0])
  }

  /** @returns whether all were taken */
  assigned (slices: readonly SliceTerm[]): boolean {
    const given = slices.filter(([slice]) => this.topology.includesSlice(slice))
    const usable = given.filter(([slice, term]) => term >= this.#leastTerm(slice))
    this.#want(new Map(usable))
    return usable.length === given.length
  }

  /** A holder has seen a later term. The refusal may be of a request under an earlier one. */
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
      beyond(this.held, wanted).some(slice => !this.#leaving.has(slice))
    if (this.#isDue) this.onNews()
  }

  /** @returns slices. One under a new term is in both: another member may have had it meanwhile */
  apply (): { readonly lost: number[], readonly gained: number[] } {
    const [before, lost] = [this.held, this.leaving.filter(slice => !this.held.has(slice))]
    for (const slice of lost) {
      this.#leaving.delete(slice)
      this.#aborts.delete(slice)
    }
    this.held = new Map([...this.#wanted, ...before])
    this.#isDue = false
    this.#shardCount = this.shardsOf([...this.held.keys()]).length
    return { lost, gained: beyond(this.held, before) }
  }
}

/** For good. It has the whole placement group, whose digest tells that no hint was lost. */
export function shareOfKey (topology: Topology, key: string): MemberShare {
  const share = new MemberShare(topology, () => {})
  const group = topology.groupOf(topology.shardOf(key))
  share.isStable = share.assigned(topology.slicesOf(group).map(slice => [slice, 0]))
  share.apply()
  return share
}

function beyond (terms: Terms, others: Terms): number[] {
  return [...terms.keys()].filter(slice => others.get(slice) !== terms.get(slice))
}
