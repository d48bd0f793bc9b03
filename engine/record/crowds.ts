/**
 * The entries of one record, and which of them have to do with each other. Nearly every record is
 * one entry or a few. But a set of thousands of elements is as many claims, and each write to it
 * would look at all of them. So would each put to a record of thousands of fields. A record of many
 * claims or entries, a crowd, is therefore remembered with an index (crowd-index.ts).
 *
 *   invariants   the index is made anew where most of its slots are found to be of no use
 */
import { NO_CLAIMS } from '../fields/claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf, placeOfClaim, type Kind } from '../fields/lookup.js'
import { CrowdIndex } from './crowd-index.js'
import { bytesOfClaims, bytesOfEntry } from './entry-size.js'
import type { Entry } from './entry.js'

/** Claims, or entries. To look at fewer costs no more than an index. */
export const LEAST_OF_CROWD = 64
/** To take out more at a time costs less together than one by one. */
const FEW = 8

/** By the first entry of each. */
const crowds = new WeakMap<Entry, Crowd>()

/** @param head the first entry of a record; undefined unless the record is a crowd */
export function crowdOf (head: Entry | undefined): Crowd | undefined {
  return head === undefined || head.next === null ? undefined : crowds.get(head)
}

export function claimsOf (entry: Entry): readonly Claim[] {
  return entry.extra?.claims ?? NO_CLAIMS
}

/** The last entry of a record. */
export function lastOf (head: Entry): Entry {
  let last = head.next === null ? head : crowdOf(head)?.entries.at(-1) ?? head
  while (last.next !== null) last = last.next
  return last
}

export class Crowd {
  /** The live entries of the record, in ascending order. */
  readonly entries: Entry[]
  #head: Entry
  #isKept = false
  #index: CrowdIndex | undefined
  /** Entries that came, and their claims, those that have ended since included. */
  #came = 0
  #claims = 0
  /** Beyond so many slots in the index, those that are of use are counted. */
  #mostSlots = 0
  #mostBytes: number | undefined
  #isCounted = false

  constructor (entries: Entry[]) {
    this.entries = entries
    this.#head = entries[0] as Entry
    this.#count()
  }

  #count (): void {
    this.#came = this.entries.length
    this.#claims = this.entries.reduce((sum, entry) => sum + claimsOf(entry).length, 0)
  }

  /** Its entries have no more: as last counted, and all that came since. */
  get mostBytes (): number {
    return this.#mostBytes ?? this.countBytes()
  }

  /** Takes a walk over all entries, unless none has come or gone since the last one. */
  countBytes (): number {
    if (this.#isCounted) return this.mostBytes
    this.#isCounted = true
    return this.#mostBytes = this.entries.reduce((sum, entry) => sum + bytesOfEntry(entry), 0)
  }

  /** The entries that clear, or that set or unset one of these fields, at least. */
  plain (names: readonly string[]): Iterable<Entry> {
    const index = this.#indexed()
    if (index === undefined) return this.entries
    const found = new Set<Entry>()
    for (const name of names) index.findPlain(found, name)
    return found
  }

  /** The entries whose version was raised, at least. */
  get raised (): Iterable<Entry> {
    return this.#indexed()?.raised ?? this.entries
  }

  /** The entries that may have claims of such kinds about a field, or about a part of it. */
  claiming (field: string, isMeant: (kind: Kind) => boolean, part?: unknown): Iterable<Entry> {
    const index = this.#indexed()
    if (index === undefined) return this.entries
    const found = new Set<Entry>()
    index.findClaiming(found, field, isMeant, part)
    return found
  }

  /** The entries that a register or a tombstone of these fields may have to do with. */
  touchedBy (names: readonly string[], clears: boolean): readonly Entry[] {
    const index = clears ? undefined : this.#indexed()
    if (index === undefined) return this.entries
    const found = new Set<Entry>()
    for (const name of names) index.findPlain(found, name)
    for (const name of names) index.findClaiming(found, name, () => true)
    return [...found]
  }

  /** The entries that may lose something to this one, or take something from it. */
  meeting (entry: Entry): readonly Entry[] {
    if (!entry.hasClaims) return this.touchedBy(entry.shape.names, entry.clears)
    const index = this.#indexed()
    if (index === undefined) return this.entries
    const met = new Set<Entry>()
    for (const { field } of claimsOf(entry)) index.findPlain(met, field)
    for (const claim of claimsOf(entry)) {
      const own = kindOf(claim)
      index.findClaiming(met, claim.field, kind => kind === own, placeOfClaim(own, claim))
      index.findClaiming(met, claim.field, kind => kind !== own)
    }
    return [...met]
  }

  /** As CrowdIndex.latestEpoch; undefined where it has no index. */
  latestEpoch (field: string): number | undefined {
    return this.#indexed()?.latestEpoch(field)
  }

  /** As CrowdIndex.isOnly. */
  isOnly (field: string, kind: Kind): boolean {
    return this.#indexed()?.isOnly(field, kind) === true
  }

  /** @param claims those that the record did not have */
  add (entry: Entry, claims = claimsOf(entry)): void {
    const { entries } = this
    const at = this.#placeOf(entry)
    if (at === entries.length) entries.push(entry)
    else entries.splice(at, 0, entry)
    entry.next = entries[at + 1] ?? null
    if (at > 0) (entries[at - 1] as Entry).next = entry
    this.#came++
    this.#claims += claims.length
    this.#isCounted = false
    if (this.#mostBytes !== undefined) {
      this.#mostBytes += entry.hasClaims ? bytesOfClaims(claims) : bytesOfEntry(entry)
    }
    this.#index?.note(entry, claims)
  }

  delete (gone: readonly Entry[]): void {
    this.#isCounted = false
    if (gone.length > FEW) this.#deleteMany(new Set(gone))
    else for (const entry of gone) this.#deleteOne(entry)
    for (const entry of gone) this.#index?.raised.delete(entry)
  }

  /** One by one, each of thousands would move all those behind it. */
  #deleteMany (gone: ReadonlySet<Entry>): void {
    const { entries } = this
    let kept = 0
    for (const entry of entries) if (!gone.has(entry)) entries[kept++] = entry
    entries.length = kept
    this.#link()
  }

  #deleteOne (entry: Entry): void {
    const { entries } = this
    const at = entries.lastIndexOf(entry, this.#placeOf(entry) - 1)
    if (at === -1) throw new Error('an entry is not where its record should have it')
    entries.splice(at, 1)
    if (at > 0) (entries[at - 1] as Entry).next = entries[at] ?? null
  }

  /** Puts the entries in order again. */
  sort (): void {
    this.entries.sort((a, b) => a.isLaterThan(b) ? 1 : -1)
    this.#link()
  }

  #link (): void {
    this.entries.forEach((entry, i) => {
      entry.next = this.entries[i + 1] ?? null
    })
  }

  /** Its entries have changed. @returns the first one now; undefined when none is left */
  settle (): Entry | undefined {
    const [first] = this.entries
    const isDue = this.#came > this.entries.length * 2 + LEAST_OF_CROWD
    if (isDue || (this.#index?.slots ?? 0) > this.#mostSlots) this.#review()
    const isKept = this.#isLarge && this.entries.length > 1
    if (isKept === this.#isKept && first === this.#head) return first
    if (this.#isKept) crowds.delete(this.#head)
    this.#isKept = isKept
    if (first === undefined) return undefined
    this.#head = first
    if (isKept) crowds.set(first, this)
    return first
  }

  get #isLarge (): boolean {
    // A record at the threshold would get a new index with every second write.
    const least = this.#index === undefined ? LEAST_OF_CROWD : LEAST_OF_CROWD / 2
    return this.#claims >= least || this.entries.length >= least
  }

  /** Gives up an index that would keep many entries in memory which are gone. */
  #review (): void {
    this.#count()
    const used = this.entries.reduce((sum, { shape }) => sum + shape.names.length, this.#claims)
    if ((this.#index?.slots ?? 0) > used * 2 + LEAST_OF_CROWD) this.#index = undefined
    this.#mostSlots = used * 3 + LEAST_OF_CROWD
  }

  /** How many entries are not later than this one. */
  #placeOf (entry: Entry): number {
    let low = 0
    let high = this.entries.length
    if (this.entries.at(-1)?.isLaterThan(entry) === false) return high
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.entries[middle] as Entry).isLaterThan(entry)) high = middle
      else low = middle + 1
    }
    return low
  }

  #indexed (): CrowdIndex | undefined {
    if (this.#index !== undefined || !this.#isLarge) return this.#index
    this.#index = new CrowdIndex()
    for (const entry of this.entries) this.#index.note(entry, claimsOf(entry))
    return this.#index
  }
}
