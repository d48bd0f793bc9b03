/**
 * A live view that refreshes repeatedly (SPEC I10): in place on a terminal, appended elsewhere, and
 * as one line per refresh with --json. It ends on a signal, on `q`, after the count, or when the
 * reader exits, even while a refresh waits for an unresponsive node.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { LineWriter } from '../output.js'
import { aborted, onInterrupt } from '../signals.js'
import { Screen } from './screen.js'

export interface LiveOptions {
  /** The pause between the end of one refresh and the start of the next. */
  readonly everyMs: number
  /**
   * The number of refreshes before it ends. With a count, the output is appended and stays visible.
   * Default: no end.
   */
  readonly count?: number | undefined
  readonly json?: boolean | undefined
}

export interface LiveFrame {
  readonly facts: object
  readonly text: string
}

/** @throws OutputError, or whatever `refresh` throws */
export async function showLive (
  refresh: () => Promise<LiveFrame>,
  { everyMs, count = Infinity, json = false }: LiveOptions
): Promise<void> {
  const [interrupt, quit, lines] = [onInterrupt(), new AbortController(), new LineWriter()]
  const signal = AbortSignal.any([interrupt.signal, quit.signal])
  const screen = process.stdout.isTTY && !json && count === Infinity
    ? new Screen(() => quit.abort())
    : undefined
  const showAll = async (): Promise<void> => {
    for (let refreshes = 1;; refreshes++) {
      const { facts, text } = await refresh()
      if (signal.aborted) return
      const at = new Date().toISOString()
      if (screen !== undefined) screen.show(`${at}  ${text}`)
      else await (json ? lines.write({ at, ...facts }) : lines.writeText(`${at}  ${text}\n`))
      if (!await lines.flush() || refreshes >= count) return
      await sleep(everyMs, undefined, { signal })
    }
  }
  try {
    await Promise.race([aborted(signal), showAll()])
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    if (signal.aborted) lines.abandon() // a stalled reader must not keep the process alive
    screen?.close()
    interrupt.end()
  }
}
