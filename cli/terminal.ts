/**
 * Support for commands that run until they are stopped: signals, detection of a reader that has
 * exited, and live views that refresh repeatedly (SPEC I10).
 *
 * A live view is redrawn in place on a terminal, appended elsewhere, and printed as one line per
 * refresh with --json. It ends on a signal, on `q`, after its count, or when the reader exits, even
 * while a refresh waits for an unresponsive node.
 */
import { spawn } from 'node:child_process'
import { fstatSync } from 'node:fs'
import { constants } from 'node:os'
import { emitKeypressEvents, type Key } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { LineWriter } from './output.js'

/*
 * SIGINT and SIGTERM as an AbortSignal, so that a command can finish cleanly. A later signal ends
 * the process at once, unless it comes so soon that it is a duplicate of the first.
 */

const SIGNALS = ['SIGINT', 'SIGTERM'] as const

interface Interrupt {
  readonly signal: AbortSignal
  /**
   * Stops listening, unless a signal has arrived: a duplicate of it would cut off the last line.
   */
  end(): void
}

/**
 * Signals within this time count as one, because npm forwards Ctrl-C to a command that has
 * already received it from the terminal.
 */
const SAME_SIGNAL_MS = 1000

export function onInterrupt (): Interrupt {
  const controller = new AbortController()
  let firstMs: number | undefined
  const listener = (name: NodeJS.Signals): void => {
    const nowMs = performance.now()
    firstMs ??= nowMs
    if (nowMs - firstMs > SAME_SIGNAL_MS) process.exit(128 + constants.signals[name])
    controller.abort()
  }
  for (const name of SIGNALS) process.on(name, listener)
  return {
    signal: controller.signal,
    end () {
      if (controller.signal.aborted) return
      for (const name of SIGNALS) process.off(name, listener)
    }
  }
}

/** Resolves when aborted. */
export async function aborted (signal: AbortSignal): Promise<void> {
  if (signal.aborted) return
  await new Promise<void>(resolve => {
    signal.addEventListener('abort', () => resolve(), { once: true })
  })
}

/*
 * A text that fills the terminal and is replaced again and again (SPEC I10). It is drawn on the
 * alternate screen, so the terminal has its earlier contents back afterwards.
 *
 *   q, Ctrl-C        end
 *   arrows, j, k     scroll a text that is larger than the terminal
 */

/** The alternate screen, without a cursor. */
const ENTER = '\x1b[?1049h\x1b[?25l'
const LEAVE = '\x1b[?25h\x1b[?1049l'
const [HOME, CLEAR_RIGHT, CLEAR_BELOW] = ['\x1b[H', '\x1b[K', '\x1b[J']
/**
 * These signals end a process without the event `exit`. The command itself handles SIGINT and
 * SIGTERM.
 */
const FATAL_SIGNALS = ['SIGHUP', 'SIGQUIT'] as const
const SIDE_STEP = 8
const MOVES: Readonly<Record<string, readonly [down: number, right: number]>> = {
  down: [1, 0],
  j: [1, 0],
  up: [-1, 0],
  k: [-1, 0],
  right: [0, SIDE_STEP],
  left: [0, -SIDE_STEP]
}

class Screen {
  readonly #onQuit: () => void
  #lines: readonly string[] = []
  #top = 0
  #left = 0

  /** Standard output has to be a terminal. */
  constructor (onQuit: () => void) {
    this.#onQuit = onQuit
    process.stdout.write(ENTER)
    process.stdout.on('resize', this.#draw)
    process.on('exit', this.close) // a second signal ends the process at once
    for (const signal of FATAL_SIGNALS) process.on(signal, this.#endBy)
    if (!process.stdin.isTTY) return
    emitKeypressEvents(process.stdin)
    process.stdin.setRawMode(true).on('keypress', this.#onKey)
  }

  show (text: string): void {
    // Names and messages come from other processes, and their control characters must not reach the
    // terminal.
    this.#lines = text.trimEnd().split('\n').map(line => line.replaceAll(/\p{Cc}/gu, '\uFFFD'))
    this.#draw()
  }

  readonly close = (): void => {
    process.off('exit', this.close)
    for (const signal of FATAL_SIGNALS) process.off(signal, this.#endBy)
    process.stdout.off('resize', this.#draw).write(LEAVE)
    if (process.stdin.isTTY) process.stdin.off('keypress', this.#onKey).setRawMode(false).pause()
  }

  /** Restores the terminal, and raises the signal again even if the terminal is gone. */
  readonly #endBy = (signal: NodeJS.Signals): void => {
    try {
      this.close()
    } finally {
      process.kill(process.pid, signal)
    }
  }

  readonly #onKey = (_: unknown, { name = '', ctrl }: Key): void => {
    if (name === 'q' || (ctrl === true && name === 'c')) return this.#onQuit()
    const [down, right] = MOVES[name] ?? [0, 0]
    this.#top += down
    this.#left += right
    this.#draw()
  }

  readonly #draw = (): void => {
    // A terminal may not know its size. The last column stays free: a line that fills it may wrap.
    const height = Math.max(1, (process.stdout.rows || 24) - 1)
    const width = Math.max(1, (process.stdout.columns || 80) - 1)
    const lines = this.#lines
    const longest = lines.reduce((most, line) => Math.max(most, line.length), 0)
    this.#top = Math.max(0, Math.min(this.#top, lines.length - height))
    this.#left = Math.max(0, Math.min(this.#left, longest - width))
    const shown = lines.slice(this.#top, this.#top + height)
      .map(line => line.slice(this.#left, this.#left + width))
    const more = lines.length > height || longest > width ? '; arrow keys scroll' : ''
    const keys = `\x1b[7m${`q quits${more}`.slice(0, width)}\x1b[m`
    process.stdout.write(`${HOME}${[...shown, keys].join(`${CLEAR_RIGHT}\r\n`)}${CLEAR_BELOW}`)
  }
}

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

/*
 * Detects that the reader of standard output has exited while there is nothing to write, as after
 * `millpond consume | head -1`.
 *
 * A closed socket rejects even an empty write, but a closed pipe accepts one. Only poll(2) detects
 * that, and Node does not expose it. GNU `tail -f` polls its own output and dies of SIGPIPE, so it
 * serves as the detector. Without that program, the exit is noticed at the next line.
 */

/** How often `consume` checks whether its reader has left, if its output is a socket. */
const READER_CHECK_MS = 1000

/** @returns a function that stops watching */
function whenReaderGone (call: () => void): () => void {
  const output = fstatSync(process.stdout.fd)
  if (output.isFIFO()) return watchPipe(call)
  if (!output.isSocket()) return () => {}
  const timer = setInterval(() => {
    if (process.stdout.writableLength === 0) process.stdout.write('', error => error && call())
  }, READER_CHECK_MS)
  return () => clearInterval(timer)
}

function watchPipe (call: () => void): () => void {
  // Node would make the pipe a blocking one if the child got it as its standard output.
  const tail = spawn('sh', ['-c', `exec tail -f --pid=${process.pid} /dev/null >&3`], {
    stdio: ['ignore', 'ignore', 'ignore', process.stdout.fd]
  })
  tail.on('error', () => {})
  tail.on('exit', (_, signal) => signal === 'SIGPIPE' && call())
  return () => void tail.kill()
}

/*
 * Standard output for a command that prints until a signal arrives or its reader exits (SPEC I5).
 */

/** Its signal is aborted on SIGINT, on SIGTERM, and when the reader exits. */
export interface Printing extends Interrupt {
  readonly lines: LineWriter
}

/** How long `consume` waits for its reader to take a batch after it was asked to stop. */
export const SLOW_READER_MS = 2000

export function beginPrinting (): Printing {
  const [interrupt, readerGone, lines] = [onInterrupt(), new AbortController(), new LineWriter()]
  const stopWatching = whenReaderGone(() => readerGone.abort())
  const signal = AbortSignal.any([interrupt.signal, readerGone.signal])
  // A stalled reader must not keep the command from ending.
  void aborted(signal).then(() => sleep(SLOW_READER_MS)).then(() => lines.abandon())
  return {
    lines,
    signal,
    end () {
      interrupt.end()
      stopWatching()
    }
  }
}
