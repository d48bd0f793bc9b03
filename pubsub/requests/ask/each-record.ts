/**
 * Hands out the records of a scan or query one by one. A page has up to 10,000, and the caller's
 * loop over them waits for nothing. So a large page is cut into pieces, between which the event
 * loop goes on (SPEC B6).
 */
import { piecesOf } from '../../../engine/base/pieces.js'
import { untilAborted } from '../../../engine/calls/call.js'
import { endable } from '../../../engine/calls/endable.js'
import { onAbort } from '../../../engine/calls/on-abort.js'
import { turnsOf } from '../../../engine/turns.js'
import type { ReadContext } from '../../context.js'
import type { FoundRecord } from '../record-bytes.js'

export type RecordPages = AsyncIterable<readonly FoundRecord[]>

/**
 * @param pagesUntil its signal is aborted with that of the caller, and by `return()`
 * @throws AbortedError; what the pages throw
 */
export function eachRecord (
  { ports, limits }: Pick<ReadContext, 'ports' | 'limits'>,
  pagesUntil: (signal: AbortSignal) => RecordPages,
  signal: AbortSignal | undefined
): AsyncGenerator<FoundRecord, void, undefined> {
  return endable(async function* (returned) {
    const turns = turnsOf(ports)
    const ending = new AbortController()
    const stops = [returned, signal].map(each =>
      each && onAbort(each, () => ending.abort(each.reason))
    )
    if (signal?.aborted === true) ending.abort(signal.reason)
    try {
      for await (const page of pagesUntil(ending.signal)) {
        const pieces = piecesOf(page, limits.maxRecordsPerPiece)
        for (const piece of pieces) {
          if (pieces.length > 1 && turns.isOver()) await turns.next()
          yield* untilAborted(piece, signal)
        }
      }
    } catch (error) {
      if (!returned.aborted) throw error
    } finally {
      for (const stop of stops) stop?.()
      await turns.giveWay(0) // as Turns.atEnd does for a promise
    }
  })
}
