/**
 * The shards that one sink has claimed. A Source that runs through a split goes on in the heirs of
 * its shards without asking for their cursors, so the sink claims these itself (SPEC R68).
 *
 *   invariants   an heir is the sink's only if its parents were, before and after the claim, and no
 *                other process has stored a cursor of it
 */
import { ancestorsBy } from '../../pubsub/cursors/cursor-text.js'
import type { CursorDatabase, CursorOwner } from './database.js'

/** Ends a transaction that has only looked. */
class OnlyLooked extends Error {}

export class ClaimedShards<Tx> {
  readonly #claimed = new Set<number>()

  constructor (private readonly database: CursorDatabase<Tx>, private readonly by: CursorOwner) {}

  async claim (shards: readonly number[]): Promise<string[]> {
    const cursors = await this.database.claim(this.by, shards)
    for (const shard of shards) this.#claimed.add(shard)
    return cursors
  }

  /** Claims the heirs among these shards. @returns one that another process has taken meanwhile */
  async inherit (cursors: ReadonlyMap<number, string>): Promise<number | undefined> {
    const parents = new Map<number, number[]>()
    for (const [shard, text] of cursors) {
      if (this.#claimed.has(shard)) continue
      const claimed = ancestorsBy(text, shard).filter(it => this.#claimed.has(it))
      if (claimed.length > 0) parents.set(shard, claimed)
    }
    if (parents.size === 0) return undefined
    const before = await this.#owned([...parents.values()].flat())
    const heirs = [...parents].filter(([, its]) => its.every(it => before.has(it)))
    const stored = await this.database.claim(this.by, heirs.map(([heir]) => heir))
    const after = await this.#owned([...parents.values()].flat())
    const lost = heirs.find(([, its]) => stored.length > 0 || !its.every(it => after.has(it)))
    for (const [heir] of lost === undefined ? heirs : []) this.#claimed.add(heir)
    return lost?.[0]
  }

  async #owned (shards: Iterable<number>): Promise<ReadonlySet<number>> {
    let found: ReadonlySet<number> = new Set()
    const look = (_: Tx, owned: ReadonlySet<number>): Promise<void> => {
      found = owned
      return Promise.reject(new OnlyLooked())
    }
    await this.database.store(this.by, new Map([...shards].map(shard => [shard, ''])), look)
      .catch((error: unknown) => {
        if (!(error instanceof OnlyLooked)) throw error
      })
    return found
  }
}
