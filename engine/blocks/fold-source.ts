/**
 * What a compaction needs from a shard. A shard in memory and a cold shard each have an
 * implementation.
 */
import { isTombstone } from '../garbage/garbage.js'
import type { ShardLog } from '../log/log.js'
import type { Entry } from '../record/entry.js'
import { entriesOf } from '../record/record.js'
import type { Shard } from '../shard.js'
import { noteRecord, noteTombstone, withCounts, type ShardFacts } from './facts.js'

export interface CompactionSource {
  readonly vectors: Pick<Shard, 'stateVector' | 'liveEntries'>
  /** The shard that has the GC horizon: a whole one, or the partial shard of a cold one. */
  readonly owner: Pick<Shard, 'horizon' | 'readsPages' | 'loadArchive'>
  /** The log, flushed. A compaction reads each entry once. */
  log(): Pick<ShardLog, 'eachLive'>
  /** Whether this is the only entry of its record. */
  isAlone(entry: Entry): boolean
  /** Adds the records of these entries to the facts. */
  note(facts: ShardFacts, entries: readonly Entry[], isLate: boolean): void
  /** Completes the facts with the counts of keys and entries, like `withCounts`. */
  counted(facts: ShardFacts, isExact: boolean): ShardFacts
}

export class ResidentSource implements CompactionSource {
  constructor (readonly vectors: Shard) {}

  get owner (): Shard {
    return this.vectors
  }

  log (): ShardLog {
    return this.vectors.log
  }

  isAlone (entry: Entry): boolean {
    return entry.next === null && this.vectors.index.headOf(entry) === entry
  }

  note (facts: ShardFacts, entries: readonly Entry[], isLate: boolean): void {
    for (const entry of entries) noteRecord(facts, entry, this.vectors)
    if (!isLate) return
    // An entry of an earlier block may have lost its last value to these, and so have become a
    // tombstone.
    for (const key of new Set(entries.filter(each => !this.isAlone(each)).map(each => each.key))) {
      for (const entry of entriesOf(this.vectors.index.get(key))) {
        if (isTombstone(entry)) noteTombstone(facts, entry)
      }
    }
  }

  counted (facts: ShardFacts, isExact: boolean): ShardFacts {
    return withCounts(facts, this.vectors, isExact)
  }
}
