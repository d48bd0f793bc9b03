/**
 * The records a replica should hold, from the definition: every entry that was ever logged is kept
 * as it was logged, and a read looks at all of them that the replica has seen. Plain maps and
 * loops: no index, no Yjs, nothing superseded, nothing incremental.
 *
 * Because the oracle goes by entries and not by writes, it can say what any replica holds at any
 * time: state vectors name entries. For fields that are more than registers it follows the headings
 * in engine/fields/, and shares only the decoder of rows with them.
 */
import { decodeCbor } from '../../../engine/base/cbor.js'
import type { StateVector } from '../../../engine/base/state-vector.js'
import { readRows } from '../../../engine/fields/operation-rows.js'
import { fieldsIn } from '../../../engine/row/row.js'
import { isClearing, type Write } from '../../../engine/write/write.js'
import { MARKS, readWire, textOf, type WireEntry, type WireUpdate } from '../../fuzz/wire.js'

type FieldStateKind = 'counter' | 'add' | 'remove' | 'max' | 'min' | 'sequenced'

/**
 * A field state of an entry about a field that is more than a register. `what` and the rest are as
 * they stand in the bytes.
 */
export interface LoggedFieldState {
  readonly entry: LoggedEntry
  readonly kind: FieldStateKind
  readonly field: string
  readonly epoch: number
  /** An increment, an element, a maximum, a minimum or a sequence number. */
  readonly what: unknown
  readonly value: unknown
  /** Of an increment with an id: what tells it from others. */
  readonly id?: string
  /** Its own dot; of sets the writer and write time of the add that is made or taken back. */
  readonly of: number
  readonly clock: number
}

export interface LoggedEntry {
  readonly incarnation: number
  readonly clock: number
  readonly key: string
  readonly version: number
  readonly stamp: number
  /** An unset field is there, without a value. */
  readonly fields: Readonly<Record<string, unknown>>
  readonly clears: boolean
  /** When its fields are over; 0 for never. */
  readonly expires: number
  readonly fieldStates: readonly LoggedFieldState[]
}

export class LogOracle {
  readonly #entries = new Map<string, LoggedEntry>()

  /** Takes a delta when it is emitted: each entry whole, as no other has superseded it yet. */
  add (delta: Uint8Array): void {
    const wire = readWire(delta)
    for (const { incarnation, clock, runs } of wire.sections) {
      let next = clock
      for (const { length, entries } of runs) {
        entries?.forEach((entry, i) =>
          this.#entries.set(
            `${incarnation} ${next + i}`,
            entryOf(entry, wire, incarnation, next + i)
          )
        )
        next += length
      }
    }
  }

  /**
   * Takes a write of plain values as it was given to a shard. Unlike a delta, this shows a write
   * that the shard has wrongly dropped.
   * @param count the writer's own count, in place of the clock
   */
  addWrite (write: Write, incarnation: number, count: number): void {
    const { key, version, stamp, row } = write
    this.#entries.set(`${incarnation} ${count}`, {
      incarnation,
      clock: count,
      key,
      version,
      stamp,
      fields: fieldsIn(row) ?? {},
      clears: isClearing(write),
      expires: 0,
      fieldStates: []
    })
  }

  /**
   * Every record that is not deleted, for a reader that has seen this much and reads at this time;
   * keys and fields in order.
   */
  records (seen: StateVector | 'all', now: number): Record<string, Record<string, unknown>> {
    const visible = [...this.#entries.values()].filter(({ incarnation, clock }) =>
      seen === 'all' || clock < (seen.get(incarnation) ?? 0)
    )
    const keys = [...new Set(visible.map(({ key }) => key))].sort()
    return Object.fromEntries(
      keys.map(key => [key, recordOf(visible.filter(entry => entry.key === key), now)] as const)
        .filter(([, fields]) => Object.keys(fields).length > 0)
    )
  }
}

/**
 * Per field the latest register that no delete or replacement hides, unless there are field states:
 * then what they come to.
 */
function recordOf (entries: readonly LoggedEntry[], now: number): Record<string, unknown> {
  const lastClear = latest(entries.filter(({ clears }) => clears))
  const left = entries.filter(entry => lastClear === undefined || compare(entry, lastClear) >= 0)
  const allFieldStates = entries.flatMap(({ fieldStates }) => fieldStates)
  const names = [
    ...new Set([...left.flatMap(({ fields }) => Object.keys(fields)),
      ...allFieldStates.map(({ field }) => field)])
  ].sort()
  const read = (name: string): unknown => {
    const register = latest(left.filter(({ fields }) => name in fields))
    const ended = Math.max(lastClear?.version ?? 0, register?.version ?? 0)
    const isOver = register !== undefined && register.expires !== 0 && register.expires <= now
    return claimed(allFieldStates.filter(({ field }) => field === name), ended) ??
      (isOver ? undefined : register?.fields[name])
  }
  return Object.fromEntries(
    names.map(name => [name, read(name)] as const).filter(([, value]) => value !== undefined)
  )
}

/**
 * The value of one field, by those of its field states that no reset of the version `ended` has
 * made history (SPEC E18).
 */
function claimed (all: readonly LoggedFieldState[], ended: number): unknown {
  const fieldStates = all.filter(fieldState =>
    fieldState.epoch >= ended && !isCopy(fieldState, all) && fieldState.what !== ENDED
  )
  const of = (...kinds: readonly FieldStateKind[]): LoggedFieldState[] =>
    fieldStates.filter(({ kind }) => kinds.includes(kind))
  // Of the kinds it was used as, one is read: the first of these that has a value (SPEC E19).
  const numbered = of('sequenced')
  const value = numbered.length === 0
    ? undefined
    : numbered.reduce((a, b) => compareNumbers(b, a) > 0 ? b : a).value
  if (value !== undefined) return value
  const held = elements(of('add', 'remove'))
  if (held !== undefined) return held
  const values = (kind: FieldStateKind): number[] => of(kind).map(({ what }) => what as number)
  if (of('counter').length > 0) return values('counter').reduce((sum, by) => sum + by)
  if (of('max').length > 0) return Math.max(...values('max'))
  return of('min').length > 0 ? Math.min(...values('min')) : undefined
}

/**
 * The number of the source decides; one that was used twice goes to the later epoch, then to the
 * later entry (SPEC E17).
 */
function compareNumbers (a: LoggedFieldState, b: LoggedFieldState): number {
  return (a.what as number) - (b.what as number) || a.epoch - b.epoch || compare(a.entry, b.entry)
}

/** Of the increments with one id the earliest counts, then the greatest dot (SPEC E15). */
function isCopy (fieldState: LoggedFieldState, all: readonly LoggedFieldState[]): boolean {
  return fieldState.id !== undefined && all.some(other =>
    other.id === fieldState.id &&
    (fieldState.epoch - other.epoch || other.of - fieldState.of || other.clock - fieldState.clock) >
      0
  )
}

/**
 * Each element of which some add is not taken back, by a removal that names it or a later one of
 * the same writer (SPEC E16).
 */
function elements (fieldStates: readonly LoggedFieldState[]): unknown {
  const adds = fieldStates.filter(({ kind }) => kind === 'add')
  const there = adds.filter(add =>
    !fieldStates.some(({ kind, what, of, clock }) =>
      kind === 'remove' && what === add.what && of === add.of && clock >= add.clock
    )
  )
  const order = (element: unknown): number =>
    ['boolean', 'number', 'string'].indexOf(typeof element)
  const sorted = [...new Set(there.map(({ what }) => what as string))].sort((a, b) =>
    order(a) - order(b) || (a < b ? -1 : 1)
  )
  return sorted.length === 0 ? undefined : sorted
}

function latest (entries: readonly LoggedEntry[]): LoggedEntry | undefined {
  return [...entries].sort(compare).at(-1)
}

/** By version, write time, incarnation, clock (SPEC E3). */
function compare (a: LoggedEntry, b: LoggedEntry): number {
  return a.version - b.version || a.stamp - b.stamp || a.incarnation - b.incarnation ||
    a.clock - b.clock
}

/** By code. */
const KINDS: Record<number, FieldStateKind> = {
  5: 'sequenced',
  6: 'add',
  7: 'remove',
  10: 'counter',
  11: 'max',
  12: 'min'
}
/** Stands for the value of an increment of which only the id was logged. */
const ENDED = Symbol('ended')

function entryOf (
  { marks, key, version, stamp, shape, row, extra }: WireEntry,
  { shapes, base }: WireUpdate,
  incarnation: number,
  clock: number
): LoggedEntry {
  const { names, set } = (marks & MARKS.row) === 0 ? { names: [], set: 0 } : shapes[shape] ??
    { names: [], set: 0 }
  const values = decodeCbor(Uint8Array.from([0x99, set >> 8, set & 255, ...row])) as unknown[]
  const fields = Object.fromEntries(names.map((name, i) => [name, values[i]]))
  const [expires, , tuples] = (marks & MARKS.extra) === 0
    ? [0, 0, []]
    : decodeCbor(extra) as [number, number, FieldStateBytes[]]
  const fieldStates: LoggedFieldState[] = []
  const entry: LoggedEntry = {
    incarnation,
    clock,
    key: textOf(key),
    version: base + version,
    stamp: base + version + stamp,
    fields,
    clears: (marks & MARKS.clears) !== 0,
    expires,
    fieldStates
  }
  for (const [code, field, epoch, what, more, last] of tuples) {
    const kind = KINDS[code] as FieldStateKind
    if (more instanceof Uint8Array && code >= 10) {
      for (const { first, value, isEnded, identity, writer, sequence } of readRows(more)) {
        const id = identity !== 'none' && { id: `${writer} ${sequence}` }
        const operation = { epoch: first, what: isEnded ? ENDED : value, value: undefined, ...id }
        fieldStates.push({ entry, kind, field, of: incarnation, clock, ...operation })
      }
      continue
    }
    const dot = kind === 'add' || kind === 'remove'
      ? { of: more as number, clock: last as number }
      : { of: incarnation, clock }
    fieldStates.push({ entry, kind, field, epoch, what, value: more, ...dot })
  }
  return entry
}

type FieldStateBytes = readonly [
  kind: number,
  field: string,
  epoch: number,
  what: unknown,
  more?: unknown,
  last?: unknown
]
