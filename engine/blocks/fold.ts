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
import { cutBlock, encodeBlock, LIFE_BYTES, type Block } from './block.js'
import { noFacts, noteEntry } from './facts.js'
import { ResidentSource, type FoldSource } from './fold-source.js'
import { KeyPages } from './key-pages.js'
import { encodeSnapshot, type BlockStart } from './snapshot.js'
import { finish, type Steps } from '../steps.js'

export interface FoldStep {
  /** Of the block, from 0. */
  readonly index: number
  readonly block: Uint8Array
  /** With the last block. It has every delta that the shard has emitted or merged so far. */
  readonly snapshot: Uint8Array | null
}

/** A shard of up to so many ordinary blocks keeps them: it is quickly loaded whole. */
const FEW_BLOCKS = 4

/** For the indexed blocks of a shard that is likely to be read from disk. */
export function coldBlockBytes (storedBytes: number, limits: Limits): number {
  const { maxBlockBytes, maxColdBlockBytes } = limits
  return storedBytes > FEW_BLOCKS * maxBlockBytes
    ? Math.min(maxBlockBytes, maxColdBlockBytes)
    : maxBlockBytes
}

/** Fewer compacted tombstones stay in the snapshot, and so in memory. */
export function isWorthPages (rows: number, { maxTombstonesPerPage }: Limits): boolean {
  return rows > maxTombstonesPerPage / 4
}

export class ShardFold {
  readonly #source: FoldSource
  readonly #limits: Limits
  readonly #indexedBytes: number
  /** Where the indexed blocks end. */
  readonly #began: StateVector
  readonly #written = new Map<number, number>()
  readonly #facts = noFacts()
  readonly #directory: BlockStart[] = []
  readonly #checksums: number[] = []
  /** As it was when the fold began. */
  readonly archive: TombstoneArchive
  /** Undefined if the tombstones stay in the snapshot. */
  readonly #tombstones: DirectoryBuilder | undefined
  #nextPage: TombstoneTable | undefined
  #keys: KeyPages | undefined
  #indexedEntries = 0
  #pagesMade = 0
  #blockBytes = 0

  /** @param indexedBytes the most of an indexed block */
  constructor (shard: Shard | FoldSource, limits: Limits, indexedBytes = limits.maxBlockBytes) {
    this.#indexedBytes = indexedBytes
    this.#source = 'vectors' in shard ? shard : new ResidentSource(shard)
    this.#limits = limits
    this.#began = new Map(this.#source.vectors.stateVector)
    const { owner } = this.#source
    owner.loadArchive() // its pages end with the snapshot that this one replaces
    this.archive = owner.floor.archive
    const rows = mostRows(this.archive)
    if (owner.readsPages && isWorthPages(rows, limits)) {
      this.#tombstones = new DirectoryBuilder(rows)
      this.#nextPage = rowsAfter(this.archive, BEFORE_ALL, limits.maxTombstonesPerPage)
    }
  }

  /** After the last step, where the snapshot has the tombstones of `archive`. */
  get pages (): TombstonePages | undefined {
    const directory = this.#tombstones?.build()
    const firstBlock = this.#directory.length + this.#pagesMade
    return directory && { ...directory, firstBlock, checksums: this.#checksums, from: 0 }
  }

  /** After the last one, only where more was logged. */
  step (): FoldStep {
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
    const { runs, entries } = this.#cut(this.#began, false, retired.length * LIFE_BYTES)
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

  /** As many as half a block holds. */
  #retired (): Block['retired'] {
    const { eras, below } = this.#source.owner.floor
    const lives = [...join(membersOf(eras), below)].filter(([life]) => !this.#began.has(life))
    return lives.slice(-Math.floor(this.#limits.maxBlockBytes / 2 / LIFE_BYTES))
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
    const room = this.#limits.maxBlockBytes - takenBytes
    const maxBlockBytes = isLate ? room : Math.min(room, this.#indexedBytes)
    const runs = cutBlock(this.#source.log(), this.#written, until, { maxBlockBytes })
    for (const run of runs) this.#written.set(run.incarnation, run.clock + run.length)
    const entries = entriesIn(runs)
    for (const entry of entries) noteEntry(this.#facts, entry, this.#limits)
    this.#source.note(this.#facts, entries, isLate)
    return { runs, entries }
  }

  #snapshot (): Uint8Array {
    const [{ vectors: { stateVector }, owner: { floor } }, { pages }] = [this.#source, this]
    return encodeSnapshot({
      stateVector,
      floor: { ...floor, archive: pages === undefined ? this.archive : { tables: [], pages } },
      facts: this.#source.counted(this.#facts, covers(this.#began, stateVector)),
      blockBytes: this.#blockBytes,
      directory: this.#directory,
      keyPages: this.#pagesMade,
      checksums: this.#checksums
    })
  }
}

export interface FoldedShard {
  readonly snapshot: Uint8Array
  readonly blocks: readonly Uint8Array[]
}

/** All steps at once. */
export function foldWhole (shard: Shard, limits: Limits): FoldedShard {
  return finish(folding(shard, limits))
}

/** Keeps the blocks until the last step. */
export function* folding (
  shard: Shard,
  limits: Limits,
  fold = new ShardFold(shard, limits)
): Steps<FoldedShard> {
  const blocks: Uint8Array[] = []
  for (;;) {
    const { block, snapshot } = fold.step()
    blocks.push(block)
    if (snapshot !== null) return { snapshot, blocks }
    yield
  }
}
