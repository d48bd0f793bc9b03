/**
 * The entries of one record, and which of them have to do with each other. Nearly every record is
 * one entry or a few. But a set of thousands of elements is as many claims, and each write to it
 * would look at all of them. So a record of many claims, a crowd, is remembered with an index:
 *
 *   field --> kind of claim --> part of the field, such as an element --> entries
 *
 *   invariants   the index has every entry with such a claim. It may have others that have lost
 *                theirs, and is made anew before they are the greater part
 */
import { NO_CLAIMS } from '../fields/claims.js'
import type { Claim } from '../fields/kinds.js'
import { kindOf, type Kind } from '../fields/lookup.js'
import { bytesOfClaims, bytesOfEntry } from './entry-size.js'
import type { Entry } from './entry.js'

/** To look at fewer costs no more than an index. */
const LEAST_CLAIMS = 64
/** To take out more at a time costs less together than one by one. */
const FEW = 8

/** Nearly every element of a set is in one entry: an array for each would double the index. */
type Some = Entry | Entry[]

interface ClaimIndex {
  /** The entries without claims. */
  readonly plain: Set<Entry>
  readonly fields: Map<string, Map<Kind, Map<unknown, Some>>>
}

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
  #index: ClaimIndex | undefined
  /** Entries that came, and their claims, those that have ended since included. */
  #came = 0
  #claims = 0
  #mostClaims = Infinity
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

  /** The entries without claims, at least. */
  get plain (): Iterable<Entry> {
    return this.#indexed()?.plain ?? this.entries
  }

  /** The entries that may have claims of such kinds about a field, or about a part of it. */
  claiming (field: string, isMeant: (kind: Kind) => boolean, part?: unknown): readonly Entry[] {
    const index = this.#indexed()
    if (index === undefined) return this.entries
    const found = new Set<Entry>()
    for (const [kind, parts] of index.fields.get(field) ?? []) {
      if (!isMeant(kind)) continue
      const some = part === undefined ? [...parts.values()] : [parts.get(part) ?? []]
      for (const entry of some.flat()) if (entry.live) found.add(entry)
    }
    return [...found]
  }

  /** The entries that a register or a tombstone of these fields may have to do with. */
  touchedBy (names: readonly string[], clears: boolean): readonly Entry[] {
    const index = this.#indexed()
    if (clears || index === undefined) return this.entries
    return [...new Set([...index.plain, ...names.flatMap(name => this.claiming(name, () => true))])]
  }

  /** The entries that may lose something to this one, or take something from it. */
  meeting (entry: Entry): readonly Entry[] {
    if (!entry.hasClaims) return this.touchedBy(entry.shape.names, entry.clears)
    const index = this.#indexed()
    if (index === undefined) return this.entries
    const met = new Set(index.plain)
    for (const claim of claimsOf(entry)) {
      const own = kindOf(claim)
      for (const other of this.claiming(claim.field, kind => kind === own, own.partOf(claim))) {
        met.add(other)
      }
      for (const other of this.claiming(claim.field, kind => kind !== own)) met.add(other)
    }
    return [...met]
  }

  /** Whether claims of this kind are all that there is about the field, as far as is known. */
  isOnly (field: string, kind: Kind): boolean {
    const index = this.#indexed()
    const kinds = index?.fields.get(field)
    return kinds?.size === 1 && kinds.has(kind) &&
      ![...index?.plain ?? []].some(({ shape }) => shape.sets(field))
  }

  /** @param claims those that the record did not have */
  add (entry: Entry, claims = claimsOf(entry)): void {
    const { entries } = this
    const at = this.#placeOf(entry)
    entries.splice(at, 0, entry)
    entry.next = entries[at + 1] ?? null
    if (at > 0) (entries[at - 1] as Entry).next = entry
    this.#came++
    this.#claims += claims.length
    this.#isCounted = false
    if (this.#mostBytes !== undefined) {
      this.#mostBytes += entry.hasClaims ? bytesOfClaims(claims) : bytesOfEntry(entry)
    }
    if (this.#index !== undefined) note(this.#index, entry, claims)
  }

  delete (gone: readonly Entry[]): void {
    this.#isCounted = false
    if (gone.length > FEW) this.#deleteMany(new Set(gone))
    else for (const entry of gone) this.#deleteOne(entry)
    for (const entry of gone) this.#index?.plain.delete(entry)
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
    if (this.#isKept) crowds.delete(this.#head)
    if (first === undefined) return undefined
    this.#head = first
    if (this.#came > this.entries.length * 2 + LEAST_CLAIMS) {
      this.#index = undefined // it would keep those that are gone in memory
      this.#count()
    }
    this.#isKept = this.#claims >= LEAST_CLAIMS && this.entries.length > 1
    if (this.#isKept) crowds.set(first, this)
    return first
  }

  /** How many entries are not later than this one. */
  #placeOf (entry: Entry): number {
    let low = 0
    let high = this.entries.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if ((this.entries[middle] as Entry).isLaterThan(entry)) high = middle
      else low = middle + 1
    }
    return low
  }

  #indexed (): ClaimIndex | undefined {
    if (this.#claims > this.#mostClaims) this.#index = undefined
    if (this.#index !== undefined || this.#claims < LEAST_CLAIMS) return this.#index
    this.#index = { plain: new Set(), fields: new Map() }
    this.#count()
    for (const entry of this.entries) note(this.#index, entry, claimsOf(entry))
    this.#mostClaims = this.#claims * 2 + LEAST_CLAIMS
    return this.#index
  }
}

function note ({ plain, fields }: ClaimIndex, entry: Entry, claims: readonly Claim[]): void {
  if (!entry.hasClaims) plain.add(entry)
  for (const claim of claims) {
    const kind = kindOf(claim)
    const parts = childOf(childOf(fields, claim.field), kind)
    const part = kind.partOf(claim)
    const known = parts.get(part)
    if (known === undefined) parts.set(part, entry)
    else if (!Array.isArray(known)) {
      if (known !== entry) parts.set(part, [known, entry])
    } else if (known.at(-1) !== entry) known.push(entry)
  }
}

function childOf<K, L, V> (parent: Map<K, Map<L, V>>, key: K): Map<L, V> {
  let child = parent.get(key)
  if (child === undefined) parent.set(key, child = new Map<L, V>())
  return child
}
