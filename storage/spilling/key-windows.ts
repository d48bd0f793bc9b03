/**
 * Pages through an oversize shard in key order (SPEC S24). Its blocks are in log order, so one pass
 * collects the records of many pages. This is a window, and each scan of a shard has one.
 *
 * Invariant: a window has every stored record in its range, and every key that the delta log had at
 * `seen`. Each page adds the keys that were written since.
 */
import { EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import { KeyRange, eachStored } from '../../engine/cold/passes.js'
import type { Selection } from '../../engine/cold/excerpt.js'
import type { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import type { SpillingContext } from './spilling-context.js'
import { eachInSteps, runInSlices } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'

interface KeyWindow {
  readonly shard: number
  readonly checksums: readonly number[]
  seen: StateVector
  readonly range: KeyRange
  /** Undefined once the window is filled. */
  filling: Promise<void> | undefined
  usedMs: number
}

export class KeyWindows {
  /** The number of entries that all passes have examined. */
  looked = 0
  readonly #context: SpillingContext
  readonly #bytesOf: (shard: number) => number
  readonly #windows = new Set<KeyWindow>()

  /** @param bytesOf returns the window size for a shard */
  constructor (context: SpillingContext, bytesOf: (shard: number) => number) {
    this.#context = context
    this.#bytesOf = bytesOf
  }

  /**
   * @returns false if all windows are in use
   * @throws DamageError, StoreError
   */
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

  /** Whether a window has the page after a key, or will have it. */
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
      reader.deltaLogAbove(EMPTY_VECTOR),
      this.#context.limits,
      ({ key }) => range.offer(key)
    )
    await runInSlices(steps, this.#context, { hasPriority: true })
  }

  /** @returns null if no window has the page, or a record is too large for a partial shard */
  select (
    shard: number,
    reader: SnapshotReader,
    after: string | null,
    most: number
  ): Selection | null {
    const window = this.#find(shard, reader, after)
    if (window === undefined || window.filling !== undefined) return null
    const { range, range: { records }, checksums } = window
    for (const { key } of reader.deltaLogAbove(window.seen)) range.offer(key)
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
    // That was the window's last page, so it may be evicted. Until then, a retry can still use it.
    if (next === range.last) window.usedMs = -Infinity
    const selection = reader.selectScanned(keys, { checksums, records })
    return selection && { ...selection, next }
  }

  /** Call this when the shard is no longer cold, or was compacted. */
  forget (shard: number): void {
    for (const each of this.#windows) if (each.shard === shard) this.#windows.delete(each)
  }

  /** Evicts the windows that were unused for `idleMs`. */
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
