/**
 * The shards of one cache on one node, each resident, cold or absent, and the way from one to the
 * other:
 *
 *   absent --open--> resident
 *   resident --spill, cool--> cold --warm--> resident
 *   resident, cold --forget--> absent
 *
 * Questions that the facts of a cold shard answer (known, floor, digest, counts) are answered
 * without reading it back; questions about records need a visit (shard-access.ts).
 */
import { digestOf, EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import type { NewerForm } from '../../engine/errors.js'
import { hasSeen, NO_FLOOR, type FloorMarks } from '../../engine/garbage/floor.js'
import { crowdOf } from '../../engine/record/crowds.js'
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
import { ColdRows } from './cold-rows.js'
import { ShardAccess } from './shard-access.js'
import type { ShardRow } from '../../engine/blocks/snapshot.js'
import { ShardLineage } from './lineage.js'
import type { Topology } from '../../engine/topology/topology.js'

type ShardSummary = Pick<ColdShard, 'known' | 'stateVector' | 'floor' | 'digest'>

interface UnreadableShard {
  readonly shard: number
  readonly form: NewerForm
}

const ABSENT: Residency = { state: 'absent' }
const EMPTY: ShardSummary = {
  known: EMPTY_VECTOR,
  stateVector: EMPTY_VECTOR,
  floor: NO_FLOOR,
  digest: digestOf(EMPTY_VECTOR)
}

export abstract class ShardTable extends ShardAccess {
  readonly rows: ColdRows
  readonly lineage: ShardLineage
  /** Shards that have had a field which expires: a sweep passes the others without a look. */
  protected readonly expiring = new Set<number>()
  /** Shards that have refused an entry of a newer release. */
  protected readonly mayBeBlocked = new Set<number>()
  readonly #incarnation: number
  readonly #present = new Map<number, Present>()
  /**
   * Ids for shards that were forgotten: taken up again, a log starts over, and under the old id it
   * would hand out dots twice.
   */
  readonly #later = new Map<number, number>()

  /** @param incarnation the id of this process life */
  constructor (incarnation: number, limits: Limits, readonly topology: Topology) {
    super()
    this.lineage = new ShardLineage(topology, limits, shard => this.#own(shard) ?? ABSENT)
    this.rows = new ColdRows(limits, shard => topology.groupOf(shard))
    this.#incarnation = incarnation
  }

  /** Makes an empty shard that writes under this id. */
  protected abstract begin (shard: number, incarnation: number): Shard

  /** Where a shard is: in memory, in the store only, or nowhere. */
  at (shard: number): Residency {
    return this.#own(shard) ?? this.lineage.at(shard) ?? ABSENT
  }

  #own (shard: number): Residency | undefined {
    return this.#present.get(shard) ?? this.rows.at(shard)
  }

  /** Whether its records are in the store only. Those of a long merge are not. */
  isSpilled (shard: number): boolean {
    return this.rows.has(shard)
  }

  /** A row answers for the shard from now on. */
  spill (shard: number, row: ShardRow): void {
    this.#present.delete(shard)
    this.rows.set(shard, row)
  }

  /**
   * The shard in memory, to be changed: read back when it is cold, begun when it is absent.
   * @throws ColdShardError, SplitShardError
   */
  open (shard: number): Shard {
    this.#assertUnsplit(shard)
    return this.openStored(shard)
  }

  #assertUnsplit (shard: number): void {
    if (this.isSplit(shard)) throw new SplitShardError(shard)
  }

  /** Whether it is a parent that takes nothing any more. */
  isSplit (shard: number): boolean {
    return this.topology.isParent(shard) && !this.lineage.isIntact(shard)
  }

  /** Whether it is a parent, or unborn. */
  isInSplit (shard: number): boolean {
    return this.topology.isParent(shard) || this.lineage.sourcesOf(shard).length > 0
  }

  override isPutOff (shard: number): boolean {
    return this.isInSplit(shard)
  }

  /** The number under which a key is read and written here: of its shard, or of a parent. */
  homeOf (key: string): number {
    const place = this.lineage.placeOf(key)
    return this.isSplit(place) ? this.topology.shardOf(key) : place
  }

  /** The same while the store is read, which may have parents. */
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

  /** The records of a cold shard, as far as they are at hand. @throws ColdShardError */
  hydrate ({ shard }: ColdShard): Shard {
    throw new ColdShardError(shard)
  }

  /** Takes note of a shard for which its facts answer. */
  cool (facts: ColdShard): void {
    this.#present.set(facts.shard, { state: 'cold', facts })
    if (facts.nextExpiry < Infinity) this.expiring.add(facts.shard)
  }

  /** The shard answers for itself again. */
  warm (shard: Shard): void {
    this.rows.delete(shard.shard)
    this.#present.set(shard.shard, { state: 'resident', shard })
  }

  /** Ends the steps early, with undefined, once the shard is cold or forgotten. */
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

  /** @param later the id to write under should the shard be taken up again */
  protected forget (shard: number, later: number): void {
    if (this.#present.delete(shard) || this.rows.delete(shard)) this.writeAs(shard, later)
    this.expiring.delete(shard)
    this.lineage.forget(shard)
  }

  /** For a shard that is not in memory, and may not know all clocks that it has given out. */
  writeAs (shard: number, later: number): void {
    this.#later.set(shard, later)
  }

  /** The id under which this node writes to a shard, or would. */
  incarnationOf (shard: number): number {
    const later = this.#later.get(shard)
    if (later !== undefined || this.topology.history === '') return later ?? this.#incarnation
    const [parent] = this.topology.ancestorsOf(shard) // its dots are those of this shard too
    return parent === undefined ? this.#incarnation : this.incarnationOf(parent)
  }

  /** The shards in memory, which may not be all there are. */
  *residents (): Generator<Shard, void, undefined> {
    for (const residency of this.#present.values()) {
      if (residency.state === 'resident') yield residency.shard
    }
  }

  /** The shard with its records: read back when it is cold, undefined only when it is absent. */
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
   * The record of that entry as it lies in the shard; NO_ROW when there is none.
   * @param part is all that the row of a large record has to tell
   */
  rowAt (shard: number, head: Entry | undefined, part?: RecordPart): Row {
    if (head === undefined) return NO_ROW
    if (head.isPlain) return head.row // no look at the clock, as a rule
    const now = this.withRecords(shard)?.now ?? 0
    const fields = part && crowdOf(head) && partOfRecord(head, now, part)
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

  /** The version of what would take something from a write here; 0 for nothing. */
  standingAbove (shard: number, write: Write): number {
    return this.withRecords(shard)?.standingAbove(write) ?? 0
  }

  /** The shard, unless it is known to have no field that has expired. @throws ColdShardError */
  protected withExpired (shard: number, clock: { now(): number }): Shard | undefined {
    if (!this.expiring.has(shard)) return undefined
    const residency = this.at(shard)
    const isEarly = residency.state === 'cold' && residency.facts.nextExpiry > clock.now()
    return isEarly ? undefined : this.withRecords(shard)
  }

  /** As digest, without a flush. */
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

  /** The same without the incarnations that were retired. */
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

  /** Every tombstone of the shard that was dropped here lies below it. */
  floor (shard: number): FloorMarks {
    return this.#summary(shard).floor
  }

  /** The digest of all that one shard has seen. */
  digest (shard: number): string {
    return this.isSpilled(shard) ? this.rows.digest(shard) : this.#summary(shard).digest
  }

  /** The entry of a newer release that a shard cannot get past; null for none. */
  blockedBy (shard: number): NewerForm | null {
    const residency = this.at(shard)
    switch (residency.state) {
      case 'resident':
        return residency.shard.blockedBy
      case 'cold': // was read whole before it became cold
      case 'absent':
        return null
    }
  }

  /** The shards that cannot get past an entry of a newer release. */
  *unreadable (limits: Limits): Steps<UnreadableShard[]> {
    const found: UnreadableShard[] = []
    yield* eachInSteps(this.mayBeBlocked, limits, shard => {
      const form = this.blockedBy(shard)
      if (form !== null) found.push({ shard, form })
    })
    return found
  }

  /**
   * Over all shards, resident and cold, each as it is in its turn. O(records in memory).
   * @param onRecords is given the records in parts, each with its placement group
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
    let looked = 0
    for (const [shard, residency] of Array.from(this.#present)) {
      const { records, liveEntries, deadEntries } = yield* countsOf(residency)
      onRecords?.(this.topology.groupOf(shard), records)
      sum.records += records
      sum.liveEntries += liveEntries
      sum.deadEntries += deadEntries
      if ((looked += 1 + liveEntries) < maxItemsPerStep) continue
      looked = 0
      yield
    }
    return sum
  }
}
