/**
 * The source of a fold that makes new blocks from the old ones of a cold shard. Only the touched
 * records are in memory, as an excerpt: those of the tail, and those with a tombstone that may go.
 * The entries of all others pass through as they are.
 *
 *   old blocks --untouched entries--> queue --+
 *   excerpt ----------------------------------+--in dot order--> indexed blocks
 *   deltas that come meanwhile --------------------------------> late blocks
 *
 *   invariants   the fold never takes the end of the queue for the end of the log
 */
import { mostBytesOf, type Block } from '../blocks/block.js'
import type { Entry } from '../record/entry.js'
import type { FoldFacts } from '../blocks/facts.js'
import type { Limits } from '../limits.js'
import { ResidentSource, type FoldSource } from '../blocks/fold-source.js'
import type { Run } from '../log/run.js'
import type { Shape } from '../row/shape.js'
import type { Shard } from '../shard.js'
import type { Steps } from '../steps.js'
import { bytesOfEntry } from '../record/entry-size.js'
import { claimsOf } from '../record/record.js'
import { decodeEntries } from '../log/update.js'
import { hash53 } from '../base/hash.js'
import { isDeleted } from '../record/reading.js'
import { isMute } from '../garbage/garbage.js'
import { kindOf } from '../fields/lookup.js'
import { mostBytesOfRecord } from '../record/record-bytes.js'

/** Hashes of keys are counted a list at a time. */
const HASH_LISTS = 256

interface Queued {
  readonly entry: Entry
  /** No more than it takes of a block's room. */
  readonly bytes: number
}

export class Refold implements FoldSource {
  readonly vectors
  readonly #excerpt: Shard
  readonly #resident: ResidentSource
  readonly #old: FoldFacts
  readonly #limits: Limits
  readonly #queue: Queued[] = []
  readonly #late = new Map<number, Entry[]>()
  /** Untouched entries whose records have others. */
  readonly #notAlone = new Set<Entry>()
  /** Of their keys; negative where the entry shows nothing. */
  readonly #hashes = Array.from({ length: HASH_LISTS }, (): number[] => [])
  /** Beside those of the excerpt. */
  readonly #more = { keys: 0, liveEntries: 0, records: 0, lateBytes: 0, isExact: true }
  #queuedBytes = 0
  #isRead = false

  /** @param old of the last snapshot */
  constructor (excerpt: Shard, old: FoldFacts, limits: Limits) {
    const { stateVector, liveEntries } = this.#excerpt = excerpt
    this.#resident = new ResidentSource(excerpt)
    this.#old = old
    this.#limits = limits
    this.vectors = {
      stateVector: new Map(stateVector),
      liveEntries: liveEntries + old.liveEntries
    }
  }

  get owner (): Shard {
    return this.#excerpt
  }

  /** Whether the next step of the fold needs another of the old blocks. */
  get isHungry (): boolean {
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
    this.#hashes[hash % HASH_LISTS]?.push(isMute(entry) ? -hash : hash)
    // Only its whole record tells whether a removal leaves something of the field.
    if (claimsOf(entry).some(claim => kindOf(claim).isMute(claim))) this.#more.isExact = false
  }

  /** There is no further block. */
  *ending (): Steps {
    for (const hashes of this.#hashes.splice(0).filter(({ length }) => length > 0)) {
      this.#more.keys += new Set(hashes.map(Math.abs)).size
      this.#more.records += new Set(hashes.filter(hash => hash > 0)).size
      yield
    }
    this.#isRead = true
  }

  /** Takes the new runs of a delta that has come after those of the excerpt. */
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

  eachLive (life: number, from: number, visit: (entry: Entry) => boolean): void {
    const walk = { goesOn: true }
    this.#excerpt.log.eachLive(
      life,
      from,
      own => walk.goesOn = this.#pass(life, own.clock, visit) && visit(own)
    )
    if (!walk.goesOn || !this.#pass(life, Infinity, visit)) return
    const late = this.#late.get(life) ?? []
    while (late[0] !== undefined && visit(late[0])) late.shift()
  }

  /** @returns whether all queued entries of the life below a clock were taken */
  #pass (life: number, below: number, visit: (entry: Entry) => boolean): boolean {
    for (let next; (next = this.#queue[0]) !== undefined; this.#queue.shift()) {
      if (next.entry.incarnation !== life || next.entry.clock >= below) return true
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
    return this.#excerpt.index.get(key) !== undefined
  }

  note (facts: FoldFacts, entries: readonly Entry[], isLate: boolean): void {
    if (isLate) return entries.forEach(entry => this.#noteLate(entry))
    this.#resident.note(facts, entries.filter(entry => this.#isOwn(entry)), false)
    for (const entry of entries.filter(each => !this.#isOwn(each))) {
      const bytes = this.#notAlone.has(entry) ? this.#old.recordBytes : mostBytesOfRecord(entry)
      facts.recordBytes = Math.max(facts.recordBytes, bytes)
    }
  }

  /** As in rowAfter. */
  #noteLate (entry: Entry): void {
    this.#more.keys++
    this.#more.liveEntries++
    this.#more.lateBytes += bytesOfEntry(entry)
    if (!isMute(entry)) this.#more.records++
  }

  counted (facts: FoldFacts, isExact: boolean): FoldFacts {
    const more = this.#more
    return {
      ...facts,
      keys: this.#excerpt.index.size + more.keys,
      liveEntries: this.#excerpt.liveEntries + more.liveEntries,
      records: facts.records + more.records,
      recordBytes: facts.recordBytes + more.lateBytes,
      isExact: isExact && more.isExact
    }
  }
}
