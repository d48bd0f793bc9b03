/** Record counts. Counting visits every record, so the result is cached. */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { Steps } from '../../engine/steps.js'
import { isInSync } from '../../replication/membership/phase-names.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ShardCounts } from '../../storage/residency/residency.js'

export interface RecordCount {
  readonly totals: ShardCounts
  /** Only the placement groups that were in sync when the count began. */
  readonly byGroup: ReadonlyMap<number, number>
  readonly atMs: number
}

/** A count that lacks a placement group is repeated this many times sooner. */
const INCOMPLETE_SPEEDUP = 4

export class RecordCounts {
  #last: RecordCount | undefined

  constructor (private readonly clock: Clock, private readonly limits: Limits) {}

  /** @param maxAgeMs 0 always counts */
  *get ({ shards, held }: Replicator, maxAgeMs: number): Steps<RecordCount> {
    const [last, atMs] = [this.#last, this.clock.monotonicMs()]
    const inSync = held.all.filter(group => isInSync(held.phase(group)))
    if (last !== undefined && maxAgeMs > 0) {
      const isComplete = inSync.every(group => last.byGroup.has(group))
      if (atMs - last.atMs <= maxAgeMs / (isComplete ? 1 : INCOMPLETE_SPEEDUP)) return last
    }
    const byGroup = new Map(inSync.map(group => [group, 0]))
    const totals = yield* shards.counts(this.limits, (group, records) => {
      const sum = byGroup.get(group)
      if (sum !== undefined) byGroup.set(group, sum + records)
    })
    return this.#last = { totals, byGroup, atMs }
  }
}
