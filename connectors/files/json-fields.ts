/**
 * Fields as JSON. Bytes become `{"base64": "..."}`. Names are sorted, so that equal records give
 * equal text.
 */
import type { Fields, Value } from '../../engine/base/values.js'

export type JsonValue = null | boolean | number | string | readonly JsonValue[] | {
  readonly [name: string]: JsonValue
}

export function jsonFields (fields: Fields): { readonly [name: string]: JsonValue } {
  return Object.fromEntries(
    Object.keys(fields).sort().map(name => [name, jsonValue(fields[name] ?? null)])
  )
}

function jsonValue (value: Value): JsonValue {
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return { base64: Buffer.from(value).toString('base64') }
  if (Array.isArray(value)) return (value as readonly Value[]).map(jsonValue)
  return jsonFields(value as Fields)
}

/** The inverse of `jsonFields`. An object with only a valid `base64` property is read as bytes. */
export function fieldsOfJson (fields: Fields, depth: number): Fields {
  return Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [name, valueOfJson(value, depth)])
  )
}

/** @param depth deeper values are left unchanged, and the cache rejects them */
export function valueOfJson (value: Value, depth: number): Value {
  if (typeof value !== 'object' || value === null || depth < 0) return value
  if (Array.isArray(value)) return (value as Value[]).map(item => valueOfJson(item, depth - 1))
  const { base64, ...others } = value as Fields
  if (typeof base64 === 'string' && Object.keys(others).length === 0) {
    const bytes = Buffer.from(base64, 'base64')
    if (bytes.toString('base64') === base64) return new Uint8Array(bytes)
  }
  return fieldsOfJson(value as Fields, depth - 1)
}
