/**
 * The truth about fields that are more than registers: the operations on each key, and the judges
 * that say how its record may read after them. The model of the register workloads (sim/model.ts)
 * passes on all keys of these kinds.
 */
import type { Fields } from '../../engine/base/values.js'
import { judgeCounters, judgeOwnCounter } from './counters.js'
import { judgeDated } from './dated.js'
import { judgeDocuments } from './documents.js'
import { judgeEnded } from './ended.js'
import { judgeEvents } from './events.js'
import { judgeExtremes } from './extremes.js'
import { kindOfKey, type Bodies, type FieldKey, type FieldOp, type Judge } from './field-op.js'
import { judgeSequenced } from './sequenced.js'
import { judgeSets } from './sets.js'

const JUDGES: { readonly [K in FieldKey]: Judge<K> } = {
  counter: judgeCounters,
  own: judgeOwnCounter,
  set: judgeSets,
  bound: judgeExtremes,
  sequenced: judgeSequenced,
  dated: judgeDated,
  ended: judgeEnded,
  events: judgeEvents,
  document: judgeDocuments
}

/**
 * Says of an operation whether it was acknowledged and is certain to survive. With `untilMs`, later
 * losses do not count.
 */
export type Certain = (
  op: Pick<FieldOp, 'place' | 'key' | 'concern' | 'needed' | 'submittedMs' | 'ackedMs' | 'outcome'>,
  untilMs?: number
) => boolean

export class FieldsModel {
  readonly ops: FieldOp[] = []
  /** Where a node was alone while its clock was far ahead: what lasts may have ended there. */
  readonly endsEarly = new Set<string>()
  readonly #byKey = new Map<string, Map<string, FieldOp[]>>()
  readonly #ended = new Map<string, readonly string[]>()
  /**
   * Records whose end a new cluster did not know of. When it meets the old one, they lack their
   * increments until these are taken again (SPEC E18); without elements they read as deleted.
   */
  readonly unknownEnds = new Set<string>()
  readonly #isGuaranteed: Certain
  /**
   * Per place and key the record that was judged last, and found right: most records have not
   * changed since.
   */
  readonly #judged = new Map<string, string>()

  constructor (isGuaranteed: Certain) {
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

  /** Takes an operation as it was, with its outcome. */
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

  /** Notes that every holder knows of the end of this record: operations go on with it. */
  end (place: string, key: string): void {
    this.#ended.set(place, [...this.ended(place), key])
  }
  /** A node begins a new cluster: it takes operations without knowing of the ends so far. */
  beginsAnew (cluster: string): void {
    for (const [place, keys] of this.#ended) {
      if (place.startsWith(`${cluster}/`)) { for (const key of keys) this.unknownEnds.add(key) }
    }
  }
  ended (place: string): readonly string[] {
    return this.#ended.get(place) ?? []
  }

  get guaranteed (): number {
    return this.ops.filter(op => this.#isGuaranteed(op)).length
  }

  /** The records that no reader can have taken for ended. */
  lasting (place: string, records: ReadonlyMap<string, Fields>): ReadonlyMap<string, Fields> {
    if (!this.endsEarly.has(place)) return records
    return new Map([...records].filter(([key]) => kindOfKey(key) !== 'dated'))
  }

  /**
   * The mistake in a record as it is seen now, or null. `final`: no message is under way any more.
   */
  judge (place: string, key: string, fields: Fields | undefined, final: boolean): string | null {
    const ops = this.of(place, key)
    const judge = JUDGES[kindOfKey(key) as FieldKey] as Judge<FieldKey> | undefined
    if (ops.length === 0 || judge === undefined) {
      return `${place} has a key ${key} that was never written there`
    }
    const id = `${place} ${key}`
    const seen = JSON.stringify(fields ?? null)
    if (!final && this.#judged.get(id) === seen) return null
    const sure = new Set(final ? ops.filter(op => this.#isGuaranteed(op)) : [])
    const problem = judge(fields ?? {}, {
      ops,
      sure,
      wasSure: this.#isGuaranteed,
      final,
      endsEarly: this.endsEarly.has(place)
    })
    if (problem !== null) return `${key}: ${problem}; it reads as ${seen.slice(0, 200)}`
    this.#judged.set(id, seen)
    return null
  }
}
