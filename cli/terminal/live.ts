/**
 * Looks again and again, and shows each look (SPEC I10): in place on a terminal, in turn
 * elsewhere, and as a line each with --json. A signal, `q`, the count or a reader that has left
 * ends it, also in the middle of a look that waits for a silent node.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { LineWriter } from '../output.js'
import { aborted, onInterrupt } from '../signals.js'
import { Screen } from './screen.js'

export interface LiveOptions {
  /** From the end of one look to the beginning of the next. */
  readonly everyMs: number
  /** Looks after which it ends; these are printed, and stay. Default: no end. */
  readonly count?: number | undefined
  readonly json?: boolean | undefined
}

export interface LiveLook {
  readonly facts: object
  readonly text: string
}

/** @throws what `look` throws; OutputError */
export async function showLive (
  look: () => Promise<LiveLook>,
  { everyMs, count = Infinity, json = false }: LiveOptions
): Promise<void> {
  const [interrupt, quit, lines] = [onInterrupt(), new AbortController(), new LineWriter()]
  const signal = AbortSignal.any([interrupt.signal, quit.signal])
  const screen = process.stdout.isTTY && !json && count === Infinity
    ? new Screen(() => quit.abort())
    : undefined
  const showAll = async (): Promise<void> => {
    for (let looks = 1;; looks++) {
      const { facts, text } = await look()
      if (signal.aborted) return
      const at = new Date().toISOString()
      if (screen !== undefined) screen.show(`${at}  ${text}`)
      else await (json ? lines.write({ at, ...facts }) : lines.writeText(`${at}  ${text}\n`))
      if (!await lines.flush() || looks >= count) return
      await sleep(everyMs, undefined, { signal })
    }
  }
  try {
    await Promise.race([aborted(signal), showAll()])
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    if (signal.aborted) lines.abandon() // a reader that stands still must not keep the process
    screen?.close()
    interrupt.end()
  }
}
