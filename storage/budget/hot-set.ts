/**
 * The hot set decides which shards deserve memory (SPEC S18). A shard is admitted only if it is
 * used more per byte than the shards it would evict, so a scan over all shards evicts nothing.
 *
 * This is the admission policy of TinyLFU (Einziger, Friedman and Manes, ACM ToS 2017), with
 * sampled victims. Shards are few, so each has an exact counter (its heat) instead of a sketch.
 */
import { intervals } from '../../engine/timing.js'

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
        this.#coldest(each =>
          nowMs - each.sinceMs >= intervals.minResidenceMs && !victims.has(each)
        )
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
