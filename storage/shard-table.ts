/**
 * The table of one cache's shards on one node. It knows where each shard is, also across splits and
 * merges, and has the transitions between the states:
 *
 *   absent --open--> resident
 *   resident --spill, cool--> cold --warm--> resident
 *   resident, cold --forget--> absent
 *
 * The state vector, GC horizon, digest and counts of a cold shard come from its metadata, without
 * reading the shard. Its records need a cold read (ShardSet.withShard).
 *
 * Every access to records passes `open` or `withRecords`, wherever the shard is.
 */
import { ByteReader, ByteWriter } from '../engine/base/bytes.js'
import { digest64 } from '../engine/base/hash.js'
import { digestOf, EMPTY_VECTOR, join, type StateVector } from '../engine/base/state-vector.js'
import { readShardMetadata, writeShardMetadata,
  type ShardMetadata } from '../engine/blocks/snapshot.js'
import { heapOfHorizon } from '../engine/cold/heap-size.js'
import { knownInMetadata, type ColdMetadata } from '../engine/cold/shard-metadata.js'
import type { NewerForm } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import type { Shard } from '../engine/shard.js'
import { shiftedHorizon, shiftedVector } from '../engine/split.js'
import { eachInSteps, type Steps } from '../engine/time-slices.js'
import { hasSeen, horizonBoundsOf, joinHorizons, NO_HORIZON,
  type HorizonBounds } from '../engine/tombstones/horizon.js'
import type { Route, Topology } from '../engine/topology/topology.js'
import { ColdShardError, countsOf, onlyIfResident, SplitShardError, type ColdShard,
  type KnownByShard, type Present, type Residency, type ShardCounts } from './residency.js'

/*
 * The metadata (ColdMetadata) of the spilled shards (SPEC S15). As objects it takes a kilobyte per
 * shard, so it is kept encoded in one string, without the compacted tombstones. A GC horizon with
 * many incarnations stays an object, because decoding it for each put would be too slow.
 */

/** A GC horizon with at most this many incarnations is encoded in the string. */
const SMALL_HORIZON_ITEMS = 8
/** Memory per shard for the string, its map entry, and the persister's size of its delta log. */
const OVERHEAD_BYTES = 160

export class ColdShardMetadata {
  /** Totals over all spilled shards. `inexact` counts the shards whose counts are upper bounds. */
  readonly sum = { records: 0, liveEntries: 0, inexact: 0, bytes: 0 }
  /** `sum.records`, by placement group. */
  readonly recordsByGroup = new Map<number, number>()
  readonly #limits: Limits
  readonly #texts = new Map<number, string>()
  readonly #horizons = new Map<number, HorizonBounds>()
  /** The next expiry of each shard that has one. The expiry sweep reads it every second. */
  readonly #expiries = new Map<number, number>()
  #last: { readonly shard: number, readonly row: ColdMetadata } | undefined

  constructor (limits: Limits, private readonly groupOf: (shard: number) => number) {
    this.#limits = limits
  }

  get size (): number {
    return this.#texts.size
  }

  has (shard: number): boolean {
    return this.#texts.size > 0 && this.#texts.has(shard)
  }

  /** @throws TypeError if the shard is not spilled */
  get (shard: number): ColdMetadata {
    if (this.#last?.shard === shard) return this.#last.row
    this.#last = {
      shard,
      row: this.#decode(this.#texts.get(shard) as string, this.#horizons.get(shard))
    }
    return this.#last.row
  }

  #decode (text: string, horizon: HorizonBounds | undefined): ColdMetadata {
    const row = readShardMetadata(new ByteReader(Buffer.from(text, 'latin1')), this.#limits)
    return horizon === undefined ? row : { ...row, horizon }
  }

  /** Same as Shard.digest. Without a GC horizon, it hashes the state vector without decoding it. */
  digest (shard: number): string {
    const reader = new ByteReader(Buffer.from(this.#texts.get(shard) as string, 'latin1'))
    const vector = reader.bytes()
    return reader.count() === 0 && !this.#horizons.has(shard)
      ? digest64(vector)
      : digestOf(knownInMetadata(this.get(shard)))
  }

  /** A copy of what each shard has seen so far. The vectors are decoded on demand. */
  known (): KnownByShard {
    const [texts, horizons] = [new Map(this.#texts), new Map(this.#horizons)]
    const vectorOf = (shard: number): StateVector =>
      knownInMetadata(this.#decode(texts.get(shard) as string, horizons.get(shard)))
    const known: KnownByShard = new Map()
    for (const shard of texts.keys()) known.set(shard, vectorOf)
    return known
  }

  /**
   * @param text the encoded metadata, if the caller has it. It is not used if there is a GC
   *   horizon, because it then includes the compacted tombstones
   */
  set (shard: number, row: ColdMetadata, text?: string): void {
    if (this.has(shard)) this.#forget(shard)
    const { horizon, facts: { nextExpiry } } = row
    this.#texts.set(shard, text !== undefined && horizon === NO_HORIZON ? text : textOf(row))
    if (!isSmall(horizon)) this.#horizons.set(shard, horizonBoundsOf(horizon))
    if (nextExpiry < Infinity) this.#expiries.set(shard, nextExpiry)
    this.#last = { shard, row }
    this.#count(shard, 1)
  }

  delete (shard: number): boolean {
    if (this.has(shard)) this.#forget(shard)
    return this.#texts.delete(shard)
  }

  #forget (shard: number): void {
    this.#count(shard, -1)
    this.#horizons.delete(shard)
    this.#expiries.delete(shard)
    this.#last = undefined
  }

  #count (shard: number, sign: 1 | -1): void {
    const [{ sum }, horizon] = [this, this.#horizons.get(shard)]
    const { records, liveEntries, isExact } = this.get(shard).facts
    const group = this.groupOf(shard)
    this.recordsByGroup.set(group, (this.recordsByGroup.get(group) ?? 0) + sign * records)
    sum.records += sign * records
    sum.liveEntries += sign * liveEntries
    if (!isExact) sum.inexact += sign
    sum.bytes += sign * (OVERHEAD_BYTES + (this.#texts.get(shard)?.length ?? 0) +
      (horizon === undefined ? 0 : heapOfHorizon({ ...NO_HORIZON, ...horizon })))
  }

  /** Same as ShardFacts.nextExpiry. */
  nextExpiry (shard: number): number {
    return this.#expiries.get(shard) ?? Infinity
  }

  /** Whether the totals are exact at the version-time `now`. */
  areExact (now: number): boolean {
    return this.sum.inexact === 0 && [...this.#expiries.values()].every(time => time > now)
  }

  /** The facts are decoded on access, so read them before yielding to the event loop. */
  at (shard: number): Residency | undefined {
    return this.has(shard) ? new Spilled(this, shard) : undefined
  }
}

function textOf ({ stateVector, horizon, facts }: ColdMetadata): string {
  const writer = ByteWriter.begin()
  const slim = horizon !== NO_HORIZON && isSmall(horizon)
    ? { ...NO_HORIZON, ...horizonBoundsOf(horizon) }
    : NO_HORIZON
  writeShardMetadata(writer, { stateVector, horizon: slim, facts })
  return writer.endAsText()
}

function isSmall ({ below, eras }: HorizonBounds): boolean {
  return eras.length === 0 && below.size <= SMALL_HORIZON_ITEMS
}

class Spilled {
  readonly state = 'cold'

  constructor (private readonly coldMetadata: ColdShardMetadata, private readonly shard: number) {}

  get facts (): ColdShard {
    const row = this.coldMetadata.get(this.shard)
    const { records, liveEntries, newestVersion, oldestTombstone, nextExpiry } = row.facts
    const known = knownInMetadata(row)
    return {
      shard: this.shard,
      stateVector: row.stateVector,
      known,
      digest: digestOf(known),
      horizon: row.horizon,
      counts: { records, liveEntries, deadEntries: 0 },
      newestVersion,
      oldestTombstone,
      nextExpiry
    }
  }
}

/*
 * Derives the facts that an unmaterialized shard will have from those of its sources (SPEC R61).
 */

type ShiftedSource = readonly [source: Present, shift: number]

/** These facts give maintenance nothing to do. The number of records is an estimate. */
function unmaterializedFacts (
  shard: number,
  sources: readonly ShiftedSource[],
  limits: Limits
): ColdShard {
  let [records, liveEntries] = [0, 0]
  for (const [source] of sources) {
    const isCold = source.state === 'cold'
    records += isCold ? source.facts.counts.records : source.shard.index.size
    liveEntries += isCold ? source.facts.counts.liveEntries : source.shard.liveEntries
  }
  const stateVector = sources
    .map(([source, shift]) => shiftedVector(summaryOf(source).stateVector, shift)).reduce(join)
  const horizon = horizonOf(sources, limits)
  const known = knownOf(sources, horizon)
  return {
    shard,
    stateVector,
    known,
    horizon,
    get digest () {
      return digestOf(known)
    },
    // A diff is sized by the live entries, and all of them may belong to this shard.
    counts: {
      records: sources.length > 1 ? records : Math.ceil(records / 2),
      liveEntries,
      deadEntries: 0
    },
    newestVersion: Infinity,
    oldestTombstone: Infinity,
    nextExpiry: Infinity
  }
}

function loggedDigestOf (sources: readonly ShiftedSource[], limits: Limits): string {
  const [source, shift] = sources[0] as ShiftedSource
  if (sources.length > 1 || shift > 0) return digestOf(knownOf(sources, horizonOf(sources, limits)))
  // The heartbeat after a split needs all these digests at once, and the parent's is cached.
  return source.state === 'cold' ? source.facts.digest : source.shard.loggedDigest
}

function summaryOf (source: Present) {
  return source.state === 'cold' ? source.facts : source.shard
}

function horizonOf (sources: readonly ShiftedSource[], limits: Limits): HorizonBounds {
  return sources.map(([source, shift]) =>
    shiftedHorizon<HorizonBounds>(summaryOf(source).horizon, shift)
  )
    .reduce((a, b) =>
      joinHorizons(
        { ...NO_HORIZON, ...horizonBoundsOf(a) },
        { ...NO_HORIZON, ...horizonBoundsOf(b) },
        limits
      )
    )
}

/** Does not flush buffered writes. */
function knownOf (sources: readonly ShiftedSource[], { below }: HorizonBounds): StateVector {
  return sources.map(([it, shift]) =>
    shiftedVector(it.state === 'cold' ? it.facts.stateVector : it.shard.loggedVector, shift)
  ).reduce(join, below)
}

/*
 * Tracks where the records of a shard are after a split or a merge (SPEC R61). The shard numbers
 * change at once, and the records follow one parent at a time.
 *
 *   intact          a parent none of whose descendants exists. It serves their reads and writes
 *   unmaterialized  a shard that does not exist yet, but has an ancestor that does
 *   source          the nearest existing ancestor on each path back from an unmaterialized shard
 *   frozen          a parent that never changes again. Either a start found it beside a
 *                   descendant, or its children do not fit in memory and a peer's are ahead
 *
 * Invariants:
 * - Only an intact parent assigns dots, so a dot means the same in all its descendants.
 * - A parent that is gone never comes back.
 */

const NONE: readonly Route[] = []

export class ShardLineage {
  /** The parents that are resident or cold. Usually empty, and always while the store is loaded. */
  readonly parents = new Set<number>()
  readonly #frozen = new Set<number>()

  /** @param own returns the residency of a shard itself, ignoring its ancestors */
  constructor (
    private readonly topology: Topology,
    private readonly limits: Limits,
    private readonly own: (shard: number) => Residency
  ) {}

  /** Finds the parents, after a start or a change of the topology. */
  findParents (): void {
    const here = [...this.topology.allNumbers()].filter(it => this.own(it).state !== 'absent')
    for (const shard of here) if (this.topology.isParent(shard)) this.parents.add(shard)
    const { first } = this.topology.generations
    for (const shard of this.parents.size > 0 ? here.filter(it => it >= first) : []) {
      for (const ancestor of this.topology.ancestorsOf(shard)) {
        if (this.parents.has(ancestor)) this.#frozen.add(ancestor)
      }
    }
  }

  isIntact (shard: number): boolean {
    return this.parents.has(shard) && !this.#frozen.has(shard)
  }

  /** From now on the parent serves no reads and accepts no writes. */
  freeze (parent: number): void {
    this.#frozen.add(parent)
  }

  /** The parents that have the records of an unmaterialized shard. Empty for any other shard. */
  sourcesOf (shard: number): readonly Route[] {
    if (this.parents.size === 0 || !this.topology.includes(shard)) return NONE
    return this.own(shard).state === 'absent' ? this.#behind(shard, 0) : NONE
  }

  #behind (shard: number, shift: number): Route[] {
    return this.topology.generations.parentsOf(shard).flatMap(([parent, more]): Route[] =>
      this.parents.has(parent) ? [[parent, shift + more]] : this.#behind(parent, shift + more)
    )
  }

  /** The shard from which this shard's cursors can read changes, without materializing it. */
  homeOf (shard: number): number {
    const [[source, shift] = [shard, 0], other] = this.sourcesOf(shard)
    return other === undefined && shift === 0 && this.isIntact(source) ? source : shard
  }

  /** The shards of a placement group, and the sources of the unmaterialized ones. */
  placesIn (group: number): readonly number[] {
    const shards = this.topology.shardsOf(group)
    if (this.parents.size === 0) return shards
    return shards.flatMap(shard => [shard, ...this.sourcesOf(shard).map(([source]) => source)])
  }

  /** The shard of a key or, if that is unmaterialized, the source that has the key. */
  placeOf (key: string): number {
    const { generations, history } = this.topology
    const shard = this.topology.shardOf(key)
    if (this.parents.size === 0 || this.own(shard).state !== 'absent') return shard
    for (let age = history.length - 1; age >= 0; age--) {
      const parent = generations.shardAfter(age, key)
      if (this.parents.has(parent)) return parent
    }
    return shard
  }

  /**
   * The parents that are replaced together with this one, in ascending order, each with its routes
   * to unmaterialized shards. There is more than one if a shard has several sources.
   */
  relatedParentsOf (parent: number): Array<[parent: number, routes: Route[]]> {
    const related = new Map<number, Route[]>([[parent, []]])
    const children = new Set<number>()
    for (const each of related.keys()) {
      for (const child of this.topology.childrenOf(each)) {
        const sources = children.has(child) ? NONE : this.sourcesOf(child)
        if (!sources.some(([source]) => source === each)) continue
        children.add(child)
        for (const [source, shift] of sources) {
          related.set(source, [...related.get(source) ?? [], [child, shift]])
        }
      }
    }
    return [...related].sort(([a], [b]) => a - b)
  }

  /** An unmaterialized shard counts as cold. */
  at (shard: number): Residency | undefined {
    const sources = this.#shifted(shard)
    if (sources.length === 0) return undefined
    return { state: 'cold', facts: unmaterializedFacts(shard, sources, this.limits) }
  }

  /** The digest of an unmaterialized shard, without a flush. Undefined for any other shard. */
  loggedDigest (shard: number): string | undefined {
    if (this.parents.size === 0) return undefined
    const sources = this.#shifted(shard)
    return sources.length === 0 ? undefined : loggedDigestOf(sources, this.limits)
  }

  #shifted (shard: number): ShiftedSource[] {
    return this.sourcesOf(shard).map(([source, shift]) => [this.own(source) as Present, shift])
  }

  forget (parent: number): void {
    this.parents.delete(parent)
    this.#frozen.delete(parent)
  }
}

type ShardSummary = Pick<ColdShard, 'known' | 'stateVector' | 'horizon' | 'digest'>

export interface UnreadableShard {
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

export interface ShardTableParts {
  /** Creates an empty shard that writes under this incarnation id. */
  readonly begin: (shard: number, incarnation: number) => Shard
  /** Returns the records of a cold shard, or undefined if that needs a cold read. */
  readonly recordsOfCold: (shard: number) => Shard | undefined
  /** Called just before a shard becomes resident. */
  readonly onResident: (found: Shard) => void
}

export class ShardTable {
  readonly coldMetadata: ColdShardMetadata
  readonly lineage: ShardLineage
  /** Shards that have ever had an expiring field. The expiry sweep skips all others. */
  readonly expiring = new Set<number>()
  /** Shards that have refused an entry of a newer release. */
  readonly mayBeBlocked = new Set<number>()
  readonly #parts: ShardTableParts
  readonly #incarnation: number
  readonly #present = new Map<number, Present>()
  /**
   * New incarnation ids for shards that were dropped. If such a shard returns, its log starts over,
   * and under the old id it would assign the same dots twice.
   */
  readonly #later = new Map<number, number>()

  constructor (
    incarnation: number,
    limits: Limits,
    readonly topology: Topology,
    parts: ShardTableParts
  ) {
    this.#parts = parts
    this.lineage = new ShardLineage(topology, limits, shard => this.#own(shard) ?? ABSENT)
    this.coldMetadata = new ColdShardMetadata(limits, shard => topology.groupOf(shard))
    this.#incarnation = incarnation
  }

  /** Where a shard is: in memory, in the store only, or nowhere. */
  at (shard: number): Residency {
    return this.#own(shard) ?? this.lineage.at(shard) ?? ABSENT
  }

  #own (shard: number): Residency | undefined {
    return this.#present.get(shard) ?? this.coldMetadata.at(shard)
  }

  /** Whether the shard's records are only in the store. False for a shard in a long merge. */
  isSpilled (shard: number): boolean {
    return this.coldMetadata.has(shard)
  }

  /** Replaces the shard in memory by its metadata. */
  spill (shard: number, row: ShardMetadata): void {
    this.#present.delete(shard)
    this.coldMetadata.set(shard, row)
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

  /** The shard in which this node reads and writes a key: the key's own, or an intact parent. */
  homeOf (key: string): number {
    const place = this.lineage.placeOf(key)
    return this.isSplit(place) ? this.topology.shardOf(key) : place
  }

  /** Like `open`, but also opens parents, which the store may have while it is being loaded. */
  openStored (shard: number): Shard {
    const residency = this.at(shard)
    switch (residency.state) {
      case 'resident':
        return residency.shard
      case 'cold':
        return this.hydrate(residency.facts)
      case 'absent': {
        const begun = this.#parts.begin(shard, this.incarnationOf(shard))
        this.markResident(begun)
        return begun
      }
    }
  }

  /**
   * Returns the records of a cold shard, if they are available without waiting.
   * @throws ColdShardError
   */
  hydrate ({ shard }: ColdShard): Shard {
    const found = this.#parts.recordsOfCold(shard)
    if (found === undefined) throw new ColdShardError(shard)
    return found
  }

  /** Marks a shard as cold. These facts answer for it from now on. */
  cool (facts: ColdShard): void {
    this.#present.set(facts.shard, { state: 'cold', facts })
    if (facts.nextExpiry < Infinity) this.expiring.add(facts.shard)
  }

  /** Marks a shard as resident. */
  markResident (shard: Shard): void {
    this.#parts.onResident(shard)
    this.coldMetadata.delete(shard.shard)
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
  forget (shard: number, later: number): void {
    if (this.#present.delete(shard) || this.coldMetadata.delete(shard)) this.writeAs(shard, later)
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

  /** Returns the shard, unless it is known to have no expired field. @throws ColdShardError */
  withExpired (shard: number, clock: { now(): number }): Shard | undefined {
    if (!this.expiring.has(shard)) return undefined
    const residency = this.at(shard)
    const isEarly = residency.state === 'cold' && residency.facts.nextExpiry > clock.now()
    return isEarly ? undefined : this.withRecords(shard)
  }

  /** Like `digest`, without flushing buffered writes. */
  loggedDigest (shard: number): string {
    return this.lineage.loggedDigest(shard) ?? onlyIfResident(this.at(shard))?.loggedDigest ??
      this.digest(shard)
  }

  /** What a shard has seen, wherever it is. It reads no record. */
  summary (shard: number): ShardSummary {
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

  /** Whether this node has seen all entries of a vector. */
  hasSeen (shard: number, vector: StateVector): boolean {
    return hasSeen(this.summary(shard), vector)
  }

  /** The digest of everything that the shard has seen. */
  digest (shard: number): string {
    return this.isSpilled(shard) ? this.coldMetadata.digest(shard) : this.summary(shard).digest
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
    for (const [group, records] of this.coldMetadata.recordsByGroup) onRecords?.(group, records)
    const sum = {
      records: this.coldMetadata.sum.records,
      liveEntries: this.coldMetadata.sum.liveEntries,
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
