/**
 * Finds changes that no hint told of. Heartbeats carry a digest of each placement group. A group
 * that was just written to may differ from what a consumer read because the heartbeat came before
 * the hint. For a group that differs at two looks in a row a hint may have been lost: its holder is
 * asked for the digests of its shards, and the shards that differ are read.
 *
 * Two observations do not clear a group of suspicion: that its digest is another one than at the
 * last look, and that some of its shards wait to be read anyway. Both are always true of a group
 * that is written to without end. If they cleared it, a hint lost there would never be noticed.
 */
import { piecesOf } from '../../engine/base/pieces.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import { LazySet } from '../../engine/lazy-collections.js'

export class LostHints {
  readonly #scope: ConsumerScope
  /** The placement groups that differed at the last look, and were not compared since. */
  readonly #suspects = new LazySet<number>()
  /** Holders that have yet to answer an earlier look. */
  readonly #asked = new LazySet<string>()
  #isSettled = false

  constructor (scope: ConsumerScope) {
    this.#scope = scope
  }

  /** Whether the last look went through all placement groups, and found none that differs. */
  get isSettled (): boolean {
    return this.#isSettled
  }

  /** Whether a comparison waits for its slot or its answer. */
  get isAsking (): boolean {
    return this.#asked.size > 0
  }

  /**
   * Looks once at every placement group, and marks the shards that differ. Where a holder does not
   * answer, the shards of its groups are marked: reading them finds another holder.
   * @throws what the first of these holders failed with
   */
  async look (): Promise<void> {
    const { context: { router, limits, slots }, holders, positions, ending } = this.#scope
    const suspects = [...router.topology.allGroups()].filter(group => {
      const isOfOthers = this.#scope.share?.hasSomeOf(group) === false
      if (isOfOthers) this.#suspects.delete(group)
      if (isOfOthers || positions.unknownGroups.has(group)) return false
      const holder = holders.of(group)
      return holder !== undefined && !this.#asked.has(holder) &&
        this.#isSuspectAgain(group, router.rootAt(holder, group))
    })
    this.#isSettled = this.#suspects.size + this.#asked.size + positions.unknownGroups.size === 0
    if (suspects.length === 0) return
    // Among many, a consumer that only waits for its slot would take a second one.
    const isOpen = (group: number): boolean =>
      !slots.areMany || positions.shardsOf(group).some(shard => !positions.isDirty(shard))
    const lost = holders.byHolder(suspects.filter(isOpen), group => group)
    const questions = [...lost].map(async ([holder, all]) => {
      this.#asked.add(holder)
      try {
        for (const groups of piecesOf(all, router.topology.groupsFor(limits.maxItemsPerRequest))) {
          await slots.run(ending, () => this.#compare(holder, groups))
        }
      } finally {
        this.#asked.delete(holder)
      }
    })
    for (const outcome of await Promise.allSettled(questions)) {
      if (outcome.status === 'rejected') throw outcome.reason
    }
  }

  /** @throws as RequestClient.ask */
  async #compare (holder: string, groups: readonly number[]): Promise<void> {
    const { context: { router, requests }, positions, ending } = this.#scope
    const question = { cache: router.cache, groups: [...groups] }
    const call = requests.begin({ signal: ending })
    for (const group of groups) this.#suspects.delete(group)
    const found = await requests.ask(holder, 'digests', question, call).catch((error: unknown) => {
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
