/**
 * Whether a node has all that it should hold of one cache, in its store as well, and if not, why
 * (SPEC R24). The node is ready when each of its caches is (node/life/readiness.ts).
 */
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Brought } from './brought.js'

export interface CacheReadinessParts {
  readonly held: Pick<HeldGroups, 'lacking' | 'needsRestarts' | 'lack'>
  readonly brought: Pick<Brought, 'lack'>
  readonly persister: Pick<Persister, 'lastCommit' | 'isDurable' | 'synced'>
}

export class CacheReadiness {
  readonly #context: CacheContext
  readonly #parts: CacheReadinessParts
  /** The commit that brings what was fetched to disk. */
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

  /** A placement group is proven as of now: peers are told once the store has it. */
  fetched (): void {
    const { persister } = this.#parts
    this.#fetchedWith = persister.lastCommit
    // The persister tells of a commit that fails.
    void persister.synced().then(() => this.#context.membership.selfChanged(), () => {})
  }

  /** Whether the store has what was fetched. */
  get keepsFetched (): boolean {
    return this.#parts.persister.isDurable(this.#fetchedWith)
  }

  /** The reason for which this node lacks something that it should hold; undefined for none. */
  get lack (): string | undefined {
    return this.#lackOf(this.#parts.held.lacking()[0])
  }

  /** The reason for which no other node is to be stopped yet; undefined for none. */
  get waitsFor (): string | undefined {
    const { held } = this.#parts
    return this.#lackOf(held.lacking().find(group => !held.needsRestarts(group)))
  }

  #lackOf (group: number | undefined): string | undefined {
    const { cache, self: { id } } = this.#context
    const { brought, held } = this.#parts
    if (!this.#isLoaded) return `${id} is still loading ${cache}`
    if (group !== undefined) return brought.lack(group) ?? held.lack(group)
    return this.keepsFetched
      ? undefined
      : `${id} is still writing the data of ${cache} that it fetched to its disk`
  }
}
