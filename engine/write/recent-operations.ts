/**
 * Operations of a short while ago on sequenced fields, whose claims have no dates (`isDated` in
 * fields/kind.ts). A reset ends every such claim that was made without having seen it, also one of
 * an operation that is dated after the reset. Only the holder that took an operation knows when it
 * was dated. So it takes the operation again, in the new epoch (SPEC E18).
 *
 *   taken --> remembered --a reset arrives that is dated before it--> taken again
 *                 |
 *                 +-- a reset that is dated after it arrives --> ended, forgotten
 *                 +-- limits.recentOperationsMs, or too many --> forgotten: any reset ends it
 *
 *   invariants   a reset that had seen an operation is dated after it (standing.ts), so that what
 *                it was to end never comes back; an operation is remembered once for each field
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { isEndedBy } from '../fields/claims.js'
import { kindOfOperation } from '../fields/lookup.js'
import type { Limits } from '../limits.js'
import type { Shape } from '../row/shape.js'
import type { Taken } from './write.js'

/** Operations on one field, in the order in which they were taken. */
export interface TakenOnField {
  readonly key: string
  readonly field: string
  readonly taken: readonly Taken[]
}

/** An entry or a write that is no operation. */
export interface Reset {
  readonly key: string
  readonly version: number
  readonly stamp: number
  /** The names of the registers that it sets or unsets. */
  readonly shape: Pick<Shape, 'names'>
  readonly clears: boolean
}

interface OfField {
  /** The greatest version of such an operation on the field, whichever replica took it. */
  newest: number
  /** The operations that were taken here. */
  taken: Taken[]
  /** The least epoch of their claims: a reset that is no newer ends none of them. */
  leastEpoch: number
}

/** By key, and by field. */
type Generation = Map<string, Map<string, OfField>>

export class RecentOperations {
  readonly #limits: Pick<Limits, 'recentOperationsMs' | 'maxRecentOperations'>
  #young: Generation = new Map()
  #old: Generation = new Map()
  #size = 0
  #sinceMs = 0

  constructor (limits: Pick<Limits, 'recentOperationsMs' | 'maxRecentOperations'>) {
    this.#limits = limits
  }

  /** @param now the version-time */
  add ({ key, field, taken }: TakenOnField, now: number): void {
    this.#age(now)
    const known = this.#of(key, field)
    for (const each of taken) {
      known.newest = Math.max(known.newest, each.write.version)
      known.taken.push(each)
      known.leastEpoch = Math.min(known.leastEpoch, leastEpochOf(each))
      this.#size += sizeOf(each)
    }
  }

  /** Notes an operation that another replica has taken, unless that was long ago. */
  heard (key: string, field: string, version: number, now: number): void {
    const agoMs = (now - version) / VERSION_UNITS_PER_MS
    if (agoMs >= this.#limits.recentOperationsMs) return
    this.#age(now)
    const known = this.#of(key, field)
    known.newest = Math.max(known.newest, version)
  }

  has (key: string): boolean {
    return this.#young.size + this.#old.size > 0 && (this.#young.has(key) || this.#old.has(key))
  }

  /** The fields that operations were taken on here; one may be named twice. */
  fields (): Array<readonly [key: string, field: string]> {
    return [...this.#old, ...this.#young].flatMap(([key, ofKey]) =>
      [...ofKey].filter(([, { taken }]) => taken.length > 0).map(([field]) => [key, field] as const)
    )
  }

  /** The greatest version of a recent operation on one of these fields; 0 for none. */
  newestOn (key: string, touches: (field: string) => boolean): number {
    let newest = 0
    for (const generation of [this.#old, this.#young]) {
      for (const [field, known] of generation.get(key) ?? []) {
        if (known.newest > newest && touches(field)) newest = known.newest
      }
    }
    return newest
  }

  /**
   * Takes out the operations that a reset has ended although they are dated after it, and forgets
   * those that it has ended for good.
   */
  endedBy ({ key, version, stamp, clears, shape }: Reset, now: number): TakenOnField[] {
    if (!this.has(key)) return []
    this.#age(now)
    // The reset of an event may be of the past, and has seen what was taken before it was written.
    const seen = Math.max(version, stamp)
    return [this.#old, this.#young].flatMap(generation => {
      const ofKey = generation.get(key)
      if (ofKey === undefined) return []
      return (clears ? [...ofKey.keys()] : shape.names).flatMap(field => {
        const known = ofKey.get(field)
        const isEnded = ({ claims }: Taken): boolean =>
          claims.some(claim => isEndedBy(claim, version))
        if (known === undefined || known.leastEpoch >= version) return []
        const taken = known.taken.filter(each => isEnded(each) && each.write.version > seen)
        known.taken = known.taken.filter(each => !isEnded(each))
        known.leastEpoch = leastOf(known.taken.map(leastEpochOf))
        return taken.length === 0 ? [] : [{ key, field, taken }]
      })
    })
  }

  /** Half of them, and half of the time, for each of the two generations. */
  #age (now: number): void {
    const { recentOperationsMs, maxRecentOperations } = this.#limits
    const nowMs = now / VERSION_UNITS_PER_MS
    const passedMs = Math.abs(nowMs - this.#sinceMs)
    if (this.#size * 2 < maxRecentOperations && passedMs < recentOperationsMs / 2) return
    this.#old = passedMs < recentOperationsMs ? this.#young : new Map()
    this.#young = new Map()
    this.#size = 0
    this.#sinceMs = nowMs
  }

  #of (key: string, field: string): OfField {
    let ofKey = this.#young.get(key)
    if (ofKey === undefined) this.#young.set(key, ofKey = new Map<string, OfField>())
    let known = ofKey.get(field)
    if (known === undefined) {
      ofKey.set(field, known = { newest: 0, taken: [], leastEpoch: Infinity })
      this.#size++
    }
    return known
  }
}

function leastEpochOf ({ claims }: Taken): number {
  return leastOf(claims.map(({ epoch }) => epoch))
}

/** There may be more of them than a call takes arguments. */
function leastOf (numbers: readonly number[]): number {
  return numbers.reduce((least, next) => Math.min(least, next), Infinity)
}

/** As limits.maxRecentOperations counts them. */
function sizeOf ({ operations }: Taken): number {
  return operations.reduce(
    (size, operation) => size + 1 + kindOfOperation(operation.kind).sizeOf(operation) / 256,
    0
  )
}
