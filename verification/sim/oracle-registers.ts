/**
 * The reference model for registers. It keeps every submitted write in plain maps, with the outcome
 * that its writer saw.
 *
 * The value of a write contains its id, so any value that shows up anywhere can be traced to its
 * write. The writes to one key have a known `order`, which workloads derive from event times or
 * from the program order of a single writer.
 *
 * A write is possible if it was submitted, unless its writer was told that nothing changed.
 *
 * A write is guaranteed if it was acknowledged, and fewer machines that may have held it lost their
 * data than it had replicas. An in-memory node that handed everything over and closed loses no
 * write by itself, but counts as one replica less if others lose their data. A write with the
 * default concern is also guaranteed if no destroyed disk had the only stored copy of an entry of
 * its record.
 *
 * A record is correct if each of its fields shows a possible write that is not older than any
 * guaranteed one.
 */
import type { Fields } from '../../engine/base/values.js'
import { describeConcern, type WriteConcern } from '../../replication/deltas/write-concern.js'
import { kindOfKey, FieldsModel, type IsGuaranteed } from './oracle-fields.js'

export interface Op {
  readonly id: number
  /** `cluster/cache`. */
  readonly place: string
  readonly key: string
  /** The fields it sets; null for a delete. */
  readonly fields: readonly string[] | null
  readonly value: string
  readonly order: number
  readonly concern: WriteConcern
  /** Replicas that must hold the write. For 'in-sync' it is known once that is acknowledged. */
  needed: number
  readonly submittedMs: number
  ackedMs: number | undefined
  outcome: 'open' | 'acked' | 'unchanged' | 'unknown'
  /** The error of a write that failed. */
  error?: string
}

/**
 * A crash or a broken disk, which may have cost a machine every write it took from `fromMs` to
 * `atMs`.
 */
export interface Loss {
  readonly place: string
  readonly machine: string
  readonly fromMs: number
  readonly atMs: number
  /** Whether durable writes are lost too. */
  readonly destroyed: boolean
  /** Whether other machines had taken over all its data before it was gone. */
  readonly isHandedOver?: boolean
  /** The records of which it had the only stored copy, or undefined if that is unknown. */
  readonly soleKeys?: ReadonlySet<string> | undefined
}

export class Model {
  readonly ops: Op[] = []
  losses: Loss[] = []
  /** The model for typed fields, such as counters and sets, which use separate keys. */
  readonly fields = new FieldsModel((op, untilMs) => this.isGuaranteed(op, untilMs))
  readonly #byKey = new Map<string, Map<string, Op[]>>()
  readonly #kept = new Map<string, Op[]>()
  /** For each place, the period in which a node ran alone with its clock far ahead. */
  readonly #ahead = new Map<string, { readonly fromMs: number, readonly toMs: number }>()

  submit (op: Omit<Op, 'id' | 'value' | 'ackedMs' | 'outcome'>, padding = 0): Op {
    const id = this.ops.length
    const full: Op = {
      ...op,
      id,
      value: valueOf(id, padding > 0 ? `${id}:`.length + padding : 0),
      ackedMs: undefined,
      outcome: 'open'
    }
    this.add(full)
    return full
  }

  /**
   * Adds a complete write, including its outcome. Writes must be added in the order of their ids.
   */
  add (op: Op): void {
    this.ops.push(op)
    let keys = this.#byKey.get(op.place)
    if (keys === undefined) this.#byKey.set(op.place, keys = new Map<string, Op[]>())
    const ofKey = keys.get(op.key)
    if (ofKey === undefined) keys.set(op.key, [op])
    else ofKey.push(op)
  }

  /**
   * Notes that a node runs alone with its clock far ahead. Its writes get timestamps in the future,
   * so a later write may lose to them if its replica has not received them yet (docs/failures.md).
   */
  isAhead (place: string, nowMs: number): void {
    this.#ahead.set(place, { fromMs: this.#ahead.get(place)?.fromMs ?? nowMs, toMs: nowMs })
  }

  #mayBeAhead ({ place, submittedMs }: Op): boolean {
    const { fromMs = Infinity, toMs = 0 } = this.#ahead.get(place) ?? {}
    return submittedMs >= fromMs && submittedMs <= toMs
  }

  keys (place: string): string[] {
    return [...this.#byKey.get(place)?.keys() ?? [], ...this.fields.keys(place)]
  }
  of (place: string, key: string): readonly Op[] {
    return this.#byKey.get(place)?.get(key) ?? []
  }

  /** Notes that every replica has this write, to a record that is never deleted. */
  keep (op: Op): void {
    const kept = this.#kept.get(op.place)
    if (kept === undefined) this.#kept.set(op.place, [op])
    else kept.push(op)
  }
  kept (place: string): readonly Op[] {
    return this.#kept.get(place) ?? []
  }

  /** The write a value came from, or undefined when no write has this value. */
  opOf (value: unknown): Op | undefined {
    if (typeof value !== 'string') return undefined
    const op = this.ops[Number.parseInt(value, 10)]
    return op?.value === value ? op : undefined
  }

  /** Withdraws these losses, because the data is available again. */
  returned (losses: readonly Loss[]): void {
    this.losses = this.losses.filter(loss => !losses.includes(loss))
  }

  isGuaranteed (op: Parameters<IsGuaranteed>[0], untilMs = Infinity): boolean {
    const { ackedMs } = op
    if (op.outcome !== 'acked' || ackedMs === undefined) return false
    const lost = new Set<string>()
    const fewer = new Set<string>()
    const isDurable = op.concern !== 'buffered'
    for (const { place, machine, fromMs, atMs, destroyed, isHandedOver } of this.losses) {
      if (place !== op.place || ackedMs < fromMs || op.submittedMs > atMs) continue
      if (atMs > untilMs) continue
      if (destroyed || !isDurable) fewer.add(machine)
      if ((destroyed || !isDurable) && isHandedOver !== true) lost.add(machine)
    }
    if (lost.size === 0 || fewer.size < op.needed) return true
    // A disk may have got the write long after it was acknowledged, so `fromMs` does not count.
    return op.concern === 'in-sync' &&
      this.losses.every(({ place, atMs, destroyed, isHandedOver, soleKeys }) =>
        place !== op.place || atMs < op.submittedMs || atMs > untilMs || !destroyed ||
        isHandedOver === true || soleKeys?.has(op.key) === false
      )
  }

  /**
   * Describes what is wrong with a record, or returns null.
   * @param final whether no message is in flight any more
   */
  check (place: string, key: string, fields: Fields | undefined, final: boolean): string | null {
    if (kindOfKey(key) !== undefined) return this.fields.check(place, key, fields, final)
    const ops = this.of(place, key)
    if (ops.length === 0) return `${place} has a key ${key} that was never written there`
    const shown = new Map<string, Op>()
    for (const [field, value] of Object.entries(fields ?? {})) {
      const op = this.opOf(value)
      if (op === undefined) {
        return `${key}.${field} shows a value that was never written: ${
          JSON.stringify(value)?.slice(0, 80)
        }`
      }
      if (op.place !== place || op.key !== key || op.fields?.includes(field) !== true) {
        return `${key}.${field} in ${place} shows what was written to ${op.place} ${op.key} (${
          describe(op)
        })`
      }
      if (final && op.outcome === 'unchanged') {
        return `${key}.${field} shows a write whose writer was told that nothing changed: ${
          describe(op)
        }`
      }
      shown.set(field, op)
    }
    if (!final) return null
    const guaranteed = ops.filter(op => this.isGuaranteed(op))
    const deletes = ops.filter(op => op.fields === null && op.outcome !== 'unchanged')
    const fieldNames = new Set(ops.flatMap(op => op.fields ?? []))
    for (const field of fieldNames) {
      const op = shown.get(field)
      for (const sure of guaranteed) {
        if (sure.fields !== null && !sure.fields.includes(field)) continue
        if (op !== undefined) {
          if (op.order < sure.order && !this.#mayBeAhead(op)) {
            return sure.fields === null
              ? `${key}.${field} came back: it shows ${describe(op)}, deleted by ${describe(sure)}`
              : `${key}.${field} shows the stale ${describe(op)} instead of ${describe(sure)}`
          }
        } else if (
          sure.fields !== null &&
          !deletes.some(other => other.order > sure.order || this.#mayBeAhead(other))
        ) {
          return `${key}.${field} is missing: ${
            describe(sure)
          } was acknowledged, and nothing deleted it`
        }
      }
    }
    return null
  }
}

/** The value of a write: its id, padded to the given number of bytes. */
export function valueOf (id: number, bytes: number): string {
  const name = String(id)
  return bytes > name.length ? `${name}:`.padEnd(bytes, 'x') : name
}

export function describe (op: Op): string {
  const acked = op.ackedMs === undefined ? op.outcome : `acked at ${op.ackedMs.toFixed(1)}`
  return `${op.fields === null ? 'delete' : 'write'} ${op.id} (order ${op.order}, concern ${
    describeConcern(op.concern)
  }, submitted at ${op.submittedMs.toFixed(1)}, ${acked}${
    op.error === undefined ? '' : `: ${op.error}`
  })`
}
