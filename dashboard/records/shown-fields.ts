/**
 * Formats fields as text of bounded length. A record may have megabytes, and a set a million
 * elements, so a value is serialized only as far as it is shown (SPEC W4).
 */
import type { Fields, Value } from '../../engine/base/values.js'
import { limits } from '../../engine/limits.js'

export interface ShownFields {
  /** Sorted by name. Each text is JSON, except for bytes, and ends in … if it is truncated. */
  readonly fields: ReadonlyArray<readonly [name: string, text: string]>
  readonly unlisted: number
}

function* chunksOfValue (value: Value, mostChars: number): Generator<string> {
  if (typeof value === 'string') yield JSON.stringify(value.slice(0, mostChars))
  else if (typeof value !== 'object' || value === null) yield String(value)
  else if (value instanceof Uint8Array) {
    yield `<${value.length} bytes: ${Buffer.from(value.subarray(0, mostChars)).toString('hex')}>`
  } else {
    const isList = Array.isArray(value)
    const parts = isList ? (value as Value[]).entries() : Object.entries(value as Fields)
    let comma = ''
    yield isList ? '[' : '{'
    for (const [name, part] of parts) {
      yield isList ? comma : `${comma}${JSON.stringify(name)}: `
      yield* chunksOfValue(part, mostChars)
      comma = ', '
    }
    yield isList ? ']' : '}'
  }
}

export function textOfValue (value: Value, mostChars: number): string {
  let text = ''
  for (const chunk of chunksOfValue(value, mostChars)) {
    text += chunk
    if (text.length > mostChars) return `${text.slice(0, mostChars).toWellFormed()}…`
  }
  return text
}

/** For a line in a list: a tenth of the fields and characters that one record may show. */
export function briefFields (fields: Fields): ShownFields {
  const names = Object.keys(fields).sort()
  const shown = names.slice(0, limits.maxDashboardFields / 10)
  const maxChars = limits.maxDashboardValueChars / 10
  return {
    fields: shown.map(name => [name, textOfValue(fields[name] as Value, maxChars)]),
    unlisted: names.length - shown.length
  }
}
