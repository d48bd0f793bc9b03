/**
 * Reads the events of a file as the flags describe it, each with the line on which its row begins.
 * The demo uses this too.
 */
import { eventReader, type NoEvent, type RowEvent } from '../connectors/files/row-events.js'
import { readRows, type RowSource } from '../connectors/files/rows.js'
import { ConfigError } from '../engine/errors.js'

export interface LineEvent {
  readonly line: number
  readonly event: RowEvent | NoEvent
}

/** @throws ConfigError if flags are missing or invalid. Iterating throws what readRows throws */
export function readEvents (source: RowSource): AsyncIterable<LineEvent> {
  const { key } = source
  if (key === undefined) {
    throw new ConfigError('--key is missing: name the column that holds the key')
  }
  if (source.at === undefined && (source.atFormat ?? source.atZone) !== undefined) {
    throw new ConfigError('--at is missing: name the column that holds the event time')
  }
  const [eventOf, rows] = [eventReader({ ...source, key }), readRows(source)]
  return (async function* () {
    for await (const row of rows) {
      const event = eventOf(row)
      if (event !== undefined) yield { line: row.line, event }
    }
  })()
}
