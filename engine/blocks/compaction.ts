/**
 * Compaction writes the blocks and the snapshot of a shard, one block at a time, while the shard
 * keeps accepting writes and updates (SPEC S9).
 *
 *   indexed blocks -----------> key pages -----------> late blocks -----------> snapshot
 *   the log as it was when      if there are several   what was logged since,
 *   the compaction began        indexed blocks         until nothing is left
 *
 * Compacted tombstones get their own pages after the key pages. If there are few, they stay in the
 * snapshot.
 *
 * A block may hold an entry that is superseded later. The superseding entry is then in a late
 * block, so all blocks together merge to the shard as it is at the last step.
 *
 * Between two steps the shard must not purge a tombstone, retire an incarnation or do a full
 * resync, because an earlier block may hold what the tombstone hides.
 */
import { checksum32, hash53 } from '../base/hash.js'
import { covers, join, type StateVector } from '../base/state-vector.js'
import { kindOf } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import type { ShardLog } from '../log/log.js'
import { decodeEntries, entriesIn, type Run } from '../log/update.js'
import { bytesOfEntry, type Entry } from '../record/entry.js'
import { isDeleted, mostBytesOfRecord } from '../record/reading.js'
import { entriesOf, fieldStatesOf } from '../record/record.js'
import type { Shape } from '../row/shape.js'
import type { Shard } from '../shard.js'
import { finish, type Steps } from '../time-slices.js'
import { BEFORE_ALL, bytesOfTable, DirectoryBuilder, hashAt, mostRows, rowsAfter,
  type TombstoneArchive, type TombstonePages, type TombstoneTable } from '../tombstones/archive.js'
import { isTombstone } from '../tombstones/purge-rules.js'
import { membersOf } from '../tombstones/writer-summaries.js'
import { cutBlock, encodeBlock, encodeSnapshot, INCARNATION_BYTES, KeyPages, mostBytesOf, noFacts,
  noteEntry, noteRecord, noteTombstone, withCounts, type Block, type BlockStart,
  type ShardFacts } from './snapshot.js'

/*
 * What a compaction needs from a shard. A shard in memory and a cold shard each have an
 * implementation.
 */

interface CompactionSource {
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

class ResidentSource implements CompactionSource {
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

export interface CompactionStep {
  /** The number of the block, from 0. */
  readonly index: number
  readonly block: Uint8Array
  /**
   * Set with the last block. It includes every delta that the shard has emitted or merged so far.
   */
  readonly snapshot: Uint8Array | null
}

/**
 * A shard of up to this many ordinary blocks keeps that block size, because it is quick to load
 * whole.
 */
const FEW_BLOCKS = 4

/** The size of the indexed blocks for a shard that is likely to be read from disk. */
export function coldBlockBytes (storedBytes: number, limits: Limits): number {
  const { maxBlockBytes, maxColdBlockBytes } = limits
  return storedBytes > FEW_BLOCKS * maxBlockBytes
    ? Math.min(maxBlockBytes, maxColdBlockBytes)
    : maxBlockBytes
}

/**
 * Whether compacted tombstones get their own pages. A few stay in the snapshot, and so in memory.
 */
export function isWorthPages (rows: number, { maxTombstonesPerPage }: Limits): boolean {
  return rows > maxTombstonesPerPage / 4
}

export class ShardCompaction {
  readonly #source: CompactionSource
  readonly #limits: Limits
  readonly #indexedBytes: number
  /** Where the indexed blocks end. */
  readonly #began: StateVector
  readonly #written = new Map<number, number>()
  readonly #facts = noFacts()
  readonly #directory: BlockStart[] = []
  readonly #checksums: number[] = []
  /** The compacted tombstones as they were when the compaction began. */
  readonly archive: TombstoneArchive
  /** Undefined if the tombstones stay in the snapshot. */
  readonly #tombstones: DirectoryBuilder | undefined
  #nextPage: TombstoneTable | undefined
  #keys: KeyPages | undefined
  #indexedEntries = 0
  #pagesMade = 0
  #blockBytes = 0

  /** @param indexedBytes the largest size of an indexed block */
  constructor (
    shard: Shard | CompactionSource,
    limits: Limits,
    indexedBytes = limits.maxBlockBytes
  ) {
    this.#indexedBytes = indexedBytes
    this.#source = 'vectors' in shard ? shard : new ResidentSource(shard)
    this.#limits = limits
    this.#began = new Map(this.#source.vectors.stateVector)
    const { owner } = this.#source
    owner.loadArchive() // Its pages are deleted with the snapshot that this one replaces.
    this.archive = owner.horizon.archive
    const rows = mostRows(this.archive)
    if (owner.readsPages && isWorthPages(rows, limits)) {
      this.#tombstones = new DirectoryBuilder(rows)
      this.#nextPage = rowsAfter(this.archive, BEFORE_ALL, limits.maxTombstonesPerPage)
    }
  }

  /** Where the tombstones of `archive` are stored. Valid after the last step. */
  get pages (): TombstonePages | undefined {
    const directory = this.#tombstones?.build()
    const firstBlock = this.#directory.length + this.#pagesMade
    return directory && { ...directory, firstBlock, checksums: this.#checksums, from: 0 }
  }

  /** Writes the next block. After the last step, call it again only if more was logged. */
  step (): CompactionStep {
    const { stateVector } = this.#source.vectors
    const block = this.#directory.length === 0 || !covers(this.#written, this.#began)
      ? this.#indexedBlock()
      : this.#keyPage() ?? this.#tombstonePage() ?? this.#lateBlock(stateVector)
    const index = this.#checksums.push(checksum32(block)) - 1
    this.#blockBytes += block.length
    const isLast = this.#pagesMade === (this.#keys?.length ?? 0) && this.#nextPage === undefined &&
      covers(this.#written, stateVector)
    return { index, block, snapshot: isLast ? this.#snapshot() : null }
  }

  get lateBlocks (): number {
    return this.#checksums.length - this.#directory.length - this.#pagesMade -
      (this.#tombstones?.pages ?? 0)
  }

  #indexedBlock (): Uint8Array {
    const retired = this.#directory.length === 0 ? this.#retired() : []
    const { runs, entries } = this.#cut(this.#began, false, retired.length * INCARNATION_BYTES)
    const { incarnation = 0, clock = 0 } = runs[0] ?? {}
    this.#directory.push({ incarnation, clock, entriesBefore: this.#indexedEntries })
    if (!covers(this.#written, this.#began)) {
      this.#keys ??= new KeyPages(this.#source.vectors.liveEntries, this.#indexedBytes)
    }
    const notAlone: number[] = []
    entries.forEach((entry, place) => {
      this.#keys?.add(entry.key, this.#indexedEntries + place)
      if (!this.#source.isAlone(entry)) notAlone.push(place)
    })
    this.#indexedEntries += entries.length
    return encodeBlock(runs, { retired, notAlone })
  }

  /** The retired incarnations, as many as fit into half a block. */
  #retired (): Block['retired'] {
    const { eras, below } = this.#source.owner.horizon
    const incarnations = [...join(membersOf(eras), below)].filter(([incarnation]) =>
      !this.#began.has(incarnation)
    )
    return incarnations.slice(-Math.floor(this.#limits.maxBlockBytes / 2 / INCARNATION_BYTES))
  }

  #keyPage (): Uint8Array | undefined {
    const keys = this.#keys
    return keys !== undefined && this.#pagesMade < keys.length
      ? keys.encode(this.#pagesMade++)
      : undefined
  }

  #tombstonePage (): Uint8Array | undefined {
    const page = this.#nextPage
    if (page === undefined) return undefined
    this.#tombstones?.add(page)
    const last = hashAt(page, page.size - 1)
    const next = rowsAfter(this.archive, last, this.#limits.maxTombstonesPerPage)
    this.#nextPage = next.size === 0 ? undefined : next
    return bytesOfTable(page).slice()
  }

  #lateBlock (until: StateVector): Uint8Array {
    return encodeBlock(this.#cut(until, true).runs, { retired: [], notAlone: [] })
  }

  #cut (
    until: StateVector,
    isLate: boolean,
    takenBytes = 0
  ): { readonly runs: Run[], readonly entries: Entry[] } {
    const capacity = this.#limits.maxBlockBytes - takenBytes
    const maxBlockBytes = isLate ? capacity : Math.min(capacity, this.#indexedBytes)
    const runs = cutBlock(this.#source.log(), this.#written, until, { maxBlockBytes })
    for (const run of runs) this.#written.set(run.incarnation, run.clock + run.length)
    const entries = entriesIn(runs)
    for (const entry of entries) noteEntry(this.#facts, entry, this.#limits)
    this.#source.note(this.#facts, entries, isLate)
    return { runs, entries }
  }

  #snapshot (): Uint8Array {
    const [{ vectors: { stateVector }, owner: { horizon } }, { pages }] = [this.#source, this]
    return encodeSnapshot({
      stateVector,
      horizon: { ...horizon, archive: pages === undefined ? this.archive : { tables: [], pages } },
      facts: this.#source.counted(this.#facts, covers(this.#began, stateVector)),
      blockBytes: this.#blockBytes,
      directory: this.#directory,
      keyPages: this.#pagesMade,
      checksums: this.#checksums
    })
  }
}

export interface CompactedShard {
  readonly snapshot: Uint8Array
  readonly blocks: readonly Uint8Array[]
}

/** Compacts a shard at once. */
export function compactWhole (shard: Shard, limits: Limits): CompactedShard {
  return finish(compactInSteps(shard, limits))
}

/** Compacts a shard in steps, keeping all blocks in memory until the last one. */
export function* compactInSteps (
  shard: Shard,
  limits: Limits,
  compaction = new ShardCompaction(shard, limits)
): Steps<CompactedShard> {
  const blocks: Uint8Array[] = []
  for (;;) {
    const { block, snapshot } = compaction.step()
    blocks.push(block)
    if (snapshot !== null) return { snapshot, blocks }
    yield
  }
}

/*
 * Compacting a cold shard, which makes new blocks from the old ones. Only the touched records are
 * in memory, as a partial shard: those in the delta log, and those with a tombstone that may be
 * purged. All other entries pass through unchanged.
 *
 *   old blocks --untouched entries--> queue --+
 *   partial shard ----------------------------+--in dot order--> indexed blocks
 *   deltas that arrive meanwhile ------------------------------> late blocks
 *
 * The compaction must never mistake the end of the queue for the end of the log.
 */

/** Key hashes are spread over this many lists, and counted one list per step. */
const HASH_LISTS = 256

interface Queued {
  readonly entry: Entry
  /** A lower bound on the block capacity that the entry uses. */
  readonly bytes: number
}

export class ColdCompactionSource implements CompactionSource {
  readonly vectors
  readonly #partialShard: Shard
  readonly #resident: ResidentSource
  readonly #old: ShardFacts
  readonly #limits: Limits
  readonly #queue: Queued[] = []
  readonly #late = new Map<number, Entry[]>()
  /** Untouched entries whose records have others. */
  readonly #notAlone = new Set<Entry>()
  /** The key hashes of those entries, negated for a tombstone. */
  readonly #hashes = Array.from({ length: HASH_LISTS }, (): number[] => [])
  /** The counts in addition to those of the partial shard. */
  readonly #more = { keys: 0, liveEntries: 0, records: 0, lateBytes: 0, isExact: true }
  #queuedBytes = 0
  #isRead = false

  /** @param old the facts of the previous snapshot */
  constructor (partialShard: Shard, old: ShardFacts, limits: Limits) {
    const { stateVector, liveEntries } = this.#partialShard = partialShard
    this.#resident = new ResidentSource(partialShard)
    this.#old = old
    this.#limits = limits
    this.vectors = {
      stateVector: new Map(stateVector),
      liveEntries: liveEntries + old.liveEntries
    }
  }

  get owner (): Shard {
    return this.#partialShard
  }

  /** Whether the next step of the compaction needs another old block. */
  get needsBlock (): boolean {
    return !this.#isRead &&
      (this.#queuedBytes <= this.#limits.maxBlockBytes || this.#queue.length < 2)
  }

  /** Takes the next indexed block. */
  take ({ update, notAlone }: Block, isTouched: (key: string) => boolean): void {
    const [others, shapes] = [new Set(notAlone), new Set<Shape>()]
    decodeEntries(update, this.#limits).forEach((entry, place) => {
      if (isTouched(entry.key)) return
      const bytes = mostBytesOf(entry, shapes.add(entry.shape))
      this.#queue.push({ entry, bytes })
      this.#queuedBytes += bytes
      this.#more.liveEntries++
      if (others.has(place)) return this.#takeSibling(entry)
      this.#more.keys++
      if (!isDeleted(entry)) this.#more.records++
    })
  }

  #takeSibling (entry: Entry): void {
    const hash = hash53(entry.key)
    this.#notAlone.add(entry)
    this.#hashes[hash % HASH_LISTS]?.push(isTombstone(entry) ? -hash : hash)
    // Only the whole record shows whether a removal leaves anything of the field.
    if (fieldStatesOf(entry).some(fieldState => kindOf(fieldState).onlyHides(fieldState))) {
      this.#more.isExact = false
    }
  }

  /** Call this after the last old block. It finishes the counts. */
  *ending (): Steps {
    for (const hashes of this.#hashes.splice(0).filter(({ length }) => length > 0)) {
      this.#more.keys += new Set(hashes.map(Math.abs)).size
      this.#more.records += new Set(hashes.filter(hash => hash > 0)).size
      yield
    }
    this.#isRead = true
  }

  /** Adds the new runs of a delta that arrived after the partial shard was made. */
  append (fresh: readonly Run[]): void {
    for (const { incarnation, clock, length, entries } of fresh) {
      const late = this.#late.get(incarnation) ?? []
      this.#late.set(incarnation, late)
      this.vectors.stateVector.set(incarnation, clock + length)
      for (const entry of entries ?? []) late.push(entry)
    }
  }

  log (): this {
    return this
  }

  eachLive (incarnation: number, from: number, visit: (entry: Entry) => boolean): void {
    const walk = { goesOn: true }
    this.#partialShard.log.eachLive(
      incarnation,
      from,
      own => walk.goesOn = this.#pass(incarnation, own.clock, visit) && visit(own)
    )
    if (!walk.goesOn || !this.#pass(incarnation, Infinity, visit)) return
    const late = this.#late.get(incarnation) ?? []
    while (late[0] !== undefined && visit(late[0])) late.shift()
  }

  /**
   * Visits the queued entries of an incarnation below a clock.
   * @returns whether the visitor accepted all of them
   */
  #pass (incarnation: number, below: number, visit: (entry: Entry) => boolean): boolean {
    for (let next; (next = this.#queue[0]) !== undefined; this.#queue.shift()) {
      if (next.entry.incarnation !== incarnation || next.entry.clock >= below) return true
      if (!visit(next.entry)) return false
      this.#queuedBytes -= next.bytes
    }
    if (!this.#isRead) throw new TypeError('a compaction ran out of blocks')
    return true
  }

  isAlone (entry: Entry): boolean {
    return this.#isOwn(entry) ? this.#resident.isAlone(entry) : !this.#notAlone.delete(entry)
  }

  #isOwn ({ key }: Entry): boolean {
    return this.#partialShard.index.get(key) !== undefined
  }

  note (facts: ShardFacts, entries: readonly Entry[], isLate: boolean): void {
    if (isLate) return entries.forEach(entry => this.#noteLate(entry))
    this.#resident.note(facts, entries.filter(entry => this.#isOwn(entry)), false)
    for (const entry of entries.filter(each => !this.#isOwn(each))) {
      const bytes = this.#notAlone.has(entry) ? this.#old.recordBytes : mostBytesOfRecord(entry)
      facts.recordBytes = Math.max(facts.recordBytes, bytes)
    }
  }

  /** Counts an upper bound, like `metadataAfter`. */
  #noteLate (entry: Entry): void {
    this.#more.keys++
    this.#more.liveEntries++
    this.#more.lateBytes += bytesOfEntry(entry)
    if (!isTombstone(entry)) this.#more.records++
  }

  counted (facts: ShardFacts, isExact: boolean): ShardFacts {
    const more = this.#more
    return {
      ...facts,
      keys: this.#partialShard.index.size + more.keys,
      liveEntries: this.#partialShard.liveEntries + more.liveEntries,
      records: facts.records + more.records,
      recordBytes: facts.recordBytes + more.lateBytes,
      isExact: isExact && more.isExact
    }
  }
}
