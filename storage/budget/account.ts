/**
 * Per-cache accounting: how much memory each resident shard takes, when it was last used, and which
 * shards are only temporary. Packed records are counted exactly. Measuring the other records takes
 * a scan, so their growth is estimated from the deltas until an eighth has changed.
 */
import type { BudgetUser, MemoryBudget } from './memory-budget.js'
import type { Clock } from '../../engine/ports.js'
import type { HotSet } from './hot-set.js'
import type { Limits } from '../../engine/limits.js'
import type { Shard } from '../../engine/shard.js'
import type { Steps } from '../../engine/steps.js'
import { heapOfObjects, heapOfShard } from '../../engine/cold/heap-bytes.js'

const STALE_SHARE = 1 / 8

interface ResidentShard {
  readonly found: Shard
  bytes: number
  /** Heap bytes at the last measurement. */
  measuredBytes: number
  heapEntries: number
  loggedEntries: number
  /** Bytes of the deltas since the last measurement. */
  deltaBytes: number
  isChanged: boolean
  usedMs: number
}

export interface MemoryAccountOptions extends Pick<BudgetUser, 'shards' | 'otherBytes'> {
  readonly budget: MemoryBudget
  readonly clock: Clock
  /** The fields that have a secondary index. */
  readonly indexed: readonly string[]
  /** Called when shards have to be measured or spilled. */
  readonly onWork: () => void
}

export class MemoryAccount {
  /** The memory of all resident shards together. */
  bytes = 0
  shards = 0
  /** Ordered by last use, least recent first. */
  readonly temporaryShards = new Set<number>()
  readonly #options: MemoryAccountOptions
  readonly #hot: HotSet
  readonly #firstId: number
  readonly #residents: Array<ResidentShard | undefined>
  /** Whether a shard was used since the last idle check. Reading the clock would slow down gets. */
  #used: Uint8Array
  /** For each split, latest first: its lowest shard number, and the offset from number to id. */
  readonly #splitRanges: Array<readonly [least: number, shift: number]> = []
  #changed: ResidentShard[] = []

  constructor (options: MemoryAccountOptions) {
    const { budget, shards, otherBytes, onWork } = this.#options = options
    this.#hot = budget.hot
    this.#residents = new Array<ResidentShard | undefined>(shards).fill(undefined)
    this.#used = new Uint8Array(shards)
    this.#firstId = budget.join({
      shards,
      otherBytes,
      residentBytes: () => this.bytes,
      onTemporaryShard: shard => this.touch(shard, false),
      onExcess: () => {
        if (this.temporaryShards.size > 0) onWork()
      }
    })
  }

  /** Grows the account after a split, to cover all shard numbers below `numbers`. */
  extendTo (numbers: number): void {
    const { length } = this.#used
    if (numbers <= length) return
    const onTemporaryShard = (place: number): void => this.touch(length + place, false)
    this.#splitRanges.unshift([length, this.#options.budget.extend(numbers - length, onTemporaryShard) - length])
    const used = new Uint8Array(numbers)
    used.set(this.#used)
    this.#used = used
    while (this.#residents.length < numbers) this.#residents.push(undefined)
  }

  #idOf (shard: number): number {
    if (this.#splitRanges.length === 0) return this.#firstId + shard
    return shard + (this.#splitRanges.find(([least]) => least <= shard)?.[1] ?? this.#firstId)
  }

  /**
   * Adds a shard that is now in memory.
   * @param bytes an estimate, used until the shard is measured
   */
  add (found: Shard, bytes: number): void {
    const { shard } = found
    if (this.#residents[shard] !== undefined) return
    this.#residents[shard] = {
      found,
      bytes,
      measuredBytes: 0,
      heapEntries: 0,
      loggedEntries: 0,
      deltaBytes: 0,
      isChanged: false,
      usedMs: 0
    }
    this.bytes += bytes
    this.shards++
    this.touch(shard)
    this.changed(shard)
  }

  /** Removes a shard that is neither in memory nor being loaded. */
  remove (shard: number): void {
    this.bytes -= this.bytesOf(shard)
    if (this.#residents[shard] !== undefined) this.shards--
    this.#residents[shard] = undefined
    this.temporaryShards.delete(shard)
    this.#hot.evict(this.#idOf(shard))
  }

  bytesOf (shard: number): number {
    return this.#residents[shard]?.bytes ?? 0
  }

  changed (shard: number, deltaBytes = 0): void {
    const resident = this.#residents[shard]
    if (resident === undefined) return
    resident.deltaBytes += deltaBytes
    if (resident.isChanged) return
    resident.isChanged = true
    if (this.#changed.push(resident) === 1) this.#options.onWork()
  }

  /** Counts a read or write by key. @returns whether the shard is hot */
  use (shard: number, times?: number): boolean {
    this.#used[shard] = 1
    this.#hot.use(this.#idOf(shard), times)
    return this.isHot(shard)
  }

  /** Notes an access that does not add to the shard's heat. */
  touch (shard: number, isUse = true): void {
    if (isUse) this.#used[shard] = 1
    if (this.#residents[shard] === undefined || this.isHot(shard)) return
    this.temporaryShards.delete(shard)
    this.temporaryShards.add(shard)
  }

  isHot (shard: number): boolean {
    return this.#hot.has(this.#idOf(shard))
  }

  heatOf (shard: number): number {
    return this.#hot.heatOf(this.#idOf(shard))
  }

  /** See HotSet.admit. */
  admit (shard: number, bytes: number): boolean {
    const isHot = this.#hot.admit(this.#idOf(shard), bytes, this.#options.clock.monotonicMs())
    if (isHot) this.temporaryShards.delete(shard)
    return isHot
  }

  /**
   * Returns the shards that were unused for `idleMs`, and evicts them from the hot set. Idle time
   * is only as precise as the interval between calls.
   */
  idle (idleMs: number, mostBytes = Infinity): number[] {
    const nowMs = Math.floor(this.#options.clock.monotonicMs())
    const idle: number[] = []
    this.#residents.forEach((resident, shard) => {
      if (resident === undefined) return
      if (this.#used[shard] === 1) resident.usedMs = nowMs
      else if (nowMs - resident.usedMs >= idleMs && resident.bytes <= mostBytes) idle.push(shard)
    })
    this.#used.fill(0)
    for (const shard of idle) this.#hot.evict(this.#idOf(shard))
    return idle
  }

  /** Updates the sizes of the shards that have changed. */
  *measuring ({ maxItemsPerStep }: Limits): Steps {
    let examined = 0
    const changed = this.#changed.splice(0)
    for (const resident of changed) resident.isChanged = false
    for (const resident of changed) {
      if ((examined += yield* this.#measure(resident)) < maxItemsPerStep) continue
      examined = 0
      yield
    }
  }

  /** Measures a shard whose size is still the initial estimate. */
  *measuringOnce (shard: number): Steps {
    const resident = this.#residents[shard]
    if (resident?.measuredBytes === 0) yield* this.#measure(resident)
  }

  /** @returns the number of items examined */
  *#measure (resident: ResidentShard): Steps<number> {
    const { found, found: { shard, liveEntries, loggedEntries, memory } } = resident
    const { indexed } = this.#options
    const heapEntries = (): number =>
      indexed.length > 0 ? found.liveEntries : found.memory.objectEntries
    const objectShare = memory.objectEntries / Math.max(1, liveEntries)
    const grown = heapOfObjects(heapEntries() - resident.heapEntries, resident.deltaBytes * objectShare)
    const isStale = resident.measuredBytes === 0 ||
      Math.abs(grown) >= (resident.measuredBytes + memory.tableBytes) * STALE_SHARE ||
      loggedEntries - resident.loggedEntries > 2 * liveEntries * STALE_SHARE
    if (isStale) {
      const measuredBytes = yield* heapOfShard(found, indexed)
      // Buffered entries were not measured. If they matter, their delta makes the size stale again.
      Object.assign(resident, {
        measuredBytes,
        deltaBytes: 0,
        heapEntries: heapEntries(),
        loggedEntries
      })
    }
    const bytes = memory.tableBytes + resident.measuredBytes + (isStale ? 0 : Math.round(grown))
    if (this.#residents[shard] === resident) {
      this.bytes += bytes - resident.bytes
      this.#hot.resize(this.#idOf(shard), resident.bytes = bytes)
    }
    return isStale ? 1 + resident.heapEntries : 1
  }
}
