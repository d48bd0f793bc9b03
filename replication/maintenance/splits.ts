/**
 * Doubles or halves the shards of a running cache (SPEC R61, R65). The history of these changes
 * only grows. Heartbeats carry it, stores keep it, and a node adopts the longest that it has
 * received. So it is enough to ask one node, and a node that was offline follows at the first
 * heartbeat of any other.
 *
 * Invariants:
 * - The topology changes only here, synchronously, and never while the store is being read.
 * - A store has the history before it has any shard that results from it.
 * - A node adopts only a history that extends its own.
 * - A merge happens only once no node can split instead.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { ConfigError, StoreError, UnavailableError } from '../../engine/errors.js'
import { countIn, Generations, isHistory, isSameTopology, MERGE,
  SPLIT } from '../../engine/topology/topology.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { ParentSweep } from '../../storage/split-sweep.js'
import type { StoredSetting } from '../../storage/store.js'
import type { CacheContext } from '../contexts.js'

/*
 * Merge consent keeps a split from racing with a merge (SPEC R65). Two concurrent splits are the
 * same change, but a split and a merge would divide the cluster for good. So a merge waits until
 * every store has consented, and a store that has consented starts no split of these shards.
 *
 *   free --merge requested here, or a peer has consented--> consented --history changes--> free
 *
 * Invariants:
 * - A consent is stored before it is announced, and is never withdrawn.
 * - A node that has split has a different history, so it never consents, and the split wins.
 */

/** Appended to the stored history to record a consent. */
const MARK = '?'

class MergeConsent {
  /** The history after which this store begins no split. */
  #after: string | undefined

  constructor (
    private readonly context: CacheContext,
    private readonly kept: () => StoredSetting
  ) {}

  /** @returns the history in the store */
  load (): string {
    const stored = this.kept().read() ?? ''
    return stored.endsWith(MARK) ? this.#after = stored.slice(0, -MARK.length) : stored
  }

  get isGiven (): boolean {
    return this.#after === this.context.topology.history
  }

  /** Whether this node or one in view has consented. */
  get isBegun (): boolean {
    return this.isGiven || this.#others().some(([, hasConsented]) => hasConsented)
  }

  /** The nodes in view that run the cache, and have not consented. */
  get lacking (): string[] {
    return this.#others().filter(([, hasConsented]) => !hasConsented).map(([id]) => id)
  }

  #others (): Array<[id: string, hasConsented: boolean]> {
    const { cache, topology: { history }, membership: { members } } = this.context
    return [...members.values()].flatMap(({ id, caches: { [cache]: it } }) =>
      it === undefined ? [] : [[id, it.mayMerge === true && it.history === history]]
    )
  }

  /** @throws StoreError */
  give (): void {
    const { topology: { history }, membership } = this.context
    if (this.isGiven) return
    this.kept().write(history + MARK)
    this.#after = history
    membership.heartbeatNow()
  }
}

export interface SplitParts {
  readonly shards: ShardSet
  readonly kept: StoredSetting
  /** The nodes whose stores have had the cache, and that are not in view. */
  readonly away: () => readonly string[]
  /** Lets tables indexed by shard grow to this many numbers. It may be called during loading. */
  readonly onNumbers: (numbers: number) => void
  /** Notifies components that keep shard numbers that these have changed. */
  readonly onSplit: () => void
}

export class Splits {
  readonly #context: CacheContext
  readonly #parts: () => SplitParts
  readonly #consent: MergeConsent
  #sweep: ParentSweep | undefined
  /** The history after which this node was asked to merge. */
  #mergesAfter: string | undefined
  /** The history after which the store has refused a consent or a merge. */
  #failedAfter: string | undefined
  /** Why the last sweep has left a parent. */
  #failure: string | undefined
  #isClosed = false
  #saved = ''
  #received = ''

  /**
   * Create it before the other heartbeat listeners, because they compare shards by the new history.
   */
  constructor (context: CacheContext, parts: () => SplitParts) {
    this.#context = context
    this.#parts = parts
    this.#consent = new MergeConsent(context, () => parts().kept)
    context.membership.onHeartbeat(({ caches: { [context.cache]: theirs } }) => {
      if (this.#isClosed) return // the next incarnation will apply it
      if (theirs?.history === undefined || !isSameTopology(theirs, context.shape)) return
      const { history } = theirs
      const known = Math.max(this.#received.length, context.topology.history.length)
      if (history.length > known && this.#excessOf(history) === undefined) {
        this.#received = history
        if (this.#sweep !== undefined) this.#apply(history)
      }
      if (theirs.mayMerge === true && history === context.topology.history) this.#onPeerConsent()
    })
  }

  #onPeerConsent (): void {
    if (this.#sweep === undefined) return
    try {
      this.#consent.give()
      this.#mergeIfAgreed()
    } catch (error) {
      if (!(error instanceof StoreError)) throw error
      // The next heartbeat tries again. Report it here: an idle node has no commit that would fail.
      const { cache, topology: { history }, onEvent } = this.#context
      if (this.#failedAfter === history) return
      this.#failedAfter = history
      onEvent({ type: 'upkeep-failed', cache, work: 'split', error })
    }
  }

  /** For the heartbeats of this node. */
  get heartbeatFields (): { readonly mayMerge?: true } {
    return this.#consent.isGiven ? { mayMerge: true } : {}
  }

  /** Call it before the store is read. @throws StoreError */
  load (): void {
    const stored = this.#consent.load()
    if (stored === '') return
    if (!isHistory(stored) || this.#excessOf(stored) !== undefined) {
      throw new StoreError(
        `the store of ${this.#context.cache} has an invalid history of splits and merges: ` +
          stored
      )
    }
    this.#take(this.#saved = stored)
  }

  /** The store was read, and the node has joined. */
  start (): void {
    const { cache, topology, ports, onEvent } = this.#context
    this.#sweep = new ParentSweep(this.#parts().shards, ports, failure => {
      this.#failure = failure && messageOf(failure.error)
      if (failure !== undefined) {
        onEvent({ type: 'upkeep-failed', cache, work: 'split', ...failure })
      }
    })
    const history = this.#received.startsWith(topology.history) ? this.#received : topology.history
    if (history !== '') this.#apply(history)
  }

  /** For the status: the parents that this node has yet to replace, or to drop from its store. */
  get progress (): { readonly parentsLeft: number, readonly parentsKeptFor?: string } {
    const [parentsLeft, parentsKeptFor] = [this.#sweep?.left ?? 0, this.#failure]
    return { parentsLeft, ...parentsKeptFor !== undefined && { parentsKeptFor } }
  }

  /**
   * @param shards twice the current number. The current number is accepted, and changes nothing
   * @throws ConfigError, StoreError or UnavailableError, with nothing changed
   */
  split (shards: number): void {
    const { cache, shape } = this.#context
    if (shards === shape.shards) return
    if (shards !== 2 * shape.shards) {
      throw new ConfigError(
        `${cache} has ${shape.shards} shards, and a split must double that number`
      )
    }
    if (this.#consent.isBegun) {
      throw new ConfigError(
        `a merge of ${cache} is in progress. Finish it first, with a merge to ` +
          `${shape.shards / 2} shards`
      )
    }
    this.#assertPossible(SPLIT)
    this.#change(SPLIT)
  }

  /**
   * Like `split`, but halves the number. This node merges once all others have consented.
   * @returns whether it has merged
   */
  merge (shards: number): boolean {
    const { cache, shape, topology, membership, regions } = this.#context
    if (shards === shape.shards) return true
    if (topology.generations.level === 0) {
      throw new ConfigError(
        `${cache} has its original ${shape.shards} shards, and a merge can only undo a ` +
          'split. To get fewer shards, export the cache and import it into a new one'
      )
    }
    if (2 * shards !== shape.shards) {
      throw new ConfigError(
        `${cache} has ${shape.shards} shards, and a merge must halve that number`
      )
    }
    // A region that had split instead of merging would be incompatible for good.
    if (regions !== undefined) {
      const others = regions.others.join(' and ')
      throw new ConfigError(
        `${cache} is shared with region ${others}, and a shared cache cannot be merged. ` +
          'Start the nodes without `regions`, then merge it in each region'
      )
    }
    // Such a node may never consent, and no split could be made meanwhile.
    const [unsure = this.#parts().away()[0]] = [...membership.members.values()]
      .filter(({ caches: { [cache]: it } }) => it !== undefined && it.history !== topology.history)
      .map(({ id }) => id)
    if (unsure !== undefined) {
      throw new ConfigError(
        `${unsure} is down, or has not applied the last split or merge of ${cache}. Try ` +
          'again when it is back, or after millpond forget has removed it'
      )
    }
    this.#assertPossible(MERGE)
    this.#consent.give()
    this.#mergesAfter = topology.history
    return this.#mergeIfAgreed()
  }

  /** The nodes that have not yet consented to a merge. */
  get awaited (): string[] {
    return [...this.#consent.lacking, ...this.#parts().away()]
  }

  /** Previews a change to this number of shards, for a client that is about to request it. */
  outlook (shards: number) {
    const { shape, topology: { history, generations }, limits } = this.#context
    const { shards: own, away } = this.#parts()
    const isMerge = 2 * shards === shape.shards && generations.level > 0
    const families = isMerge || shards === 2 * shape.shards
      ? this.#familiesOf(isMerge ? MERGE : SPLIT)
      : []
    const large = families.filter(it => own.bytesWithChildren(it) > limits.minSplitRoomBytes)
    const preview = { changes: history.length, isLarge: large.length > 0, away: [...away()] }
    try {
      for (const parents of large) own.assertCapacityForChildren(parents, 'asked')
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error
      return { ...preview, lack: error.message }
    }
    return { ...preview, lack: null }
  }

  /** @throws StoreError */
  #mergeIfAgreed (): boolean {
    const isAgreed = this.#mergesAfter === this.#context.topology.history &&
      this.awaited.length === 0
    if (isAgreed) this.#change(MERGE)
    return isAgreed
  }

  #assertPossible (letter: string): void {
    const { cache, topology } = this.#context
    const excess = this.#excessOf(topology.history + letter)
    if (excess !== undefined) throw new ConfigError(`${cache} would have ${excess}`)
    const { shards } = this.#parts()
    for (const parents of this.#familiesOf(letter)) {
      shards.assertCapacityForChildren(parents, 'asked')
    }
  }

  /** The sets of parent shards that a change would replace, each set in one step. */
  #familiesOf (letter: string): number[][] {
    const { generations: { first }, history } = this.#context.topology
    const after = new Generations(first, history + letter)
    const families: number[][] = []
    // A child shard of a split stands for its sibling too.
    for (let child = after.least; child < after.numbers; child += letter === SPLIT ? 2 : 1) {
      families.push(after.parentsOf(child).map(([parent]) => parent))
    }
    return families
  }

  #change (letter: string): void {
    const history = this.#context.topology.history + letter
    this.#save(history)
    this.#apply(history)
  }

  /** Call it before each commit. @throws StoreError */
  save (): void {
    this.#save(this.#context.topology.history)
  }

  #save (history: string): void {
    if (history.length <= this.#saved.length) return
    // A consent is stored with its history, and must stay.
    if (this.#consent.isGiven && history === this.#context.topology.history) return
    this.#parts().kept.write(history)
    this.#saved = history
  }

  /** Describes the limit that a history exceeds, if any. */
  #excessOf (history: string): string | undefined {
    const { topology: { generations: { first } }, limits: { maxShards, maxMerges } } = this.#context
    const { least, numbers } = new Generations(first, history)
    if (numbers - least > maxShards) {
      return `${numbers - least} shards, but at most ${maxShards} are allowed`
    }
    if (countIn(history, MERGE) > maxMerges) return `more merges than the ${maxMerges} allowed`
    if (numbers <= 2 * maxShards) return undefined
    return `used ${numbers} shard numbers in all its splits and merges, but at most ` +
      `${2 * maxShards} are allowed`
  }

  #take (history: string): void {
    const { shards: { topology, lineage, digests }, onNumbers } = this.#parts()
    topology.follow(history)
    lineage.findParents()
    digests.forgetAll()
    onNumbers(topology.numbers)
    Object.assign(this.#context.shape, this.#context.topology.shape)
  }

  #apply (history: string): void {
    const { cache, shape, topology, membership, onEvent } = this.#context
    const [before, isNew] = [shape.shards, history !== topology.history]
    this.#take(history)
    this.#parts().onSplit()
    this.#sweep?.start()
    if (!isNew) return
    membership.heartbeatNow()
    onEvent({ type: 'shards-changed', cache, shards: shape.shards, before })
    try {
      this.save()
    } catch {
      // The next commit tries again, and reports a failure.
    }
  }

  close (): void {
    this.#isClosed = true
    this.#sweep?.close()
  }
}
