/** All that a fold asks of a shard. A cold one answers it from its blocks (cold/refold.ts). */
import { isMute } from '../garbage/garbage.js'
import type { ShardLog } from '../log/log.js'
import type { Entry } from '../record/entry.js'
import { entriesOf } from '../record/record.js'
import type { Shard } from '../shard.js'
import { noteRecord, noteTombstone, withCounts, type FoldFacts } from './facts.js'

export interface FoldSource {
  readonly vectors: Pick<Shard, 'stateVector' | 'liveEntries'>
  /** The shard that has the floor: a whole one, or the excerpt of a cold one. */
  readonly owner: Pick<Shard, 'floor' | 'readsPages' | 'loadArchive'>
  /** With all that is buffered. A fold asks for each entry once. */
  log(): Pick<ShardLog, 'eachLive'>
  /** Whether the record of an entry has no other. */
  isAlone(entry: Entry): boolean
  /** Notes what the records of these entries add to the facts. */
  note(facts: FoldFacts, entries: readonly Entry[], isLate: boolean): void
  /** As withCounts. */
  counted(facts: FoldFacts, isExact: boolean): FoldFacts
}

export class ResidentSource implements FoldSource {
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

  note (facts: FoldFacts, entries: readonly Entry[], isLate: boolean): void {
    for (const entry of entries) noteRecord(facts, entry, this.vectors)
    if (!isLate) return
    // An entry of an earlier block may have lost its last value to these, and be a tombstone now.
    for (const key of new Set(entries.filter(each => !this.isAlone(each)).map(each => each.key))) {
      for (const entry of entriesOf(this.vectors.index.get(key))) {
        if (isMute(entry)) noteTombstone(facts, entry)
      }
    }
  }

  counted (facts: FoldFacts, isExact: boolean): FoldFacts {
    return withCounts(facts, this.vectors, isExact)
  }
}
