/**
 * Detects which shards have changed, for one consumer, and marks them dirty. Hints report most
 * changes at once. A periodic check of the digests in heartbeats finds the changes whose hint was
 * lost.
 */
import { chunksOf } from '../../engine/base/collections.js'
import { LazySet } from '../../engine/collections.js'
import type { Watcher } from '../hints.js'
import type { ConsumerScope } from './scope.js'

/*
 * Finds changes whose hint was lost. Heartbeats carry a digest of each placement group. A single
 * mismatch with what the consumer has read proves nothing, because a heartbeat can overtake a hint.
 * If a group differs at two checks in a row, its replica is asked for the digests of its shards,
 * and the shards that differ are read.
 *
 * A group stays suspect even if its digest has changed since the last check, or some of its shards
 * are dirty anyway. Both are always true of a group that is written continuously, so a hint lost
 * there would otherwise never be noticed.
 */

export class LostHints {
  readonly #scope: ConsumerScope
  /** The placement groups that differed at the last check, and have not been compared since. */
  readonly #suspects = new LazySet<number>()
  /** Replicas that have not yet answered an earlier check. */
  readonly #asked = new LazySet<string>()
  #isSettled = false

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /** Whether the last check covered all placement groups, and found no difference. */
  get isSettled (): boolean {
    return this.#isSettled
  }

  /** Whether a comparison waits for its slot or its answer. */
  get isAsking (): boolean {
    return this.#asked.size > 0
  }

  /**
   * Checks every placement group once, and marks the shards that differ as dirty. If a replica does
   * not answer, all shards of its groups are marked, so that polling them finds another replica.
   * @throws the error of the first replica that failed
   */
  async check (): Promise<void> {
    const { context: { router, limits, slots }, replicas, positions, ending } = this.#scope
    const suspects = [...router.topology.allGroups()].filter(group => {
      const isOfOthers = this.#scope.share?.hasSomeOf(group) === false
      if (isOfOthers) this.#suspects.delete(group)
      if (isOfOthers || positions.unknownGroups.has(group)) return false
      const replica = replicas.of(group)
      return replica !== undefined && !this.#asked.has(replica) &&
        this.#isSuspectAgain(group, router.rootAt(replica, group))
    })
    this.#isSettled = this.#suspects.size + this.#asked.size + positions.unknownGroups.size === 0
    if (suspects.length === 0) return
    // With many consumers, skip groups that are all dirty. A consumer that is only waiting for a
    // slot would otherwise take a second one.
    const isOpen = (group: number): boolean =>
      !slots.areMany || positions.shardsOf(group).some(shard => !positions.isDirty(shard))
    const lost = replicas.byReplica(suspects.filter(isOpen), group => group)
    const requests = [...lost].map(async ([replica, all]) => {
      this.#asked.add(replica)
      try {
        for (const groups of chunksOf(all, router.topology.groupsFor(limits.maxItemsPerRequest))) {
          await slots.run(ending, () => this.#compare(replica, groups))
        }
      } finally {
        this.#asked.delete(replica)
      }
    })
    for (const outcome of await Promise.allSettled(requests)) {
      if (outcome.status === 'rejected') throw outcome.reason
    }
  }

  /** @throws the errors of RequestClient.ask */
  async #compare (replica: string, groups: readonly number[]): Promise<void> {
    const { context: { router, requests }, positions, ending } = this.#scope
    const request = { cache: router.cache, groups: [...groups] }
    const call = requests.begin({ signal: ending })
    for (const group of groups) this.#suspects.delete(group)
    const found = await requests.ask(replica, 'digests', request, call).catch((error: unknown) => {
      for (const shard of groups.flatMap(group => positions.shardsOf(group))) {
        positions.markDirty(shard)
      }
      throw error
    })
    for (const [group, digests] of found) {
      for (const shard of positions.differing(group, digests)) positions.markDirty(shard)
    }
  }

  #isSuspectAgain (group: number, root: string | undefined): boolean {
    const isSuspect = this.#suspects.has(group)
    if (root === undefined || this.#scope.positions.hasRoot(group, root)) {
      this.#suspects.delete(group)
    } else this.#suspects.add(group)
    return isSuspect && this.#suspects.has(group)
  }
}

export class ChangeWatch implements Watcher {
  readonly #scope: ConsumerScope
  readonly #onChange: () => void
  readonly #lostHints: LostHints
  /**
   * The view and move count at the last check. While both stay the same, a new check is needed only
   * if that one had a suspect.
   */
  #view = -1
  #moves = -1

  /** @param onChange called when shards are dirty, or the cache was recreated */
  constructor (scope: ConsumerScope, onChange: () => void) {
    this.#scope = scope
    this.#onChange = onChange
    this.#lostHints = new LostHints(scope)
  }

  /**
   * Whether a change is suspected, and the comparison may be queued behind other consumers'
   * requests.
   */
  get isHeldUp (): boolean {
    return this.#lostHints.isAsking && this.#scope.context.slots.areMany
  }

  /** Only hints from the replica in use count. */
  hinted (node: string, shards: Iterable<number>): void {
    const { context: { router: { topology } }, positions, replicas } = this.#scope
    for (const shard of shards) {
      if (replicas.isInUse(topology.groupOf(shard), node)) positions.markDirty(shard)
    }
    if (!positions.isClean || this.#scope.isBeforeSplit) this.#onChange()
  }

  check (view: number): void {
    const { positions, replicas } = this.#scope
    const moves = positions.moves + replicas.moves
    if (view === this.#view && moves === this.#moves && this.#lostHints.isSettled) return
    this.#view = view
    this.#moves = moves
    void this.#check() // not awaited, so a silent replica delays no other checks
  }

  async #check (): Promise<void> {
    const { context: { router }, positions, unheld, report, ending } = this.#scope
    try {
      unheld.check()
      await this.#lostHints.check()
    } catch (error) {
      if (!ending.aborted) report.retrying(error, [])
    }
    if (!positions.isClean || router.newShape !== undefined || this.#scope.isBeforeSplit) {
      this.#onChange()
    }
  }
}
