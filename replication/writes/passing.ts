/** How later writes of this process to a record pass one that is on its way (overtaking.ts). */
import { keepOf, NO_ROW } from '../../engine/row/row.js'
import { hasNoEventTime, isClearing, isFutureEvent, namesIn,
  type Write } from '../../engine/write/write.js'
import type { OutgoingWrite } from './outgoing-write.js'

/** A write on its way, and what this process wrote to the record after it and was told of. */
export interface Passed {
  readonly outgoing: OutgoingWrite
  passedFields: Set<string> | undefined
  passedWhole: boolean
  /** The greatest version of these later writes. */
  passedTo: number
}

/** A write passes only those that it overlaps: it says nothing of what stands above the others. */
export function passEach (
  tickets: readonly Passed[],
  write: Write
): void {
  const { version } = write
  const names = namesIn(write)
  for (const ticket of tickets) {
    if (!overlap(ticket.outgoing.write, write)) continue
    ticket.passedTo = Math.max(ticket.passedTo, version)
    ticket.passedWhole ||= isClearing(write)
    ticket.passedFields ??= new Set()
    for (const name of names) ticket.passedFields.add(name)
  }
}

/** The part of a write that no later one of this process has written over; null where none is. */
export function leftOf (write: Write, { passedWhole, passedFields }: Passed): Write | null {
  if (passedWhole) return null
  if (write.operations !== undefined) {
    const left = write.operations.filter(({ field }) => passedFields?.has(field) !== true)
    return left.length === 0 ? null : { ...write, operations: left }
  }
  if (isClearing(write) || passedFields === undefined) return write
  const row = keepOf(write.row, name => !passedFields.has(name))
  return row === NO_ROW ? null : { ...write, row }
}

/** Whether one of them could end the other, or take something from it. No operation does. */
export function overlap (a: Write, b: Write): boolean {
  if (isClearing(a) || isClearing(b)) return true
  if (a.operations !== undefined && b.operations !== undefined) return false
  const { row: { shape }, operations } = b
  return namesIn(a).some(name =>
    operations === undefined ? shape.has(name) : operations.some(({ field }) => field === name)
  )
}

/**
 * The write of this ticket where it was called later, was sent, and has this date. One that is kept
 * back was not sent yet, and is dated anew in its turn.
 */
export function laterOf (
  { call }: OutgoingWrite,
  ticket: Passed | undefined,
  date: number
): Write | undefined {
  if (ticket === undefined) return undefined
  const { isKeptBack, write, call: its } = ticket.outgoing
  return its > call && !isKeptBack && write.version === date ? write : undefined
}

/** Whether a later write that was sent is so. */
export function hasLater (
  tickets: readonly Passed[],
  at: number,
  isSo: (write: Write) => boolean
): boolean {
  for (let i = at + 1; i < tickets.length; i++) {
    const { outgoing: { isKeptBack, write } } = tickets[i] as Passed
    if (!isKeptBack && isSo(write)) return true
  }
  return false
}

/**
 * The stamps that this process gave to writes of one record, whatever became of these. They are
 * kept while an earlier call is on its way, and so for one timeout at most.
 */
export class OwnStamps {
  /** By stamp. */
  readonly #calls = new Map<number, number>()
  #tidyAbove = 0

  /** @param oldest the first call that is still on its way */
  add (stamp: number, call: number, oldest: number): void {
    if (this.#calls.set(stamp, call).size <= this.#tidyAbove) return
    this.#tidyAbove = keepSince(this.#calls, oldest) * 2
  }

  /** Whether the stamp is of this call, or of a later one. */
  isSince (stamp: number, call: number): boolean {
    return (this.#calls.get(stamp) ?? -1) >= call
  }
}

/**
 * The writes to one record that have failed, and may stand all the same. An earlier write must not
 * be dated above them, nor be left out for their sake. Of each kind the last call is kept, while
 * an earlier call is on its way.
 */
export class WritesInDoubt {
  #last = 0
  #lastClear = 0
  /** Both by field. */
  readonly #written = new Map<string, number>()
  readonly #operated = new Map<string, number>()
  #tidyAbove = 0

  /** @param oldest the first call that is still on its way */
  add ({ write, call }: OutgoingWrite, oldest: number): void {
    if (!hasNoEventTime(write) && !isFutureEvent(write)) return // its time says what it comes after
    this.#last = Math.max(this.#last, call)
    if (isClearing(write)) this.#lastClear = Math.max(this.#lastClear, call)
    const calls = write.operations === undefined ? this.#written : this.#operated
    for (const name of namesIn(write)) calls.set(name, Math.max(calls.get(name) ?? 0, call))
    if (this.#written.size + this.#operated.size <= this.#tidyAbove) return
    this.#tidyAbove = (keepSince(this.#written, oldest) + keepSince(this.#operated, oldest)) * 2
  }

  /** Whether one of them was called after this write, and overlaps it. */
  isAfter (write: Write, call: number): boolean {
    if ((isClearing(write) ? this.#last : this.#lastClear) > call) return true
    const kinds = write.operations === undefined ? [this.#written, this.#operated] : [this.#written]
    return namesIn(write).some(name => kinds.some(calls => (calls.get(name) ?? 0) > call))
  }
}

/** @returns how many are left */
function keepSince (calls: Map<unknown, number>, oldest: number): number {
  for (const [each, call] of calls) if (call < oldest) calls.delete(each)
  return calls.size
}
