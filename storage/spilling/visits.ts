/**
 * Work that waits for records of a cold shard (SPEC S16). Each shard has a line. The records of its
 * first visits are read together, and each work is done on an excerpt. Where no excerpt will do,
 * the shard is hydrated.
 *
 *   invariants   1. the visits of a shard are done, or fail for their read, in the order in which
 *                   they came: so a program reads what it wrote, and deltas keep their order. A
 *                   peer's read of a small shard has a line of its own: it needs nothing that waits
 *                2. a visit that has failed, or timed out, is never done
 *                3. a shard is not spilled while a visit waits for it
 *                4. a stretch of the log is visited under the floor by which it was chosen
 */
import { BusyError } from '../../engine/errors.js'
import { DamageError, mostBytesForAnyKeys } from '../../engine/cold/block-reads.js'
import { Deadlines } from '../../engine/calls/deadlines.js'
import { EMPTY_VECTOR, covers, sameVector } from '../../engine/base/state-vector.js'
import type { EmptyShard, SpillingContext } from './spilling-context.js'
import type { Entry } from '../../engine/record/entry.js'
import type { HydrationQueue } from './hydration-queue.js'
import { UnreadShardError, keysPerVisit, type Need, type Visitor } from '../residency/residency.js'
import type { KeyWindows } from './key-windows.js'
import type { Readers } from './readers.js'
import type { Selection } from '../../engine/cold/excerpt.js'
import type { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import type { Selected } from './key-readers.js'
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { Shard } from '../../engine/shard.js'
import { VisitLine, keysNeeded, type WaitingVisit } from './visit-line.js'
import type { VisitTerms } from '../residency/shard-access.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { floorWith } from '../../engine/cold/shard-row.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'

export interface VisitParts {
  readonly readers: Readers
  readonly windows: KeyWindows
  readonly hydrations: HydrationQueue
  /** As Spills.keep. */
  readonly keep: (shard: number, moreMs: number) => void
  /** Whether no excerpt will do: the shard is damaged, or its tail has a burial or is full. */
  readonly needsWhole: (shard: number, isChange: boolean) => boolean
  /** Whether no budget makes it oversize. */
  readonly isSmall: (shard: number) => boolean
  readonly beginExcerpt: (shard: number) => EmptyShard
}

export class Visits {
  /** The shard whose visit is being done right now. */
  current: { readonly shard: number, readonly excerpt: Shard | undefined } | undefined
  waiting = 0
  readonly #context: SpillingContext
  readonly #parts: VisitParts
  readonly #lines = new Map<number, VisitLine>()
  readonly #pins = new Map<number, number>()
  readonly #deadlines: Deadlines
  readonly #reads: Semaphore

  constructor (context: SpillingContext, parts: VisitParts) {
    this.#context = context
    this.#parts = parts
    this.#deadlines = new Deadlines(context.ports)
    this.#reads = new Semaphore(context.limits.maxColdReads)
  }

  isPinned (shard: number): boolean {
    return this.#pins.has(shard)
  }

  /** Undefined where nothing waits, and within a visit of the shard. */
  lineOf (shard: number): VisitLine | undefined {
    return this.#lines.size === 0 || this.current?.shard === shard
      ? undefined
      : this.#lines.get(shard)
  }

  /** Keeps the shard from being spilled, and its reader from being given up, during a work. */
  async pinned<T> (shard: number, work: () => Promise<T>): Promise<T> {
    this.#pins.set(shard, (this.#pins.get(shard) ?? 0) + 1)
    try {
      return await work()
    } finally {
      const left = (this.#pins.get(shard) ?? 0) - 1
      if (left > 0) this.#pins.set(shard, left)
      else {
        this.#pins.delete(shard)
        this.#parts.readers.release(shard)
        this.#parts.readers.trim(each => this.isPinned(each))
      }
    }
  }

  /** As ShardAccess.visit. */
  add<T> (shard: number, need: Need, work: Visitor<T>, terms: VisitTerms<T>): Promise<T> {
    const { limits, table } = this.#context
    if (this.waiting >= limits.maxColdWaits) {
      return Promise.reject(
        new BusyError(
          `${this.waiting} calls are already waiting for shards to be read from disk. Make ` +
            'fewer calls at a time, or raise memoryBudgetBytes'
        )
      )
    }
    const { timeoutMs = intervals.coldWaitMs, instead, unfinished } = terms
    const looked = this.#parts.windows.looked
    return new Promise((resolve, reject) => {
      const forget = this.#deadlines.after(timeoutMs, () => {
        // A pass that goes on may take longer than any request. One that hangs is a failure.
        if (this.#parts.windows.looked > looked) visit.putOff?.()
        visit.isWanted = false
        reject(
          new UnreadShardError(
            shard,
            `is still being read from disk after ${timeoutMs} ms. Try again`
          )
        )
      })
      const end = (outcome: () => T): void => {
        forget()
        try {
          if (visit.isWanted) resolve(outcome())
        } catch (error) {
          reject(asError(error))
        }
      }
      const visit: WaitingVisit = {
        need,
        incarnation: table.incarnationOf(shard),
        below: need.kind === 'above' ? table.floor(shard).below : undefined,
        isWanted: true,
        putOff: unfinished && (() => end(unfinished)),
        run: (until, next) => end(() => work(until, next)),
        fail: cause =>
          end(() => {
            if (instead !== undefined) return instead()
            throw new UnreadShardError(shard, `cannot be read: ${messageOf(cause)}`, cause)
          })
      }
      this.waiting++
      const isLong = need.kind === 'page' || (need.kind === 'whole' && !('isChange' in need))
      if (!isLong || !table.isSpilled(shard)) return this.#enter(shard, visit)
      // Beside the line: gets and writes go on with excerpts meanwhile.
      this.pinned(shard, () => this.#prepare(shard, need).then(() => this.#enter(shard, visit)))
        .catch(
          (error: unknown) => {
            this.waiting--
            this.#context.onFailed(error)
            visit.fail(error)
          }
        )
    })
  }

  async #prepare (shard: number, need: Need): Promise<void> {
    const { readers, windows, needsWhole } = this.#parts
    while (
      need.kind === 'page' && this.#context.table.isSpilled(shard) && !needsWhole(shard, false)
    ) {
      const reader = await readers.of(shard).catch(this.#unlessDamaged(shard))
      const isReady = reader &&
        await windows.prepare(shard, reader, need.after).catch(this.#unlessDamaged(shard))
      if (reader !== null && !readers.isCurrent(shard, reader)) continue // it was folded
      if (isReady === true) return
      break
    }
    if (this.#context.table.isSpilled(shard)) await this.#hydrate(shard)
  }

  /** A hydration sees to damage. The store of a shard that is back may have gone on. */
  #unlessDamaged (shard: number): (error: unknown) => null {
    return error => {
      if (error instanceof DamageError || !this.#context.table.isSpilled(shard)) return null
      throw error
    }
  }

  async #hydrate (shard: number): Promise<void> {
    const { clock } = this.#context.ports
    const lateMs = clock.monotonicMs() + intervals.coldWaitMs
    await this.#parts.hydrations.add(shard, true)
    // A caller that had no time for this asks again, and a peer does so after a rest.
    this.#parts.keep(shard, clock.monotonicMs() < lateMs ? 0 : 2 * intervals.refusedRestMs)
  }

  #enter (shard: number, visit: WaitingVisit): void {
    const { need } = visit
    // Not of a large shard: the end of its cold fold waits in the line for all reads of old blocks.
    if (need.kind === 'above' && need.isForPeer === true && this.#parts.isSmall(shard)) {
      const own = new VisitLine()
      own.push(visit)
      const serve = () => this.#context.turns.hurrying(shard, () => this.#serve(shard, own, true))
      return void this.pinned(shard, serve)
    }
    const line = this.#lines.get(shard) ?? new VisitLine()
    line.push(visit)
    if (this.#lines.has(shard)) return
    this.#lines.set(shard, line)
    void this.pinned(shard, async () => {
      await Promise.resolve() // the other writes of a batch share the first read
      while (line.first !== undefined) await this.#serve(shard, line)
      this.#lines.delete(shard)
    })
  }

  /** Ends the first visits of a line. It never rejects. */
  async #serve (shard: number, line: VisitLine, isForPeer = false): Promise<void> {
    const { table, ports, persister, limits, onFailed } = this.#context
    const [turns, inTurn] = [turnsOf(ports), this.#context.turns.of(shard)]
    const isLarge = persister.bytesOf(shard) > mostBytesForAnyKeys(limits)
    const left = { visits: 0 }
    const select = (): Promise<Selected | null> => {
      const batch = line.batch(isLarge ? keysPerVisit(limits) : limits.maxExcerptItems)
      left.visits = batch.length
      return this.#select(shard, batch.filter(({ isWanted }) => isWanted).map(({ need }) => need))
    }
    const pass = (): void => {
      line.shift()
      this.waiting--
      left.visits--
    }
    try {
      const isBounded = table.isSpilled(shard) && !isForPeer
      const selected = await (isBounded ? this.#reads.run(select) : select())
      const doSome = (): boolean => {
        do {
          if (!this.#do(shard, line.first as WaitingVisit, selected)) return false
          pass()
        } while (left.visits > 0 && !turns.isOver())
        return true
      }
      while (left.visits > 0) if (!await inTurn(doSome)) await this.#hydrate(shard)
    } catch (error) {
      onFailed(error)
      for (; left.visits > 0; pass()) line.first?.fail(error)
    }
  }

  /** @returns null where it takes the whole shard */
  async #select (shard: number, needs: readonly Need[]): Promise<Selected | null> {
    const { table, limits: { maxExcerptItems } } = this.#context
    const [need] = needs
    if (
      need === undefined || need.kind === 'whole' || !table.isSpilled(shard) ||
      this.#parts.needsWhole(shard, 'isChange' in need)
    ) return null
    const { readers, windows } = this.#parts
    if (need.kind === 'keys') {
      return await readers.selectKeys(shard, needs.flatMap(keysNeeded))
        .catch(this.#unlessDamaged(shard))
    }
    const selectWith = async (reader: SnapshotReader): Promise<Selection | null> => {
      switch (need.kind) {
        case 'gathered':
          return reader.selectGathered(need.keys, need.gathered)
        case 'above':
          return await reader.selectAbove(
            need.since,
            Math.min(need.most ?? Infinity, maxExcerptItems),
            need.isForPeer
          )
        case 'page':
          return windows.select(shard, reader, need.after, Math.min(need.most, maxExcerptItems))
      }
    }
    return await readers.of(shard).then(async reader => {
      const selection = await selectWith(reader)
      return selection && { reader, selection }
    }).catch(this.#unlessDamaged(shard))
  }

  /** @returns false where the records are not at hand */
  #do (
    shard: number,
    { need, incarnation, below, isWanted, run, fail, putOff }: WaitingVisit,
    selected: Selected | null
  ): boolean {
    const { table, isRunning } = this.#context
    if (!isWanted) return true
    if (!isRunning() || table.incarnationOf(shard) !== incarnation) {
      const isGone = table.at(shard).state === 'absent'
      const why = isGone
        ? 'it was handed over to another node during the call'
        : 'it was found damaged, or was replaced from another replica'
      fail(new Error(isRunning() ? `${why}. Try again` : 'this node is closing'))
      return true
    }
    // Its caller would send a reset out of an excerpt that begins at the old position.
    if (
      table.isSpilled(shard) && below !== undefined && !sameVector(below, table.floor(shard).below)
    ) {
      fail(new Error('tombstones were purged from it during the call'))
      return true
    }
    const excerpt = table.isSpilled(shard)
      ? selected && this.#excerpt(shard, need, selected)
      : undefined
    if (excerpt === null) {
      const isGone = need.kind === 'page' && !this.#parts.windows.has(shard, need.after)
      if (isGone) putOff?.() // the shard was folded
      return isGone && putOff !== undefined
    }
    this.current = { shard, excerpt }
    run(excerpt && selected?.selection.until, excerpt && selected?.selection.next)
    this.current = undefined
    return true
  }

  /** @returns null where the selection will do no longer */
  #excerpt (shard: number, need: Need, { reader, selection }: Selected): Shard | null {
    const { readers, needsWhole, beginExcerpt } = this.#parts
    if (needsWhole(shard, 'isChange' in need) || !readers.isCurrent(shard, reader)) return null
    const needsAll = need.kind === 'above' && need.most === undefined
    if (needsAll && !covers(selection.until ?? EMPTY_VECTOR, reader.stateVector)) return null
    const records = need.kind === 'keys'
      ? new Map(need.keys.map(key => [key, selection.records.get(key) as readonly Entry[]]))
      : selection.records
    const empty = beginExcerpt(shard)
    reader.makeExcerpt(
      empty.found,
      { ...selection, records },
      floorWith(this.#context.table.rows.get(shard), reader.source.snapshot)
    )
    empty.isFilled = true
    return empty.found
  }
}
