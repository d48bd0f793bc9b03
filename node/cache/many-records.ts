/** The records of a putMany: all are read and checked before the first one is sent. */
import { checkKey } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { KindError, LimitError, ValueError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Row } from '../../engine/row/row.js'
import type { Write } from '../../engine/write/write.js'
import { sizeOf } from '../../replication/writes/outgoing-write.js'

type CheckedRecord = Pick<Write, 'key' | 'row'>

const REFUSALS = [TypeError, ValueError, LimitError, KindError] as const

/**
 * @throws TypeError, ValueError, LimitError, KindError, which name the record; LimitError for a
 *   call that would find no room however long its program waited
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
  const most = Math.min(maxRecordsPerCall, maxWritesInFlight)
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
      throw placed(error, checked.length)
    }
    if (checked.length > most || bytes > maxWriteBytesInFlight) {
      throw new LimitError(
        `putMany takes at most ${most} records and ${maxWriteBytesInFlight} bytes, and the ` +
          `first ${checked.length} records already exceed that. Split the call`
      )
    }
  }
  return checked
}

function placed (error: unknown, index: number): unknown {
  const Refusal = REFUSALS.find(kind => error instanceof kind && error.constructor === kind)
  if (Refusal === undefined) return error
  const told = new Refusal(`the record at index ${index} of putMany: ${(error as Error).message}`)
  return Object.assign(told, { cause: error })
}
