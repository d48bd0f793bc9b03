/**
 * `millpond demo`, which is also what `npm start` runs: three nodes in this process, each with a
 * copy of every record, and a stream of events that is written through all of them in turn. One
 * consumer takes all it can get, and one takes so many changes per second and no more.
 *
 *   events --> node a, b, c in turn --> replicas --> fast consumer
 *                                               \--> slow consumer (rate-limited)
 *
 * Beside it a plain model of the records (demo/model.ts) says what must come out, and how much
 * waits for the slow consumer at any time. demo/demo-run.ts does the work.
 *
 * Ends with status 1 when the replicas differ, or when they are not what the events say.
 */
import type { RowEvent } from '../../connectors/files/row-events.js'
import type { ReadOptions } from '../../connectors/files/row-types.js'
import { systemPorts } from '../../node/system-ports.js'
import { DemoRun } from '../demo/demo-run.js'
import { eventGapMs, marketplaceEvents } from '../demo/marketplace.js'
import { openCluster } from '../demo/nodes.js'
import { describeReport, type DemoReport } from '../demo/report.js'
import { readEvents, type LineEvent } from '../event-source.js'
import { EXIT, starting, CommandError } from '../failure.js'
import { writeNdjson, writeText } from '../output.js'
import { onInterrupt } from '../signals.js'
import { shareOfFile } from '../terminal/shares.js'
import { coldDemo, describeColdReport } from '../demo/cold/cold-demo.js'
import { messageOf } from '../../engine/base/thrown.js'

export interface DemoFlags extends ReadOptions {
  readonly events: number
  readonly items: number
  readonly seed: number
  readonly slowRate: number
  readonly input?: string
  /** The number of shards for `--cold` (demo/cold/cold-demo.ts). */
  readonly cold?: number
  /** The dashboard port for `--watch` (demo/watched/watched-demo.ts). */
  readonly watch?: number
  readonly json?: boolean
}

export async function runDemo (flags: DemoFlags): Promise<number> {
  if (flags.cold !== undefined) return await runCold(flags.cold, flags.json === true)
  if (flags.watch !== undefined) {
    const { runWatched } = await import('../demo/watched/watched-demo.js')
    return await runWatched({ ...flags, port: flags.watch })
  }
  const file = flags.input === undefined ? undefined : shareOfFile(flags.input)
  const events = flags.input === undefined
    ? generated(flags)
    : rowsOf(readEvents({ ...flags, file: flags.input, onBytes: file?.onBytes, onWarning }))
  const interrupt = onInterrupt()
  const cluster = await starting(openCluster())
  const consuming = new AbortController()
  try {
    const demo = new DemoRun(cluster, {
      slowRate: flags.slowRate,
      share: file?.share ?? (done => done / flags.events)
    })
    const consumers = demo.consume(consuming.signal)
    const report = await Promise.race([demo.run(events, interrupt.signal), onlyFailure(consumers)])
    consuming.abort()
    await consumers
    await print(report, flags.json === true)
    return report.replicas.identical && report.replicas.wrongRecords === 0 ? EXIT.ok : EXIT.no
  } finally {
    consuming.abort()
    await cluster.close()
    interrupt.end()
  }
}

async function runCold (shards: number, isJson: boolean): Promise<number> {
  const interrupt = onInterrupt()
  try {
    const report = await coldDemo(
      shards,
      step => process.stderr.write(`${step}\n`),
      interrupt.signal
    )
    await (isJson ? writeNdjson([report]) : writeText(describeColdReport(report)))
    return report.check.wrong === 0 ? EXIT.ok : EXIT.no
  } catch (error) {
    const why = interrupt.signal.aborted ? '' : `: ${messageOf(error)}`
    throw new CommandError(EXIT.unusable, `the demo ended before its report${why}`, error)
  } finally {
    interrupt.end()
  }
}

function onWarning (message: string): void {
  process.stderr.write(`millpond: ${message}\n`)
}

/** Rejects if a consumer fails, and never resolves. */
async function onlyFailure (consumers: Promise<unknown>): Promise<never> {
  await consumers
  return await new Promise<never>(() => {})
}

/** Generates events whose times end at the present. */
async function* generated ({ events, items, seed }: DemoFlags): AsyncGenerator<RowEvent> {
  const startMs = Math.floor(systemPorts.clock.wallMs()) - (events + 1) * eventGapMs
  yield* marketplaceEvents({ seed, events, items, startMs })
}

/** Yields null for a row that cannot be used. */
async function* rowsOf (rows: AsyncIterable<LineEvent>): AsyncGenerator<RowEvent | null> {
  for await (const { line, event } of rows) {
    if ('problem' in event) process.stderr.write(`millpond: line ${line}: ${event.problem}\n`)
    yield 'problem' in event ? null : event
  }
}

async function print (report: DemoReport, isJson: boolean): Promise<void> {
  if (isJson) {
    await writeNdjson([report])
  } else {
    await writeText(describeReport(report))
  }
}
