/**
 * A text that fills the terminal and is replaced again and again (SPEC I10). It is drawn on the
 * alternate screen, so the terminal has its earlier contents back afterwards.
 *
 *   q, Ctrl-C        end
 *   arrows, j, k     scroll a text that is larger than the terminal
 */
import { emitKeypressEvents, type Key } from 'node:readline'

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

export class Screen {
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
