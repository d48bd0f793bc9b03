/**
 * A fold makes the blocks and the snapshot of a shard, a block at a time, while the shard goes on
 * taking writes and updates (SPEC S9).
 *
 *   indexed blocks -----------> key pages -----------> late blocks -----------> snapshot
 *   the log as far as it went   of the indexed blocks,  what was logged since,
 *   when the fold began         if these are several    until nothing is left
 *
 * Compacted tombstones go into pages of their own behind the key pages. A few stay in the snapshot.
 *
 * A block may have an entry that is superseded later. The entry that supersedes it is in a late
 * block then, so the blocks together merge to the shard as it is at the last step.
 *
 *   invariants   between two steps the shard collects no tombstone, retires no incarnation and is
 *                not reset: an earlier block may have what the tombstone hides
 */
import { mostRows, rowsAfter, type TombstoneArchive } from '../archive/archive.js'
import { DirectoryBuilder, type TombstonePages } from '../archive/pages.js'
import { BEFORE_ALL, bytesOfTable, hashAt, type TombstoneTable } from '../archive/table.js'
import { checksum32 } from '../base/hash.js'
import { covers, join, type StateVector } from '../base/state-vector.js'
import { membersOf } from '../garbage/eras.js'
import type { Limits } from '../limits.js'
import { entriesIn, type Run } from '../log/run.js'
import type { Entry } from '../record/entry.js'
import type { Shard } from '../shard.js'
import { cutBlock, encodeBlock, INCARNATION_BYTES, type Block } from './block.js'
import { noFacts, noteEntry } from './facts.js'
import { ResidentSource, type CompactionSource } from './fold-source.js'
import { KeyPages } from './key-pages.js'
import { encodeSnapshot, type BlockStart } from './snapshot.js'
import { finish, type Steps } from '../steps.js'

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
  constructor (shard: Shard | CompactionSource, limits: Limits, indexedBytes = limits.maxBlockBytes) {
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
    const incarnations = [...join(membersOf(eras), below)].filter(([incarnation]) => !this.#began.has(incarnation))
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
