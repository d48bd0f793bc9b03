/**
 * `millpond ingest`: writes the rows of a file into a cache, with many writes in flight.
 *
 * If two rows have the same event time, the later one in the file wins. Each write gets its write
 * time when it is submitted, in file order, and keeps it through all retries. A row must therefore
 * be submitted only once.
 *
 * - A row that is unusable or rejected is reported with its line and skipped, and the exit status
 *   is 1. With --strict the command stops there.
 * - A write that fewer replicas confirmed than --ack requires still stands. It is counted, and the
 *   exit status is 1.
 * - If the cluster is unreachable for longer than the write timeout, the command stops and names
 *   the first failed line, because continuing would lose row after row.
 */
import type { ReadOptions } from '../../connectors/files/row-types.js'
import { eventReader, readRows, type NoEvent, type RowEvent, type RowSource,
  type StoredValues } from '../../connectors/files/rows.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { ConfigError, MillpondError, PermissionError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Pace } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { putPartsOf } from '../../node/cache/internals.js'
import type { IfForgotten } from '../../node/cache/write-arguments.js'
import type { MillpondClient } from '../../node/client.js'
import { DEFAULT_CONCERN, describeConcern,
  type WriteConcern } from '../../replication/deltas/write-concern.js'
import { withClient, type CacheFlags } from '../client.js'
import { CommandError, EXIT } from '../failure.js'
import { writeNdjson } from '../output.js'
import { shareOfFile, startProgress, type Progress } from '../progress.js'
import { onInterrupt } from '../terminal.js'

/*
 * Reads the events of a file as the flags describe it, each with the line on which its row begins.
 * The demo uses this too.
 */

export interface LineEvent {
  readonly line: number
  readonly event: RowEvent | NoEvent
}

/** @throws ConfigError if flags are missing or invalid. Iterating throws what readRows throws */
export function readEvents (source: RowSource): AsyncIterable<LineEvent> {
  const { key } = source
  if (key === undefined) {
    throw new ConfigError('--key is missing: name the column that holds the key')
  }
  if (source.at === undefined && (source.atFormat ?? source.atZone) !== undefined) {
    throw new ConfigError('--at is missing: name the column that holds the event time')
  }
  const [eventOf, rows] = [eventReader({ ...source, key }), readRows(source)]
  return (async function* () {
    for await (const row of rows) {
      const event = eventOf(row)
      if (event !== undefined) yield { line: row.line, event }
    }
  })()
}

/** Records of a cache that `ingest` reads for the types of their fields. */
const MAX_TYPE_SAMPLE_RECORDS = 1000

/**
 * Samples the first records of a cache, so that the next file of a feed keeps the types of its
 * fields. Returns one value for each field that holds only numbers or only strings. A cache that
 * cannot be read may still accept writes, so a failure only ends the sample.
 */
async function storedValuesOf (
  cache: Cache,
  warn: (message: string) => void
): Promise<StoredValues> {
  const [values, mixed] = [new Map<string, string | number>(), new Set<string>()]
  let records = 0
  try {
    for await (const { fields } of cache.scan()) {
      for (const [name, value] of Object.entries(fields)) {
        if (value === '' || (typeof value !== 'string' && typeof value !== 'number')) continue
        if (typeof values.getOrInsert(name, value) !== typeof value) mixed.add(name)
      }
      if (++records === MAX_TYPE_SAMPLE_RECORDS) break
    }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
    // The role `writer` may not read.
    if (!(error instanceof PermissionError)) {
      warn(`the types of the columns are not checked against the cache: ${error.message}`)
    }
  }
  return new Map(values.entries().filter(([name]) => !mixed.has(name)))
}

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

/**
 * The timeout of a write in `ingest`: enough to notice that a node died and to find the next one.
 */
function ingestTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return Math.max(20_000, failureTimeoutMs * 3)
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
