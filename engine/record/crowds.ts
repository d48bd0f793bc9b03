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
import { isAggregate } from '../fields/aggregate-claims.js'
import { kindOf, type Kind } from '../fields/lookup.js'
import { EXPIRIES, identityHashesOf, placeMetBy, weightOfClaim } from './claim-places.js'
import { CoverageIndex } from './coverage-index.js'
import { CrowdIndex } from './crowd-index.js'
import { bytesOfClaims, bytesOfEntry } from './entry-size.js'
import type { Entry } from './entry.js'
import { EntryList } from './entry-list.js'
import { IdentityIndex } from './identity-index.js'

/** Claims, or entries. To look at fewer costs no more than an index. */
export const LEAST_OF_CROWD = 64
/** More entries, and more than one in so many, are taken out together: that costs less. */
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
  let last = head.next === null ? head : crowdOf(head)?.last ?? head
  while (last.next !== null) last = last.next
  return last
}

export class Crowd {
  #list: EntryList
  #head: Entry
  #isKept = false
  #index: CrowdIndex | undefined
  /** They outlive `#index`, because millions of rows would have to be unpacked for new ones. */
  #operations: { readonly identities: IdentityIndex, readonly coverage: CoverageIndex } | undefined
  /** No counter of the record is further from 0. */
  magnitude = 0
  /** Entries that came, and their claims, those that have ended since included. */
  #came = 0
  #claims = 0
  /** Beyond so many slots in the index, those that are of use are counted. */
  #mostSlots = 0
  #mostBytes: number | undefined
  #isCounted = false

  constructor (entries: Entry[]) {
    this.#list = new EntryList(entries)
    this.#head = entries[0] as Entry
    this.#count()
  }

  /** About how many entries and claims it has. */
  get size (): number {
    return this.#list.length + this.#claims
  }

  /** About how many entries and claims its index refers to. */
  get indexed (): number {
    return this.#list.length + (this.#index?.slots ?? 0)
  }

  get identityBytes (): number {
    return this.#operations?.identities.bytes ?? 0
  }

  get last (): Entry | undefined {
    return this.#list.last
  }

  #count (): void {
    this.#came = this.#list.length
    this.#claims = this.magnitude = 0
    for (const entry of this.#list.all()) this.#countIn(claimsOf(entry))
  }

  #countIn (claims: readonly Claim[]): void {
    for (const claim of claims) {
      this.#claims += weightOfClaim(claim)
      if (isAggregate(claim)) this.magnitude += Math.abs(claim.value ?? 0)
    }
  }

  /** Its entries have no more: as last counted, and all that came since. */
  get mostBytes (): number {
    return this.#mostBytes ?? this.countBytes()
  }

  /** Takes a walk over all entries, unless none has come or gone since the last one. */
  countBytes (): number {
    if (this.#isCounted) return this.mostBytes
    this.#isCounted = true
    return this.#mostBytes = this.#list.all().reduce((sum, entry) => sum + bytesOfEntry(entry), 0)
  }

  /** The entries that clear, or that set or unset one of these fields, at least. */
  plain (names: readonly string[]): readonly Entry[] {
    const index = this.#indexed()
    if (index === undefined) return this.#list.all()
    const found: Entry[] = []
    for (const name of names) index.findPlain(found, name)
    return eachOnce(found)
  }

  /** The entries whose version was raised, at least. */
  get raised (): Iterable<Entry> {
    return this.#indexed()?.raised ?? this.#list.all()
  }

  /** The entries that may have claims of such kinds about a field, or about a part of it. */
  claiming (field: string, isMeant: (kind: Kind) => boolean, part?: unknown): Iterable<Entry> {
    const index = this.#indexed()
    if (index === undefined) return this.#list.all()
    const found: Entry[] = []
    index.findClaiming(found, field, isMeant, part)
    return eachOnce(found)
  }

  /** The entries that a register or a tombstone of these fields may have to do with. */
  touchedBy (names: readonly string[], clears: boolean): readonly Entry[] {
    const index = clears ? undefined : this.#indexed()
    if (index === undefined) return this.#list.all()
    const found: Entry[] = []
    for (const name of names) index.findPlain(found, name)
    for (const name of names) index.findClaiming(found, name, () => true)
    return eachOnce(found)
  }

  /** The entries that may lose something to this one, or take something from it. */
  meeting (entry: Entry): readonly Entry[] {
    if (!entry.hasClaims) return this.touchedBy(entry.shape.names, entry.clears)
    const index = this.#indexed()
    if (index === undefined) return this.#list.all()
    const met: Entry[] = []
    for (const { field } of claimsOf(entry)) index.findPlain(met, field)
    for (const claim of claimsOf(entry)) {
      const own = kindOf(claim)
      index.findClaiming(met, claim.field, kind => kind === own, placeMetBy(claim))
      for (const hash of identityHashesOf(claim)) this.#operations?.identities.find(met, hash)
      if (isAggregate(claim)) this.#operations?.coverage.find(met, claim, entry.copied !== null)
      index.findClaiming(met, claim.field, kind => kind !== own)
    }
    return eachOnce(met)
  }

  /** The entries that may have an increment whose identity has this hash. */
  withIdentity (hash: number): readonly Entry[] {
    if (this.#indexed() === undefined) return this.#list.all()
    const found: Entry[] = []
    this.#operations?.identities.find(found, hash)
    return found
  }

  /** As CrowdIndex.isOnly. */
  isOnly (field: string, kind: Kind): boolean {
    return this.#indexed()?.isOnly(field, kind) === true
  }

  /** @param claims those that the record did not have */
  add (entry: Entry, claims = claimsOf(entry)): void {
    this.#list.add(entry)
    this.#came++
    this.#countIn(claims)
    this.#isCounted = false
    if (this.#mostBytes !== undefined) {
      this.#mostBytes += entry.hasClaims ? bytesOfClaims(claims) : bytesOfEntry(entry)
    }
    this.#index?.note(entry, claims)
    if (this.#index !== undefined || this.#operations !== undefined) {
      this.#noteOperations(entry, claims)
    }
  }

  /** An operation was appended to a batch of the last entry. */
  grew (entry: Entry, claim: Claim): void {
    this.#countIn([claim])
    this.#noteOperations(entry, [claim])
  }

  /** The latest expiry that was written for a counter; 0 for none. */
  expiredUntil (field: string): number {
    return [...this.claiming(field, () => true, EXPIRIES)].flatMap(claimsOf).reduce(
      (latest, { kind, epoch }) => kind === 'expiry' ? Math.max(latest, epoch) : latest,
      0
    )
  }

  #noteOperations (entry: Entry, claims: readonly Claim[]): void {
    for (const claim of claims) {
      if (!isAggregate(claim)) continue
      this.#operations ??= { identities: new IdentityIndex(), coverage: new CoverageIndex() }
      for (const hash of identityHashesOf(claim)) this.#operations.identities.add(hash, entry)
      this.#operations.coverage.add(claim, entry)
    }
  }

  delete (gone: readonly Entry[]): void {
    this.#isCounted = false
    if (gone.length > FEW && gone.length * FEW > this.#list.length) this.#deleteMany(new Set(gone))
    else for (const entry of gone) this.#list.delete(entry)
    for (const entry of gone) this.#index?.raised.delete(entry)
  }

  #deleteMany (gone: ReadonlySet<Entry>): void {
    this.#list = EntryList.linking(this.#list.all().filter(entry => !gone.has(entry)))
  }

  /** Puts the entries in order again. */
  sort (): void {
    this.#list = EntryList.linking(this.#list.all().toSorted((a, b) => a.isLaterThan(b) ? 1 : -1))
  }

  /** Its entries have changed. @returns the first one now; undefined when none is left */
  settle (): Entry | undefined {
    const { first } = this.#list
    const isDue = this.#came > this.#list.length * 2 + LEAST_OF_CROWD
    if (isDue || (this.#index?.slots ?? 0) > this.#mostSlots) this.#review()
    const isKept = this.#isLarge && this.#list.length > 1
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
    return this.#claims >= least || this.#list.length >= least
  }

  /** Gives up an index that would keep many entries in memory which are gone. */
  #review (): void {
    this.#count()
    const { identities, coverage } = this.#operations ?? {}
    if ((identities?.size ?? 0) > this.#claims * 2 + LEAST_OF_CROWD) identities?.prune()
    coverage?.prune()
    const used = this.#list.all()
      .reduce((sum, entry) => sum + entry.shape.names.length + claimsOf(entry).length, 0)
    if ((this.#index?.slots ?? 0) > used * 2 + LEAST_OF_CROWD) this.#index = undefined
    this.#mostSlots = used * 3 + LEAST_OF_CROWD
  }

  #indexed (): CrowdIndex | undefined {
    if (this.#index !== undefined || !this.#isLarge) return this.#index
    this.#index = new CrowdIndex()
    for (const entry of this.#list.all()) this.#index.note(entry, claimsOf(entry))
    if (this.#operations === undefined) {
      for (const entry of this.#list.all()) this.#noteOperations(entry, claimsOf(entry))
    }
    return this.#index
  }
}

/** Nearly always there is one, or none: a Set would be most of the work. */
function eachOnce (found: Entry[]): Entry[] {
  return found.length < 2 ? found : [...new Set(found)]
}
