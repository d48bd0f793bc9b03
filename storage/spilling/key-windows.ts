/**
 * Pages of an oversize shard in the order of its keys (SPEC S24). Its blocks lie in the order of
 * the log, so one pass gathers the records of many pages: a window. Each reader of a shard has one.
 *
 *   invariants   a window has every stored record of its range, and every key of the tail as it was
 *                at `seen`. Each page adds the later ones
 */
import { EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import { KeyRange, eachStored } from '../../engine/cold/passes.js'
import type { Selection } from '../../engine/cold/excerpt.js'
import type { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import type { SpillingContext } from './spilling-context.js'
import { eachInSteps, inTurns } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'

interface KeyWindow {
  readonly shard: number
  readonly checksums: readonly number[]
  seen: StateVector
  readonly range: KeyRange
  /** Undefined once it is filled. */
  filling: Promise<void> | undefined
  usedMs: number
}

export class KeyWindows {
  /** Entries that all passes have gone by. */
  looked = 0
  readonly #context: SpillingContext
  readonly #bytesOf: (shard: number) => number
  readonly #windows = new Set<KeyWindow>()

  /** @param bytesOf the size of a window of a shard */
  constructor (context: SpillingContext, bytesOf: (shard: number) => number) {
    this.#context = context
    this.#bytesOf = bytesOf
  }

  /** @returns false where all windows are in use. @throws DamageError, StoreError */
  async prepare (shard: number, reader: SnapshotReader, after: string | null): Promise<boolean> {
    while (this.#context.table.isSpilled(shard)) {
      const window = this.#find(shard, reader, after) ?? this.#begin(shard, reader, after)
      if (window === undefined) return false
      window.usedMs = this.#context.ports.clock.monotonicMs()
      if (window.filling === undefined) return true
      await window.filling
    }
    return false
  }

  /** Whether a window has the page above a key, or will have it. */
  has (shard: number, after: string | null): boolean {
    return [...this.#windows].some(window => begins(window, shard, after))
  }

  #find (shard: number, reader: SnapshotReader, after: string | null): KeyWindow | undefined {
    return [...this.#windows].find(window => begins(window, shard, after) && reader.mayUse(window))
  }

  #begin (shard: number, reader: SnapshotReader, after: string | null): KeyWindow | undefined {
    const { limits, ports } = this.#context
    if (this.#windows.size >= limits.maxKeyWindows) this.trim(intervals.coldWaitMs)
    if (this.#windows.size >= limits.maxKeyWindows) return undefined
    const window: KeyWindow = {
      shard,
      checksums: reader.source.snapshot?.checksums ?? [],
      seen: new Map(reader.stateVector),
      range: new KeyRange(after, this.#bytesOf(shard)),
      filling: undefined,
      usedMs: 0
    }
    this.#windows.add(window)
    window.filling = this.#fill(window.range, reader).then(() => {
      window.filling = undefined
      window.usedMs = ports.clock.monotonicMs()
    }, (error: unknown) => {
      this.#windows.delete(window)
      throw error
    })
    return window
  }

  async #fill (range: KeyRange, reader: SnapshotReader): Promise<void> {
    await eachStored(reader.source, 'indexed', entry => {
      this.looked++
      range.offer(entry.key, entry)
    })
    const steps = eachInSteps(
      reader.tailAbove(EMPTY_VECTOR),
      this.#context.limits,
      ({ key }) => range.offer(key)
    )
    await inTurns(steps, this.#context, { goesAhead: true })
  }

  /** @returns null where no window has the page, or a record is too large for an excerpt */
  select (
    shard: number,
    reader: SnapshotReader,
    after: string | null,
    most: number
  ): Selection | null {
    const window = this.#find(shard, reader, after)
    if (window === undefined || window.filling !== undefined) return null
    const { range, range: { records }, checksums } = window
    for (const { key } of reader.tailAbove(window.seen)) range.offer(key)
    window.seen = new Map(reader.stateVector)
    const keys: string[] = []
    let next = range.last
    for (const key of records.keysFrom(after ?? '') as Iterable<string>) {
      if (keys.length >= most) {
        next = keys.at(-1) as string
        break
      }
      if (key !== after) keys.push(key)
    }
    // Its place is free now. A retry may still use it.
    if (next === range.last) window.usedMs = -Infinity
    const selection = reader.selectGathered(keys, { checksums, records })
    return selection && { ...selection, next }
  }

  /** The shard is not cold any more, or was folded. */
  forget (shard: number): void {
    for (const each of this.#windows) if (each.shard === shard) this.#windows.delete(each)
  }

  /** Gives up those that were not used for so long. */
  trim (idleMs: number): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const each of this.#windows) {
      if (each.filling === undefined && nowMs - each.usedMs >= idleMs) this.#windows.delete(each)
    }
  }
}

function begins (window: KeyWindow, shard: number, after: string | null): boolean {
  const { after: from, last } = window.range
  const isWithin = window.filling === undefined && after !== null && after > (from ?? '') &&
    (last === null || after < last)
  return window.shard === shard && (from === after || isWithin)
}
