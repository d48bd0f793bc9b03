/**
 * The intact blocks and deltas of a damaged shard, put together as one diff (SPEC S11).
 *
 *   clocks of a life   | block | damaged | block | delta | damaged | delta |
 *   the diff           | as is | given up| as is | as is | given up| as is |
 *
 * A state vector cannot say "all but these", so the clocks that are given up stand as superseded.
 * Entries keep their dots: a counter tells its totals apart by them.
 *
 *   invariants   the diff has no entry that any of the blobs calls superseded or retired
 */
import { archiveOf, EMPTY_ARCHIVE, joinArchives } from '../archive/archive.js'
import { readTable, type TombstoneTable } from '../archive/table.js'
import { groupedBy } from '../base/grouped.js'
import { join, type StateVector } from '../base/state-vector.js'
import { UpdateRefusedError } from '../errors.js'
import { isAggregate, rowsOf as operationsOf } from '../fields/aggregate-claims.js'
import type { Claim } from '../fields/kinds.js'
import type { Limits } from '../limits.js'
import { decodeImported } from '../log/imported-tombstones.js'
import { partsOfDelta, isDelta } from '../log/premise.js'
import { runFrom, runsOf, type Run } from '../log/run.js'
import { decodeUpdate } from '../log/update.js'
import { ANY_SIZE } from '../merge/merging.js'
import { Entry } from '../record/entry.js'
import { claimsOf } from '../record/record.js'
import { decodeBlock } from './block.js'
import { mayBeKeyPage } from './key-pages.js'

interface LifeRemains {
  /** By clock. A later copy of an entry has lost the fields that others have won since. */
  readonly entries: Map<number, Entry>
  readonly superseded: Run[]
  end: number
}

/** Makes the blob of a parent one of the shard (SPEC R62). */
export interface Inheriting {
  readonly delta: (delta: Uint8Array, limits: Limits) => Uint8Array
  readonly vector: (vector: StateVector) => StateVector
}

/** It is given the blobs in any order: a store that is damaged cannot tell their ages. */
export class ShardRemains {
  /** From the intact tombstone pages. */
  archive = EMPTY_ARCHIVE
  readonly #known: StateVector
  readonly #limits: Limits
  readonly #lives = new Map<number, LifeRemains>()
  #retired: StateVector = new Map()

  /** @param known all that the shard has seen: none of it is salvaged */
  constructor (known: StateVector, limits: Limits) {
    this.#known = new Map(known)
    this.#limits = { ...limits, ...ANY_SIZE }
  }

  /** Pages are told by their bytes: the snapshot that names them may be lost. @throws as delta */
  block (bytes: Uint8Array, way?: Inheriting): void {
    try {
      const { retired, update } = decodeBlock(bytes)
      this.delta(update, way)
      this.#retired = join(this.#retired, way?.vector(new Map(retired)) ?? new Map(retired))
    } catch (error) {
      const isNoUpdate = error instanceof RangeError || error instanceof UpdateRefusedError
      if (!isNoUpdate) throw error
      const tombstones = tombstonesIn(bytes)
      if (tombstones !== undefined) this.archive = joinArchives(this.archive, archiveOf(tombstones))
      else if (!mayBeKeyPage(bytes)) throw error
    }
  }

  /** @throws UpdateRefusedError, NewerReleaseError */
  delta (delta: Uint8Array, way?: Inheriting): void {
    if (!isDelta(delta)) return
    const imported = decodeImported(delta)
    if (imported !== undefined) {
      this.archive = joinArchives(this.archive, archiveOf(imported.table))
      return
    }
    const { premise, update } = partsOfDelta(way?.delta(delta, this.#limits) ?? delta, this.#limits)
    if (update === null) this.#retired = join(this.#retired, premise)
    for (const whole of update === null ? [] : decodeUpdate(update, this.#limits)) {
      const run = runFrom(whole, this.#known.get(whole.incarnation) ?? 0)
      if (run === null) continue
      const life: LifeRemains = this.#lives.get(run.incarnation) ??
        { entries: new Map(), superseded: [], end: 0 }
      this.#lives.set(run.incarnation, life)
      life.end = Math.max(life.end, run.clock + run.length)
      if (run.entries === null) life.superseded.push(run)
      for (const entry of run.entries ?? []) {
        const other = life.entries.get(entry.clock) ?? entry
        life.entries.set(entry.clock, partsOf(entry) < partsOf(other) ? entry : other)
      }
    }
  }

  /** Whether the shard had seen every entry. */
  get isEmpty (): boolean {
    return [...this.#lives.values()].every(({ entries }) => entries.size === 0)
  }

  /** To be called once, and merged in the same turn. */
  diff (): Run[] {
    const all = [...this.#lives.values()].flatMap(liveIn)
      .filter(({ incarnation, clock }) => clock >= (this.#retired.get(incarnation) ?? 0))
    const kept = groupedBy(all, ({ incarnation }) => incarnation)
    return [...this.#lives].flatMap(([life, { end }]) =>
      runsOf(life, this.#known.get(life) ?? 0, end, kept.get(life) ?? [])
    )
  }
}

function tombstonesIn (block: Uint8Array): TombstoneTable | undefined {
  try {
    return readTable(block)
  } catch {
    return undefined
  }
}

/** An entry only ever loses these. */
function partsOf (entry: Entry): number {
  const partsIn = (claim: Claim): number =>
    isAggregate(claim) ? claim.count + operationsOf(claim).filter(row => !row.isEnded).length : 1
  return entry.shape.names.length + entry.shape.set + Number(entry.clears) +
    claimsOf(entry).reduce((sum, claim) => sum + partsIn(claim), 0)
}

function liveIn ({ entries, superseded }: LifeRemains): Entry[] {
  const live: Entry[] = []
  let supersededBelow = 0
  // The sort is stable, so a run comes before an entry of its first clock.
  for (const each of [...superseded, ...entries.values()].sort((a, b) => a.clock - b.clock)) {
    if (!(each instanceof Entry)) {
      supersededBelow = Math.max(supersededBelow, each.clock + each.length)
    } else if (each.clock >= supersededBelow) live.push(each)
  }
  return live
}
