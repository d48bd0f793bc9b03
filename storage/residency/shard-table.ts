/**
 * The shards of one cache on one node, each resident, cold or absent, and the way from one to the
 * other:
 *
 *   absent --open--> resident
 *   resident --spill, cool--> cold --warm--> resident
 *   resident, cold --forget--> absent
 *
 * Requests that the facts of a cold shard answer (known, GC horizon, digest, counts) are answered
 * without reading it back; requests about records need a visit (shard-access.ts).
 */
import { digestOf, EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import type { NewerForm } from '../../engine/errors.js'
import { hasSeen, NO_HORIZON, type HorizonBounds } from '../../engine/garbage/floor.js'
import { wideRecordOf } from '../../engine/record/crowds.js'
import type { Entry } from '../../engine/record/entry.js'
import { currentRow, partOfRecord, type LargeRead,
  type RecordPart } from '../../engine/record/reading.js'
import { NO_ROW, rowOf, type Row } from '../../engine/row/row.js'
import type { Shard } from '../../engine/shard.js'
import { type ColdShard, ColdShardError, countsOf, onlyIfResident, type Present, type Residency,
  type ShardCounts, SplitShardError } from './residency.js'
import type { Limits } from '../../engine/limits.js'
import { eachInSteps, type Steps } from '../../engine/steps.js'
import type { Write } from '../../engine/write/write.js'
import { ColdShardMetadata } from './cold-rows.js'
import { ShardAccess } from './shard-access.js'
import type { ShardMetadata } from '../../engine/blocks/snapshot.js'
import { ShardLineage } from './lineage.js'
import type { Topology } from '../../engine/topology/topology.js'

type ShardSummary = Pick<ColdShard, 'known' | 'stateVector' | 'horizon' | 'digest'>

interface UnreadableShard {
  readonly shard: number
  readonly form: NewerForm
}

const ABSENT: Residency = { state: 'absent' }
const EMPTY: ShardSummary = {
  known: EMPTY_VECTOR,
  stateVector: EMPTY_VECTOR,
  horizon: NO_HORIZON,
  digest: digestOf(EMPTY_VECTOR)
}

export abstract class ShardTable extends ShardAccess {
  readonly rows: ColdShardMetadata
  readonly lineage: ShardLineage
  /** Shards that have ever had an expiring field. The expiry sweep skips all others. */
  protected readonly expiring = new Set<number>()
  /** Shards that have refused an entry of a newer release. */
  protected readonly mayBeBlocked = new Set<number>()
  readonly #incarnation: number
  readonly #present = new Map<number, Present>()
  /**
   * New incarnation ids for shards that were dropped. If such a shard returns, its log starts over,
   * and under the old id it would assign the same dots twice.
   */
  readonly #later = new Map<number, number>()

  constructor (incarnation: number, limits: Limits, readonly topology: Topology) {
    super()
    this.lineage = new ShardLineage(topology, limits, shard => this.#own(shard) ?? ABSENT)
    this.rows = new ColdShardMetadata(limits, shard => topology.groupOf(shard))
    this.#incarnation = incarnation
  }

  /** Creates an empty shard that writes under this incarnation id. */
  protected abstract begin (shard: number, incarnation: number): Shard

  /** Where a shard is: in memory, in the store only, or nowhere. */
  at (shard: number): Residency {
    return this.#own(shard) ?? this.lineage.at(shard) ?? ABSENT
  }

  #own (shard: number): Residency | undefined {
    return this.#present.get(shard) ?? this.rows.at(shard)
  }

  /** Whether the shard's records are only in the store. False for a shard in a long merge. */
  isSpilled (shard: number): boolean {
    return this.rows.has(shard)
  }

  /** Replaces the shard in memory by its metadata. */
  spill (shard: number, row: ShardMetadata): void {
    this.#present.delete(shard)
    this.rows.set(shard, row)
  }

  /**
   * Returns the shard in memory, for a change. A cold shard is hydrated, and an absent one is
   * created.
   * @throws ColdShardError, SplitShardError
   */
  open (shard: number): Shard {
    this.#assertUnsplit(shard)
    return this.openStored(shard)
  }

  #assertUnsplit (shard: number): void {
    if (this.isSplit(shard)) throw new SplitShardError(shard)
  }

  /** Whether the shard is a parent that no longer accepts writes. */
  isSplit (shard: number): boolean {
    return this.topology.isParent(shard) && !this.lineage.isIntact(shard)
  }

  /** Whether the shard is a parent, or an unmaterialized child. */
  isInSplit (shard: number): boolean {
    return this.topology.isParent(shard) || this.lineage.sourcesOf(shard).length > 0
  }

  override isDeferred (shard: number): boolean {
    return this.isInSplit(shard)
  }

  /** The shard in which this node reads and writes a key: the key's own, or an intact parent. */
  homeOf (key: string): number {
    const place = this.lineage.placeOf(key)
    return this.isSplit(place) ? this.topology.shardOf(key) : place
  }

  /** Like `open`, but also opens parents, which the store may have while it is being loaded. */
  protected openStored (shard: number): Shard {
    const residency = this.at(shard)
    switch (residency.state) {
      case 'resident':
        return residency.shard
      case 'cold':
        return this.hydrate(residency.facts)
      case 'absent': {
        const begun = this.begin(shard, this.incarnationOf(shard))
        this.warm(begun)
        return begun
      }
    }
  }

  /**
   * Returns the records of a cold shard, if they are available without waiting.
   * @throws ColdShardError
   */
  hydrate ({ shard }: ColdShard): Shard {
    throw new ColdShardError(shard)
  }

  /** Marks a shard as cold. These facts answer for it from now on. */
  cool (facts: ColdShard): void {
    this.#present.set(facts.shard, { state: 'cold', facts })
    if (facts.nextExpiry < Infinity) this.expiring.add(facts.shard)
  }

  /** Marks a shard as resident. */
  warm (shard: Shard): void {
    this.rows.delete(shard.shard)
    this.#present.set(shard.shard, { state: 'resident', shard })
  }

  /** Runs the steps, and stops early with undefined once the shard is cold or dropped. */
  *whileResident<T> (found: Shard, steps: Steps<T | undefined>): Steps<T | undefined> {
    try {
      while (onlyIfResident(this.at(found.shard)) === found) {
        const step = steps.next()
        if (step.done === true) return step.value
        yield
      }
      return undefined
    } finally {
      steps.return(undefined)
    }
  }

  /** @param later the incarnation id to write under if the shard returns */
  protected forget (shard: number, later: number): void {
    if (this.#present.delete(shard) || this.rows.delete(shard)) this.writeAs(shard, later)
    this.expiring.delete(shard)
    this.lineage.forget(shard)
  }

  /**
   * Sets the incarnation id of a shard that is not in memory, and may not know all dots it has
   * assigned.
   */
  writeAs (shard: number, later: number): void {
    this.#later.set(shard, later)
  }

  /** The incarnation id under which this node writes to a shard, or would write. */
  incarnationOf (shard: number): number {
    const later = this.#later.get(shard)
    if (later !== undefined || this.topology.history === '') return later ?? this.#incarnation
    const [parent] = this.topology.ancestorsOf(shard) // a child shares the dots of its parent
    return parent === undefined ? this.#incarnation : this.incarnationOf(parent)
  }

  /** The shards in memory. Cold shards are not included. */
  *residents (): Generator<Shard, void, undefined> {
    for (const residency of this.#present.values()) {
      if (residency.state === 'resident') yield residency.shard
    }
  }

  /** Returns the shard with its records, hydrating a cold one. Undefined only if it is absent. */
  withRecords (shard: number): Shard | undefined {
    this.#assertUnsplit(shard)
    const residency = this.at(shard)
    switch (residency.state) {
      case 'resident':
        return residency.shard
      case 'cold':
        return this.hydrate(residency.facts)
      case 'absent':
        return undefined
    }
  }

  /** A record's current fields, frozen; undefined when there is none. @throws ColdShardError */
  record (shard: number, key: string, ofLarge?: LargeRead): Fields | undefined {
    return this.withRecords(shard)?.get(key, ofLarge)
  }

  /** The first entry of a record. @throws ColdShardError */
  headOf (shard: number, key: string): Entry | undefined {
    return this.withRecords(shard)?.index.get(key)
  }

  /**
   * The encoded values of the record that begins with this entry; NO_ROW if there is none.
   * @param part the only part of a wide record that the result has to include
   */
  rowAt (shard: number, head: Entry | undefined, part?: RecordPart): Row {
    if (head === undefined) return NO_ROW
    if (head.isPlain) return head.row // the usual case needs no clock
    const now = this.withRecords(shard)?.now ?? 0
    const fields = part && wideRecordOf(head) && partOfRecord(head, now, part)
    return fields === undefined ? currentRow(head, now) : rowOf(fields)
  }

  /**
   * The greatest version in a record, dropped tombstones included; undefined when there is no such
   * record. @throws ColdShardError
   */
  versionOf (shard: number, key: string): number | undefined {
    const found = this.withRecords(shard)
    const head = found?.index.get(key)
    return head === undefined ? undefined : found?.versionOf(head)
  }

  /** The version of a newer entry that would override a part of the write; 0 if there is none. */
  standingAbove (shard: number, write: Write): number {
    return this.withRecords(shard)?.standingAbove(write) ?? 0
  }

  /** Returns the shard, unless it is known to have no expired field. @throws ColdShardError */
  protected withExpired (shard: number, clock: { now(): number }): Shard | undefined {
    if (!this.expiring.has(shard)) return undefined
    const residency = this.at(shard)
    const isEarly = residency.state === 'cold' && residency.facts.nextExpiry > clock.now()
    return isEarly ? undefined : this.withRecords(shard)
  }

  /** Like `digest`, without flushing buffered writes. */
  protected loggedDigest (shard: number): string {
    return this.lineage.loggedDigest(shard) ?? onlyIfResident(this.at(shard))?.loggedDigest ??
      this.digest(shard)
  }

  #summary (shard: number): ShardSummary {
    const residency = this.at(shard)
    switch (residency.state) {
      case 'resident':
        return residency.shard
      case 'cold':
        return residency.facts
      case 'absent':
        return EMPTY
    }
  }

  /** The entries of a shard that this node has seen, retired incarnations included. */
  known (shard: number): StateVector {
    return this.#summary(shard).known
  }

  /** Like `known`, without the retired incarnations. */
  stateVector (shard: number): StateVector {
    return this.#summary(shard).stateVector
  }

  /** Whether some shards are cold, or are about to be. */
  get spills (): boolean {
    return false
  }

  /** Whether this node has seen all entries of a vector. */
  hasSeen (shard: number, vector: StateVector): boolean {
    return hasSeen(this.#summary(shard), vector)
  }

  /** The shard's GC horizon. Every tombstone that this node has purged from it lies below. */
  horizon (shard: number): HorizonBounds {
    return this.#summary(shard).horizon
  }

  /** The digest of everything that the shard has seen. */
  digest (shard: number): string {
    return this.isSpilled(shard) ? this.rows.digest(shard) : this.#summary(shard).digest
  }

  /** The entry of a newer release that blocks the shard; null if there is none. */
  blockedBy (shard: number): NewerForm | null {
    const residency = this.at(shard)
    switch (residency.state) {
      case 'resident':
        return residency.shard.blockedBy
      case 'cold': // it was read completely before it became cold
      case 'absent':
        return null
    }
  }

  /** The shards that are blocked by an entry of a newer release. */
  *unreadable (limits: Limits): Steps<UnreadableShard[]> {
    const found: UnreadableShard[] = []
    yield* eachInSteps(this.mayBeBlocked, limits, shard => {
      const form = this.blockedBy(shard)
      if (form !== null) found.push({ shard, form })
    })
    return found
  }

  /**
   * Sums the counts of all resident and cold shards, each taken at the time of its step. O(records
   * in memory).
   * @param onRecords receives partial record counts, each with its placement group
   */
  *counts (
    { maxItemsPerStep }: Limits,
    onRecords?: (group: number, records: number) => void
  ): Steps<ShardCounts> {
    for (const [group, records] of this.rows.recordsByGroup) onRecords?.(group, records)
    const sum = {
      records: this.rows.sum.records,
      liveEntries: this.rows.sum.liveEntries,
      deadEntries: 0
    }
    let examined = 0
    for (const [shard, residency] of Array.from(this.#present)) {
      const { records, liveEntries, deadEntries } = yield* countsOf(residency)
      onRecords?.(this.topology.groupOf(shard), records)
      sum.records += records
      sum.liveEntries += liveEntries
      sum.deadEntries += deadEntries
      if ((examined += 1 + liveEntries) < maxItemsPerStep) continue
      examined = 0
      yield
    }
    return sum
  }
}
