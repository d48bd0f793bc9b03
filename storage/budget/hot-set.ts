/**
 * Which shards deserve memory (SPEC S18). A shard comes in only where it is used more for each of
 * its bytes than those that have to go for it. So one pass over all shards pushes nothing out.
 *
 * This is the admission of TinyLFU (Einziger, Friedman and Manes, ACM ToS 2017), with sampled
 * victims. Shards are few, so each has an exact counter in the place of a sketch.
 */
import { intervals } from '../../engine/timing.js'

/** Members among which the coldest is the next to go. */
const SAMPLE = 16
/** Chance alone must not swap shards that are used alike: each swap is a hydration. */
const LEAD = 1.25
/** Heat halves after one use for so many bytes of capacity: about one for each record in memory. */
const BYTES_PER_USE = 512
const USES_PER_MEMBER = 32

/** Uses in a row, as those of an import, say little about later ones. */
const REPEAT = 1 / 8

interface HotShard {
  readonly id: number
  readonly sinceMs: number
  bytes: number
  place: number
}

export class HotSet {
  /** Of all members. */
  bytes = 0
  /** Grows whenever a member comes or goes. */
  changes = 0
  #heat: Float32Array
  readonly #byId: Array<HotShard | undefined>
  readonly #members: HotShard[] = []
  readonly #onOut: (id: number) => void
  #capacityBytes = 0
  #uses = 0
  #hand = 0
  #lastId = -1

  /** @param onOut hears of each member that is pushed out */
  constructor (ids: number, onOut: (id: number) => void) {
    this.#heat = new Float32Array(ids)
    this.#byId = new Array<HotShard | undefined>(ids).fill(undefined)
    this.#onOut = onOut
  }

  /** Makes room for so many more ids. @returns the first of them */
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

  use (id: number, times = id === this.#lastId ? REPEAT : 1): void {
    this.#lastId = id
    this.#heat[id] = this.heatOf(id) + times
    const uses = ++this.#uses
    const isDue = uses * BYTES_PER_USE > this.#capacityBytes && uses > this.#heat.length &&
      uses > (this.#members.length + 1) * USES_PER_MEMBER
    if (isDue) this.age()
  }

  /** All uses so far count half. */
  age (): void {
    this.#uses = 0
    for (let id = 0; id < this.#heat.length; id++) this.#heat[id] = this.heatOf(id) / 2
  }

  /** @returns whether the shard, which is no member, has become one */
  admit (id: number, bytes: number, nowMs: number): boolean {
    if (bytes > this.#capacityBytes) return false
    const victims = new Set<HotShard>()
    let lead = (this.heatOf(id) - 1) / LEAD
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
    for (const victim of victims) this.pushOut(victim.id)
    this.#members.push(this.#byId[id] = { id, bytes, sinceMs: nowMs, place: this.#members.length })
    this.bytes += bytes
    this.changes++
    return true
  }

  /** Does nothing to a shard that is no member, as pushOut. */
  resize (id: number, bytes: number): void {
    const member = this.#byId[id]
    if (member === undefined) return
    this.bytes += bytes - member.bytes
    member.bytes = bytes
    if (bytes > this.#capacityBytes) this.pushOut(id)
  }

  /** Pushes out as many as are too many, however young: members grow. */
  fit (capacityBytes: number): void {
    this.#capacityBytes = capacityBytes
    while (this.bytes > capacityBytes) this.pushOut((this.#coldest(() => true) as HotShard).id)
  }

  pushOut (id: number): void {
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
    for (let left = Math.min(SAMPLE, members.length); left > 0; left--) {
      const member = members[this.#hand = (this.#hand + 1) % members.length] as HotShard
      const density = this.heatOf(member.id) / member.bytes
      if (density >= least || !mayGo(member)) continue
      coldest = member
      least = density
    }
    return coldest
  }
}
