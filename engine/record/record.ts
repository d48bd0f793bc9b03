/**
 * The merge rules of a record. A record is the live entries of one key, and `admit` merges a new
 * entry into them.
 *
 * The index maps a key to its first live entry, and the others are linked to it in ascending order.
 * Nearly every record is one entry, so the common case, a later write of the same fields, has a
 * fast path.
 *
 * An entry with registers takes each of its fields from older entries. If it clears, it takes
 * everything older. An entry with field states is merged with the field states, registers and
 * clears of the others (engine/fields/registry.ts).
 *
 * Invariants:
 * - The entries of a record share no register name, and at most one clears. The exception is a
 *   tombstone, which stays below an expiring entry.
 * - An entry is live exactly if it has a name, a field state or a clear.
 * - The outcome depends only on the set of admitted entries.
 */
import { detachedText } from '../base/bytes.js'
import { groupedBy } from '../base/collections.js'
import { hashOfIdentity, type Identity } from '../fields/operation-rows.js'
import { changeFieldStates, kindOf, kindOfOperation, NO_FIELD_STATES, remainderAfterClear,
  type FieldState, type Kind, type Operation } from '../fields/registry.js'
import { filterRow, NO_ROW } from '../row/row.js'
import { NO_NAMES, shapeOf, type Shape } from '../row/shape.js'
import type { Entry, Extra } from './entry.js'
import { fieldStatesOf, lastOf, WIDE_RECORD_SIZE, WideRecord, wideRecordOf } from './wide-record.js'

/*
 * Narrows down which states of an entry another state must be compared with. An entry that adds 128
 * existing elements may meet 128 entries of the same size. Comparing all pairs would take two
 * million comparisons.
 */

/** Up to this many states are scanned without grouping. */
const FEW = 8

interface StatesOfField {
  readonly all: readonly FieldState[]
  /** Undefined if the states are of several kinds. */
  readonly kind: Kind | undefined
  readonly byPart: ReadonlyMap<unknown, readonly FieldState[]>
}

/**
 * Caches the last grouping, because a new entry is merged with many others in turn. Lists of field
 * states are immutable, so their identity is a valid key.
 */
let lastGrouping = { fieldStates: NO_FIELD_STATES, byField: new Map<string, StatesOfField>() }

/** A superset of the states in `among` that share its field, and have its part or another kind. */
export function competitorsOf (
  fieldState: FieldState,
  among: readonly FieldState[]
): readonly FieldState[] {
  if (among.length <= FEW) return among
  if (lastGrouping.fieldStates !== among) {
    lastGrouping = { fieldStates: among, byField: byFieldOf(among) }
  }
  const ofField = lastGrouping.byField.get(fieldState.field)
  const kind = kindOf(fieldState)
  if (ofField?.kind !== kind) return ofField?.all ?? NO_FIELD_STATES
  return ofField.byPart.get(kind.partOf(fieldState)) ?? NO_FIELD_STATES
}

function byFieldOf (fieldStates: readonly FieldState[]): Map<string, StatesOfField> {
  return new Map([...groupedBy(fieldStates, ({ field }) => field)].map(([field, all]) => {
    const first = kindOf(all[0] as FieldState)
    const kind = all.every(fieldState => kindOf(fieldState) === first) ? first : undefined
    return [field, { all, kind, byPart: groupedBy(all, it => kindOf(it).partOf(it)) }]
  }))
}

/*
 * Merging two entries of a record: each loses the fields and field states that the other wins.
 *
 * The tombstone of an expiry is eventually forgotten, so it cannot stand in for a delete. An entry
 * without an expiry therefore loses only its values to an expiring one. It keeps its clear flag,
 * and its names as unsets, and so leaves a permanent tombstone (SPEC E28).
 */

interface ConflictSink {
  /** Reports that a field was used as more than one kind. Every replica resolves this alike. */
  onKindConflict(key: string, field: string): void
}

/** Removes from each of two entries what the other wins. */
function mergeEntries (entry: Entry, other: Entry, sinks: ConflictSink): void {
  if (entry.hasFieldStates) {
    if (other.hasFieldStates) mergeFieldStates(entry, other, sinks)
    else endFieldStates(entry, other, sinks)
  } else if (other.hasFieldStates) endFieldStates(other, entry, sinks)
  else if (!entry.isLaterThan(other)) removeOverwritten(entry, other)
  else removeOverwritten(other, entry)
}

/** Whether an entry remains as a tombstone where a later one wins its fields. */
function outlasts (older: Entry, later: Pick<Entry, 'isExpiring'>): boolean {
  return later.isExpiring && !older.isExpiring
}

/**
 * As `outlasts`, for a loser that may tie. A pending entry loses every tie, but may win it once it
 * has a dot, and its tombstone would then hide the winner on other replicas.
 */
function remainsBelow (loser: Entry, winner: Entry): boolean {
  const isPendingTie = loser.incarnation === 0 && loser.version === winner.version &&
    loser.stamp === winner.stamp
  return outlasts(loser, winner) && !isPendingTie
}

function mergeFieldStates (a: Entry, b: Entry, sinks: ConflictSink): void {
  const aIsLater = a.isLaterThan(b)
  let lossesOfA: Losses | undefined
  let lossesOfB: Losses | undefined
  for (const theirs of fieldStatesOf(b)) {
    const kind = kindOf(theirs)
    for (const mine of competitorsOf(theirs, fieldStatesOf(a))) {
      if (mine.field !== theirs.field) continue
      if (mine.kind !== theirs.kind && kindOf(mine) !== kind) {
        if (isVisible(mine) && isVisible(theirs)) sinks.onKindConflict(a.key, mine.field)
        continue
      }
      lossesOfA = recordLoss(lossesOfA, mine, theirs, aIsLater)
      lossesOfB = recordLoss(lossesOfB, theirs, mine, !aIsLater)
    }
  }
  if (lossesOfA !== undefined) {
    updateFieldStates(
      a,
      fieldState => lossesOfA.has(fieldState) ? lossesOfA.get(fieldState) : fieldState
    )
  }
  if (lossesOfB !== undefined) {
    updateFieldStates(
      b,
      fieldState => lossesOfB.has(fieldState) ? lossesOfB.get(fieldState) : fieldState
    )
  }
}

/** Maps each field state that has lost something to what remains of it. */
type Losses = Map<FieldState, FieldState | undefined>

function recordLoss (
  losses: Losses | undefined,
  fieldState: FieldState,
  other: FieldState,
  isLater: boolean
): Losses | undefined {
  const before = losses?.has(fieldState) === true ? losses.get(fieldState) : fieldState
  const rest = before && kindOf(fieldState).meet(before, other, isLater)
  return rest === before
    ? losses
    : (losses ?? new Map<FieldState, FieldState | undefined>()).set(fieldState, rest)
}

function isVisible (fieldState: FieldState): boolean {
  return !kindOf(fieldState).onlyHides(fieldState)
}

/** Removes the field states that a clear, or a register of the same field, ends. */
function endFieldStates (withFieldStates: Entry, register: Entry, sinks: ConflictSink): void {
  const { version, clears, shape } = register
  updateFieldStates(withFieldStates, fieldState => {
    if (shape.sets(fieldState.field) && isVisible(fieldState)) {
      sinks.onKindConflict(withFieldStates.key, fieldState.field)
    }
    return clears || shape.has(fieldState.field)
      ? remainderAfterClear(fieldState, version)
      : fieldState
  })
}

function updateFieldStates (
  { extra }: Entry,
  leftOf: (fieldState: FieldState) => FieldState | undefined
): void {
  if (extra !== null) extra.fieldStates = changeFieldStates(extra.fieldStates, leftOf)
}

function removeOverwritten (loser: Entry, winner: Entry): void {
  const { clears, shape: won } = winner
  const remains = remainsBelow(loser, winner)
  if (remains && !loser.clears) unsetValues(loser, name => clears || won.has(name))
  else if (clears) {
    loser.row = NO_ROW
    loser.clears &&= remains
  } else if (loser.shape === won) loser.row = NO_ROW
  else if (won.meets(loser.shape)) loser.row = filterRow(loser.row, name => !won.has(name))
}

/** Turns some values of an entry into unsets. */
export function unsetValues (entry: Entry, isLost: (name: string) => boolean): void {
  const { names, set } = entry.shape
  if (!names.some((name, i) => i < set && isLost(name))) return
  const { shape, bytes } = filterRow(entry.row, name => entry.shape.sets(name) && !isLost(name))
  // Sorted, because replicas lose the values in different orders and must encode the same bytes.
  const unset = names.filter(name => !shape.has(name)).sort()
  entry.row = { shape: shapeOf([...shape.names, ...unset], shape.set), bytes }
  entry.extra ??= { expires: 0, late: 0, fieldStates: NO_FIELD_STATES }
}

export { fieldStatesOf } from './wide-record.js'

/** The first entry of each record, by key. */
export interface Index {
  get(key: string): Entry | undefined
  set(key: string, head: Entry): unknown
  delete(key: string): unknown
}

export interface AdmitSinks extends ConflictSink {
  /** Is called for each entry that dies, which may be the new one. */
  onDead(dead: Entry): void
}

/** For an index that does not belong to a shard. */
export const NO_SINKS: AdmitSinks = { onDead: () => {}, onKindConflict: () => {} }

/** Merges `entry` into its record. */
export function admit (index: Index, entry: Entry, sinks: AdmitSinks): void {
  const head = index.get(entry.key)
  if (head === undefined) {
    if (entry.incarnation === 0) entry.key = detachedText(entry.key) // the key came from a caller
    index.set(entry.key, entry)
    return
  }
  entry.key = head.key // lets the entry's own, equal string be collected while it is young
  if (
    !entry.hasFieldStates && entry.isLaterThan(head) &&
    replacesAll(head, entry.shape, entry.clears) &&
    !outlasts(head, entry)
  ) {
    index.set(entry.key, entry)
    markSuperseded(head, sinks)
    return
  }
  if (comesLast(head, entry)) admitLast(index, head, entry, sinks)
  else admitGeneral(index, head, entry, sinks)
}

/** Whether the entry is the latest write of a record with only registers, as from a second feed. */
function comesLast (head: Entry, entry: Entry): boolean {
  if (entry.hasFieldStates || wideRecordOf(head) !== undefined) return false
  let last = head
  for (let count = 1; !last.hasFieldStates && last.next !== null; last = last.next) {
    if (++count >= WIDE_RECORD_SIZE) return false
  }
  return !last.hasFieldStates && hasContent(entry) && entry.isLaterThan(last)
}

/** A fast path of admitGeneral for an entry that loses nothing. It builds no lists. */
function admitLast (index: Index, head: Entry, entry: Entry, sinks: AdmitSinks): void {
  let first = entry
  let last: Entry | null = null
  for (let other: Entry | null = head, next: Entry | null; other !== null; other = next) {
    next = other.next
    mergeEntries(entry, other, sinks)
    if (hasContent(other)) {
      if (last === null) first = other
      else last.next = other
      last = other
    } else markSuperseded(other, sinks)
  }
  if (last !== null) last.next = entry
  if (first !== head) index.set(entry.key, first)
}

/**
 * Whether a later write of these fields leaves nothing of the record: the write clears, or has
 * every field of the record's only entry.
 */
function replacesAll (head: Entry, shape: Shape, clears: boolean): boolean {
  return head.next === null && !head.hasFieldStates &&
    (clears || (!head.clears && shape.covers(head.shape)))
}

/**
 * Returns the entry that a write replaces regardless of its dot, if the write has no other effect
 * on the record. That is typical for the next write of a feed to a record with only registers.
 */
export function replacedBy (
  head: Entry,
  time: Pick<Entry, 'version' | 'stamp'> & { readonly expires?: number },
  shape: Shape,
  clears: boolean
): Entry | undefined {
  const write = { isExpiring: (time.expires ?? 0) > 0 }
  if (head.next === null) {
    const isReplaced = isBefore(head, time) && replacesAll(head, shape, clears)
    return isReplaced && !outlasts(head, write) ? head : undefined
  }
  if (clears || wideRecordOf(head) !== undefined) return undefined
  let replaced: Entry | undefined
  let last = head
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.hasFieldStates) return undefined
    const isSame = entry.shape === shape && !entry.clears && !outlasts(entry, write)
    if (isSame && replaced === undefined) replaced = entry
    else if (shape.meets(entry.shape)) return undefined
    last = entry
  }
  return isBefore(last, time) ? replaced : undefined
}

/** Like Entry.isOlderThan, but reads the stamps only on a tie, because a stamp may be computed. */
function isBefore (entry: Entry, time: Pick<Entry, 'version' | 'stamp'>): boolean {
  const ahead = time.version - entry.version
  return ahead === 0 ? entry.stamp < time.stamp : ahead > 0
}

/** Moves an entry that replacedBy returned to the end of its record, as it is now the latest. */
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

function admitGeneral (index: Index, head: Entry, entry: Entry, sinks: AdmitSinks): void {
  const wideRecord = asWideRecord(head)
  const others = wideRecord.meeting(entry)
  // A pending delete and its retry tie, so neither is later. The retry is superseded too.
  const hides = (other: Entry): boolean =>
    other.clears && !entry.isLaterThan(other) && !remainsBelow(entry, other)
  if (!entry.hasFieldStates && others.some(hides)) {
    markSuperseded(entry, sinks)
    return
  }
  for (const other of others) mergeEntries(entry, other, sinks)
  supersedeEmpty(wideRecord, others, sinks)
  if (hasContent(entry)) wideRecord.add(entry)
  else markSuperseded(entry, sinks)
  updateHead(index, wideRecord)
}

/**
 * Adds field states to a live entry, and gives it a new version. Its old states were already merged
 * with the other entries, so only the new ones are compared.
 * @param added an entry with only the new states, and with the new version and stamp
 * @param join combines the old and the new states
 */
export function addFieldStates (
  index: Index,
  entry: Entry,
  added: Entry,
  join: (old: readonly FieldState[], added: readonly FieldState[]) => readonly FieldState[],
  sinks: AdmitSinks
): void {
  const wideRecord = asWideRecord(index.get(entry.key) as Entry)
  const others = wideRecord.meeting(added).filter(other => other !== entry)
  for (const other of others) mergeEntries(added, other, sinks)
  supersedeEmpty(wideRecord, others, sinks)
  wideRecord.delete([entry])
  const { expires, late } = entry.extra as Extra
  entry.extra = { expires, late, fieldStates: join(fieldStatesOf(entry), fieldStatesOf(added)) }
  entry.moveTo(added.version, added.stamp)
  if (hasContent(entry)) wideRecord.add(entry, fieldStatesOf(added))
  else markSuperseded(entry, sinks)
  updateHead(index, wideRecord)
}

function asWideRecord (head: Entry): WideRecord {
  return wideRecordOf(head) ?? new WideRecord(entriesOf(head))
}

function supersedeEmpty (
  wideRecord: WideRecord,
  entries: readonly Entry[],
  sinks: AdmitSinks
): void {
  const empty = entries.filter(each => !hasContent(each))
  wideRecord.delete(empty)
  for (const entry of empty) markSuperseded(entry, sinks)
}

function hasContent (entry: Entry): boolean {
  return entry.clears || entry.shape !== NO_NAMES || entry.hasFieldStates
}

export function entriesOf (head: Entry | undefined): Entry[] {
  const entries: Entry[] = []
  for (let entry = head ?? null; entry !== null; entry = entry.next) entries.push(entry)
  return entries
}

/** A superset of the entries that clear the record, or set or unset one of these fields. */
export function plainEntriesOf (
  head: Entry | undefined,
  names: readonly string[]
): readonly Entry[] {
  return wideRecordOf(head)?.plain(names) ?? entriesOf(head)
}

/** A superset of the entries that a register or tombstone of these fields conflicts with. */
export function entriesTouchedBy (
  head: Entry | undefined,
  { names }: Shape,
  clears: boolean
): readonly Entry[] {
  return wideRecordOf(head)?.touchedBy(names, clears) ?? entriesOf(head)
}

/** A superset of the entries that a new entry conflicts with. */
export function entriesConflictingWith (index: Pick<Index, 'get'>, entry: Entry): readonly Entry[] {
  const head = index.get(entry.key)
  return wideRecordOf(head)?.meeting(entry) ?? entriesOf(head)
}

/** The distinct fields for which an entry has field states. */
export function fieldsWithStates (entry: Entry): string[] {
  return [...new Set(fieldStatesOf(entry).map(({ field }) => field))]
}

/** The live states of a field that are of the given kinds. */
export function statesOfField (
  head: Entry | undefined,
  field: string,
  matchesKind: (kind: Kind) => boolean = () => true
): FieldState[] {
  const found: FieldState[] = []
  for (const entry of wideRecordOf(head)?.withFieldStates(field, matchesKind) ?? entriesOf(head)) {
    for (const fieldState of fieldStatesOf(entry)) {
      if (fieldState.field === field && matchesKind(kindOf(fieldState))) found.push(fieldState)
    }
  }
  return found
}

/**
 * The live field states that decide what an operation does. For an increment these are the ones
 * that may have its identity, and for a maximum or minimum none.
 */
export function statesMetBy (
  head: Entry | undefined,
  operation: Operation,
  identity?: Identity
): FieldState[] {
  const { field } = operation
  const kind = kindOfOperation(operation.kind)
  if (kind.name === 'set' || kind.name === 'sequenced' || kind.name === 'document') {
    return statesOfPart(head, field, kind, kind.partOf(operation))
  }
  if (identity === undefined) return []
  return (wideRecordOf(head)?.withIdentity(hashOfIdentity(identity)) ?? entriesOf(head))
    .flatMap(fieldStatesOf).filter(fieldState =>
      fieldState.field === field && kindOf(fieldState) === kind
    )
}

/**
 * The live states of one kind in a field. @param where a part of the field, or undefined for all
 */
export function statesOfPart (
  head: Entry | undefined,
  field: string,
  kind: Kind,
  where: unknown
): FieldState[] {
  const found: FieldState[] = []
  const entries = wideRecordOf(head)?.withFieldStates(field, each => each === kind, where) ??
    entriesOf(head)
  for (const entry of entries) {
    for (const fieldState of fieldStatesOf(entry)) {
      if (where !== undefined && kind.partOf(fieldState) !== where) continue
      if (fieldState.field === field && kindOf(fieldState) === kind) found.push(fieldState)
    }
  }
  return found
}

/** At least one entry remains, because an entry can only lose to another one. */
function updateHead (index: Index, wideRecord: WideRecord): void {
  const first = wideRecord.settle()
  if (first === undefined) throw new Error('a record lost all its entries at once')
  index.set(first.key, first)
}

/** Puts the entries of a record in order again, after one of them was given its dot. */
export function sortRecord (index: Index, key: string): void {
  const wideRecord = asWideRecord(index.get(key) as Entry)
  wideRecord.sort()
  updateHead(index, wideRecord)
}

/** Removes an entry from its record permanently. */
export function removeEntry (index: Index, entry: Entry, sinks: AdmitSinks): void {
  const head = index.get(entry.key) as Entry
  if (head === entry && head.next === null) index.delete(entry.key)
  else {
    const wideRecord = asWideRecord(head)
    wideRecord.delete([entry])
    updateHead(index, wideRecord)
  }
  markSuperseded(entry, sinks)
}

function markSuperseded (entry: Entry, sinks: AdmitSinks): void {
  entry.live = false
  entry.row = NO_ROW // frees the values, even if the entry is still referred to
  entry.next = null
  sinks.onDead(entry)
}

/*
 * A snapshot of the fields and field states that entries hold, taken before a merge removes any.
 */

export interface EntryContent {
  readonly fields: ReadonlySet<string>
  /** Those of the fields that are not unset. */
  readonly values: ReadonlySet<string>
  /** Keyed by nameOfFieldState. */
  readonly fieldStates: ReadonlyMap<string, FieldState>
}

export function contentOf (entries: readonly Entry[]): EntryContent {
  return {
    fields: new Set(entries.flatMap(({ shape }) => shape.names)),
    values: new Set(entries.flatMap(({ shape }) => shape.names.slice(0, shape.set))),
    fieldStates: new Map(
      entries.flatMap(fieldStatesOf).map(fieldState => [nameOfFieldState(fieldState), fieldState])
    )
  }
}

/** A name that distinguishes the field states of one entry. */
export function nameOfFieldState (fieldState: FieldState): string {
  return JSON.stringify([fieldState.kind, fieldState.field, kindOf(fieldState).nameOf(fieldState)])
}
