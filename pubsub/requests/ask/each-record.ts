/**
 * Yields the records of a scan or query one by one. A page has up to 10,000, and the caller's loop
 * over them never waits for I/O. So a large page is cut into chunks, between which the event loop
 * can run (SPEC B6).
 */
import { chunksOf } from '../../../engine/base/pieces.js'
import { untilAborted } from '../../../engine/calls/call.js'
import { interruptible } from '../../../engine/calls/endable.js'
import { onAbort } from '../../../engine/calls/on-abort.js'
import { timeSlicerOf } from '../../../engine/turns.js'
import type { ReadContext } from '../../context.js'
import type { FoundRecord } from '../record-bytes.js'

export type RecordPages = AsyncIterable<readonly FoundRecord[]>

/**
 * @param pagesUntil gets a signal that is aborted by the caller's signal, and by `return()`
 * @throws AbortedError; the errors of the pages
 */
export function eachRecord (
  { ports, limits }: Pick<ReadContext, 'ports' | 'limits'>,
  pagesUntil: (signal: AbortSignal) => RecordPages,
  signal: AbortSignal | undefined
): AsyncGenerator<FoundRecord, void, undefined> {
  return interruptible(async function* (returned) {
    const turns = timeSlicerOf(ports)
    const ending = new AbortController()
    const stops = [returned, signal].map(each =>
      each && onAbort(each, () => ending.abort(each.reason))
    )
    if (signal?.aborted === true) ending.abort(signal.reason)
    try {
      for await (const page of pagesUntil(ending.signal)) {
        const chunks = chunksOf(page, limits.maxRecordsPerPiece)
        for (const chunk of chunks) {
          if (chunks.length > 1 && turns.isOver()) await turns.next()
          yield* untilAborted(chunk, signal)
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
