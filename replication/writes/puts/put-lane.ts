/**
 * The short way of plain puts. Nearly every put is taken by the first holder asked, in the order of
 * the calls. Such a put needs none of the books that order, date and repeat a write. It travels as
 * a part of its batch, which has one deadline and one answer.
 *
 *   put --> open batch of its holder --> sent --all taken--> callers are told
 *                  |                       |
 *                  +-----------------------+--anything else--> it leaves, as an OutgoingWrite
 *
 * Anything else is: another kind of write to the record, a refusal, no answer, an answer out of
 * order, another holder, no room to send, the deadline, the close.
 *
 *   invariants   the writes to a record that are on their way are all in the lane, or none is
 *                the puts of a record leave together; those of a field in the order of their calls
 *                all puts of a placement group in the lane go to one holder
 */
import type { Deadlines } from '../../../engine/calls/deadlines.js'
import { PassingMap } from '../../../engine/calls/passing-map.js'
import { intervals } from '../../../engine/timing.js'
import { isFutureEvent, isPut, type Write } from '../../../engine/write/write.js'
import type { CacheAccess } from '../../contexts.js'
import { isSameConcern } from '../../deltas/write-concern.js'
import type { Router } from '../../membership/router.js'
import type { OutgoingWrite, WriteCaller } from '../outgoing-write.js'
import { PutBatch, type LeavingPut, type PutTerms } from './put-batch.js'
import type { WritesUnderWay } from '../writes-under-way.js'

type CallTerms = Pick<PutTerms, 'concern' | 'timeoutMs'>

export interface PutLaneParts {
  readonly router: Router
  readonly deadlines: Deadlines
  readonly underWay: WritesUnderWay
  /** Takes over a put that leaves, which `underWay` counts already. */
  readonly adopt: (put: LeavingPut, from: PutBatch) => OutgoingWrite
  readonly onFull: () => void
}

export class PutLane {
  readonly #context: Pick<CacheAccess, 'limits' | 'ports'>
  readonly #parts: PutLaneParts
  /** In the order in which they were opened. */
  #batches: PutBatch[] = []
  /** By holder. */
  readonly #open = new PassingMap<string, PutBatch>()
  /** By placement group, the holder that its last put went to. */
  readonly #routes: Array<string | undefined> = []

  constructor (context: Pick<CacheAccess, 'limits' | 'ports'>, parts: PutLaneParts) {
    this.#context = context
    this.#parts = parts
  }

  /** @returns false where the write has to go the long way: call `leave` for its key then */
  take (group: number, write: Write, terms: CallTerms, caller: WriteCaller): boolean {
    const { router, underWay, onFull } = this.#parts
    if (!isPut(write) || isFutureEvent(write) || terms.timeoutMs < intervals.writeWaitStepMs) {
      return false
    }
    if (write.traceparent !== undefined) return false // a sealed batch is only bytes
    const holders = router.holders(group)
    const id = holders[0]
    if (this.#routes[group] !== id) this.#reroute(group, id)
    if (id === undefined || underWay.hasWriteTo(write.key)) return false
    const deadlineMs = this.#context.ports.clock.monotonicMs() + terms.timeoutMs
    for (;;) {
      const batch = this.#open.get(id) ?? this.#begin(id, holders.length, terms)
      if (batch === undefined || !suits(batch.terms, terms, holders.length)) return false
      const { bytes } = batch
      if (batch.add(write, caller, deadlineMs)) {
        underWay.add(1, batch.bytes - bytes)
        return true
      }
      batch.seal()
      this.#open.delete(id)
      onFull()
    }
  }

  #reroute (group: number, id: string | undefined): void {
    const before = this.#routes[group]
    this.#routes[group] = id
    for (const batch of this.#batches) if (batch.terms.holder.id === before) this.dissolve(batch)
  }

  #begin (id: string, holders: number, { concern, timeoutMs }: CallTerms): PutBatch | undefined {
    const { limits, ports: { clock } } = this.#context
    const { router, deadlines } = this.#parts
    const incarnation = router.incarnationOf(id)
    if (incarnation === undefined || this.#batches.length >= limits.maxPutBatches) return undefined
    const batch = new PutBatch({ holder: { id, incarnation }, holders, concern, timeoutMs }, limits)
    batch.deadline = deadlines.watch(timeoutMs, {
      deadlineMs: clock.monotonicMs() + timeoutMs,
      expire: () => this.dissolve(batch)
    })
    this.#batches.push(batch)
    this.#open.set(id, batch)
    return batch
  }

  /** The batches that are to be sent or dissolved now, in their order. */
  takeUnsent (): PutBatch[] {
    this.#open.clear()
    return this.#batches.filter(({ isSent }) => !isSent)
  }

  /** The holder that was sent a put to this record, and has not answered. */
  holderOf (key: string): string | undefined {
    for (const { isSent, places, terms } of this.#batches) {
      if (isSent && places.has(key)) return terms.holder.id
    }
    return undefined
  }

  /** All puts to a record leave the lane. */
  leave (key: string): void {
    for (const batch of this.#batches) batch.takeOut(key, this.#parts.adopt)
  }

  /** All puts to the records of a batch leave the lane. */
  dissolve (batch: PutBatch): void {
    for (const key of batch.places.keys()) this.leave(key)
    this.#remove(batch)
  }

  /**
   * The holder has taken all puts that are still in the batch. An earlier put that it has not
   * answered may yet be dated anew, and has to know of the later ones then (overtaking.ts).
   */
  taken (batch: PutBatch): void {
    for (const earlier of this.#batches) {
      if (earlier === batch) break
      if (earlier.terms.holder.id !== batch.terms.holder.id) continue
      for (const key of batch.places.keys()) if (earlier.places.has(key)) this.leave(key)
    }
    this.#remove(batch)
    this.#parts.underWay.add(-batch.calls, -batch.bytes)
    batch.settle()
  }

  #remove (batch: PutBatch): void {
    const { id } = batch.terms.holder
    batch.deadline?.cancel()
    this.#batches = this.#batches.filter(each => each !== batch)
    if (this.#open.get(id) === batch) this.#open.delete(id)
  }

  close (): void {
    for (const batch of this.#batches) this.dissolve(batch)
  }
}

function suits (batch: PutTerms, { concern, timeoutMs }: CallTerms, holders: number): boolean {
  return batch.timeoutMs === timeoutMs && batch.holders === holders &&
    isSameConcern(batch.concern, concern)
}
