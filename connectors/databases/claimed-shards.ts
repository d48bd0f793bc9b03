/**
 * Tracks the shards that one sink has claimed. After a split, a running Source continues in the
 * child shards without requesting their cursors, so the sink claims them itself (SPEC R68).
 *
 * The sink owns a child shard only if it owned the parents both before and after claiming it, and
 * no other process has stored a cursor for it.
 */
import { ancestorsBy } from '../../pubsub/cursors/cursor-text.js'
import type { CursorDatabase, CursorOwner } from './database.js'

/** Thrown to roll back a transaction that has only read. */
class ReadOnlyRollback extends Error {}

export class ClaimedShards<Tx> {
  readonly #claimed = new Set<number>()

  constructor (private readonly database: CursorDatabase<Tx>, private readonly by: CursorOwner) {}

  async claim (shards: readonly number[]): Promise<string[]> {
    const cursors = await this.database.claim(this.by, shards)
    for (const shard of shards) this.#claimed.add(shard)
    return cursors
  }

  /**
   * Claims the child shards among these shards.
   * @returns a shard that another process has taken meanwhile, if any
   */
  async inherit (cursors: ReadonlyMap<number, string>): Promise<number | undefined> {
    const parents = new Map<number, number[]>()
    for (const [shard, text] of cursors) {
      if (this.#claimed.has(shard)) continue
      const claimed = ancestorsBy(text, shard).filter(it => this.#claimed.has(it))
      if (claimed.length > 0) parents.set(shard, claimed)
    }
    if (parents.size === 0) return undefined
    const before = await this.#owned([...parents.values()].flat())
    const children = [...parents].filter(([, its]) => its.every(it => before.has(it)))
    const stored = await this.database.claim(this.by, children.map(([child]) => child))
    const after = await this.#owned([...parents.values()].flat())
    const lost = children.find(([, its]) => stored.length > 0 || !its.every(it => after.has(it)))
    for (const [child] of lost === undefined ? children : []) this.#claimed.add(child)
    return lost?.[0]
  }

  async #owned (shards: Iterable<number>): Promise<ReadonlySet<number>> {
    let found: ReadonlySet<number> = new Set()
    const readOwned = (_: Tx, owned: ReadonlySet<number>): Promise<void> => {
      found = owned
      return Promise.reject(new ReadOnlyRollback())
    }
    await this.database.store(this.by, new Map([...shards].map(shard => [shard, ''])), readOwned)
      .catch((error: unknown) => {
        if (!(error instanceof ReadOnlyRollback)) throw error
      })
    return found
  }
}
