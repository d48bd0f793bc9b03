/**
 * Hands out the records of a scan or query one by one. A page has up to 10,000, and the caller's
 * loop over them waits for nothing. So a large page is cut into pieces, between which the event
 * loop goes on (SPEC B6).
 */
import { piecesOf } from '../../../engine/base/pieces.js'
import { untilAborted } from '../../../engine/calls/call.js'
import { turnsOf } from '../../../engine/turns.js'
import type { ReadContext } from '../../context.js'
import type { FoundRecord } from '../record-bytes.js'

export type RecordPages = AsyncIterable<readonly FoundRecord[]>

/** @throws AbortedError; what `pages` throws */
export async function* eachRecord (
  { ports, limits }: Pick<ReadContext, 'ports' | 'limits'>,
  pages: RecordPages,
  signal: AbortSignal | undefined
): AsyncGenerator<FoundRecord, void, undefined> {
  const turns = turnsOf(ports)
  try {
    for await (const page of pages) {
      const pieces = piecesOf(page, limits.maxRecordsPerPiece)
      for (const piece of pieces) {
        if (pieces.length > 1 && turns.isOver()) await turns.next()
        yield* untilAborted(piece, signal)
      }
    }
  } finally {
    await turns.giveWay(0) // as Turns.atEnd does for a promise
  }
}
