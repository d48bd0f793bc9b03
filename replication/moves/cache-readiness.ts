/**
 * Readiness of one cache: whether the node has fetched and stored all that it should hold, and if
 * not, why (SPEC R24). The node is ready when all its caches are (node/life/readiness.ts).
 */
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { RecoveredState } from './brought.js'

export interface CacheReadinessParts {
  readonly held: Pick<HeldGroups, 'lacking' | 'needsRestarts' | 'lack'>
  readonly recovered: Pick<RecoveredState, 'lack'>
  readonly persister: Pick<Persister, 'lastCommit' | 'isDurable' | 'synced'>
}

export class CacheReadiness {
  readonly #context: CacheContext
  readonly #parts: CacheReadinessParts
  /** The commit that makes the fetched data durable. */
  #fetchedWith = 0
  #isLoaded = false

  constructor (context: CacheContext, parts: CacheReadinessParts) {
    this.#context = context
    this.#parts = parts
  }

  /** The shards were read back from the store. */
  loaded (): void {
    this.#isLoaded = true
  }

  /** A placement group has just become in sync. Peers are notified once the store has it. */
  fetched (): void {
    const { persister } = this.#parts
    this.#fetchedWith = persister.lastCommit
    // The persister reports failed commits itself.
    void persister.synced().then(() => this.#context.membership.selfChanged(), () => {})
  }

  /** Whether the store has what was fetched. */
  get keepsFetched (): boolean {
    return this.#parts.persister.isDurable(this.#fetchedWith)
  }

  /** Why this node lacks something that it should hold. Undefined if it lacks nothing. */
  get lack (): string | undefined {
    return this.#lackOf(this.#parts.held.lacking()[0])
  }

  /** Why no other node should be stopped yet. Undefined if there is no reason. */
  get waitsFor (): string | undefined {
    const { held } = this.#parts
    return this.#lackOf(held.lacking().find(group => !held.needsRestarts(group)))
  }

  #lackOf (group: number | undefined): string | undefined {
    const { cache, self: { id } } = this.#context
    const { recovered, held } = this.#parts
    if (!this.#isLoaded) return `${id} is still loading ${cache}`
    if (group !== undefined) return recovered.lack(group) ?? held.lack(group)
    return this.keepsFetched
      ? undefined
      : `${id} is still writing the data of ${cache} that it fetched to its disk`
  }
}
