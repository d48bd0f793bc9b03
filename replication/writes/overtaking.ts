/**
 * Writes that a holder did not take because something newer stands there: the clock of this process
 * is behind another, or another write came first. The write is dated anew, above that, and sent
 * again: the holder has not taken it, so nothing of it is to be seen yet.
 *
 *   overtaken --> dated anew            the usual case
 *             --> as it is              what stands above it was written later by this process too,
 *                                       or while an earlier copy of it may have stood
 *             --> with fewer fields     a put in doubt, without those that later ones wrote over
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
import { isClearing, isPut, hasNoEventTime, namesIn, type Write } from '../../engine/write/write.js'
import type { OutgoingWrite } from './outgoing-write.js'
import { WritesInDoubt, hasLater, laterOf, leftOf, overlap, OwnStamps, passEach,
  type Passed } from './passing.js'
import type { RecordClock } from './record-clock.js'

export type Overtaken =
  | { readonly step: 'send', readonly write: Write }
  | { readonly step: 'send-as-it-is' }
  | { readonly step: 'wait', readonly pauseMs: number }
  | { readonly step: 'refuse', readonly error: OvertakenError | ShadowedError | FutureVersionError }

interface Ticket extends Passed {
  /**
   * The time when it entered, as a version. One that was tried on this node first may have been
   * seen from the time of its own version on.
   */
  readonly enteredAt: number
  /** The last later write with an event time: it counts where it is what stands above. */
  lastEvent: Write | undefined
  waits: number
  /** How often the write was dated anew. */
  timesAnew: number
  /** A date that a write of another process stood above before any copy can have been seen. */
  lostDate?: number
}

interface DatedAnew {
  readonly write: Write
  readonly of: OutgoingWrite
}

/** Thousands may be on their way to one record: no step may look at each of them. */
interface RecordTickets {
  /** In the order in which they were called. */
  readonly inOrder: Ticket[]
  /** By the version of each, once one of them was overtaken. */
  byDate: Map<number, Ticket> | undefined
  /** The last writes that were dated anew: at most limits.maxComparedWrites. */
  anew?: DatedAnew[]
  /** The call of the last delete or replacement that came behind another write. */
  lastClear?: number
  stamps?: OwnStamps
  failed?: WritesInDoubt
}

const NONE: readonly Ticket[] = []

export class Overtaking {
  readonly #clock: HybridClock
  readonly #records: RecordClock
  readonly #limits: Limits
  /** By key. */
  readonly #onTheirWay = new Map<string, RecordTickets>()

  constructor (records: RecordClock, limits: Limits) {
    this.#clock = records.clock
    this.#records = records
    this.#limits = limits
  }

  /** @param enteredAt as in its ticket, where that was a while ago */
  begun (outgoing: OutgoingWrite, enteredAt?: number): void {
    const { write } = outgoing
    const tickets = this.#onTheirWay.get(write.key)
    if (tickets !== undefined) noteStamp(tickets, write, outgoing.call)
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
    if (!isTaken && outgoing.mayStand) {
      tickets.failed ??= new WritesInDoubt()
      tickets.failed.add(outgoing, (inOrder[0] as Ticket).outgoing.call)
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
    const tickets = this.#onTheirWay.get(write.key)
    if (tickets === undefined) return
    const { inOrder } = tickets
    noteStamp(tickets, write, (inOrder.at(-1) as Ticket).outgoing.call)
    if (hasNoEventTime(write)) passEach(inOrder, write)
    else noteEvent(inOrder, write)
  }

  /**
   * @param above the version that stands above the write at the holder that was asked
   * @param stamps of all entries that stand above a delete or replacement there
   * @param lead by how much an entry there may be older than its version says
   */
  judge (
    outgoing: OutgoingWrite,
    above: number,
    stamps: readonly number[] = [],
    lead = 0
  ): Overtaken {
    const tickets = this.#onTheirWay.get(outgoing.write.key)
    if (tickets === undefined) return { step: 'send-as-it-is' }
    const { inOrder } = tickets
    const byDate = tickets.byDate ??= new Map(inOrder.map(it => [it.outgoing.write.version, it]))
    const at = placeOf(outgoing, inOrder)
    const ticket = inOrder[at]
    if (ticket === undefined) return { step: 'send-as-it-is' }
    const { write, mayStand } = outgoing
    // Or calls that come meanwhile would be dated below it too, and this one wait for them again.
    this.#records.observe(write.key, above)
    const { lastEvent } = ticket
    // The holder has taken that one, though its answer may not be here yet.
    const stands = laterOf(outgoing, byDate.get(above), above) ??
      (lastEvent?.version === above || lastEvent?.stamp === above ? lastEvent : undefined)
    if (stands !== undefined) {
      passEach([ticket], stands)
      ticket.passedTo = Math.max(ticket.passedTo, above)
    }
    const left = leftOf(write, ticket)
    if (left === null) return { step: 'send-as-it-is' }
    if (isClearing(left) && ticket.passedTo >= above) {
      // The newest is of this process. One of another may stand below it, and outlast this one.
      const areOwn = stamps.every(stamp =>
        stamp === write.stamp || tickets.stamps?.isSince(stamp, outgoing.call) === true
      )
      if (areOwn || outgoing.wasTaken) return { step: 'send-as-it-is' }
      return hasLater(inOrder, at, isClearing) ? waiting(ticket) : this.#refusal(write, above)
    }
    if (!mayStand && above > ticket.passedTo && !byDate.has(above)) ticket.lostDate = write.version
    const mayBePassed = () => hasLater(inOrder, at, next => next !== stands && overlap(left, next))
    // Where a copy of it may have been taken, a write that came later may have seen the copy.
    if (mayStand && above >= ticket.enteredAt) {
      // A put that is older than the field loses nothing that it was promised. Any other write
      // would have no effect where that one had come before it, from a clock that is ahead.
      const mayBeOlder = isPut(write) && ticket.lostDate !== write.version
      const isPassedInPart = above <= ticket.passedTo &&
        namesIn(left).length < namesIn(write).length
      if (mayBeOlder && isPassedInPart && !outgoing.wasTaken) {
        // The holder names only the newest write above it, which says nothing of the other fields.
        ticket.passedTo = 0
        return { step: 'send', write: left }
      }
      // Twice, since a part of the lead has passed on the way to the holder.
      const cameLater = above - lead * 2 >= ticket.enteredAt || above <= ticket.passedTo
      if (above <= this.#clock.now() && (outgoing.wasTaken || (mayBeOlder && cameLater))) {
        return { step: 'send-as-it-is' }
      }
      // Not for long: later puts may be waiting here themselves.
      const mayWait = mayBeOlder && above <= ticket.passedTo &&
        ticket.waits < this.#limits.maxWaitsBeforeRefusal
      return mayWait && mayBePassed() ? waiting(ticket) : this.#refusal(write, above)
    }
    if (mayBePassed()) return waiting(ticket)
    if (isClearing(left) && ticket.passedTo > 0) {
      return this.#refusal(write, above)
    }
    if (isRemoval(left) && ticket.timesAnew >= this.#limits.maxTimesAnew) {
      return { step: 'send-as-it-is' }
    }
    ticket.timesAnew++
    return this.#anew(left, above, ticket, tickets)
  }

  /** Whether a write to this record has been restamped, and has not ended yet. */
  isRestamping (key: string): boolean {
    return this.#onTheirWay.get(key)?.anew?.some(({ of }) => !of.isSettled) === true
  }

  /** Whether a write that is kept back could be refused, were it released before another ends. */
  needsEarlierEnd ({ write, call }: OutgoingWrite): boolean {
    const { anew = [], lastClear = 0 } = this.#onTheirWay.get(write.key) ?? {}
    return lastClear > call && hasNoEventTime(write) &&
      anew.some(({ write: other, of }) =>
        of.call < call && !of.isSettled && other.version >= write.version && overlap(write, other)
      )
  }

  /**
   * A write that was kept back is about to leave. An earlier one may have been dated above it
   * meanwhile, and may arrive behind it: then no holder would refuse this one.
   */
  released (outgoing: OutgoingWrite): void {
    const { write, call, mayStand } = outgoing
    const tickets = this.#onTheirWay.get(write.key)
    if (tickets?.anew === undefined || mayStand) return
    const ticket = tickets.inOrder[placeOf(outgoing, tickets.inOrder)]
    if (ticket === undefined) return
    const left = leftOf(write, ticket)
    if (left === null || (isClearing(left) && ticket.passedTo > 0)) return
    const above = tickets.anew.filter(other => other.write.version >= write.version)
    const isEachKnown = above.length < this.#limits.maxComparedWrites
    if (isEachKnown && !above.some(other => overlap(left, other.write))) return
    // Dated anew, it would outlast a later delete. As it is, it would be lost where that one fails.
    const isBeforeClear = (tickets.lastClear ?? 0) > call
    const mayArrive = ({ write: other, of }: DatedAnew): boolean =>
      of.call < call && overlap(left, other) &&
      (of.error === undefined ? tickets.byDate?.has(other.version) === true : of.mayStand)
    const arriving = isBeforeClear ? above.find(mayArrive) : undefined
    if (isBeforeClear && arriving === undefined) return
    const anew = arriving === undefined
      ? this.#anew(left, write.version, ticket, tickets)
      : this.#refusal(write, arriving.write.version)
    if (anew.step === 'send') outgoing.becomes(anew.write)
    else if (anew.step === 'refuse') outgoing.abandon(anew.error)
  }

  #refusal ({ key }: Write, above: number): Overtaken {
    const ahead = this.#clock.secondsAhead(above)
    const date = `${Math.abs(ahead)} s ${ahead < 0 ? 'behind' : 'ahead of'} ${this.#clock.timeName}`
    return { step: 'refuse', error: new OvertakenError(key, date) }
  }

  #anew (left: Write, above: number, ticket: Ticket, tickets: RecordTickets): Overtaken {
    if (tickets.failed?.isAfter(left, ticket.outgoing.call) === true) {
      return this.#refusal(left, above)
    }
    try {
      const write = datedAbove(left, above, this.#records)
      tickets.byDate?.delete(ticket.outgoing.write.version)
      tickets.byDate?.set(write.version, ticket)
      noteStamp(tickets, write, ticket.outgoing.call)
      const anew = tickets.anew ??= []
      if (anew.push({ write, of: ticket.outgoing }) > this.#limits.maxComparedWrites) anew.shift()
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
export function datedAbove (write: Write, above: number, records: RecordClock): Write {
  const { clock } = records
  if (!records.observe(write.key, above)) {
    throw new ShadowedError(
      write.key,
      `${clock.secondsAhead(above)} s ahead of ${clock.timeName}`
    )
  }
  const version = records.next(write.key)
  return { ...write, version, stamp: version }
}

function waiting (ticket: Ticket): Overtaken {
  return { step: 'wait', pauseMs: writeRetryMs(++ticket.waits) }
}

/** Only a delete or replacement asks for stamps. */
function noteStamp (tickets: RecordTickets, { stamp }: Write, call: number): void {
  const { outgoing: first } = tickets.inOrder[0] as Ticket
  if ((tickets.lastClear ?? 0) < first.call && !isClearing(first.write)) return
  tickets.stamps ??= new OwnStamps()
  tickets.stamps.add(stamp, call, first.call)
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

/** Notes a write with event time in those that were called before it. */
function noteEvent (tickets: readonly Ticket[], write: Write): void {
  for (const ticket of tickets) ticket.lastEvent = write
}

function isRemoval ({ operations }: Write): boolean {
  return operations?.every(({ kind }) => kind === 'remove') === true
}
