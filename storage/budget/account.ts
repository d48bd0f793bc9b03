/**
 * The resident shards of one cache: what each takes in memory, when it was used last, and which
 * are only loaded temporarily (memory-budget.ts). Packed records are counted exactly. Measuring the
 * others takes a scan, so their growth is estimated from the deltas, until an eighth has changed.
 */
import type { BudgetUser, MemoryBudget } from './memory-budget.js'
import type { Clock } from '../../engine/ports.js'
import type { HotSet } from './hot-set.js'
import type { Limits } from '../../engine/limits.js'
import type { Shard } from '../../engine/shard.js'
import type { Steps } from '../../engine/steps.js'
import { heapOfObjects, heapOfShard } from '../../engine/cold/heap-bytes.js'

const STALE_SHARE = 1 / 8

interface Tenant {
  readonly found: Shard
  bytes: number
  /** Of the heap, as of the last weighing. */
  weighedBytes: number
  heapEntries: number
  loggedEntries: number
  /** Since then. */
  deltaBytes: number
  isChanged: boolean
  usedMs: number
}

export interface AccountOptions extends Pick<BudgetUser, 'shards' | 'otherBytes'> {
  readonly budget: MemoryBudget
  readonly clock: Clock
  /** The fields that have a secondary index. */
  readonly indexed: readonly string[]
  /** Shards have to be weighed, or spilled. */
  readonly onWork: () => void
}

export class Account {
  /** Of all resident shards. */
  bytes = 0
  shards = 0
  /** The one that was not used for longest is the first. */
  readonly guests = new Set<number>()
  readonly #options: AccountOptions
  readonly #hot: HotSet
  readonly #firstId: number
  readonly #tenants: Array<Tenant | undefined>
  /** Whether a shard was used since the last look for idle ones: a get has no time for a clock. */
  #used: Uint8Array
  /** From which shard on ids lie how far from their numbers, the last split first. */
  readonly #later: Array<readonly [least: number, shift: number]> = []
  #changed: Tenant[] = []

  constructor (options: AccountOptions) {
    const { budget, shards, otherBytes, onWork } = this.#options = options
    this.#hot = budget.hot
    this.#tenants = new Array<Tenant | undefined>(shards).fill(undefined)
    this.#used = new Uint8Array(shards)
    this.#firstId = budget.join({
      shards,
      otherBytes,
      residentBytes: () => this.bytes,
      onGuest: shard => this.visited(shard, false),
      onExcess: () => {
        if (this.guests.size > 0) onWork()
      }
    })
  }

  /** After a split: makes room for all shard numbers below this one. */
  extendTo (numbers: number): void {
    const { length } = this.#used
    if (numbers <= length) return
    const onGuest = (place: number): void => this.visited(length + place, false)
    this.#later.unshift([length, this.#options.budget.extend(numbers - length, onGuest) - length])
    const used = new Uint8Array(numbers)
    used.set(this.#used)
    this.#used = used
    while (this.#tenants.length < numbers) this.#tenants.push(undefined)
  }

  #idOf (shard: number): number {
    if (this.#later.length === 0) return this.#firstId + shard
    return shard + (this.#later.find(([least]) => least <= shard)?.[1] ?? this.#firstId)
  }

  /** A shard is in memory. @param bytes a guess, until it is weighed */
  add (found: Shard, bytes: number): void {
    const { shard } = found
    if (this.#tenants[shard] !== undefined) return
    this.#tenants[shard] = {
      found,
      bytes,
      weighedBytes: 0,
      heapEntries: 0,
      loggedEntries: 0,
      deltaBytes: 0,
      isChanged: false,
      usedMs: 0
    }
    this.bytes += bytes
    this.shards++
    this.visited(shard)
    this.changed(shard)
  }

  /** A shard is not in memory, and is not on its way there. */
  remove (shard: number): void {
    this.bytes -= this.bytesOf(shard)
    if (this.#tenants[shard] !== undefined) this.shards--
    this.#tenants[shard] = undefined
    this.guests.delete(shard)
    this.#hot.pushOut(this.#idOf(shard))
  }

  bytesOf (shard: number): number {
    return this.#tenants[shard]?.bytes ?? 0
  }

  changed (shard: number, deltaBytes = 0): void {
    const tenant = this.#tenants[shard]
    if (tenant === undefined) return
    tenant.deltaBytes += deltaBytes
    if (tenant.isChanged) return
    tenant.isChanged = true
    if (this.#changed.push(tenant) === 1) this.#options.onWork()
  }

  /** A record was read or written by its key. @returns whether the shard is hot */
  use (shard: number, times?: number): boolean {
    this.#used[shard] = 1
    this.#hot.use(this.#idOf(shard), times)
    return this.isHot(shard)
  }

  /** The shard is needed in a way that gives it no heat. */
  visited (shard: number, isUse = true): void {
    if (isUse) this.#used[shard] = 1
    if (this.#tenants[shard] === undefined || this.isHot(shard)) return
    this.guests.delete(shard)
    this.guests.add(shard)
  }

  isHot (shard: number): boolean {
    return this.#hot.has(this.#idOf(shard))
  }

  heatOf (shard: number): number {
    return this.#hot.heatOf(this.#idOf(shard))
  }

  /** As HotSet.admit. */
  admit (shard: number, bytes: number): boolean {
    const isHot = this.#hot.admit(this.#idOf(shard), bytes, this.#options.clock.monotonicMs())
    if (isHot) this.guests.delete(shard)
    return isHot
  }

  /** The shards that were not used for so long, as far as these calls can tell. None stays hot. */
  idle (idleMs: number, mostBytes = Infinity): number[] {
    const nowMs = Math.floor(this.#options.clock.monotonicMs())
    const idle: number[] = []
    this.#tenants.forEach((tenant, shard) => {
      if (tenant === undefined) return
      if (this.#used[shard] === 1) tenant.usedMs = nowMs
      else if (nowMs - tenant.usedMs >= idleMs && tenant.bytes <= mostBytes) idle.push(shard)
    })
    this.#used.fill(0)
    for (const shard of idle) this.#hot.pushOut(this.#idOf(shard))
    return idle
  }

  /** Brings the shards that have changed up to date. */
  *weighing ({ maxItemsPerStep }: Limits): Steps {
    let looked = 0
    const changed = this.#changed.splice(0)
    for (const tenant of changed) tenant.isChanged = false
    for (const tenant of changed) {
      if ((looked += yield* this.#weigh(tenant)) < maxItemsPerStep) continue
      looked = 0
      yield
    }
  }

  /** Weighs a shard for which a guess still stands. */
  *firstWeighing (shard: number): Steps {
    const tenant = this.#tenants[shard]
    if (tenant?.weighedBytes === 0) yield* this.#weigh(tenant)
  }

  /** @returns how many items it has looked at */
  *#weigh (tenant: Tenant): Steps<number> {
    const { found, found: { shard, liveEntries, loggedEntries, memory } } = tenant
    const { indexed } = this.#options
    const heapEntries = (): number =>
      indexed.length > 0 ? found.liveEntries : found.memory.objectEntries
    const objectShare = memory.objectEntries / Math.max(1, liveEntries)
    const grown = heapOfObjects(heapEntries() - tenant.heapEntries, tenant.deltaBytes * objectShare)
    const isStale = tenant.weighedBytes === 0 ||
      Math.abs(grown) >= (tenant.weighedBytes + memory.tableBytes) * STALE_SHARE ||
      loggedEntries - tenant.loggedEntries > 2 * liveEntries * STALE_SHARE
    if (isStale) {
      const weighedBytes = yield* heapOfShard(found, indexed)
      // Buffered entries were not seen. Their delta makes the shard stale again where it matters.
      Object.assign(tenant, {
        weighedBytes,
        deltaBytes: 0,
        heapEntries: heapEntries(),
        loggedEntries
      })
    }
    const bytes = memory.tableBytes + tenant.weighedBytes + (isStale ? 0 : Math.round(grown))
    if (this.#tenants[shard] === tenant) {
      this.bytes += bytes - tenant.bytes
      this.#hot.resize(this.#idOf(shard), tenant.bytes = bytes)
    }
    return isStale ? 1 + tenant.heapEntries : 1
  }
}
