/**
 * NDJSON has one JSON object on each line. Blank lines are skipped, and a bad line does not affect
 * the others.
 */
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields, Value } from '../../engine/base/values.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { limits } from '../../engine/limits.js'
import { ColumnTypes, type StoredValues } from './column-types.js'
import { fieldsOfJson } from './json-fields.js'
import type { Line } from './lines.js'
import { parseJson, parseWithTexts, readsBackInDump } from './numbers.js'
import { TOO_LONG, type FileRow, type ReadOptions } from './row-types.js'

const ADVICE = 'NDJSON has one whole object on each line'

export async function* ndjsonRows (
  batches: AsyncIterable<readonly Line[]>,
  options: ReadOptions,
  warn: (message: string) => void,
  stored: StoredValues = new Map()
): AsyncGenerator<FileRow> {
  const declared = Object.entries(options.types ?? {}).filter(([, type]) => type !== 'json')
  const types = new ColumnTypes(options, false, warn)
  /** By field, whether it held a text or a number first; null once the user was warned. */
  const seen = new Map<string, string | null>(
    stored.entries().map(([name, it]) => [name, typeof it])
  )
  const noteType = (name: string, type: string): void => {
    const first = seen.get(name)
    if (first === undefined && seen.size < limits.maxCsvColumns) seen.set(name, type)
    if (!first || first === type || name === options.key || options.types?.[name]) return
    if (options.fields?.includes(name) === false) return
    seen.set(name, null)
    warn(
      `column '${name}' holds a ${type} after a ${first}; give --types ${name}=number or ` +
        `${name}=string`
    )
  }

  const rowOf = (line: number, text: string): FileRow => {
    const parsed = parseJson(text)
    if (!isPlainObject(parsed)) {
      return { line, problem: `the line holds ${describe(parsed)}; ${ADVICE}` }
    }
    const withBytes = (fields: Fields): Record<string, Value> =>
      text.includes('"base64"') ? fieldsOfJson(fields, limits.maxValueDepth) : fields
    const value = withBytes(parsed as Fields)
    let written: Fields | undefined
    for (const [column, type] of declared) {
      const given = Object.hasOwn(value, column) ? value[column] ?? null : null
      if (given === null || typeof given === type) continue
      written ??= parseWithTexts(text, () => false) as Fields // 1.10 is not 1.1
      const cell = written[column] ?? null
      const read = typeof cell === 'object' ? undefined : types.valueOf(column, String(cell).trim())
      if (read === undefined) {
        return {
          line,
          problem: `column '${column}' has the type ${type}, but holds ${describe(given)}`
        }
      }
      value[column] = read
    }
    if (isOfDump(value)) {
      const { fields } = parseJson(text, readsBackInDump) as { fields: Fields }
      return { line, value, dumped: withBytes(fields) }
    }
    for (const name in value) {
      const type = typeof value[name]
      if (type === 'string' || type === 'number') noteType(name, type)
    }
    return { line, value }
  }

  for await (const lines of batches) {
    for (const { line, text } of lines) {
      if (text?.trim() === '') continue
      let row: FileRow
      try {
        row = text === undefined ? { line, problem: TOO_LONG } : rowOf(line, text.trim())
      } catch (error) {
        const problem = error instanceof RangeError
          ? `the line is nested more than ${limits.maxValueDepth} deep`
          : `the line is not valid JSON: ${messageOf(error)}; ${ADVICE}`
        row = { line, problem }
      }
      yield row
    }
  }
}

function isOfDump (row: Fields): boolean {
  return typeof row['key'] === 'string' && isPlainObject(row['fields']) &&
    Number.isSafeInteger(row['version']) && Object.keys(row).join() === 'key,fields,version'
}
