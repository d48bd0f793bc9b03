/**
 * `millpond ingest`: the rows of a file as writes, many of them under way at a time.
 *
 * Of two rows with the same event time the later one in the file wins: each write is stamped when
 * it is handed over, in the order of the file, and keeps its stamp through every attempt. So a row
 * is handed over once and never again.
 *
 *   row unusable, or refused by     reported with its line and skipped; the exit status is then
 *   the cache                       1; with --strict the command ends there
 *   write unconfirmed               it stands, but on fewer replicas than --ack asked for: counted,
 *                                   and exit status 1
 *   cluster gone for longer than    the command ends and names the first such line: going on would
 *   a write may take                lose row after row
 */
import type { ReadOptions } from '../../../connectors/files/row-types.js'
import { asError, messageOf } from '../../../engine/base/thrown.js'
import { ConfigError, MillpondError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { ingestTimeoutMs } from '../../../engine/timing.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { IfForgotten } from '../../../node/cache/dating.js'
import { putPartsOf } from '../../../node/cache/put-parts.js'
import type { MillpondClient } from '../../../node/client.js'
import { DEFAULT_CONCERN, describeConcern,
  type WriteConcern } from '../../../replication/deltas/write-concern.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { readEvents, type LineEvent } from '../../event-source.js'
import { CommandError, EXIT } from '../../failure.js'
import { writeNdjson } from '../../output.js'
import { startProgress, type Progress } from '../../terminal/progress.js'
import { shareOfFile } from '../../terminal/shares.js'
import { onInterrupt } from '../../signals.js'
import { storedValuesOf } from './stored-values.js'

export interface IngestFlags extends CacheFlags, ReadOptions {
  readonly key: string
  readonly ack?: WriteConcern
  readonly strict?: boolean
  readonly ifForgotten: IfForgotten
}

/** Error codes that are caused by the row itself. */
const ROW_REFUSED = new Set(['LIMIT_EXCEEDED', 'VALUE_REFUSED', 'FIELD_KIND', 'VERSION_IN_FUTURE',
  'EVENT_TOO_OLD'])

export async function runIngest (file: string, flags: IngestFlags): Promise<number> {
  const { share, onBytes } = shareOfFile(file)
  let progress: Progress | undefined
  const onWarning = (message: string): void => progress?.say(`millpond: ${message}`)
  // Invalid flags are rejected before the cluster is contacted, so this map is filled later.
  const stored = new Map<string, string | number>()
  const events = readEvents({ ...flags, file, stored, onBytes, onWarning })
  const interrupt = onInterrupt()
  // A read that waits for the next line would not notice the interrupt otherwise.
  if (file === '-') interrupt.signal.addEventListener('abort', () => process.stdin.destroy())
  try {
    return await withClient(flags, async client => {
      const ack = flags.ack ?? DEFAULT_CONCERN
      progress = startProgress({ label: 'rows', share, stream: process.stderr })
      const ingest = new Ingest(client, ack, flags, progress)
      for (const [name, value] of await storedValuesOf(client.cache(flags.cache), onWarning)) {
        stored.set(name, value)
      }
      return await ingest.run(events, interrupt.signal, file === '-')
    })
  } finally {
    interrupt.end()
  }
}

class Ingest {
  readonly #client: MillpondClient
  readonly #cache: Cache
  readonly #ack: WriteConcern
  readonly #isStrict: boolean
  readonly #ifForgotten: IfForgotten
  /** Whether rows have event times, which makes it safe to write them twice. */
  #hasEventTimes: boolean
  #isDump = false
  readonly #progress: Progress
  #read = 0
  #written = 0
  #rejected = 0
  #unconfirmed = 0
  #inFlight = 0
  /** The failure with the lowest line number. */
  #failure: { readonly line: number, readonly error: CommandError } | undefined
  #wake: (() => void) | undefined

  constructor (client: MillpondClient, ack: WriteConcern, flags: IngestFlags, progress: Progress) {
    const { cache, strict, at, ifForgotten } = flags
    this.#client = client
    this.#cache = client.cache(cache)
    this.#ack = ack
    this.#progress = progress
    this.#isStrict = strict === true
    this.#ifForgotten = ifForgotten
    this.#hasEventTimes = at !== undefined
  }

  /**
   * @param isStdin an interrupt closes standard input. Rows that were already read from it cannot
   *   be read again, so they are still written
   */
  async run (
    events: AsyncIterable<LineEvent>,
    signal: AbortSignal,
    isStdin: boolean
  ): Promise<number> {
    const startMs = performance.now()
    let broken: Error | undefined
    try {
      for await (const { line, event } of events) {
        this.#read++
        if ('problem' in event) this.#reject(line, event.problem)
        else await this.#put(line, event)
        this.#progress.update(this.#read)
        if (this.#failure !== undefined || (signal.aborted && !isStdin)) break
      }
    } catch (error) {
      // The rows before the error are in flight, and still count.
      if (!signal.aborted || error instanceof ConfigError) broken = asError(error)
    }
    await this.#fewerThan(1)
    this.#progress.stop()
    if (broken !== undefined && this.#written + this.#rejected === 0) throw broken
    await writeNdjson([{
      read: this.#read,
      written: this.#written,
      rejected: this.#rejected,
      seconds: Math.round(performance.now() - startMs) / 1000
    }])
    if (broken !== undefined) throw broken
    if (this.#failure !== undefined) throw this.#failure.error
    if (signal.aborted) throw new CommandError(EXIT.no, `interrupted after ${this.#read} rows`)
    if (this.#rejected > 0 && this.#written === 0) {
      throw new CommandError(EXIT.no, 'no row could be used; the lines above say why')
    }
    if (this.#unconfirmed > 0) {
      throw new CommandError(
        EXIT.no,
        `${this.#unconfirmed} rows were written, but fewer replicas than --ack ` +
          `${describeConcern(this.#ack)} requires confirmed them in time`
      )
    }
    if (this.#rejected > 0) {
      throw new CommandError(
        EXIT.no,
        `${this.#rejected} of ${this.#read} rows were rejected; the lines above say why`
      )
    }
    return EXIT.ok
  }

  async #put (
    line: number,
    { key, fields, at, isOfDump: isDump }: Exclude<LineEvent['event'], { problem: string }>
  ): Promise<void> {
    if (isDump === true && !this.#isDump) this.#beginDump()
    await this.#fewerThan(limits.maxUnconfirmedRows)
    // Large rows fill the write window before they reach that count, and the queue behind the
    // window is bounded.
    while (this.#inFlight > 0 && putPartsOf.get(this.#cache)?.isWindowFull() === true) {
      await this.#fewerThan(this.#inFlight)
    }
    try {
      const done = this.#cache.put(key, fields, {
        ack: this.#ack,
        timeoutMs: ingestTimeoutMs(this.#client.timing),
        ...at === undefined ? {} : { at, ifForgotten: this.#ifForgotten }
      })
      this.#inFlight++
      done.then(() => {
        this.#written++
      }, (error: unknown) => this.#failed(line, error)).finally(() => {
        this.#inFlight--
        this.#wake?.()
      })
    } catch (error) {
      if (error instanceof ConfigError) throw error // a write concern the cache cannot reach
      this.#failed(line, error)
    }
  }

  #beginDump (): void {
    this.#isDump = this.#hasEventTimes = true
    this.#progress.say(
      'millpond: this is the output of millpond dump, so each record is written with its ' +
        'version. Counters and sets become plain values, and nothing expires. A record that is ' +
        'too large for one put is rejected. To take the lines as plain rows, give --fields.'
    )
  }

  /** Waits until fewer than `count` writes are in flight. */
  async #fewerThan (count: number): Promise<void> {
    while (this.#inFlight >= count) {
      await new Promise<void>(resolve => {
        this.#wake = resolve
      })
    }
    this.#wake = undefined
  }

  #failed (line: number, error: unknown): void {
    if (error instanceof MillpondError && error.code === 'WRITE_CONCERN') {
      this.#written++
      this.#unconfirmed++
    } else if (
      error instanceof TypeError || (error instanceof MillpondError && ROW_REFUSED.has(error.code))
    ) {
      this.#reject(line, error.message)
    } else {
      const again = this.#hasEventTimes
        ? 'it is safe to ingest the file again'
        : 'ingesting the file again would overwrite later writes with its rows, unless ' +
          '--at names a column with their event time'
      const unsure = 'rows that are not counted as written may have been written anyway'
      this.#failAt(line, `line ${line}: ${messageOf(error)}; ${unsure}; ${again}`, error)
    }
  }

  /** Keeps the failure with the lowest line number, because writes fail in any order. */
  #failAt (line: number, message: string, cause?: unknown): void {
    if (this.#failure !== undefined && this.#failure.line <= line) return
    this.#failure = { line, error: new CommandError(EXIT.no, message, cause) }
  }

  #reject (line: number, problem: string): void {
    this.#rejected++
    this.#progress.say(`millpond: line ${line}: ${problem}`)
    if (this.#isStrict) {
      this.#failAt(line, `stopped at line ${line}, because of --strict`)
    }
  }
}
