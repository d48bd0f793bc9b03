/**
 * The schema of a cache declares the kind of each field. It gives the calls their types, and makes
 * a call throw before anything is sent if it uses a field as another kind.
 *
 * A schema is local to the process that declares it, and is never sent. An undeclared field gets
 * its kind from the first operation on it, and the replica rejects any other use with or without a
 * schema (SPEC E19). So processes need not agree on a schema to be safe, and one can be added
 * later.
 */
import { checkName, type Fields, type Value } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { describe, isPlainObject } from '../../engine/checks/arguments.js'
import { ConfigError, KindError, MillpondError } from '../../engine/errors.js'
import { FIELD_KINDS, type FieldKind, type ValueOfKind } from '../../engine/fields/registry.js'
import type { Limits } from '../../engine/limits.js'
import { assertKindCanMeet, parseWhere, type Where } from '../../engine/query/query.js'
import type { Handler } from '../../pubsub/consumer/handle.js'
import type { ConsumedBatch } from '../../pubsub/consumer/options.js'
import type { WatchedBatch } from '../../pubsub/consumer/watch.js'

/**
 * The kind of each field: `{ price: 'register', views: 'counter', tags: 'set', best: 'min',
 * position: 'sequenced' }`.
 */
export interface Schema {
  readonly [field: string]: FieldKind
}

// These types take their schema through `infer`. The compiler relates two types that use `keyof S`
// only if their schemas are identical, so a Cache<S> would not be assignable to Cache (SPEC U4).

/** The names of the fields of these kinds. Any string for a cache without a schema. */
export type NameOf<S extends Schema, K extends FieldKind = FieldKind> = S extends
  infer T extends Schema ? string extends keyof T ? string
  : { [F in keyof T]: T[F] extends K ? F : never }[keyof T] & string
  : never

/** A record as it is read. */
export type RecordOf<S extends Schema> = S extends infer T extends Schema
  ? string extends keyof T ? Fields : { readonly [F in keyof T]?: ValueOfKind[T[F]] }
  : never

/** The fields that `put` takes: registers. */
export type RegistersOf<S extends Schema> = S extends infer T extends Schema
  ? string extends keyof T ? Fields : { readonly [F in NameOf<T, 'register'>]?: Value }
  : never

/** The conditions of a query. With a schema, only declared fields are allowed. */
export type WhereOf<S extends Schema> = S extends infer T extends Schema
  ? string extends keyof T ? Where : { readonly [F in keyof T]?: Where[string] }
  : never

const KINDS: ReadonlySet<unknown> = new Set(FIELD_KINDS)

/** The kinds declared for one cache in this process. */
export class FieldKinds {
  readonly #cache: string
  readonly #limits: Limits
  readonly #kinds = new Map<string, FieldKind>()

  constructor (cache: string, limits: Limits) {
    this.#cache = cache
    this.#limits = limits
  }

  /**
   * Adds to the earlier declarations.
   * @throws ConfigError if a field has an invalid name or kind, or is already declared as another
   *   kind. Nothing is added then
   */
  declare (schema: Schema): void {
    if (!isPlainObject(schema)) {
      throw new ConfigError(
        `schema of cache ${this.#cache}: expected an object of field kinds, got ${describe(schema)}`
      )
    }
    const added = Object.entries(schema)
    if (added.length > this.#limits.maxFieldsPerWrite) {
      throw new ConfigError(
        `schema of cache ${this.#cache}: ${added.length} fields, at most ` +
          `${this.#limits.maxFieldsPerWrite} are allowed`
      )
    }
    for (const [field, kind] of added) {
      try {
        checkName(field, this.#limits)
      } catch (error) {
        throw error instanceof MillpondError
          ? new ConfigError(`schema of cache ${this.#cache}: ${error.message}`, error)
          : error
      }
      if (!KINDS.has(kind)) {
        throw new ConfigError(
          `schema of cache ${this.#cache}: field ${field} cannot be ${describe(kind)}; use ${
            [...KINDS].join(', ')
          }`
        )
      }
      const before = this.#kinds.get(field)
      if (before !== undefined && before !== kind) {
        throw new ConfigError(
          `schema of cache ${this.#cache}: field ${field} is already declared as a ${before} ` +
            `in this process, and cannot also be a ${kind}`
        )
      }
    }
    for (const [field, kind] of added) this.#kinds.set(field, kind)
  }

  /** @throws KindError when the field is declared as another kind */
  assert (field: string, kind: FieldKind): void {
    const declared = this.#kinds.get(field)
    if (declared === undefined || declared === kind) return
    const hint = declared === 'sequenced' && kind === 'register'
      ? '; write it with patch and a sequence number'
      : ''
    throw new KindError(
      `field ${field} of cache ${this.#cache} is declared as a ${declared} and cannot be ` +
        `used as a ${kind}${hint}`
    )
  }

  /**
   * @throws the errors of parseWhere; QueryError if a condition cannot apply to the declared kind
   *   of its field
   */
  assertWhere (where: Where): void {
    for (const condition of parseWhere(where, this.#limits)) {
      const kind = this.#kinds.get(condition.field)
      if (kind !== undefined) assertKindCanMeet(kind, condition)
    }
  }

  /** @throws KindError when one of the fields is declared as anything but a register */
  assertRegisters (fields: readonly string[]): void {
    if (this.#kinds.size === 0) return
    for (const field of fields) this.assert(field, 'register')
  }
}

export interface CacheRecord<F = Fields> {
  readonly key: string
  readonly fields: F
  /** The greatest version in the record. */
  readonly version: number
}

/*
 * Changes and batches, typed by a schema (SPEC U4). The package exports these types as Change,
 * Batch, WatchedBatch and Handler. The lower layers know nothing of schemas.
 */

/** A record that has changed. Without a schema its fields may have any name and value. */
export interface ChangeOf<out S extends Schema = Schema> extends Omit<Change, 'fields'> {
  /**
   * The current fields of the record, as `get` returns them, or empty if it was deleted. A filter
   * may leave fields out. Fields written by a process with another schema are not checked against
   * yours.
   */
  readonly fields: RecordOf<S>
}

/** One batch of `consume`: its changes, and a function to commit them. */
export type BatchOf<S extends Schema = Schema> = ConsumedBatch<ChangeOf<S>>

/** One batch of `watch`. */
export type WatchedBatchOf<S extends Schema = Schema> = WatchedBatch<ChangeOf<S>>

/** The function of `handle`. A change is done when it returns, or its promise resolves. */
export type HandlerOf<S extends Schema = Schema> = Handler<ChangeOf<S>>
