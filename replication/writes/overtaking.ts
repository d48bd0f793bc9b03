/**
 * Writes that a holder did not take because something newer stands there (D18): the clock of this
 * process is behind another, or another write came first. The write is dated anew, above that, and
 * sent again: the holder has not taken it, so nothing of it is to be seen yet.
 *
 *   overtaken --> dated anew            the usual case
 *             --> as it is              what stands above it was written later by this process too,
 *                                       or while an earlier copy of it may have stood
 *             --> again, a little later a later write of this process to the same fields is still
 *                                       on its way: dated anew, this one would come after it
 *             --> refused               nothing of the above is certain, or its date would lie in
 *                                       the future
 *
 * So the writes of one process keep their order. Only writes dated by a clock take part: an event
 * time says itself what it comes after. Only a reset overtakes an operation, and an add the removal
 * of its element. One that is taken as it is came before that reset, which ends it (SPEC E18), or
 * before that add, which it leaves alone.
 */
import { FutureVersionError, OvertakenError, ShadowedError } from '../../engine/errors.js'
import type { HybridClock } from '../../engine/base/hlc.js'
import type { Limits } from '../../engine/limits.js'
import { writeRetryMs } from '../../engine/timing.js'
import { keepOf, NO_ROW } from '../../engine/row/row.js'
import { isClearing, isPut, hasNoEventTime, namesIn, type Write } from '../../engine/write/write.js'
import type { OutgoingWrite } from './outgoing-write.js'

export type Overtaken =
  | { readonly step: 'send', readonly write: Write }
  | { readonly step: 'send-as-it-is' }
  | { readonly step: 'wait', readonly pauseMs: number }
  | { readonly step: 'refuse', readonly error: OvertakenError | ShadowedError | FutureVersionError }

/** A write on its way, and what this process wrote to the record after it and was told of. */
interface Ticket {
  readonly outgoing: OutgoingWrite
  /**
   * The time when it entered, as a version. One that was tried on this node first may have been
   * seen from the time of its own version on.
   */
  readonly enteredAt: number
  passedFields: Set<string> | undefined
  passedWhole: boolean
  /** The greatest version of these later writes. */
  passedTo: number
  /** The last of them that has an event time: it counts where it is what stands above. */
  lastEvent: Write | undefined
  waits: number
  /** How often the write was dated anew. */
  timesAnew: number
}

/** Thousands may be on their way to one record: no step may look at each of them. */
interface RecordTickets {
  /** In the order in which they were called. */
  readonly inOrder: Ticket[]
  /** By the version of each, once one of them was overtaken. */
  byDate: Map<number, Ticket> | undefined
  /** The last writes that were dated anew: at most limits.maxComparedWrites. */
  anew?: Write[]
  /** The call of the last delete or replacement that came behind another write. */
  lastClear?: number
}

const NONE: readonly Ticket[] = []

export class Overtaking {
  readonly #clock: HybridClock
  readonly #limits: Limits
  /** By key. */
  readonly #onTheirWay = new Map<string, RecordTickets>()

  constructor (clock: HybridClock, limits: Limits) {
    this.#clock = clock
    this.#limits = limits
  }

  /** @param enteredAt as in its ticket, where that was a while ago */
  begun (outgoing: OutgoingWrite, enteredAt?: number): void {
    const { write } = outgoing
    if (!hasNoEventTime(write)) return
    const ticket = {
      outgoing,
      enteredAt: enteredAt ?? (outgoing.mayStand ? write.version : this.#clock.now()),
      passedFields: undefined,
      passedWhole: false,
      passedTo: 0,
      lastEvent: undefined,
      waits: 0,
      timesAnew: 0
    }
    const tickets = this.#onTheirWay.get(write.key)
    if (tickets === undefined) {
      this.#onTheirWay.set(write.key, { inOrder: [ticket], byDate: undefined })
      return
    }
    tickets.inOrder.push(ticket)
    if (isClearing(write)) tickets.lastClear = outgoing.call
    tickets.byDate?.set(write.version, ticket)
  }

  ended (outgoing: OutgoingWrite, isTaken: boolean): void {
    const { write } = outgoing
    const tickets = this.#onTheirWay.get(write.key)
    if (tickets === undefined) return
    const { inOrder, byDate } = tickets
    if (isTaken && !hasNoEventTime(write)) {
      noteEvent(inOrder.filter(ticket => ticket.outgoing.call < outgoing.call), write)
    }
    const at = placeOf(outgoing, inOrder)
    if (at === -1) return
    if (isTaken && at > 0) passEach(inOrder.slice(0, at), write)
    byDate?.delete(write.version)
    if (inOrder.length === 1) this.#onTheirWay.delete(write.key)
    else if (at === 0) inOrder.shift()
    else inOrder.splice(at, 1)
  }

  /**
   * Whether a write that was called before this event may still be dated anew, and then win over
   * it. Where more than limits.maxComparedWrites are on their way, that is assumed.
   */
  mayWinOver (event: Write, call: number): boolean {
    const tickets = this.#onTheirWay.get(event.key)?.inOrder ?? NONE
    const most = this.#limits.maxComparedWrites
    const isBefore = (ticket: Ticket | undefined): boolean =>
      ticket !== undefined && ticket.outgoing.call < call
    return isBefore(tickets[most]) ||
      tickets.slice(0, most).some(ticket =>
        isBefore(ticket) && overlap(ticket.outgoing.write, event)
      )
  }

  /** A write was taken on this node, while others may be on their way. */
  takenHere (write: Write): void {
    const { inOrder = NONE } = this.#onTheirWay.get(write.key) ?? {}
    if (hasNoEventTime(write)) passEach(inOrder, write)
    else noteEvent(inOrder, write)
  }

  /** @param above the version that stands above the write at the holder that was asked */
  judge (outgoing: OutgoingWrite, above: number): Overtaken {
    const tickets = this.#onTheirWay.get(outgoing.write.key)
    if (tickets === undefined) return { step: 'send-as-it-is' }
    const { inOrder } = tickets
    const byDate = tickets.byDate ??= new Map(inOrder.map(it => [it.outgoing.write.version, it]))
    const at = placeOf(outgoing, inOrder)
    const ticket = inOrder[at]
    if (ticket === undefined) return { step: 'send-as-it-is' }
    const { write, mayStand } = outgoing
    // Or calls that come meanwhile would be dated below it too, and this one wait for them again.
    this.#clock.observe(above)
    const { lastEvent } = ticket
    // The holder has taken that one, though its answer may not be here yet.
    const stands = laterOf(outgoing, byDate.get(above), above) ??
      (lastEvent?.version === above || lastEvent?.stamp === above ? lastEvent : undefined)
    if (stands !== undefined) {
      passEach([ticket], stands)
      ticket.passedTo = Math.max(ticket.passedTo, above)
    }
    const left = leftOf(write, ticket)
    if (left === null || (isClearing(left) && ticket.passedTo >= above)) {
      return { step: 'send-as-it-is' }
    }
    // Where a copy of it may have been taken, a write that came later may have seen the copy.
    if (mayStand && above >= ticket.enteredAt) {
      // A put that is older than the field loses nothing that it was promised. Any other write
      // would have no effect where that one had come before it, from a clock that is ahead.
      if (above <= this.#clock.now() && (outgoing.wasTaken || isPut(write))) {
        return { step: 'send-as-it-is' }
      }
      return { step: 'refuse', error: new OvertakenError(write.key, this.#dateOf(above)) }
    }
    if (hasLater(inOrder, at, next => next !== stands && overlap(left, next))) {
      return { step: 'wait', pauseMs: writeRetryMs(++ticket.waits) }
    }
    if (isClearing(left) && ticket.passedTo > 0) {
      return { step: 'refuse', error: new OvertakenError(write.key, this.#dateOf(above)) }
    }
    if (isRemoval(left) && ticket.timesAnew >= this.#limits.maxTimesAnew) {
      return { step: 'send-as-it-is' }
    }
    ticket.timesAnew++
    return this.#anew(left, above, ticket, tickets)
  }

  /**
   * A write that was kept back is about to leave. An earlier one may have been dated above it
   * meanwhile, and may arrive behind it: then no holder would refuse this one.
   */
  released (outgoing: OutgoingWrite): void {
    const { write, call, mayStand } = outgoing
    const tickets = this.#onTheirWay.get(write.key)
    if (tickets?.anew === undefined || mayStand || (tickets.lastClear ?? 0) > call) return
    const ticket = tickets.inOrder[placeOf(outgoing, tickets.inOrder)]
    if (ticket === undefined) return
    const left = leftOf(write, ticket)
    if (left === null || (isClearing(left) && ticket.passedTo > 0)) return
    const above = tickets.anew.filter(({ version }) => version >= write.version)
    const isEachKnown = above.length < this.#limits.maxComparedWrites
    if (isEachKnown && !above.some(other => overlap(left, other))) return
    const anew = this.#anew(left, write.version, ticket, tickets)
    if (anew.step === 'send') outgoing.becomes(anew.write)
    else if (anew.step === 'refuse') outgoing.abandon(anew.error)
  }

  #dateOf (above: number): string {
    const ahead = this.#clock.secondsAhead(above)
    return `${Math.abs(ahead)} s ${ahead < 0 ? 'behind' : 'ahead of'} ${this.#clock.timeName}`
  }

  #anew (left: Write, above: number, ticket: Ticket, tickets: RecordTickets): Overtaken {
    try {
      const write = datedAbove(left, above, this.#clock)
      tickets.byDate?.delete(ticket.outgoing.write.version)
      tickets.byDate?.set(write.version, ticket)
      if ((tickets.anew ??= []).push(write) > this.#limits.maxComparedWrites) tickets.anew.shift()
      return { step: 'send', write }
    } catch (error) {
      if (!(error instanceof ShadowedError || error instanceof FutureVersionError)) throw error
      return { step: 'refuse', error }
    }
  }
}

/**
 * The write, dated anew above what stands where it is to be taken.
 * @throws ShadowedError when that is dated further ahead than a write may be; FutureVersionError
 *   when this process's clock is
 */
export function datedAbove (write: Write, above: number, clock: HybridClock): Write {
  if (!clock.observe(above)) {
    throw new ShadowedError(
      write.key,
      `${clock.secondsAhead(above)} s ahead of ${clock.timeName}`
    )
  }
  const version = clock.next()
  return { ...write, version, stamp: version }
}

/** Where the write stands among the tickets, or -1. */
function placeOf ({ call }: OutgoingWrite, tickets: readonly Ticket[]): number {
  let low = 0
  let high = tickets.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((tickets[middle] as Ticket).outgoing.call < call) low = middle + 1
    else high = middle
  }
  return tickets[low]?.outgoing.call === call ? low : -1
}

/**
 * The write of this ticket where it was called later, was sent, and has this date. One that is kept
 * back was not sent yet, and is dated anew in its turn.
 */
function laterOf (
  { call }: OutgoingWrite,
  ticket: Ticket | undefined,
  date: number
): Write | undefined {
  if (ticket === undefined) return undefined
  const { isKeptBack, write, call: its } = ticket.outgoing
  return its > call && !isKeptBack && write.version === date ? write : undefined
}

/** Whether a later write that was sent is so. */
function hasLater (
  tickets: readonly Ticket[],
  at: number,
  isSo: (write: Write) => boolean
): boolean {
  for (let i = at + 1; i < tickets.length; i++) {
    const { outgoing: { isKeptBack, write } } = tickets[i] as Ticket
    if (!isKeptBack && isSo(write)) return true
  }
  return false
}

/** Notes a write with event time in those that were called before it. */
function noteEvent (tickets: readonly Ticket[], write: Write): void {
  for (const ticket of tickets) ticket.lastEvent = write
}

/** An operation passes only what would end it, dated anew: no other operation does. */
function passEach (
  tickets: readonly Ticket[],
  write: Write
): void {
  const { version, operations } = write
  const names = namesIn(write)
  for (const ticket of tickets) {
    if (operations !== undefined && ticket.outgoing.write.operations !== undefined) continue
    ticket.passedTo = Math.max(ticket.passedTo, version)
    ticket.passedWhole ||= isClearing(write)
    ticket.passedFields ??= new Set()
    for (const name of names) ticket.passedFields.add(name)
  }
}

/** The part of a write that no later one of this process has written over; null where none is. */
function leftOf (write: Write, { passedWhole, passedFields }: Ticket): Write | null {
  if (passedWhole) return null
  if (write.operations !== undefined) {
    const left = write.operations.filter(({ field }) => passedFields?.has(field) !== true)
    return left.length === 0 ? null : { ...write, operations: left }
  }
  if (isClearing(write) || passedFields === undefined) return write
  const row = keepOf(write.row, name => !passedFields.has(name))
  return row === NO_ROW ? null : { ...write, row }
}

function isRemoval ({ operations }: Write): boolean {
  return operations?.every(({ kind }) => kind === 'remove') === true
}

/** Whether one of them could end the other, or take something from it. No operation does. */
function overlap (a: Write, b: Write): boolean {
  if (isClearing(a) || isClearing(b)) return true
  if (a.operations !== undefined && b.operations !== undefined) return false
  const { row: { shape }, operations } = b
  return namesIn(a).some(name =>
    operations === undefined ? shape.has(name) : operations.some(({ field }) => field === name)
  )
}
