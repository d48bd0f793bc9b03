/**
 * A progress line that is redrawn in place while a command runs, and is gone when the command ends;
 * the command prints its result by itself. On anything but a terminal it prints nothing, so logs
 * and pipes stay clean (SPEC I11). cli-progress is imported here and nowhere else.
 *
 *   rows [========------------] 42 %  120,000  35,100/s  ETA 5s
 *
 * The rate is that since the beginning. A percentage is shown only where the whole is known.
 */
import cliProgress from 'cli-progress'

const REDRAWS_PER_SECOND = 10
const BAR_CHARS = 20

export interface ProgressOptions {
  /** The word before the numbers, such as `rows`. */
  readonly label: string
  /** The expected count. Without it or `share`, no percentage is shown. */
  readonly total?: number | undefined
  /** In place of a total: the part that is done, from 0 to 1, such as of the bytes of a file. */
  readonly share?: () => number | undefined
  /** In place of calls of `update`: how many are done by now. */
  readonly count?: () => number | undefined
  /** Where to draw, mostly process.stderr: standard output is for results. */
  readonly stream: NodeJS.WritableStream & { readonly isTTY?: boolean }
}

export interface Progress {
  /**
   * @param count how many are done by now
   * @param extra a few words to append. Default: those of the last call
   */
  update(count: number, extra?: string): void
  /** Writes a permanent line above the progress line. It also works without a terminal. */
  say(line: string): void
  /**
   * Removes the line and stops the redraw timer, which would keep the process alive. It may be
   * called repeatedly.
   */
  stop(): void
}

export interface ProgressState {
  readonly label: string
  /** Undefined until the first update. */
  readonly count: number | undefined
  readonly share: number | undefined
  readonly tookMs: number
}

export function progressLine ({ label, count, share, tookMs }: ProgressState): string {
  const figure = (n: number): string => Math.round(n).toLocaleString('en-US')
  const amounts = count === undefined
    ? []
    : [figure(count), `${figure(tookMs > 0 ? count * 1000 / tookMs : 0)}/s`]
  if (share === undefined) return `${label} ${amounts.length === 0 ? '...' : amounts.join('  ')}`
  const part = Math.min(1, share) // a file may grow while it is read
  const bar = '='.repeat(Math.floor(part * BAR_CHARS)).padEnd(BAR_CHARS, '-')
  const left = part > 0 ? [`ETA ${timeLeft(tookMs * (1 - part) / part)}`] : []
  return [`${label} [${bar}] ${Math.floor(part * 100)} %`, ...amounts, ...left].join('  ')
}

function timeLeft (ms: number): string {
  const seconds = Math.ceil(ms / 1000)
  return seconds < 120 ? `${seconds}s` : `${Math.ceil(seconds / 60)}min`
}

export function startProgress (options: ProgressOptions): Progress {
  const { label, total, share, stream } = options
  const write = (line: string): void => void stream.write(`${line}\n`)
  if (stream.isTTY !== true) return { update () {}, say: write, stop () {} }
  const startMs = performance.now()
  let count: number | undefined
  let [words, isStopped] = ['', false]
  const bar = new cliProgress.SingleBar({
    stream,
    format: () => {
      count = options.count?.() ?? count
      const part = total === undefined ? share?.() : (count ?? 0) / Math.max(1, total)
      const tookMs = performance.now() - startMs
      return `${progressLine({ label, count, share: part, tookMs })}  ${words}`.trimEnd()
    },
    fps: REDRAWS_PER_SECOND,
    clearOnComplete: true,
    // Cut the line at the terminal's width instead of switching its wrapping off: a process that is
    // killed would leave it off.
    linewrap: true,
    // The command ends by its own rules on SIGINT, and calls stop on its way out.
    gracefulExit: false
  })
  bar.start(0, 0)
  return {
    update (done, extra = words) {
      count = done
      words = extra
      bar.update({}) // redraws if that is due, because blocking work lets no timer run
    },
    say (line) {
      bar.stop()
      write(line)
      if (!isStopped) bar.start(0, 0)
    },
    stop () {
      isStopped = true
      bar.stop()
    }
  }
}
