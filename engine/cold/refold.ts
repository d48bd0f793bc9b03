/**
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
import { mostBytesOf, type Block } from '../blocks/block.js'
import type { Entry } from '../record/entry.js'
import type { ShardFacts } from '../blocks/facts.js'
import type { Limits } from '../limits.js'
import { ResidentSource, type CompactionSource } from '../blocks/fold-source.js'
import type { Run } from '../log/run.js'
import type { Shape } from '../row/shape.js'
import type { Shard } from '../shard.js'
import type { Steps } from '../steps.js'
import { bytesOfEntry } from '../record/entry-size.js'
import { fieldStatesOf } from '../record/record.js'
import { decodeEntries } from '../log/update.js'
import { hash53 } from '../base/hash.js'
import { isDeleted } from '../record/reading.js'
import { isTombstone } from '../garbage/garbage.js'
import { kindOf } from '../fields/lookup.js'
import { mostBytesOfRecord } from '../record/record-bytes.js'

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
    if (fieldStatesOf(entry).some(fieldState => kindOf(fieldState).isMute(fieldState))) this.#more.isExact = false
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
