/**
 * The reference model for typed fields, such as counters, sets and documents, and for registers
 * that expire. It records the operations on each key. Each kind of key has its own operations, and
 * an oracle that decides which records may result from them.
 *
 * The kind is part of the key, so a record that shows up anywhere can be checked. The model for
 * plain registers (oracle-registers.ts) delegates all such keys to this one.
 */
import type { Fields, Value } from '../../engine/base/values.js'
import type { Element } from '../../engine/fields/set.js'
import type { Where } from '../../engine/query/query.js'
import { describeConcern, type WriteConcern } from '../../replication/deltas/write-concern.js'
import { CounterRange } from './oracle-rules.js'

/* An operation on a typed field, with the outcome that its writer saw. */

export interface Increment {
  readonly field: string
  readonly by: number
}
/**
 * `resets` means that the operation deletes the counter. `seen` means that the replica on the
 * writer's own node took it, which had seen all earlier operations.
 */
export interface OwnIncrement {
  readonly by: number
  readonly resets: boolean
  readonly seen: boolean
}
/**
 * `seen` means that only the replica on the sending node took the operation. For a removal it also
 * means that this replica had seen the add.
 */
export interface ElementChange {
  readonly add: boolean
  readonly elements: readonly Element[]
  readonly seen: boolean
}
export interface Bound {
  readonly field: 'max' | 'min'
  readonly value: number
}
/** A patch without a value unsets the field. */
export interface Sequenced {
  readonly sequence: number
  readonly value: Value | undefined
}
/** A write to registers with an event time, from which `order` is derived. */
export interface TimedWrite {
  readonly order: number
  readonly sets: Fields
  readonly unsets: readonly string[]
  /** The write replaces or deletes the whole record. */
  readonly clears: boolean
  /** 'soon' if the fields expire before the run ends, 'late' if they expire after it. */
  readonly ends?: 'soon' | 'late'
  readonly expiresMs?: number
}

/**
 * Does one of these: adds to the counter `n`, deletes the record, or adds or removes an element of
 * `tags`.
 */
export interface AfterDeleteOp {
  readonly by?: number
  readonly ends?: boolean
  readonly adds?: string
  readonly removes?: string
}

/** An event of a log. It may be sent any number of times. */
export interface LoggedEvent {
  readonly offset: number
  readonly action: 'increment' | 'raise' | 'add' | 'remove' | 'delete'
  readonly atMs: number
  readonly value: number
}

/** An edit lists the ids of the edits that it saw, and of those whose words it deletes. */
export interface DocumentChange {
  readonly action: 'edit' | 'delete' | 'outdated'
  saw: readonly number[]
  removes: readonly number[]
}

export interface Bodies {
  counter: Increment
  own: OwnIncrement
  set: ElementChange
  bound: Bound
  sequenced: Sequenced
  dated: TimedWrite
  ended: AfterDeleteOp
  events: LoggedEvent
  document: DocumentChange
}
export type FieldKey = keyof Bodies

export interface FieldOp<K extends FieldKey = FieldKey> {
  readonly id: number
  /** `cluster/cache`. */
  readonly place: string
  readonly key: string
  readonly body: Bodies[K]
  concern: WriteConcern
  /** Replicas that must hold it before it is acknowledged. */
  needed: number
  readonly submittedMs: number
  /** When the operation was acknowledged to the writer. */
  ackedMs: number | undefined
  /** When the writer got any answer. */
  endedMs: number | undefined
  outcome: 'open' | 'acked' | 'unchanged' | 'unknown'
  error?: string
}

/** The input of an oracle. */
interface Evidence<K extends FieldKey> {
  readonly ops: ReadonlyArray<FieldOp<K>>
  /** The guaranteed operations, which are certain to survive. */
  readonly sure: ReadonlySet<FieldOp<K>>
  /** Whether an operation was guaranteed, counting only the losses up to that time. */
  readonly wasSure: (op: FieldOp<K>, untilMs: number) => boolean
  /** Whether no message is in flight any more. */
  readonly final: boolean
  /** Whether even fields with a TTL beyond the end of the run may have expired. */
  readonly endsEarly: boolean
}

/** @returns a description of what is wrong with the record, or null */
type FieldOracle<K extends FieldKey> = (fields: Fields, evidence: Evidence<K>) => string | null

export function keyOf (cluster: string, cache: string, kind: FieldKey, name: string): string {
  return `${cluster}.${cache}.t.${kind}.${name}`
}

export function kindOfKey (key: string): FieldKey | undefined {
  return /^[^.]+\.[^.]+\.t\.([^.]+)\./.exec(key)?.[1] as FieldKey | undefined
}

function describe (op: FieldOp): string {
  const outcome = op.ackedMs === undefined ? op.outcome : `acked at ${op.ackedMs.toFixed(1)}`
  return `operation ${op.id} ${JSON.stringify(op.body)} (concern ${
    describeConcern(op.concern)
  }, submitted at ${op.submittedMs.toFixed(1)}, ${outcome}${
    op.error === undefined ? '' : `: ${op.error}`
  })`
}

/** Describes a field of the record that was never written, or returns null. */
function unknownFieldIn (fields: Fields, known: readonly string[]): string | null {
  const unknown = Object.keys(fields).find(field => !known.includes(field))
  return unknown === undefined ? null : `field ${unknown} was never written`
}

/*
 * The oracle for counters (SPEC E15, R11). A counter equals the sum of all guaranteed increments
 * plus any subset of the uncertain ones. If none is uncertain, only one value is right.
 */

const COUNTER_FIELDS = ['n', 'm']

const checkCounters: FieldOracle<'counter'> = (fields, { ops, sure }) => {
  for (const field of COUNTER_FIELDS) {
    const increments = ops.filter(({ body }) => body.field === field)
    const problem = checkCounterRange(
      fields[field] ?? 0,
      increments.map(op => ({ op, by: op.body.by, sure: sure.has(op) }))
    )
    if (problem !== null) return `counter ${field} ${problem}`
  }
  return unknownFieldIn(fields, COUNTER_FIELDS)
}

/**
 * Checks a counter with a single writer, which awaits each increment and occasionally deletes the
 * counter. Increments that the delete had seen are gone, and later ones count (SPEC E18). A replica
 * on another node may accept an increment without having seen the delete.
 */
const checkOwnCounter: FieldOracle<'own'> = (fields, { ops, sure }) => {
  const exact = ops.every(op => op.body.seen && (sure.has(op) || op.outcome === 'unchanged'))
  const counted = exact
    ? ops.slice(
      ops.findLastIndex(({ body, outcome }) => body.resets && outcome !== 'unchanged') + 1
    )
    : ops
  const problem = checkCounterRange(
    fields['n'] ?? 0,
    counted.map(op => ({ op, by: op.body.by, sure: exact && sure.has(op) }))
  )
  return problem === null ? unknownFieldIn(fields, ['n']) : `counter n ${problem}`
}

/** Describes how a counter is outside the range that its increments allow, or returns null. */
function checkCounterRange (
  value: unknown,
  increments: ReadonlyArray<{ readonly op: FieldOp, readonly by: number, readonly sure: boolean }>
): string | null {
  if (typeof value !== 'number' || !Number.isInteger(value)) return 'is no whole number'
  const range = new CounterRange()
  for (const { op, by, sure } of increments) if (op.outcome !== 'unchanged') range.add(by, sure)
  if (range.allows(value)) return null
  const { least, most } = range
  const doubtful = increments.filter(({ sure }) => !sure).map(({ op }) => describe(op))
  const certain = increments.filter(({ sure }) => sure).slice(-3).map(({ op }) => describe(op))
  return `is ${value} and must be ${
    least === most ? least : `${least} to ${most}`
  }: ${increments.length} increments, not certain are ${doubtful.slice(-3).join(', ') || 'none'}` +
    (certain.length === 0 ? '' : `; the last certain ones are ${certain.join(', ')}`)
}

/*
 * The oracle for registers with event times, under puts, replacements, unsets, deletes and expiry
 * (SPEC E3, E23). Each field shows a possible write, and no guaranteed write is later than that
 * one. At the end, fields that had to expire are gone.
 */

const checkTimedWrites: FieldOracle<'dated'> = (fields, evidence) => {
  const { ops } = evidence
  const names = [...new Set(ops.flatMap(({ body }) => Object.keys(body.sets)))]
  const possible = ops.filter(({ outcome }) => outcome !== 'unchanged')
  for (const field of names) {
    const problem = checkTimedField(field, fields[field], possible, evidence)
    if (problem !== null) return `${field} ${problem}`
  }
  return unknownFieldIn(fields, names)
}

function checkTimedField (
  field: string,
  shown: Value | undefined,
  possible: ReadonlyArray<FieldOp<'dated'>>,
  { sure, final, endsEarly }: Evidence<'dated'>
): string | null {
  const touching = possible.filter(({ body }) =>
    body.clears || Object.hasOwn(body.sets, field) || body.unsets.includes(field)
  )
  const matching = touching.filter(({ body }) =>
    shown === undefined ? leavesNothing(body, field, endsEarly) : body.sets[field] === shown
  )
  if (shown !== undefined && matching.length === 0) return 'shows a value that was never written'
  if (!final) return null
  const lasting = shown === undefined
    ? matching
    : matching.filter(({ body }) => body.ends !== 'soon')
  if (shown !== undefined && lasting.length === 0) {
    return `shows what has expired: ${describe(matching[0] as FieldOp)}`
  }
  const newest = lasting.reduce((latest, { body }) => Math.max(latest, body.order), -Infinity)
  const missed = touching.find(op => sure.has(op) && op.body.order > newest)
  if (missed === undefined) return null
  if (shown === undefined) return `is missing: ${describe(missed)}`
  const source = lasting.find(({ body }) => body.order === newest) as FieldOp
  return `shows an older write than ${describe(missed)}: that of ${describe(source)}`
}

function leavesNothing (body: TimedWrite, field: string, endsEarly: boolean): boolean {
  return !Object.hasOwn(body.sets, field) || body.ends === 'soon' ||
    (endsEarly && body.ends === 'late')
}

/*
 * The oracle for documents (SPEC E34). Each edit adds its id to a map, and inserts a word into a
 * text.
 *
 * - A guaranteed edit is visible, unless it built on one that was lost.
 * - A word is visible exactly if its edit is, and no visible edit has deleted it.
 * - Nothing of a deleted generation is visible.
 */

export const DOCUMENT_FIELD = 'page'
export const WORDS = /\((\d+)_*\)/g

export function wordOf (id: number, padding: number): string {
  return `(${id}${'_'.repeat(padding)})`
}

/** The ids of the edits that a record shows, and its text. */
function contentOf (fields: Fields): { edits: Set<number>, text: string } {
  const { log = {}, text = '' } = (fields[DOCUMENT_FIELD] ?? {}) as { log?: object, text?: string }
  return { edits: new Set(Object.keys(log).map(Number)), text }
}

const checkDocuments: FieldOracle<'document'> = (fields, { ops, sure, final }) => {
  const { edits, text } = contentOf(fields)
  const possible = new Set(ops.filter(op => op.outcome !== 'unchanged').map(({ id }) => id))
  const words = [...text.matchAll(WORDS)].map(([, id]) => Number(id))
  const unknown = [...edits, ...words].find(id => !possible.has(id))
  if (unknown !== undefined) return `shows edit ${unknown}, which was refused or never made`
  if (text.replace(WORDS, '') !== '') return 'has a broken word'
  if (new Set(words).size < words.length) return 'has a word twice'
  if (!final) return unknownFieldIn(fields, [DOCUMENT_FIELD])

  const deletion = ops.find(({ id, body }) => body.action === 'delete' && possible.has(id))
  if (deletion !== undefined && !sure.has(deletion)) return null
  const current = ops.filter(op => op.body.action === 'edit' && op.id > (deletion?.id ?? -1))
  const revived = [...edits, ...words].find(id => !current.some(op => op.id === id))
  if (revived !== undefined) return `shows edit ${revived}, which is of a deleted generation`
  const lost = new Set(current.filter(op => !edits.has(op.id) && !sure.has(op)).map(({ id }) => id))
  for (const op of current) {
    const removals = current.filter(({ body }) => body.removes.includes(op.id))
    const isShown = words.includes(op.id)
    if (isShown && removals.some(({ id }) => edits.has(id))) return `${describe(op)} is not deleted`
    if (!sure.has(op) || op.body.saw.some(id => lost.has(id))) continue
    const mayBeDeleted = removals.some(({ id }) => possible.has(id))
    if (!edits.has(op.id) || (!isShown && !mayBeDeleted)) return `lacks ${describe(op)}`
  }
  return unknownFieldIn(fields, [DOCUMENT_FIELD])
}

/*
 * The oracle for records that were deleted once (SPEC R18, R20). Operations on such a record resume
 * only when every replica knows of the delete. So everything before the delete is gone, and every
 * operation after it counts, whichever replica took it.
 *
 * If every replica had an element and its removal is guaranteed, the element is gone, however many
 * replicas took its add. The exception is an add that was lost before the removal: the removal
 * never saw it, and a store that was declared lost may bring it back.
 */

const checkAfterDelete: FieldOracle<'ended'> = (fields, { ops, sure, wasSure, final }) => {
  const end = ops.find(({ body }) => body.ends === true)
  const isPast = (op: FieldOp<'ended'>): boolean => end !== undefined && op.id < end.id
  const increments = ops
    .filter(op => op.body.by !== undefined && !(isPast(op) && end !== undefined && sure.has(end)))
    .map(op => ({ op, by: op.body.by ?? 0, sure: sure.has(op) && !isPast(op) }))
  const problem = checkCounterRange(fields['n'] ?? 0, increments)
  if (problem !== null) return `counter n ${problem}`
  const held = fields['tags'] ?? []
  if (!Array.isArray(held)) return 'tags is no set'
  for (const add of ops) {
    const { adds } = add.body
    if (adds === undefined) continue
    const removal = ops.find(({ body }) => body.removes === adds)
    const isHeld = held.includes(adds)
    const isRemoved = removal !== undefined && sure.has(removal) &&
      wasSure(add, removal.ackedMs ?? Infinity)
    if (final && isHeld && isRemoved) {
      return `element ${adds} is back: ${describe(removal)}, after ${describe(add)}`
    }
    if (!isHeld && removal === undefined && sure.has(add)) {
      return `element ${adds} is missing: ${describe(add)}`
    }
  }
  return unknownFieldIn(fields, ['n', 'tags'])
}

/*
 * The oracle for records that are fed from an event log (SPEC E9, E15 to E18). Only event times
 * decide. A delete cancels all events with an earlier time, and each event counts once, however
 * often and in whichever order it was sent. If every event is guaranteed, only one record is right.
 */

const ELEMENTS = [0, 1, 2]

interface EventOutcome extends LoggedEvent {
  readonly isSure: boolean
}

export function elementOf ({ value }: LoggedEvent): number {
  return value % ELEMENTS.length
}

const checkEvents: FieldOracle<'events'> = (fields, { ops, sure }) => {
  const possible = ops.filter(({ outcome }) => outcome !== 'unchanged')
  const log = [...Map.groupBy(possible, ({ body }) => body.offset).values()].flatMap(sent =>
    sent.slice(0, 1).map(({ body }) => ({ ...body, isSure: sent.some(op => sure.has(op)) }))
  )
  const deletes = log.filter(({ action }) => action === 'delete')
  const least = Math.max(0, ...deletes.filter(({ isSure }) => isSure).map(({ atMs }) => atMs))
  const problems = [least, ...deletes.map(({ atMs }) => atMs).filter(atMs => atMs > least)]
    .map(deletedAt => problemOf(fields, log.filter(({ atMs }) => atMs >= deletedAt)))
  return problems.includes(null)
    ? unknownFieldIn(fields, ['n', 'max', 'tags'])
    : `${problems[0]}, after the delete at ${least}`
}

/** @param log the events that no delete has cancelled */
function problemOf (
  { n = 0, max = 0, tags = [] }: Fields,
  log: readonly EventOutcome[]
): string | null {
  const of = (wanted: LoggedEvent['action']) => log.filter(({ action }) => action === wanted)
  const range = new CounterRange()
  for (const { value, isSure } of of('increment')) range.add(value, isSure)
  if (!range.allows(Number(n))) return `n must be from ${range.least} to ${range.most}`
  const raises = of('raise')
  if (max !== 0 && !raises.some(({ value }) => value === max)) return 'max has no event'
  if (raises.some(({ isSure, value }) => isSure && value > Number(max))) return 'max is too low'
  for (const element of ELEMENTS) {
    const latest = (action: 'add' | 'remove', onlySure: boolean): number =>
      of(action).filter(it => elementOf(it) === element && (it.isSure || !onlySure))
        .reduce((last, { atMs }) => Math.max(last, atMs), action === 'add' ? -1 : 0)
    const isHeld = Array.isArray(tags) && tags.includes(element)
    if (isHeld !== latest('add', !isHeld) >= latest('remove', isHeld)) {
      return `element ${element} is ${isHeld ? 'back' : 'missing'}`
    }
  }
  return null
}

/*
 * The oracle for maxima and minima (SPEC E17). Each reads as a submitted value that is at least as
 * extreme as every guaranteed one.
 */

const EXTREME_FIELDS = ['max', 'min'] as const

const checkExtremes: FieldOracle<'bound'> = (fields, { ops, sure }) => {
  for (const field of EXTREME_FIELDS) {
    const better = (a: number, b: number): boolean => field === 'max' ? a > b : a < b
    const shown = fields[field]
    const submitted = ops.filter(({ body, outcome }) =>
      body.field === field && outcome !== 'unchanged'
    )
    if (shown !== undefined && !submitted.some(({ body }) => body.value === shown)) {
      return `${field} is ${JSON.stringify(shown)}, which was never set`
    }
    const missed = submitted.find(op =>
      sure.has(op) && (shown === undefined || better(op.body.value, shown as number))
    )
    if (missed !== undefined) return `${field} lacks ${describe(missed)}`
  }
  return unknownFieldIn(fields, EXTREME_FIELDS)
}

/*
 * The oracle for a field that is ordered by sequence numbers from its source (SPEC E17). The field
 * shows the guaranteed write with the greatest number, or a later one.
 */

const SEQUENCED_FIELD = 'price'

const checkSequenced: FieldOracle<'sequenced'> = (fields, { ops, sure }) => {
  const shown = fields[SEQUENCED_FIELD]
  const possible = ops.filter(({ outcome }) => outcome !== 'unchanged')
  const atLeast = possible.filter(op => sure.has(op)).reduce(
    (greatest, { body }) => Math.max(greatest, body.sequence),
    -1
  )
  const same = possible.filter(({ body }) => body.value === shown)
  if (shown !== undefined && same.length === 0) {
    return `${SEQUENCED_FIELD} shows what was never written`
  }
  const nothingYet = shown === undefined && atLeast < 0
  if (!nothingYet && !same.some(({ body }) => body.sequence >= atLeast)) {
    const missed = possible.find(op => sure.has(op) && op.body.sequence === atLeast)
    const source = same.at(-1)
    return `${SEQUENCED_FIELD} is older than ${
      missed === undefined ? 'it may be' : describe(missed)
    }` +
      (source === undefined ? '' : `: that of ${describe(source)}`)
  }
  return unknownFieldIn(fields, [SEQUENCED_FIELD])
}

/*
 * The oracle for sets (SPEC E16). A removal cancels the adds that its replica had seen. Little can
 * be promised if any replica, or several, may have taken the removal. Two things do hold:
 *
 * - A guaranteed add is present, unless a removal was attempted that may have seen it.
 * - An element is gone if a guaranteed removal saw its only add, however many replicas took that
 *   add.
 *
 * A removal cannot have seen an add if it finished before the add began and was sent to only one
 * replica.
 */

const SET_FIELD = 'tags'

const checkSets: FieldOracle<'set'> = (fields, { ops, sure, final }) => {
  const held = fields[SET_FIELD] ?? []
  if (!Array.isArray(held) || held.length === 0 && SET_FIELD in fields) return 'is no set'
  if (new Set(held).size !== held.length) return 'holds an element twice'
  const byElement = operationsByElement(ops)
  const unknown = (held as Element[]).find(element =>
    byElement.get(element)?.some(op => op.body.add && mayCount(op)) !== true
  )
  if (unknown !== undefined) return `holds ${String(unknown)}, which was never added`
  if (final) {
    for (const [element, changes] of byElement) {
      const problem = checkElement(held.includes(element), changes.filter(mayCount), sure)
      if (problem !== null) return `element ${String(element)} ${problem}`
    }
  }
  return unknownFieldIn(fields, [SET_FIELD])
}

interface ElementIndex {
  readonly byElement: Map<Element, Array<FieldOp<'set'>>>
  /** How many operations have been indexed. */
  count: number
}

/**
 * Keyed by the operation list of a record, which only grows. The index is kept because a set is
 * checked each time it is seen.
 */
const INDEXES = new WeakMap<object, ElementIndex>()

function operationsByElement (ops: ReadonlyArray<FieldOp<'set'>>): ElementIndex['byElement'] {
  const index: ElementIndex = INDEXES.get(ops) ?? { byElement: new Map(), count: 0 }
  INDEXES.set(ops, index)
  const { byElement } = index
  for (const op of ops.slice(index.count)) {
    for (const element of op.body.elements) {
      byElement.set(element, [...byElement.get(element) ?? [], op])
    }
  }
  index.count = ops.length
  return byElement
}

function mayCount ({ outcome }: FieldOp<'set'>): boolean {
  return outcome !== 'unchanged'
}

function checkElement (
  isHeld: boolean,
  changes: ReadonlyArray<FieldOp<'set'>>,
  sure: ReadonlySet<FieldOp<'set'>>
): string | null {
  const adds = changes.filter(({ body }) => body.add)
  const removals = changes.filter(({ body }) => !body.add)
  if (isHeld) {
    const [add, ...others] = adds
    const removal = removals.find(op => op.body.seen && sure.has(op))
    return add !== undefined && others.length === 0 && removal !== undefined
      ? `is back: ${describe(removal)} had seen ${describe(add)}`
      : null
  }
  const lost = adds.find(add =>
    sure.has(add) &&
    removals.every(removal =>
      removal.body.seen && removal.id < add.id && (removal.endedMs ?? Infinity) <= add.submittedMs
    )
  )
  return lost === undefined
    ? null
    : `is missing: ${describe(lost)}, and no removal can have seen it`
}

const ORACLES: { readonly [K in FieldKey]: FieldOracle<K> } = {
  counter: checkCounters,
  own: checkOwnCounter,
  set: checkSets,
  bound: checkExtremes,
  sequenced: checkSequenced,
  dated: checkTimedWrites,
  ended: checkAfterDelete,
  events: checkEvents,
  document: checkDocuments
}

/**
 * Whether an operation was acknowledged and is certain to survive. Losses after `untilMs` do not
 * count.
 */
export type IsGuaranteed = (
  op: Pick<FieldOp, 'place' | 'key' | 'concern' | 'needed' | 'submittedMs' | 'ackedMs' | 'outcome'>,
  untilMs?: number
) => boolean

export class FieldsModel {
  readonly ops: FieldOp[] = []
  /**
   * The caches in which a node ran alone with its clock far ahead, so that long TTLs may have
   * expired.
   */
  readonly endsEarly = new Set<string>()
  readonly #byKey = new Map<string, Map<string, FieldOp[]>>()
  readonly #ended = new Map<string, readonly string[]>()
  /**
   * Records whose delete was unknown to a newly started cluster. When that cluster meets the old
   * one, they lack its increments until these are reapplied (SPEC E18). If they have no elements,
   * they read as deleted meanwhile.
   */
  readonly unknownDeletes = new Set<string>()
  readonly #isGuaranteed: IsGuaranteed
  /**
   * The last record that passed, by place and key. Most records do not change between two checks.
   */
  readonly #lastPassed = new Map<string, string>()

  constructor (isGuaranteed: IsGuaranteed) {
    this.#isGuaranteed = isGuaranteed
  }

  submit<K extends FieldKey> (
    op: Pick<FieldOp<K>, 'place' | 'key' | 'concern' | 'needed' | 'submittedMs'> & {
      readonly body: Bodies[K]
    }
  ): FieldOp<K> {
    const full: FieldOp<K> = {
      ...op,
      id: this.ops.length,
      ackedMs: undefined,
      endedMs: undefined,
      outcome: 'open'
    }
    this.add(full)
    return full
  }

  /** Adds a complete operation, including its outcome. */
  add (op: FieldOp): void {
    this.ops.push(op)
    let keys = this.#byKey.get(op.place)
    if (keys === undefined) this.#byKey.set(op.place, keys = new Map<string, FieldOp[]>())
    const ofKey = keys.get(op.key)
    if (ofKey === undefined) keys.set(op.key, [op])
    else ofKey.push(op)
  }

  keys (place: string): string[] {
    return [...this.#byKey.get(place)?.keys() ?? []]
  }

  of<K extends FieldKey> (place: string, key: string): ReadonlyArray<FieldOp<K>> {
    return (this.#byKey.get(place)?.get(key) ?? []) as Array<FieldOp<K>>
  }

  /**
   * Notes that every replica knows of the delete of this record, so operations on it can resume.
   */
  end (place: string, key: string): void {
    this.#ended.set(place, [...this.ended(place), key])
  }
  /**
   * Notes that a node starts a new cluster, which accepts operations without knowing of the deletes
   * so far.
   */
  noteNewCluster (cluster: string): void {
    for (const [place, keys] of this.#ended) {
      if (place.startsWith(`${cluster}/`)) { for (const key of keys) this.unknownDeletes.add(key) }
    }
  }
  ended (place: string): readonly string[] {
    return this.#ended.get(place) ?? []
  }

  get guaranteed (): number {
    return this.ops.filter(op => this.#isGuaranteed(op)).length
  }

  /** Returns the records that no reader can have seen as expired too early. */
  lasting (place: string, records: ReadonlyMap<string, Fields>): ReadonlyMap<string, Fields> {
    if (!this.endsEarly.has(place)) return records
    return new Map([...records].filter(([key]) => kindOfKey(key) !== 'dated'))
  }

  /**
   * Describes what is wrong with a record, or returns null.
   * @param final whether no message is in flight any more
   */
  check (place: string, key: string, fields: Fields | undefined, final: boolean): string | null {
    const ops = this.of(place, key)
    const oracle = ORACLES[kindOfKey(key) as FieldKey] as FieldOracle<FieldKey> | undefined
    if (ops.length === 0 || oracle === undefined) {
      return `${place} has a key ${key} that was never written there`
    }
    const id = `${place} ${key}`
    const seen = JSON.stringify(fields ?? null)
    if (!final && this.#lastPassed.get(id) === seen) return null
    const sure = new Set(final ? ops.filter(op => this.#isGuaranteed(op)) : [])
    const problem = oracle(fields ?? {}, {
      ops,
      sure,
      wasSure: this.#isGuaranteed,
      final,
      endsEarly: this.endsEarly.has(place)
    })
    if (problem !== null) return `${key}: ${problem}; it reads as ${seen.slice(0, 200)}`
    this.#lastPassed.set(id, seen)
    return null
  }
}

/*
 * Detects that a reader received an older state of a record than before (SPEC C2). Versions show
 * this for registers, but not for typed fields: the greater of two maxima wins even if it was
 * written earlier, and the record then has the older version. Maxima, minima and sequence numbers
 * are compared by value. Counters and sets cannot be checked.
 */

export interface DeliveredState {
  readonly version: number
  readonly fields: Fields
}

/** @returns a description of the value that went back, or null */
export function regressionOf (
  key: string,
  before: DeliveredState,
  now: DeliveredState
): string | null {
  switch (kindOfKey(key)) {
    case 'counter':
    case 'events':
    case 'own':
    case 'set':
      return null
    case 'document': {
      const [missing] = contentOf(before.fields).edits.difference(contentOf(now.fields).edits)
      return missing === undefined || key.includes('.deleted.') ? null : `edit ${missing} is gone`
    }
    case 'bound':
      if (Number(now.fields['max'] ?? -Infinity) < Number(before.fields['max'] ?? -Infinity)) {
        return `max ${String(now.fields['max'])} after ${String(before.fields['max'])}`
      }
      return Number(now.fields['min'] ?? Infinity) > Number(before.fields['min'] ?? Infinity)
        ? `min ${String(now.fields['min'])} after ${String(before.fields['min'])}`
        : null
    case 'sequenced':
      return (sequenceOf(now.fields) ?? Infinity) < (sequenceOf(before.fields) ?? -Infinity)
        ? `${String(now.fields['price'])} after ${String(before.fields['price'])}`
        : null
    default:
      return now.version < before.version ? `version ${now.version} after ${before.version}` : null
  }
}

/**
 * Returns undefined if the field was unset, because the sequence number of that patch is not
 * visible.
 */
function sequenceOf ({ price }: Fields): number | undefined {
  return typeof price === 'string' ? Number(price.split(' ')[1]) : undefined
}

/**
 * Describes the first query condition that a record does not meet, or returns null. It evaluates
 * the few conditions that the workloads use by itself, because the engine's evaluation is under
 * test.
 */
export function unmetCondition (fields: Fields, where: Where): string | null {
  for (const [field, condition] of Object.entries(where)) {
    const value = fields[field]
    if (typeof condition !== 'object' || condition === null) {
      if (value !== condition) return `has ${field} ${JSON.stringify(value)}`
      continue
    }
    if (typeof value !== 'number') return `has ${field} ${JSON.stringify(value)}`
    const { gte = -Infinity, lt = Infinity } = condition
    if (value < Number(gte) || value >= Number(lt)) return `has ${field} ${value}`
  }
  return null
}
