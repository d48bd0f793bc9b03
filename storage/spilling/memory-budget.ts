/**
 * The memory that the caches of one node may use (SPEC S17), and which shards get it.
 *
 *   | metadata, delta logs, decoded records | hot set ....... | temporary shards | headroom |
 *
 * A temporary shard is resident but not hot: a scan, a fetch or maintenance has loaded it.
 * Temporary shards may use whatever the hot set leaves, and only they are spilled to free memory.
 *
 * The JavaScript heap may be much smaller than the budget. So a shard is charged its share of the
 * heap if that is greater than its share of the budget, and one limit on the charges keeps both.
 */
import { heapOfObjects, heapOfShard } from '../../engine/cold/heap-size.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { Shard } from '../../engine/shard.js'
import type { Steps } from '../../engine/time-slices.js'

/*
 * The hot set decides which shards deserve memory (SPEC S18). A shard is admitted only if it is
 * used more per byte than the shards it would evict, so a scan over all shards evicts nothing.
 *
 * This is the admission policy of TinyLFU (Einziger, Friedman and Manes, ACM ToS 2017), with
 * sampled victims. Shards are few, so each has an exact counter (its heat) instead of a sketch.
 */

/** The coldest of this many members is evicted. */
const VICTIM_SAMPLE = 16
/** Keeps random noise from swapping shards that are used equally. Each swap costs a hydration. */
const ADMISSION_MARGIN = 1.25
/** Heat halves after capacity / BYTES_PER_USE uses, which is about one per record in memory. */
const BYTES_PER_USE = 512
const USES_PER_MEMBER = 32

/** Consecutive uses of one shard, as in an import, say little about later use and count less. */
const REPEAT_WEIGHT = 1 / 8

interface HotShard {
  readonly id: number
  readonly sinceMs: number
  bytes: number
  place: number
}

/** How long a newly loaded shard is safe from eviction by a hotter one. */
export const MIN_RESIDENCE_MS = 1000

export class HotSet {
  /** The size of all members together. */
  bytes = 0
  /** Increases whenever a member is added or removed. */
  changes = 0
  #heat: Float32Array
  readonly #byId: Array<HotShard | undefined>
  readonly #members: HotShard[] = []
  readonly #onOut: (id: number) => void
  #capacityBytes = 0
  #uses = 0
  #hand = 0
  #lastId = -1

  /** @param onOut called for each evicted member */
  constructor (ids: number, onOut: (id: number) => void) {
    this.#heat = new Float32Array(ids)
    this.#byId = new Array<HotShard | undefined>(ids).fill(undefined)
    this.#onOut = onOut
  }

  /** Adds `ids` more ids. @returns the first of them */
  extend (ids: number): number {
    const { length } = this.#heat
    const heat = new Float32Array(length + ids)
    heat.set(this.#heat)
    this.#heat = heat
    for (let left = ids; left > 0; left--) this.#byId.push(undefined)
    return length
  }

  has (id: number): boolean {
    return this.#byId[id] !== undefined
  }

  heatOf (id: number): number {
    return this.#heat[id] as number
  }

  use (id: number, times = id === this.#lastId ? REPEAT_WEIGHT : 1): void {
    this.#lastId = id
    this.#heat[id] = this.heatOf(id) + times
    const uses = ++this.#uses
    const isDue = uses * BYTES_PER_USE > this.#capacityBytes && uses > this.#heat.length &&
      uses > (this.#members.length + 1) * USES_PER_MEMBER
    if (isDue) this.age()
  }

  /** Halves the heat of all shards. */
  age (): void {
    this.#uses = 0
    for (let id = 0; id < this.#heat.length; id++) this.#heat[id] = this.heatOf(id) / 2
  }

  /** Tries to add a shard that is not a member. @returns whether it was admitted */
  admit (id: number, bytes: number, nowMs: number): boolean {
    if (bytes > this.#capacityBytes) return false
    const victims = new Set<HotShard>()
    let lead = (this.heatOf(id) - 1) / ADMISSION_MARGIN
    for (let lacking = this.bytes + bytes - this.#capacityBytes; lacking > 0;) {
      const victim = lead <= 0 ?
        undefined :
        this.#coldest(each => nowMs - each.sinceMs >= MIN_RESIDENCE_MS && !victims.has(each))
      if (victim === undefined) return false
      lead -= this.heatOf(victim.id)
      if (lead <= 0) return false
      victims.add(victim)
      lacking -= victim.bytes
    }
    for (const victim of victims) this.evict(victim.id)
    this.#members.push(this.#byId[id] = { id, bytes, sinceMs: nowMs, place: this.#members.length })
    this.bytes += bytes
    this.changes++
    return true
  }

  /** Does nothing if the shard is not a member. */
  resize (id: number, bytes: number): void {
    const member = this.#byId[id]
    if (member === undefined) return
    this.bytes += bytes - member.bytes
    member.bytes = bytes
    if (bytes > this.#capacityBytes) this.evict(id)
  }

  /** Evicts members until the rest fit. It ignores the minimum residence, because members grow. */
  fit (capacityBytes: number): void {
    this.#capacityBytes = capacityBytes
    while (this.bytes > capacityBytes) this.evict((this.#coldest(() => true) as HotShard).id)
  }

  evict (id: number): void {
    const member = this.#byId[id]
    if (member === undefined) return
    const last = this.#members.pop() as HotShard
    if (last !== member) this.#members[last.place = member.place] = last
    this.#byId[id] = undefined
    this.bytes -= member.bytes
    this.changes++
    this.#onOut(id)
  }

  #coldest (mayGo: (member: HotShard) => boolean): HotShard | undefined {
    const members = this.#members
    let coldest: HotShard | undefined
    let least = Infinity
    for (let left = Math.min(VICTIM_SAMPLE, members.length); left > 0; left--) {
      const member = members[this.#hand = (this.#hand + 1) % members.length] as HotShard
      const density = this.heatOf(member.id) / member.bytes
      if (density >= least || !mayGo(member)) continue
      coldest = member
      least = density
    }
    return coldest
  }
}

/** Shares of the bytes that are left for shards. */
const HOT_SHARE = 0.8
const RESIDENT_SHARE = 0.9
/** Shards get at least this share of the budget, however much metadata there is. */
const MIN_SHARD_SHARE = 0.25

/** A cache that shares the budget. */
interface BudgetUser {
  /** The charge for its resident shards. */
  readonly chargedBytes: () => number
  /** The heap that the cache uses apart from its resident shards. */
  readonly otherBytes: () => number
  readonly onTemporaryShard: (shard: number) => void
  /** Called when temporary shards exceed the budget. */
  readonly onExcess: () => void
}

/** The half-life of a shard's use count. It is shorter if there are many uses. */
const HEAT_HALF_LIFE_MS = 30_000

export class MemoryBudget {
  /** Its ids number the shards of all caches consecutively. */
  readonly hot: HotSet
  #users: BudgetUser[] = []
  /** Ascending. A cache has one range for its first shards, and one for each split. */
  #ranges: Array<{ user: BudgetUser, firstId: number, firstShard: number }> = []
  #agedMs: number | undefined

  /** The part of the budget that may be objects on the heap. */
  readonly heapBytes: number

  /** @param heapBytes the most that the heap may hold, however large the budget is */
  constructor (readonly bytes: number, heapBytes = Infinity) {
    this.heapBytes = Math.min(bytes, heapBytes)
    this.hot = new HotSet(0, id => {
      const range = this.#ranges.findLast(({ firstId }) => firstId <= id)
      range?.user.onTemporaryShard(range.firstShard + id - range.firstId)
    })
    this.hot.fit(bytes * HOT_SHARE)
  }

  /** How much of the budget something takes. @param onHeap the part of `bytes` on the heap */
  chargeFor (bytes: number, onHeap: number): number {
    return Math.max(bytes, Math.round(onHeap * (this.bytes / this.heapBytes)))
  }

  join (user: BudgetUser): void {
    this.#users.push(user)
  }

  /** Call it once none of the user's shards is in the hot set. */
  leave (user: BudgetUser): void {
    this.#users = this.#users.filter(each => each !== user)
    this.#ranges = this.#ranges.filter(range => range.user !== user)
  }

  /** Gives consecutive shards of a user their ids in the hot set. @returns the first of them */
  extend (user: BudgetUser, firstShard: number, shards: number): number {
    const firstId = this.hot.extend(shards)
    this.#ranges.push({ user, firstId, firstShard })
    return firstId
  }

  get caches (): number {
    return this.#users.length
  }

  /** How many bytes of temporary shards have to be spilled. Negative if there is free capacity. */
  get excessBytes (): number {
    return this.#sum(user => user.chargedBytes()) - this.#forShards * RESIDENT_SHARE
  }

  /** Call this when sizes have changed, and periodically. */
  balance (nowMs: number): void {
    if (nowMs - (this.#agedMs ??= nowMs) >= HEAT_HALF_LIFE_MS) {
      this.#agedMs = nowMs
      this.hot.age()
    }
    this.hot.fit(this.#forShards * HOT_SHARE)
    if (this.excessBytes > 0) { for (const user of this.#users) user.onExcess() }
  }

  get #forShards (): number {
    const other = this.#sum(user => user.otherBytes())
    return Math.max(this.bytes * MIN_SHARD_SHARE, this.bytes - this.chargeFor(other, other))
  }

  #sum (of: (user: BudgetUser) => number): number {
    return this.#users.reduce((sum, user) => sum + of(user), 0)
  }
}

/*
 * Per-cache accounting: how much memory each resident shard takes, when it was last used, and which
 * shards are only temporary. Packed records and indexes are counted. Measuring the other records
 * takes a scan, so their growth is estimated from the deltas until an eighth has changed.
 */

const STALE_SHARE = 1 / 8

interface ResidentShard {
  readonly found: Shard
  bytes: number
  /** See MemoryBudget.chargeFor. */
  charge: number
  /** Heap bytes at the last measurement. */
  measuredBytes: number
  heapEntries: number
  loggedEntries: number
  /** Bytes of the deltas since the last measurement. */
  deltaBytes: number
  isChanged: boolean
  usedMs: number
}

export interface MemoryAccountOptions extends Pick<BudgetUser, 'otherBytes'> {
  readonly budget: MemoryBudget
  /** The number of shards before any split. */
  readonly shards: number
  readonly clock: Clock
  /** The memory of a shard's secondary indexes. */
  readonly indexBytes: (shard: Shard) => number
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
  readonly #user: BudgetUser
  readonly #firstId: number
  readonly #residents: Array<ResidentShard | undefined>
  /** Whether a shard was used since the last idle check. Reading the clock would slow down gets. */
  #used: Uint8Array
  /** For each split, latest first: its lowest shard number, and the offset from number to id. */
  readonly #splitRanges: Array<readonly [least: number, shift: number]> = []
  #changed: ResidentShard[] = []
  #charge = 0

  constructor (options: MemoryAccountOptions) {
    const { budget, shards, otherBytes, onWork } = this.#options = options
    this.#hot = budget.hot
    this.#residents = new Array<ResidentShard | undefined>(shards).fill(undefined)
    this.#used = new Uint8Array(shards)
    this.#user = {
      otherBytes,
      chargedBytes: () => this.#charge,
      onTemporaryShard: shard => this.touch(shard, false),
      onExcess: () => {
        if (this.temporaryShards.size > 0) onWork()
      }
    }
    budget.join(this.#user)
    this.#firstId = budget.extend(this.#user, 0, shards)
  }

  /** Gives the memory of all shards back to the other caches. */
  close (): void {
    for (const shard of this.#residents.keys()) this.remove(shard)
    this.#options.budget.leave(this.#user)
  }

  /** Grows the account after a split, to cover all shard numbers below `numbers`. */
  extendTo (numbers: number): void {
    const { length } = this.#used
    if (numbers <= length) return
    this.#splitRanges.unshift([length,
      this.#options.budget.extend(this.#user, length, numbers - length) - length])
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
    const charge = this.#options.budget.chargeFor(bytes, bytes - found.memory.tableBytes)
    this.#charge += charge
    this.#residents[shard] = {
      found,
      bytes,
      charge,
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
    this.#charge -= this.chargeOf(shard)
    if (this.#residents[shard] !== undefined) this.shards--
    this.#residents[shard] = undefined
    this.temporaryShards.delete(shard)
    this.#hot.evict(this.#idOf(shard))
  }

  bytesOf (shard: number): number {
    return this.#residents[shard]?.bytes ?? 0
  }

  chargeOf (shard: number): number {
    return this.#residents[shard]?.charge ?? 0
  }

  /** The charge for shards of this size that are not in memory, going by those that are. */
  expectedCharge (bytes: number): number {
    return this.bytes > 0
      ? Math.round(bytes * (this.#charge / this.bytes))
      : this.#options.budget.chargeFor(bytes, bytes)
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
    const charge = this.#residents[shard]?.charge ?? this.expectedCharge(bytes)
    const isHot = this.#hot.admit(this.#idOf(shard), charge, this.#options.clock.monotonicMs())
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
    const objectShare = memory.objectEntries / Math.max(1, liveEntries)
    const grown = heapOfObjects(
      memory.objectEntries - resident.heapEntries,
      resident.deltaBytes * objectShare
    )
    const isStale = resident.measuredBytes === 0 ||
      Math.abs(grown) >= (resident.measuredBytes + memory.tableBytes) * STALE_SHARE ||
      loggedEntries - resident.loggedEntries > 2 * liveEntries * STALE_SHARE
    if (isStale) {
      const measuredBytes = yield* heapOfShard(found)
      // Buffered entries were not measured. If they matter, their delta makes the size stale again.
      Object.assign(resident, {
        measuredBytes,
        deltaBytes: 0,
        heapEntries: found.memory.objectEntries,
        loggedEntries
      })
    }
    const bytes = memory.tableBytes + this.#options.indexBytes(found) + resident.measuredBytes +
      (isStale ? 0 : Math.round(grown))
    if (this.#residents[shard] === resident) {
      const charge = this.#options.budget.chargeFor(bytes, bytes - memory.tableBytes)
      this.bytes += bytes - resident.bytes
      this.#charge += charge - resident.charge
      Object.assign(resident, { bytes, charge })
      this.#hot.resize(this.#idOf(shard), charge)
    }
    return isStale ? 1 + resident.heapEntries : 1
  }
}
