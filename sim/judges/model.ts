/**
 * The truth about fields that are more than registers: the operations on each key, and the judges
 * that say how its record may read after them. The model of the register workloads (sim/model.ts)
 * passes on all keys of these kinds.
 */
import type { Fields } from '../../engine/base/values.js'
import { checkCounters, checkOwnCounter } from './counters.js'
import { checkTimedWrites } from './dated.js'
import { checkDocuments } from './documents.js'
import { checkAfterDelete } from './ended.js'
import { checkEvents } from './events.js'
import { checkExtremes } from './extremes.js'
import { kindOfKey, type Bodies, type FieldKey, type FieldOp, type FieldOracle } from './field-op.js'
import { checkSequenced } from './sequenced.js'
import { checkSets } from './sets.js'

const ORACLES: { readonly [K in FieldKey]: FieldOracle<K> } = {
  counter: checkCounters,
  own: checkOwnCounter,
  set: checkSets,
  bound: checkExtremes,
  sequenced: checkSequenced,
  dated: checkTimedWrites,
  ended: checkAfterDelete,
  events: checkEvents,
  document: checkDocuments
}

/**
 * Whether an operation was acknowledged and is certain to survive. Losses after `untilMs` do not
 * count.
 */
export type IsGuaranteed = (
  op: Pick<FieldOp, 'place' | 'key' | 'concern' | 'needed' | 'submittedMs' | 'ackedMs' | 'outcome'>,
  untilMs?: number
) => boolean

export class FieldsModel {
  readonly ops: FieldOp[] = []
  /**
   * The caches in which a node ran alone with its clock far ahead, so that long TTLs may have
   * expired.
   */
  readonly endsEarly = new Set<string>()
  readonly #byKey = new Map<string, Map<string, FieldOp[]>>()
  readonly #ended = new Map<string, readonly string[]>()
  /**
   * Records whose delete was unknown to a newly started cluster. When that cluster meets the old
   * one, they lack its increments until these are reapplied (SPEC E18). If they have no elements,
   * they read as deleted meanwhile.
   */
  readonly unknownDeletes = new Set<string>()
  readonly #isGuaranteed: IsGuaranteed
  /**
   * The last record that passed, by place and key. Most records do not change between two checks.
   */
  readonly #lastPassed = new Map<string, string>()

  constructor (isGuaranteed: IsGuaranteed) {
    this.#isGuaranteed = isGuaranteed
  }

  submit<K extends FieldKey> (
    op: Pick<FieldOp<K>, 'place' | 'key' | 'concern' | 'needed' | 'submittedMs'> & {
      readonly body: Bodies[K]
    }
  ): FieldOp<K> {
    const full: FieldOp<K> = {
      ...op,
      id: this.ops.length,
      ackedMs: undefined,
      endedMs: undefined,
      outcome: 'open'
    }
    this.add(full)
    return full
  }

  /** Adds a complete operation, including its outcome. */
  add (op: FieldOp): void {
    this.ops.push(op)
    let keys = this.#byKey.get(op.place)
    if (keys === undefined) this.#byKey.set(op.place, keys = new Map<string, FieldOp[]>())
    const ofKey = keys.get(op.key)
    if (ofKey === undefined) keys.set(op.key, [op])
    else ofKey.push(op)
  }

  keys (place: string): string[] {
    return [...this.#byKey.get(place)?.keys() ?? []]
  }

  of<K extends FieldKey> (place: string, key: string): ReadonlyArray<FieldOp<K>> {
    return (this.#byKey.get(place)?.get(key) ?? []) as Array<FieldOp<K>>
  }

  /**
   * Notes that every replica knows of the delete of this record, so operations on it can resume.
   */
  end (place: string, key: string): void {
    this.#ended.set(place, [...this.ended(place), key])
  }
  /**
   * Notes that a node starts a new cluster, which accepts operations without knowing of the deletes
   * so far.
   */
  noteNewCluster (cluster: string): void {
    for (const [place, keys] of this.#ended) {
      if (place.startsWith(`${cluster}/`)) { for (const key of keys) this.unknownDeletes.add(key) }
    }
  }
  ended (place: string): readonly string[] {
    return this.#ended.get(place) ?? []
  }

  get guaranteed (): number {
    return this.ops.filter(op => this.#isGuaranteed(op)).length
  }

  /** Returns the records that no reader can have seen as expired too early. */
  lasting (place: string, records: ReadonlyMap<string, Fields>): ReadonlyMap<string, Fields> {
    if (!this.endsEarly.has(place)) return records
    return new Map([...records].filter(([key]) => kindOfKey(key) !== 'dated'))
  }

  /**
   * Describes what is wrong with a record, or returns null.
   * @param final whether no message is in flight any more
   */
  judge (place: string, key: string, fields: Fields | undefined, final: boolean): string | null {
    const ops = this.of(place, key)
    const oracle = ORACLES[kindOfKey(key) as FieldKey] as FieldOracle<FieldKey> | undefined
    if (ops.length === 0 || oracle === undefined) {
      return `${place} has a key ${key} that was never written there`
    }
    const id = `${place} ${key}`
    const seen = JSON.stringify(fields ?? null)
    if (!final && this.#lastPassed.get(id) === seen) return null
    const sure = new Set(final ? ops.filter(op => this.#isGuaranteed(op)) : [])
    const problem = oracle(fields ?? {}, {
      ops,
      sure,
      wasSure: this.#isGuaranteed,
      final,
      endsEarly: this.endsEarly.has(place)
    })
    if (problem !== null) return `${key}: ${problem}; it reads as ${seen.slice(0, 200)}`
    this.#lastPassed.set(id, seen)
    return null
  }
}
