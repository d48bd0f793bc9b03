/**
 * Keys, field names and values, and their validation where a write enters. A validated value reads
 * back the same on every replica, from disk and over the network.
 *
 * A value is null, a boolean, a finite number, a string, bytes, or an array or plain object of
 * values. Anything that would not survive encoding (NaN, a lone surrogate, a class instance, a
 * `__proto__` field) is rejected with an error that names the field, and never silently altered.
 * The validated copy shares nothing mutable with the caller.
 */
import { describe, isBytes, isPlainObject, maxOverheadBytes } from '../checks/arguments.js'
import { LimitError, ValueError } from '../errors.js'
import type { Limits } from '../limits.js'
import { MOST_BYTES_PER_UNIT } from './bytes.js'
import { encodeCbor } from './cbor.js'

/**
 * Objects for the fields of a record that are as small as possible and cheap to freeze.
 *
 * V8 gives an object another hidden class when the object is frozen. Copies with the same fields
 * should get the same class, because that decides how fast records are read. `Object.assign({},
 * fields)` yields one class, but the object has slots for four fields, and a second object holds
 * the others. Filling the result of `objectWithCapacity` yields one class with exactly the slots
 * needed.
 *
 * V8 learns from the first few objects of a constructor how many slots to allocate. This works for
 * up to eight fields.
 */
const MAX_FIELDS = 8
/** More objects than V8 watches before it settles on a size. */
const WARMUP_OBJECTS = 16

type Fresh = new() => Record<string, unknown>

/** Constructors by the number of fields. Their objects are plain objects in every respect. */
const constructors: readonly Fresh[] = Array.from({ length: MAX_FIELDS + 1 }, (_, count) => {
  const Fresh = function () {} as unknown as Fresh
  Fresh.prototype = Object.prototype
  const names = Array.from({ length: count }, (_name, i) => `field${i}`)
  for (let round = 0; round < WARMUP_OBJECTS; round++) {
    const fresh = new Fresh()
    for (const name of names) fresh[name] = round
  }
  return Fresh
})

/** Returns an empty plain object with slots for `count` fields. */
export function objectWithCapacity (count: number): Record<string, unknown> {
  const Fresh = constructors[count]
  return Fresh === undefined ? {} : new Fresh()
}

export type Value = null | boolean | number | string | Uint8Array | readonly Value[] | {
  readonly [name: string]: Value
}
export type Fields = { readonly [name: string]: Value }

/** @throws TypeError when `key` is not a string; LimitError, ValueError when it cannot be a key */
export function checkKey (key: unknown, limits: Limits): string {
  if (typeof key !== 'string') throw new TypeError(`a key must be a string, got ${describe(key)}`)
  if (key.length === 0) throw new ValueError('a key must not be empty')
  checkText(key, 'key', limits.maxKeyBytes)
  return key
}

/** Validates an idempotency id. @throws TypeError, ValueError, LimitError */
export function checkId (id: unknown, limits: Limits): string {
  if (typeof id !== 'string') throw new TypeError(`an id must be a string, got ${describe(id)}`)
  if (id.length === 0) throw new ValueError('an id must not be empty')
  checkText(id, 'id', limits.maxIdBytes)
  return id
}

/**
 * A checked copy of a record's fields. Fields whose value is undefined are left out, as JSON does.
 * @throws TypeError when `fields` is not a plain object; LimitError, ValueError naming the field
 *   that cannot be stored
 */
export function checkFields (fields: unknown, limits: Limits): Fields {
  return fieldsOf(checkFieldLists(fields, limits))
}

/** The fields of a record as two parallel lists. */
export interface FieldLists {
  readonly names: readonly string[]
  readonly values: readonly Value[]
}

function fieldsOf ({ names, values }: FieldLists): Fields {
  const fields = objectWithCapacity(names.length)
  names.forEach((name, i) => fields[name] = values[i])
  return fields as Fields
}

/**
 * Recently validated name lists, by first name, so that the next record of a feed skips the check.
 */
const checkedNames = new Map<
  string,
  { readonly names: readonly string[], readonly limits: Limits }
>()
const MOST_CHECKED_LISTS = 64
const NO_CHECKED_NAMES: readonly string[] = []

/**
 * Like checkFields, but returns lists and builds no object. Each field is read once, because it may
 * be a getter. Records with the same field names share one `names` list.
 */
export function checkFieldLists (fields: unknown, limits: Limits): FieldLists {
  if (!isPlainObject(fields)) {
    throw new TypeError(`fields must be a plain object, got ${describe(fields)}`)
  }
  // Non-enumerable symbols are allowed, because libraries use them for their own data.
  if (Object.getOwnPropertySymbols(fields).some(isEnumerable, fields)) checkNoSymbols(fields)
  let known = NO_CHECKED_NAMES
  let values: Value[] = []
  let others: string[] | undefined
  let count = 0
  let maxBytes = 0
  for (const name in fields) {
    // V8 optimizes this pattern, so that neither the call nor the read looks up the name.
    const value = Object.prototype.hasOwnProperty.call(fields, name) ? fields[name] : undefined
    if (value === undefined) continue
    const last = count === 0 ? checkedNames.get(name) : undefined
    if (last?.limits === limits) values = (known = last.names).slice()
    if (count >= known.length || name !== known[count]) others ??= known.slice(0, count)
    others?.push(checkName(name, limits))
    const copy = values[count++] = checkValue(value, name, 0, limits)
    maxBytes += name.length * MOST_BYTES_PER_UNIT + 5 + approximateBytes(copy)
  }
  if (count < values.length) values.length = count
  const names = others ?? (count < known.length ? known.slice(0, count) : known)
  if (count === 0) {
    throw new ValueError('a write needs at least one field; to remove a record use delete')
  }
  if (count > limits.maxFieldsPerWrite) {
    throw new LimitError(
      `${count} fields in one write, at most ${limits.maxFieldsPerWrite} are allowed`
    )
  }
  if (maxBytes > limits.maxEntryBytes - maxOverheadBytes(limits)) {
    checkBytes(maxBytes, () => encodeCbor(fieldsOf({ names, values })).length, limits)
  }
  if (names !== known) {
    if (checkedNames.size >= MOST_CHECKED_LISTS) checkedNames.clear()
    checkedNames.set(names[0] as string, { names, limits })
  }
  return { names, values }
}

function isEnumerable (this: object, name: symbol): boolean {
  return Object.prototype.propertyIsEnumerable.call(this, name)
}

/**
 * Validates the names of the fields that a write unsets. The write also sets the validated
 * `fields`, and both must fit into one entry.
 * @throws TypeError, LimitError, ValueError naming the part that cannot be stored
 */
export function checkUnset (names: unknown, fields: Fields, limits: Limits): readonly string[] {
  if (!Array.isArray(names) || names.length === 0) {
    const given = Array.isArray(names) ? 'an empty one' : describe(names)
    throw new TypeError(`unset needs an array of field names, got ${given}`)
  }
  if (names.length > limits.maxFieldsPerWrite) {
    throw new LimitError(
      `${names.length} fields to unset, at most ${limits.maxFieldsPerWrite} are allowed`
    )
  }
  const checked = Array.from(names, name => checkName(name, limits))
  const maxBytes = approximateBytes(checked) + approximateBytes(fields)
  if (maxBytes > limits.maxEntryBytes - maxOverheadBytes(limits)) {
    checkBytes(maxBytes, () => encodeCbor(checked).length + encodeCbor(fields).length, limits)
  }
  return checked
}

/** The largest ratio of estimated to exact size. A small number counts as 9 bytes and takes 1. */
const MAX_OVERESTIMATE = 9

/**
 * Fields whose estimate is far above the limit are not encoded, because they may be gigabytes.
 * @throws LimitError if the fields are too large for one entry
 */
function checkBytes (approximate: number, exact: () => number, limits: Limits): void {
  const isFar = approximate > limits.maxEntryBytes * MAX_OVERESTIMATE
  const bytes = (isFar ? approximate : exact()) + maxOverheadBytes(limits)
  if (bytes > limits.maxEntryBytes) {
    throw new LimitError(
      `a record of ${isFar ? 'up to' : 'about'} ${bytes} bytes exceeds the limit of ` +
        `${limits.maxEntryBytes} bytes for one write`
    )
  }
}

/** An upper bound on the encoded size of a value, computed without encoding it. */
export function approximateBytes (value: Value): number {
  if (typeof value === 'string') return value.length * MOST_BYTES_PER_UNIT + 5
  return typeof value !== 'object' || value === null ? 9 : approximateNested(value)
}

function approximateNested (value: Value & object): number {
  if (value instanceof Uint8Array) return value.length + 5
  let bytes = 5
  if (Array.isArray(value)) {
    for (const item of value as readonly Value[]) bytes += approximateBytes(item)
  } else {
    for (const [name, item] of Object.entries(value)) {
      bytes += name.length * MOST_BYTES_PER_UNIT + 5 + approximateBytes(item)
    }
  }
  return bytes
}

/** Like approximateBytes, but measures the exact UTF-8 length of each string. */
export function measuredBytes (value: Value): number {
  if (typeof value === 'string') return Buffer.byteLength(value) + 5
  if (typeof value !== 'object' || value === null || value instanceof Uint8Array) {
    return approximateBytes(value)
  }
  let bytes = 5
  for (const [name, item] of Object.entries(value)) {
    if (!Array.isArray(value)) bytes += Buffer.byteLength(name) + 5
    bytes += measuredBytes(item)
  }
  return bytes
}

/** This function is kept short so that V8 inlines it. */
function checkValue (value: unknown, path: string, depth: number, limits: Limits): Value {
  if (typeof value === 'string' && value.isWellFormed()) return value
  // -0 becomes 0, because it would be read back as 0.
  if (typeof value === 'number' && Number.isFinite(value)) return value === 0 ? 0 : value
  return typeof value === 'boolean' || value === null
    ? value
    : checkNested(value, path, depth, limits)
}

/** @param value anything but a well-formed string, a finite number, a boolean or null */
function checkNested (value: unknown, path: string, depth: number, limits: Limits): Value {
  switch (typeof value) {
    case 'string':
      throw new ValueError(
        `field ${path} contains a lone surrogate, which has no UTF-8 form; use ` +
          'toWellFormed() or bytes'
      )
    case 'number':
      throw new ValueError(
        `field ${path} is ${value}; only finite numbers can be stored (use null for a missing ` +
          'one)'
      )
    case 'object':
      break
    default:
      throw new ValueError(
        `field ${path} is a ${typeof value}, which cannot be stored; use a string, number, ` +
          'boolean, null, bytes, array or plain object'
      )
  }
  if (depth >= limits.maxValueDepth) {
    throw new LimitError(`field ${path} is nested deeper than ${limits.maxValueDepth} levels`)
  }
  if (isBytes(value)) return Uint8Array.from(value)
  // Array.from also visits holes. map would pass over them, and a hole cannot be decoded.
  if (Array.isArray(value)) {
    checkNoNames(value, path)
    return Object.freeze(
      Array.from(value, (item: unknown, i) => checkValue(item, `${path}[${i}]`, depth + 1, limits))
    )
  }
  if (!isPlainObject(value)) {
    throw new ValueError(
      `field ${path} is ${describe(value)}, which would not be read back unchanged. Convert ` +
        'it to plain data, such as a Date to milliseconds'
    )
  }
  checkNoSymbols(value)
  const copy: Record<string, Value> = {}
  for (const [name, item] of Object.entries(value)) {
    if (item === undefined) continue
    checkName(name, limits)
    copy[name] = checkValue(item, `${path}.${name}`, depth + 1, limits)
  }
  return Object.freeze(copy)
}

/** Rejects named properties on an array, because only its items are encoded. */
function checkNoNames (array: readonly unknown[], path: string): void {
  checkNoSymbols(array)
  const names = Object.keys(array)
  if (names.length <= array.length) return // a hole could hide a name, but holes are rejected later
  const name = names[array.length] ?? ''
  throw new ValueError(
    `field ${path} is an array with a property ${describe(name)}, which would be lost; use an ` +
      'object, or leave it out'
  )
}

function checkNoSymbols (fields: object): void {
  if (Object.getOwnPropertySymbols(fields).length > 0) {
    throw new ValueError('a field name must be a string, not a symbol')
  }
}

/** @throws TypeError if `name` is not a string; LimitError, ValueError if it is an invalid name */
export function checkName (name: unknown, limits: Limits): string {
  if (typeof name !== 'string') {
    throw new TypeError(`a field name must be a string, got ${describe(name)}`)
  }
  if (name.length === 0) throw new ValueError('a field name must not be empty')
  if (name === '__proto__') throw new ValueError('a field cannot be named __proto__')
  checkText(name, 'field name', limits.maxFieldNameBytes)
  return name
}

/** A checked copy of one value. */
export function checkOneValue (value: unknown, field: string, limits: Limits): Value {
  const copy = checkValue(value, field, 0, limits)
  const most = limits.maxEntryBytes - maxOverheadBytes(limits)
  if (approximateBytes(copy) > most && measuredBytes(copy) > most) {
    throw new LimitError(
      `field ${field} is larger than the ${limits.maxEntryBytes} bytes allowed in one write`
    )
  }
  return copy
}

/**
 * Validates a string from a caller that will be stored or sent.
 * @throws LimitError if it is too long; ValueError if it would not be read back unchanged
 */
export function checkText (text: string, what: string, maxBytes: number): void {
  if (text.length * MOST_BYTES_PER_UNIT > maxBytes && Buffer.byteLength(text) > maxBytes) {
    throw new LimitError(
      `${what} ${JSON.stringify(text.slice(0, 40))}… has ${
        Buffer.byteLength(text)
      } bytes, at most ${maxBytes} are allowed`
    )
  }
  if (!text.isWellFormed()) {
    throw new ValueError(
      `${what} ${JSON.stringify(text.slice(0, 40))} contains a lone surrogate, which has no ` +
        'UTF-8 form'
    )
  }
}

/*
 * Values that arrive from a peer or from disk. They were validated when they were written, so the
 * check here only rejects data that no writer could have produced.
 */

/** Returns a frozen copy of a decoded value, or undefined if no writer could have sent it. */
export function adoptValue (value: unknown, limits: Limits): Value | undefined {
  return value !== undefined && isValue(value, 0, limits) ? frozenCopy(value as Value) : undefined
}

/**
 * Returns a frozen deep copy. Byte arrays are copied too.
 * @param describeConcern transforms each string value. Default: strings are unchanged
 */
export function frozenCopy (value: Value, textOf?: (text: string) => string): Value {
  if (typeof value === 'string') return textOf === undefined ? value : textOf(value)
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return Uint8Array.from(value)
  if (Array.isArray(value)) {
    return Object.freeze((value as readonly Value[]).map(item => frozenCopy(item, textOf)))
  }
  return Object.freeze(
    Object.fromEntries(
      Object.entries(value).map(([name, item]) => [name, frozenCopy(item, textOf)])
    )
  )
}

function isValue (value: unknown, depth: number, limits: Limits): boolean {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return true
    case 'number':
      // Writers send 0 for -0, which would not read back the same everywhere.
      return Number.isFinite(value) && !Object.is(value, -0)
    case 'object':
      break
    default:
      return false
  }
  if (value === null || value instanceof Uint8Array) return true
  if (depth >= limits.maxValueDepth) return false
  if (Array.isArray(value)) return value.every(item => isValue(item, depth + 1, limits))
  return isPlainObject(value) &&
    Object.keys(value).every(name => isValue(value[name], depth + 1, limits))
}
