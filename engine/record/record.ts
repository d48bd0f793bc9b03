/**
 * A record: the live entries of one key, and how a new entry takes its place among them.
 *
 * The index maps a key to its first live entry; the others hang behind it in ascending order.
 * Nearly every record is one entry, so the common case, a later write of the same fields, has a
 * short way.
 *
 *   entry with fields    takes each field from older entries; when it clears, everything older
 *   entry with claims    is held against the claims, registers and clears of the others (claims.ts)
 *
 *   invariants   entries of a record share no register name, and at most one clears, except that a
 *                tombstone stays below an expiring entry (meeting.ts); an entry is live iff it has
 *                a name, a claim or a clear; the outcome depends only on the set of entries
 *                admitted
 */
import { ownText } from '../base/own-text.js'
import type { Claim, Operation } from '../fields/kinds.js'
import { kindOf, kindOfOperation, type Kind } from '../fields/lookup.js'
import { hashOfIdentity, type Identity } from '../fields/operation-rows.js'
import { NO_ROW } from '../row/row.js'
import { NO_NAMES, type Shape } from '../row/shape.js'
import { claimsOf, Crowd, crowdOf, lastOf, LEAST_OF_CROWD } from './crowds.js'
import type { Entry, Extra } from './entry.js'
import { meetEntries, outlasts, type ConflictSink } from './meeting.js'

export { claimsOf } from './crowds.js'

/** The first entry of each record, by key. */
export interface Index {
  get(key: string): Entry | undefined
  set(key: string, head: Entry): unknown
  delete(key: string): unknown
}

export interface AdmitSinks extends ConflictSink {
  /** Takes each entry that is dead from now on, the new one included. */
  onDead(dead: Entry): void
}

/** For an index that is not that of a shard. */
export const UNHEARD: AdmitSinks = { onDead: () => {}, onKindConflict: () => {} }

/** Places `entry` among those of its record. */
export function admit (index: Index, entry: Entry, sinks: AdmitSinks): void {
  const head = index.get(entry.key)
  if (head === undefined) {
    if (entry.incarnation === 0) entry.key = ownText(entry.key) // that of a caller
    index.set(entry.key, entry)
    return
  }
  entry.key = head.key // so that its own, equal string can be collected while it is young
  if (
    !entry.hasClaims && entry.isLaterThan(head) && replacesAll(head, entry.shape, entry.clears) &&
    !outlasts(head, entry)
  ) {
    index.set(entry.key, entry)
    bury(head, sinks)
    return
  }
  if (comesLast(head, entry)) admitLast(index, head, entry, sinks)
  else admitSlowly(index, head, entry, sinks)
}

/** Whether it is the latest write of a record of registers alone, as that of a second feed is. */
function comesLast (head: Entry, entry: Entry): boolean {
  if (entry.hasClaims || crowdOf(head) !== undefined) return false
  let last = head
  for (let count = 1; !last.hasClaims && last.next !== null; last = last.next) {
    if (++count >= LEAST_OF_CROWD) return false
  }
  return !last.hasClaims && holdsSomething(entry) && entry.isLaterThan(last)
}

/** As admitSlowly, without its lists: the entry loses nothing. */
function admitLast (index: Index, head: Entry, entry: Entry, sinks: AdmitSinks): void {
  let first = entry
  let last: Entry | null = null
  for (let other: Entry | null = head, next: Entry | null; other !== null; other = next) {
    next = other.next
    meetEntries(entry, other, sinks)
    if (holdsSomething(other)) {
      if (last === null) first = other
      else last.next = other
      last = other
    } else bury(other, sinks)
  }
  if (last !== null) last.next = entry
  if (first !== head) index.set(entry.key, first)
}

/**
 * Whether a later write of these fields leaves nothing of the record: the write clears, or has
 * every field of the record's only entry.
 */
function replacesAll (head: Entry, shape: Shape, clears: boolean): boolean {
  return head.next === null && !head.hasClaims &&
    (clears || (!head.clears && shape.covers(head.shape)))
}

/**
 * The entry that a write replaces whatever its dot, where that is all that the write does to its
 * record. The next write of a feed is such a one, where the record has registers alone.
 */
export function replacedBy (
  head: Entry,
  date: Pick<Entry, 'version' | 'stamp'> & { readonly expires?: number },
  shape: Shape,
  clears: boolean
): Entry | undefined {
  const write = { isExpiring: (date.expires ?? 0) > 0 }
  if (head.next === null) {
    const isReplaced = isBefore(head, date) && replacesAll(head, shape, clears)
    return isReplaced && !outlasts(head, write) ? head : undefined
  }
  if (clears || crowdOf(head) !== undefined) return undefined
  let replaced: Entry | undefined
  let last = head
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.hasClaims) return undefined
    const isSame = entry.shape === shape && !entry.clears && !outlasts(entry, write)
    if (isSame && replaced === undefined) replaced = entry
    else if (shape.meets(entry.shape)) return undefined
    last = entry
  }
  return isBefore(last, date) ? replaced : undefined
}

/** As Entry.isOlderThan. The stamp of an entry is computed, and is seldom needed. */
function isBefore (entry: Entry, date: Pick<Entry, 'version' | 'stamp'>): boolean {
  const ahead = date.version - entry.version
  return ahead === 0 ? entry.stamp < date.stamp : ahead > 0
}

/** An entry that replacedBy gave has become the latest of its record. */
export function moveLast (index: Index, head: Entry, entry: Entry): void {
  const { next } = entry
  if (next === null) return
  if (entry === head) index.set(entry.key, next)
  else {
    let before = head
    while (before.next !== entry) before = before.next as Entry
    before.next = next
  }
  entry.next = null
  lastOf(next).next = entry
}

function admitSlowly (index: Index, head: Entry, entry: Entry, sinks: AdmitSinks): void {
  const crowd = membersOf(head)
  const others = crowd.meeting(entry)
  // A pending delete and its retry tie, so neither is later: the retry is buried too.
  const hides = (other: Entry): boolean =>
    other.clears && !entry.isLaterThan(other) && !outlasts(entry, other)
  if (!entry.hasClaims && others.some(hides)) {
    bury(entry, sinks)
    return
  }
  for (const other of others) meetEntries(entry, other, sinks)
  buryEmpty(crowd, others, sinks)
  if (holdsSomething(entry)) crowd.add(entry)
  else bury(entry, sinks)
  place(index, crowd)
}

/**
 * Gives a live entry of the record claims that it did not have, and another version. Its old claims
 * have met the other entries already, so only the new ones are held against them.
 * @param added an entry of the new claims alone, with the new version and stamp
 * @param join puts the old and the new ones together
 */
export function addClaims (
  index: Index,
  entry: Entry,
  added: Entry,
  join: (old: readonly Claim[], added: readonly Claim[]) => readonly Claim[],
  sinks: AdmitSinks
): void {
  const crowd = membersOf(index.get(entry.key) as Entry)
  const others = crowd.meeting(added).filter(other => other !== entry)
  for (const other of others) meetEntries(added, other, sinks)
  buryEmpty(crowd, others, sinks)
  crowd.delete([entry])
  const { expires, late } = entry.extra as Extra
  entry.extra = { expires, late, claims: join(claimsOf(entry), claimsOf(added)) }
  entry.moveTo(added.version, added.stamp)
  if (holdsSomething(entry)) crowd.add(entry, claimsOf(added))
  else bury(entry, sinks)
  place(index, crowd)
}

function membersOf (head: Entry): Crowd {
  return crowdOf(head) ?? new Crowd(entriesOf(head))
}

function buryEmpty (crowd: Crowd, entries: readonly Entry[], sinks: AdmitSinks): void {
  const empty = entries.filter(each => !holdsSomething(each))
  crowd.delete(empty)
  for (const entry of empty) bury(entry, sinks)
}

function holdsSomething (entry: Entry): boolean {
  return entry.clears || entry.shape !== NO_NAMES || entry.hasClaims
}

export function entriesOf (head: Entry | undefined): Entry[] {
  const entries: Entry[] = []
  for (let entry = head ?? null; entry !== null; entry = entry.next) entries.push(entry)
  return entries
}

/** The entries that clear, or that set or unset one of these fields, at least. */
export function plainEntriesOf (
  head: Entry | undefined,
  names: readonly string[]
): readonly Entry[] {
  return crowdOf(head)?.plain(names) ?? entriesOf(head)
}

/** The entries that a register or a tombstone of these fields may have to do with, at least. */
export function entriesTouchedBy (
  head: Entry | undefined,
  { names }: Shape,
  clears: boolean
): readonly Entry[] {
  return crowdOf(head)?.touchedBy(names, clears) ?? entriesOf(head)
}

/** The entries of its record that a new entry may have to do with, at least. */
export function entriesMeeting (index: Pick<Index, 'get'>, entry: Entry): readonly Entry[] {
  const head = index.get(entry.key)
  return crowdOf(head)?.meeting(entry) ?? entriesOf(head)
}

/** The fields that an entry has claims about, each once. */
export function fieldsClaimed (entry: Entry): string[] {
  return [...new Set(claimsOf(entry).map(({ field }) => field))]
}

/** The live claims about a field that are of such kinds. */
export function claimsAbout (
  head: Entry | undefined,
  field: string,
  isMeant: (kind: Kind) => boolean = () => true
): Claim[] {
  const found: Claim[] = []
  for (const entry of crowdOf(head)?.claiming(field, isMeant) ?? entriesOf(head)) {
    for (const claim of claimsOf(entry)) {
      if (claim.field === field && isMeant(kindOf(claim))) found.push(claim)
    }
  }
  return found
}

/**
 * The live claims that decide what an operation does. For an increment these are the ones that may
 * have its identity, and for a maximum or minimum none.
 */
export function claimsMetBy (
  head: Entry | undefined,
  operation: Operation,
  identity?: Identity
): Claim[] {
  const { field } = operation
  const kind = kindOfOperation(operation.kind)
  if (kind.name === 'set' || kind.name === 'sequenced' || kind.name === 'document') {
    return claimsBeside(head, field, kind, kind.partOf(operation))
  }
  if (identity === undefined) return []
  return (crowdOf(head)?.withIdentity(hashOfIdentity(identity)) ?? entriesOf(head))
    .flatMap(claimsOf).filter(claim => claim.field === field && kindOf(claim) === kind)
}

/** The live claims of a kind about a field. @param where a part of it; undefined for all */
export function claimsBeside (
  head: Entry | undefined,
  field: string,
  kind: Kind,
  where: unknown
): Claim[] {
  const found: Claim[] = []
  const entries = crowdOf(head)?.claiming(field, each => each === kind, where) ?? entriesOf(head)
  for (const entry of entries) {
    for (const claim of claimsOf(entry)) {
      if (where !== undefined && kind.partOf(claim) !== where) continue
      if (claim.field === field && kindOf(claim) === kind) found.push(claim)
    }
  }
  return found
}

/** There is at least one entry: a loser always has a winner. */
function place (index: Index, crowd: Crowd): void {
  const first = crowd.settle()
  if (first === undefined) throw new Error('a record lost all its entries at once')
  index.set(first.key, first)
}

/** Puts the entries of a record in order again, after one of them was given its dot. */
export function sort (index: Index, key: string): void {
  const crowd = membersOf(index.get(key) as Entry)
  crowd.sort()
  place(index, crowd)
}

/** Takes an entry out of its record for good. */
export function takeOut (index: Index, entry: Entry, sinks: AdmitSinks): void {
  const head = index.get(entry.key) as Entry
  if (head === entry && head.next === null) index.delete(entry.key)
  else {
    const crowd = membersOf(head)
    crowd.delete([entry])
    place(index, crowd)
  }
  bury(entry, sinks)
}

function bury (entry: Entry, sinks: AdmitSinks): void {
  entry.live = false
  entry.row = NO_ROW // frees the values, even if the entry is still referred to
  entry.next = null
  sinks.onDead(entry)
}
