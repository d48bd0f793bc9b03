/**
 * Keeps the writes of this process to one record in the order of their calls, where a holder may
 * refuse one and not the next.
 *
 * A write without event time that something newer has overtaken is dated anew (overtaking.ts). A
 * reset (a delete, a replacement, an unset) would then end what was called after it and taken
 * before. And an event of the future has to stand before what is called after it is dated. So later
 * writes wait:
 *
 *   a delete, a replacement   for events of the future
 *   any other write           for events of the future, deletes and replacements, and for unsets of
 *                             its fields
 *   an event of the future    for what may still be dated above it
 *   other events              for nothing else: their time says what they come after
 *
 * A write called after one that waits, waits too, unless it is a delete or a replacement without
 * event time. Otherwise a removal would find nothing of an add that waits, and an event would end
 * an increment that was called before it and comes later.
 *
 * A write that waits, and has a delete or replacement behind it, also waits for earlier ones that
 * were dated above it meanwhile. It may not be dated anew itself, so only a holder that has them
 * can tell that they would win over it.
 *
 *   called --nothing to wait for--> sent
 *          --else--> kept back --all of that has ended, or maxKeptBackMs--> sent
 *
 *   invariants   what is kept back is sent in the order of the calls
 *                deletes and replacements in a row do not wait for each other: each ends all that
 *                is dated before it
 */
import type { Deadlines } from '../../engine/calls/deadlines.js'
import { intervals } from '../../engine/timing.js'
import { isClearing, isFutureEvent, hasNoEventTime, namesIn,
  type Write } from '../../engine/write/write.js'
import type { OutgoingWrite } from './outgoing-write.js'
import type { Overtaking } from './overtaking.js'

/** Calls that are on their way to one record, in their order. There is at least one. */
interface RecordCalls {
  readonly futureEvents: Set<OutgoingWrite>
  /** Deletes and replacements without event time. */
  readonly clears: Set<OutgoingWrite>
  /** By field. */
  readonly unsets: Map<string, Set<OutgoingWrite>>
  /** With what ends the wait for the time of each. */
  readonly keptBack: Map<OutgoingWrite, () => void>
}

export class CallOrder {
  readonly #deadlines: Deadlines
  readonly #overtaking: Pick<Overtaking, 'mayWinOver' | 'needsEarlierEnd' | 'released'>
  readonly #send: (outgoing: OutgoingWrite) => void
  readonly #records = new Map<string, RecordCalls>()

  /** @param send is given each write once, when it has to wait no longer */
  constructor (
    deadlines: Deadlines,
    overtaking: Pick<Overtaking, 'mayWinOver' | 'needsEarlierEnd' | 'released'>,
    send: (outgoing: OutgoingWrite) => void
  ) {
    this.#deadlines = deadlines
    this.#overtaking = overtaking
    this.#send = send
  }

  begun (outgoing: OutgoingWrite): void {
    const { write } = outgoing
    const known = this.#records.get(write.key)
    const isBehindOthers = known !== undefined && known.keptBack.size > 0 &&
      !(hasNoEventTime(write) && isClearing(write))
    const waits = isBehindOthers || this.#waits(outgoing, known)
    const unset = unsetBy(write)
    const mayHold = unset.length > 0 || isFutureEvent(write) ||
      (hasNoEventTime(write) && isClearing(write))
    if (mayHold || waits) {
      const calls: RecordCalls = known ??
        { futureEvents: new Set(), clears: new Set(), unsets: new Map(), keptBack: new Map() }
      this.#records.set(write.key, calls)
      if (isFutureEvent(write)) calls.futureEvents.add(outgoing)
      else if (mayHold && isClearing(write)) calls.clears.add(outgoing)
      for (const name of unset) {
        const ofName = calls.unsets.get(name)
        if (ofName === undefined) calls.unsets.set(name, new Set([outgoing]))
        else ofName.add(outgoing)
      }
      if (waits) {
        outgoing.isKeptBack = true
        const patience = this.#deadlines.after(
          intervals.maxKeptBackMs,
          () => this.#goOn(write.key, outgoing)
        )
        calls.keptBack.set(outgoing, patience)
        return
      }
    }
    this.#send(outgoing)
  }

  #waits ({ write, call }: OutgoingWrite, calls: RecordCalls | undefined): boolean {
    if (!hasNoEventTime(write)) {
      return isFutureEvent(write) && this.#overtaking.mayWinOver(write, call)
    }
    if (calls === undefined) return false
    if (isBefore(calls.futureEvents, call)) return true
    if (isClearing(write)) return false
    return isBefore(calls.clears, call) ||
      (calls.unsets.size > 0 && setBy(write).some(name => isBefore(calls.unsets.get(name), call)))
  }

  ended (outgoing: OutgoingWrite): void {
    const { key } = outgoing.write
    const calls = this.#records.get(key)
    if (calls === undefined) return
    calls.futureEvents.delete(outgoing)
    calls.clears.delete(outgoing)
    for (const [name, ofName] of calls.unsets) {
      if (ofName.delete(outgoing) && ofName.size === 0) calls.unsets.delete(name)
    }
    takeOut(calls, outgoing) // it was given up
    this.#goOn(key)
  }

  /**
   * Sends what has to wait no longer.
   * @param due a write that is kept back, whose time is up; those before it are gone by then
   */
  #goOn (key: string, due?: OutgoingWrite): void {
    const calls = this.#records.get(key)
    if (calls === undefined) return
    for (const next of calls.keptBack.keys()) {
      const waits = next !== due &&
        (this.#waits(next, calls) || this.#overtaking.needsEarlierEnd(next))
      if (waits) break
      takeOut(calls, next)
      this.#overtaking.released(next)
      this.#send(next)
    }
    const { futureEvents, clears, unsets, keptBack } = calls
    if (futureEvents.size + clears.size + unsets.size + keptBack.size === 0) {
      this.#records.delete(key)
    }
  }

  /** Takes all that is kept back: there will be no other time for it. */
  close (): OutgoingWrite[] {
    const keptBack = [...this.#records.values()].flatMap(calls => [...calls.keptBack])
    this.#records.clear()
    for (const [, forget] of keptBack) forget()
    return keptBack.map(([outgoing]) => outgoing)
  }
}

function takeOut (calls: RecordCalls, outgoing: OutgoingWrite): void {
  calls.keptBack.get(outgoing)?.()
  calls.keptBack.delete(outgoing)
  outgoing.isKeptBack = false
}

/** Whether one of them was called before; they are in the order of their calls. */
function isBefore (writes: ReadonlySet<OutgoingWrite> | undefined, call: number): boolean {
  const [oldest] = writes ?? []
  return oldest !== undefined && oldest.call < call
}

const NONE: readonly string[] = []

/** The fields that a write without event time ends, while it leaves others alone. */
function unsetBy (write: Write): readonly string[] {
  const { names, set } = write.row.shape
  return set === names.length || !hasNoEventTime(write) || isClearing(write)
    ? NONE
    : names.slice(set)
}

/** The fields that a write gives something to. */
function setBy (write: Write): readonly string[] {
  const { set } = write.row.shape
  return write.operations === undefined ? namesIn(write).slice(0, set) : namesIn(write)
}
