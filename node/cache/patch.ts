/**
 * A patch, cut into the writes it takes: a write has one event time for all it sets, and either
 * sets registers or operates. So the registers of one event time share a write, and so do its
 * sequenced fields.
 */
import type { Limits } from '../../engine/limits.js'
import type { Value } from '../../engine/base/values.js'
import { describe, isClassless } from '../../engine/checks/plain.js'
import { checkName } from '../../engine/base/values.js'
import { checkBody, type WriteBody } from '../../engine/write/write.js'
import type { FieldKinds, NameOf, Schema } from './cache-schema.js'

/** A field ordered by event time. Without a value it is unset. */
export interface RegisterPatch {
  readonly value?: Value | undefined
  /**
   * The event time of this field, as a Date or milliseconds since 1970. Default: `at` of the whole
   * patch, or the current time.
   */
  readonly at?: Date | number
}

/**
 * A field ordered by a sequence number from its source, regardless of clocks. Without a value it is
 * unset, and its number is remembered like a delete.
 */
export interface SequencedPatch {
  readonly value?: Value | undefined
  /** The position in the source's log, an integer from 0 up. The greatest wins. */
  readonly sequence: number
  /** As for a register. It only decides which deletes end the value. */
  readonly at?: Date | number
}

/** The fields that `patch` takes. */
export type Patch<S extends Schema> = S extends infer T extends Schema ?
  string extends keyof T ? { readonly [field: string]: RegisterPatch | SequencedPatch }
  :
    & { readonly [F in NameOf<T, 'register'>]?: RegisterPatch }
    & { readonly [F in NameOf<T, 'sequenced'>]?: SequencedPatch }
  : never

export interface PatchPart {
  readonly body: WriteBody
  /** The event time of its fields. If undefined, the time of the whole patch applies. */
  readonly at: Date | number | undefined
}

/**
 * @throws TypeError, ValueError, LimitError, KindError naming the field that cannot be written
 */
export function splitPatch (patch: unknown, kinds: FieldKinds, limits: Limits): PatchPart[] {
  if (typeof patch !== 'object' || patch === null || Array.isArray(patch) || isOpaqueObject(patch)) {
    throw new TypeError(`a patch must be an object of fields, got ${describe(patch)}`)
  }
  const sequenced = new Map<number | undefined, { at: PatchPart['at'], operations: unknown[] }>()
  const byTime = new Map<
    number | undefined,
    { at: Date | number | undefined, fields: Record<string, unknown>, unset: string[] }
  >()
  for (const [name, how] of Object.entries(patch as Record<string, unknown>)) {
    const { value, at, sequence } = parseFieldPatch(checkName(name, limits), how)
    kinds.assert(name, sequence === undefined ? 'register' : 'sequenced')
    const time = at instanceof Date ? at.getTime() : at
    if (sequence !== undefined) {
      sequenced.getOrInsert(time, { at, operations: [] }).operations
        .push({ kind: 'sequenced', field: name, sequence, value })
      continue
    }
    const part = byTime.get(time) ?? { at, fields: {}, unset: [] }
    byTime.set(time, part)
    if (value === undefined) part.unset.push(name)
    else part.fields[name] = value
  }
  if (sequenced.size + byTime.size === 0) throw new TypeError('a patch needs at least one field')
  const parts = [...byTime.values()].map(({ at, fields, unset }): PatchPart => ({
    at,
    body: checkBody({
      ...Object.keys(fields).length === 0 ? {} : { fields },
      ...unset.length === 0 ? {} : { unset }
    }, limits)
  }))
  for (const { at, operations } of sequenced.values()) {
    parts.push({ at, body: checkBody({ operations }, limits) })
  }
  return parts
}

/** Detects a Date, Map or promise, which has no own keys but is not an empty object. */
function isOpaqueObject (given: object): boolean {
  return Object.keys(given).length === 0 && !isClassless(given)
}

function parseFieldPatch (
  name: string,
  how: unknown
): { value?: unknown, at?: Date | number, sequence?: unknown } {
  const shape = '{ value, at } or { value, sequence, at }'
  if (typeof how !== 'object' || how === null || Array.isArray(how) || isOpaqueObject(how)) {
    throw new TypeError(`field ${name} of a patch must be ${shape}, got ${describe(how)}`)
  }
  for (const part of Object.keys(how)) {
    if (part !== 'value' && part !== 'at' && part !== 'sequence') {
      throw new TypeError(`field ${name} of a patch must be ${shape}, and has ${describe(part)}`)
    }
  }
  return how
}
