/**
 * Standard output for a command that prints until a signal arrives or its reader exits (SPEC I5).
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { intervals } from '../../engine/timing.js'
import { LineWriter } from '../output.js'
import { aborted, onInterrupt, type Interrupt } from '../signals.js'
import { whenReaderGone } from './reader-gone.js'

/** Its signal is aborted on SIGINT, on SIGTERM, and when the reader exits. */
export interface Printing extends Interrupt {
  readonly lines: LineWriter
}

export function beginPrinting (): Printing {
  const [interrupt, readerGone, lines] = [onInterrupt(), new AbortController(), new LineWriter()]
  const stopWatching = whenReaderGone(() => readerGone.abort())
  const signal = AbortSignal.any([interrupt.signal, readerGone.signal])
  // A stalled reader must not keep the command from ending.
  void aborted(signal).then(() => sleep(intervals.slowReaderMs)).then(() => lines.abandon())
  return {
    lines,
    signal,
    end () {
      interrupt.end()
      stopWatching()
    }
  }
}
