/**
 * Tracks which entries one other region has seen, for local maintenance (SPEC R53, R54). A region
 * counts like a replica: while it does not reply, nothing is stable.
 *
 * Its report counts only once all entries that it names have arrived here, because a tombstone may
 * hide one of them. A region that takes writes is always slightly ahead. So a report that does not
 * count yet is kept until the next one arrives, and may count then.
 */
import { decodeStateVector, type StateVector } from '../../engine/base/state-vector.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../sketch/round-bytes.js'
import type { RegionChannel } from './region-wire.js'
import type { RegionSources } from './sources.js'

interface RemoteProgressParts {
  readonly shards: ShardSet
  readonly wire: RegionChannel
  readonly sources: RegionSources
}

export class RemoteProgress {
  /** The incarnations of that region, from its last report. */
  lives: readonly number[] = []
  /** The incarnations of the regions that it is linked to, except this one. */
  fartherLives: readonly number[] = []
  /** By shard, the entries that its consumer groups had seen at the last report. */
  readonly read = new Map<number, StateVector>()
  readonly #context: CacheContext
  readonly #parts: RemoteProgressParts
  readonly #early = new Map<number, StateVector>()

  constructor (context: CacheContext, parts: RemoteProgressParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * @returns by shard, what all its replicas have seen
   * @throws whatever RegionChannel.ask throws
   */
  async ask (group: number, page: readonly number[]): Promise<Map<number, StateVector>> {
    const { limits, timing, topology } = this.#context
    const { shards, wire, sources } = this.#parts
    const [source, seen] = [sources.of(group), new Map<number, StateVector>()]
    if (source === undefined || page.some(shard => topology.isParent(shard))) return seen
    // Use a short timeout: maintenance of the next shards waits for the reply, and can do without
    // it.
    const request = { op: 'seen' as const, group, shards: [...page] }
    const answer = await wire.ask(source.life, request, timing.requestTimeoutMs)
    this.lives = answer.lives.slice(0, limits.maxMembers * 2)
    this.fartherLives = answer.fartherLives.slice(0, limits.maxMembers * limits.maxRegions)
    for (const [shard, ...vectors] of answer.vectors.filter(([its]) => page.includes(its))) {
      const [latest, read] = decodeOrRefuse(
        'a state vector',
        () =>
          [decodeStateVector(vectors[0], limits), decodeStateVector(vectors[1], limits)] as const
      )
      this.read.set(shard, read)
      const early = this.#early.get(shard)
      const counts = [latest, early].find(it => it !== undefined && shards.hasSeen(shard, it))
      if (counts === latest) this.#early.delete(shard)
      // An older report is not kept for longer: it may name entries that were lost there.
      else this.#early.set(shard, latest)
      if (counts !== undefined) seen.set(shard, counts)
    }
    return seen
  }

  /** Nothing in a child shard is stable until the other region has reported on that shard. */
  followSplit (): void {
    this.#early.clear()
    this.read.clear()
  }

  forget (group: number): void {
    for (const shard of this.#context.topology.shardsOf(group)) {
      this.#early.delete(shard)
      this.read.delete(shard)
    }
  }
}
