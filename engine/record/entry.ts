/**
 * An entry is one write in a shard's log. Its dot (incarnation, clock) identifies it, and two
 * timestamps decide which fields it wins:
 *
 *   version   the event time of the write, or else the writer's clock
 *   stamp     the write time, by the writer's clock. It orders writes of equal version, so of
 *             two events with the same event time, the one written later wins
 *
 * Every retry carries the same version and stamp. The exception is a write without an event time
 * that was rejected as stale. It is restamped, unless a replica may already have accepted it
 * (replication/writes/write-versions.ts).
 *
 * An entry holds exactly the registers that it wins, or else field states
 * (engine/fields/registry.ts). When a later entry wins a field, the field leaves the older entry at
 * once. An entry that has lost all its fields, and hides nothing, is dead. Each replica does this
 * on its own and gets the same result, so superseding is never replicated.
 */
import { measuredBytes } from '../base/values.js'
import type { Dot, DottedFieldState } from '../fields/kind.js'
import type { FieldState, Operation } from '../fields/registry.js'
import { fieldsIn, NO_ROW, type EntryFields, type Row } from '../row/row.js'
import type { Shape } from '../row/shape.js'

/** Properties that few entries have. */
export interface Extra {
  /** The time from which its fields read as absent, or 0 for never. */
  readonly expires: number
  /**
   * The original event time, if the entry's version was raised above purged tombstones
   * (engine/write/registers.ts). Otherwise 0.
   */
  readonly late: number
  /** The write time of a put whose stamp holds its source position instead (write.ts). */
  readonly written?: number
  /**
   * The states of counters, sets and the other field kinds. An entry that has any has no registers,
   * and does not clear.
   */
  fieldStates: readonly FieldState[]
}

/** The dot under which an entry was first logged, and how often it was copied since. */
export interface Lineage extends Dot {
  readonly copies: number
}

/**
 * There may be millions of tombstones, so an entry is packed into 104 bytes. Large numbers are
 * split into 32-bit halves, which V8 stores inline. A larger number would be a heap object that has
 * to be allocated, visited by the garbage collector, and fetched for each comparison. The upper
 * halves have 21 bits, and share one property:
 *
 *   highs   versionHigh (21) | lag (6) | flags (5)
 *   lag     stampHigh - versionHigh, in units of 71 minutes. It is FAR if the write entered
 *           more than a day and a half after its event. Such an entry takes 40 bytes more
 */
const HALF = 2 ** 32
const VERSION_SHIFT = 11
const LAG_SHIFT = 5
const LAG_MASK = 0x3f
const FAR = -32
const CLEARS = 1
const DEAD = 2
const HAS_EXTRA = 4
const HAS_NEXT = 8
const HAS_BOTH = HAS_EXTRA | HAS_NEXT
const FLAGS = CLEARS | DEAD | HAS_BOTH

/** The value of `rest` in an entry that has both an Extra and a next entry. */
interface ExtraAndNext {
  readonly extra: Extra
  readonly next: Entry
}

/**
 * The properties use `declare`. Otherwise they would start as undefined, and V8 would lose their
 * types.
 */
export class Entry {
  /** The next entry of the record, an Extra, or both. The flags say which. */
  declare private rest: Entry | Extra | ExtraAndNext | null
  declare private highs: number
  declare shape: Shape
  /** The encoded values of its registers (row.ts). */
  declare bytes: string
  /** All entries of a record share one string object, which admit() assigns. */
  declare key: string
  /** In a copy of a packed record (record-table.ts), the first entry. Otherwise null. */
  declare first: Entry | null
  declare clock: number
  declare private dotIncarnation: number
  declare private versionLow: number
  declare private stampLow: number
  /** Only FAR entries have this property. The others inherit 0 from the prototype, at no cost. */
  declare private stampHighIfFar: number
  /** Only copies have this property. The others inherit null from the prototype. */
  declare copied: Lineage | null

  static {
    this.prototype.copied = null
    this.prototype.stampHighIfFar = 0
    // V8 sizes the instances of a class after the first few. Create those in the smallest form,
    // which nearly all entries have.
    Array.from({ length: 16 }, () => new Entry('', 0, 0, NO_ROW, false))
  }

  constructor (
    key: string,
    version: number,
    stamp: number,
    row: Row,
    clears: boolean,
    incarnation = 0,
    clock = 0,
    extra: Extra | null = null
  ) {
    this.rest = null
    this.highs = clears ? CLEARS : 0
    this.shape = row.shape
    this.bytes = row.bytes
    this.key = key
    this.first = null
    this.clock = clock
    this.dotIncarnation = incarnation | 0
    this.versionLow = 0
    this.stampLow = 0
    this.moveTo(version, stamp)
    if (extra !== null) this.extra = extra
  }

  /** The registers it still wins. */
  get row (): Row {
    return this.shape.names.length === 0 ? NO_ROW : { shape: this.shape, bytes: this.bytes }
  }
  set row ({ shape, bytes }: Row) {
    this.shape = shape
    this.bytes = bytes
  }

  /** The registers it still wins, as a new object: unset ones are undefined. */
  get fields (): EntryFields {
    return fieldsIn(this)
  }

  get version (): number {
    return this.versionHigh * HALF + (this.versionLow >>> 0)
  }
  get stamp (): number {
    return this.stampHigh * HALF + (this.stampLow >>> 0)
  }

  /** The write time. */
  get writtenAt (): number {
    return (this.highs & HAS_EXTRA) === 0 ? this.stamp : (this.extra as Extra).written ?? this.stamp
  }

  private get versionHigh (): number {
    return this.highs >>> VERSION_SHIFT
  }

  private get stampHigh (): number {
    const lag = this.highs << (32 - VERSION_SHIFT) >> (32 - VERSION_SHIFT + LAG_SHIFT)
    return lag === FAR ? this.stampHighIfFar : this.versionHigh + lag
  }

  /** Gives a pending entry another version and stamp. */
  moveTo (version: number, stamp: number): void {
    const versionHigh = Math.floor(version / HALF)
    const stampHigh = Math.floor(stamp / HALF)
    const lag = stampHigh - versionHigh
    const isFar = lag <= FAR || lag >= -FAR
    this.highs = versionHigh << VERSION_SHIFT | ((isFar ? FAR : lag) & LAG_MASK) << LAG_SHIFT |
      this.highs & FLAGS
    this.versionLow = version | 0
    this.stampLow = stamp | 0
    if (isFar) this.stampHighIfFar = stampHigh
  }

  /**
   * Whether it hides every older field of its record: a delete (without fields) or a replacement
   * (with fields).
   */
  get clears (): boolean {
    return (this.highs & CLEARS) !== 0
  }
  set clears (clears: boolean) {
    this.mark(CLEARS, clears)
  }

  get live (): boolean {
    return (this.highs & DEAD) === 0
  }
  set live (live: boolean) {
    this.mark(DEAD, !live)
  }

  private mark (mark: number, isSet: boolean): void {
    this.highs = isSet ? this.highs | mark : this.highs & ~mark
  }

  /** Whether the entry has neither an Extra nor a next entry. */
  get isPlain (): boolean {
    return (this.highs & HAS_BOTH) === 0
  }

  /** Null unless the entry expires, is late, unsets a field or has field states. */
  get extra (): Extra | null {
    if ((this.highs & HAS_EXTRA) === 0) return null
    return (this.highs & HAS_NEXT) === 0 ? this.rest as Extra : (this.rest as ExtraAndNext).extra
  }

  set extra (extra: Extra | null) {
    this.hang(extra, this.next)
  }

  /**
   * The next live entry of the same record, in ascending order of `isLaterThan`. No two
   * have a value for the same field.
   */
  get next (): Entry | null {
    if ((this.highs & HAS_NEXT) === 0) return null
    return (this.highs & HAS_EXTRA) === 0 ? this.rest as Entry : (this.rest as ExtraAndNext).next
  }

  set next (next: Entry | null) {
    if ((this.highs & HAS_EXTRA) !== 0) this.hang(this.extra, next)
    else {
      this.mark(HAS_NEXT, next !== null)
      this.rest = next
    }
  }

  private hang (extra: Extra | null, next: Entry | null): void {
    this.mark(HAS_EXTRA, extra !== null)
    this.mark(HAS_NEXT, next !== null)
    this.rest = extra === null ? next : next === null ? extra : { extra, next }
  }

  /** 0 while the entry is pending. That is below every real incarnation, so it loses every tie. */
  get incarnation (): number {
    return this.dotIncarnation >>> 0
  }

  get lineage (): Lineage {
    return this.copied ?? { of: this.incarnation, clock: this.clock, copies: 0 }
  }

  /** Whether it was written with a time to live, or is the unset that ends such a write. */
  get isExpiring (): boolean {
    return (this.highs & HAS_EXTRA) !== 0 && (this.extra as Extra).expires > 0
  }

  /** Whether it holds states of counters, sets or other field kinds. */
  get hasFieldStates (): boolean {
    return (this.highs & HAS_EXTRA) !== 0 && (this.extra as Extra).fieldStates.length > 0
  }

  /** Assigns the dot when a pending entry is logged. */
  setDot (incarnation: number, clock: number): void {
    this.dotIncarnation = incarnation | 0
    this.clock = clock
    const { extra } = this
    if (extra === null) return
    for (const fieldState of extra.fieldStates) {
      if ('clock' in fieldState && fieldState.clock === Infinity) {
        ;(fieldState as DottedFieldState).clock = clock
      }
    }
  }

  /**
   * Whether a write that has no dot yet is later than this entry. If version and stamp are equal,
   * it is not.
   */
  isOlderThan (version: number, stamp: number): boolean {
    const mine = this.version
    return mine === version ? this.stamp < stamp : mine < version
  }

  /**
   * Reuses this object for a later write that replaces it. The log must no longer hold the old
   * entry.
   */
  become (
    version: number,
    stamp: number,
    row: Row,
    clears: boolean,
    extra: Extra | null
  ): void {
    this.row = row
    if (extra !== this.extra) this.extra = extra
    this.clears = clears
    this.clock = 0
    this.dotIncarnation = 0
    if (this.copied !== null) this.copied = null
    this.moveTo(version, stamp)
  }

  /**
   * The strict total order of writes: by version, then stamp, then dot. A copy sorts directly after
   * its original and earlier copies of it.
   */
  isLaterThan (other: Entry): boolean {
    const { version, stamp } = this
    if (version !== other.version) return version > other.version
    if (stamp !== other.stamp) return stamp > other.stamp
    const [mine, theirs] = [this.lineage, other.lineage]
    const ahead = mine.of - theirs.of || mine.clock - theirs.clock || mine.copies - theirs.copies
    if (ahead !== 0) return ahead > 0
    if (this.dotIncarnation !== other.dotIncarnation) return this.incarnation > other.incarnation
    return this.clock > other.clock
  }
}

/** Returns a copy that is linked into no record. Admitting an entry modifies it. */
export function cloneEntry (entry: Entry): Entry {
  const { key, version, stamp, row, clears, incarnation, clock, extra, copied } = entry
  const clone = new Entry(
    key,
    version,
    stamp,
    row,
    clears,
    incarnation,
    clock,
    extra && { ...extra }
  )
  if (copied !== null) clone.copied = copied
  return clone
}

/*
 * An approximate upper bound on what an entry adds to a change of its record, in bytes. Each name
 * counts twice, because a change has it both in its values and in its list of changed fields.
 * Tombstones therefore count too.
 */

export function bytesOfEntry (entry: Entry): number {
  return entry.hasFieldStates
    ? bytesOfFieldStates(entry.extra?.fieldStates ?? [])
    : bytesOfRow(entry)
}

export function bytesOfRow ({ shape, bytes }: Row): number {
  return shape.nameBytes * 2 + bytes.length
}

export function bytesOfFieldStates (fieldStates: readonly FieldState[]): number {
  return fieldStates.reduce((sum, fieldState) => sum + bytesOfFieldChange(fieldState), 0)
}

export function bytesOfFieldChange (use: FieldState | Operation): number {
  const name = measuredBytes(use.field) * 2 + 8 // at least its size in a row that unsets it
  if ('rows' in use) return name
  if ('bytes' in use) return name + use.bytes.length
  if ('update' in use) return name + use.update.length
  if ('element' in use) return use.kind === 'add' ? name + measuredBytes(use.element) : name
  return name + ('value' in use && use.value !== undefined ? measuredBytes(use.value) : 0)
}

/**
 * The size of the operations that a record keeps for its aggregates. Readers never receive them.
 */
export function bytesOfOperations (fieldStates: readonly FieldState[]): number {
  return fieldStates.reduce(
    (sum, fieldState) => sum + ('rows' in fieldState ? fieldState.rows.length : 0),
    0
  )
}
