import { checkKey } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { KindError, LimitError, ValueError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Row } from '../../engine/row/row.js'
import type { Write } from '../../engine/write/write.js'
import { sizeOf } from '../../replication/writes/outgoing-write.js'

type CheckedRecord = Pick<Write, 'key' | 'row'>

const VALIDATION_ERRORS = [TypeError, ValueError, LimitError, KindError] as const

/**
 * Reads and validates all records of a `putMany` before the first one is sent.
 * @throws TypeError, ValueError, LimitError or KindError with the index of the record; LimitError
 *   if the call could never fit into the write window
 */
export function checkRecords (
  records: unknown,
  checkedRow: (fields: unknown) => Row,
  limits: Limits
): CheckedRecord[] {
  if (typeof records !== 'object' || records === null || !(Symbol.iterator in records)) {
    throw new TypeError(`putMany needs a list of [key, fields], or a Map, got ${describe(records)}`)
  }
  const { maxRecordsPerCall, maxWritesInFlight, maxWriteBytesInFlight } = limits
  const maxRecords = Math.min(maxRecordsPerCall, maxWritesInFlight)
  const checked: CheckedRecord[] = []
  let bytes = 0
  for (const pair of records as Iterable<unknown>) {
    try {
      if (!Array.isArray(pair) || pair.length !== 2) {
        const items = Array.isArray(pair) ? ` of length ${pair.length}` : ''
        throw new TypeError(`it must be [key, fields], got ${describe(pair)}${items}`)
      }
      const record = { key: checkKey(pair[0], limits), row: checkedRow(pair[1]) }
      checked.push(record)
      bytes += sizeOf(record)
    } catch (error) {
      throw withRecordIndex(error, checked.length)
    }
    if (checked.length > maxRecords || bytes > maxWriteBytesInFlight) {
      throw new LimitError(
        `putMany takes at most ${maxRecords} records and ${maxWriteBytesInFlight} bytes, and the ` +
          `first ${checked.length} records already exceed that. Split the call`
      )
    }
  }
  return checked
}

function withRecordIndex (error: unknown, index: number): unknown {
  const ErrorClass = VALIDATION_ERRORS.find(kind => error instanceof kind && error.constructor === kind)
  if (ErrorClass === undefined) return error
  const wrapped = new ErrorClass(`the record at index ${index} of putMany: ${(error as Error).message}`)
  return Object.assign(wrapped, { cause: error })
}
