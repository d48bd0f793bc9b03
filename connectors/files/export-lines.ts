/**
 * Converts the items of an export to lines of JSON, and back. JSON has no bytes, so they are
 * written as `{"$bytes": base64}`. A property name that begins with `$` gets a second `$`, so that
 * no user value is mistaken for bytes.
 *
 * Each line ends with its checksum. The checksum of gzip is not enough: it comes at the end of the
 * file, when a wrong record is already stored and a second import would not repair it.
 */
import { hash32 } from '../../engine/base/hash.js'
import { messageOf } from '../../engine/base/thrown.js'
import { isPlainObject } from '../../engine/checks/arguments.js'
import { limits } from '../../engine/limits.js'
import type { Exported } from '../../pubsub/admin/export-format.js'
import { InputError, inputName, readBytes, readLines } from './io.js'

const MARK = '$'
const BYTES = '$bytes'
/** The nesting depth of a value in its item: the field states, one field state, its value. */
const DEPTH_AROUND_VALUES = 4

export function exportLineOf (item: Exported): string {
  const open = JSON.stringify(escaped(item)).slice(0, -1)
  return `${open},"checksum":${hash32(open)}}\n`
}

/** The line without its checksum. One that was made by hand has none. @throws RangeError */
function verified (line: string): string {
  const found = /,"checksum":(\d+)\}\s*$/.exec(line)
  if (found === null) return line
  const open = line.slice(0, found.index)
  if (hash32(open) === Number(found[1])) return `${open}}`
  throw new RangeError('it is damaged. If you edited the line, remove its "checksum"')
}

function escaped (value: unknown): unknown {
  if (value instanceof Uint8Array) return { [BYTES]: Buffer.from(value).toString('base64') }
  if (Array.isArray(value)) return value.map(escaped)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(
    Object.entries(value).map((
      [name, member]
    ) => [name.startsWith(MARK) ? MARK + name : name, escaped(member)])
  )
}

/** @param depth deeper values are left unchanged, and the cache rejects them */
function unescaped (value: unknown, depth: number): unknown {
  if (depth < 0) return value
  if (Array.isArray(value)) return value.map(member => unescaped(member, depth - 1))
  if (!isPlainObject(value)) return value
  const members = Object.entries(value)
  const [name, text] = members[0] ?? []
  if (members.length === 1 && name === BYTES && typeof text === 'string') {
    const bytes = Buffer.from(text, 'base64')
    if (bytes.toString('base64') !== text) throw new RangeError(`${BYTES} is not base64`)
    return new Uint8Array(bytes)
  }
  return Object.fromEntries(
    members.map((
      [each, member]
    ) => [each.startsWith(MARK + MARK) ? each.slice(1) : each, unescaped(member, depth - 1)])
  )
}

/** Bytes of a line of an export: the largest entry, where JSON takes 16 bytes for each of it. */
const MAX_EXPORT_LINE_BYTES = 4 * 1024 * 1024

/**
 * Yields one item for each line. The cache validates the items.
 * @param file a path, or '-' for standard input; plain or gzip
 * @param onBytes see readBytes
 * @throws the errors of readBytes; InputError naming the line
 */
export async function* readExport (
  file: string,
  onBytes?: (bytes: number) => void
): AsyncGenerator<Exported, void, undefined> {
  const input = readBytes(file, process.stdin, onBytes)
  const notText = (line: number): string =>
    `${inputName(file)} is damaged: it is not UTF-8, in line ${line} or later`
  for await (const lines of readLines(input, 'utf-8', MAX_EXPORT_LINE_BYTES, notText)) {
    for (const { line, text } of lines) {
      let item: unknown
      try {
        if (text === undefined) {
          throw new RangeError(`it has over ${MAX_EXPORT_LINE_BYTES} bytes`)
        }
        item = unescaped(
          JSON.parse(verified(text)),
          limits.maxValueDepth + DEPTH_AROUND_VALUES
        )
      } catch (error) {
        throw new InputError(`line ${line} of ${inputName(file)}: ${messageOf(error)}`, error)
      }
      yield item as Exported
    }
  }
}
