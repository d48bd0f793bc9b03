/**
 * `millpond demo`, which `npm start` also runs. Three nodes in this process each hold a replica of
 * every record, and a stream of events is written through them in turn. One consumer reads as fast
 * as it can, and one is rate-limited.
 *
 *   events --> node a, b, c in turn --> replicas --> fast consumer
 *                                                \--> slow consumer (rate-limited)
 *
 * A plain model of the records predicts the result, and measures each consumer's backlog. The exit
 * status is 1 if the replicas differ from each other or from the model.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import type { ReadOptions } from '../../connectors/files/row-types.js'
import type { RowEvent } from '../../connectors/files/rows.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields, Value } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { MillpondError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import { connect, type MillpondClient } from '../../node/client.js'
import type { MillpondNode } from '../../node/lifecycle/local-node.js'
import { openNode } from '../../node/open-node.js'
import { createNetwork, systemPorts } from '../../node/system.js'
import { groupsThatDiffer, type CacheStatus } from '../../pubsub/protocol/status.js'
import { atRate } from '../client.js'
import { coldDemo, describeColdReport } from '../demo/cold-demo.js'
import { Latencies, type LatencySummary } from '../demo/latencies.js'
import { eventGapMs, marketplaceEvents } from '../demo/marketplace.js'
import { CommandError, EXIT, starting } from '../failure.js'
import { table, writeNdjson, writeText } from '../output.js'
import { shareOfFile, startProgress } from '../progress.js'
import { onInterrupt } from '../terminal.js'
import { readEvents, type LineEvent } from './ingest.js'

/*
 * Measures how long sampled writes take to become visible elsewhere. Only a write with the latest
 * event time of its record is sampled.
 *
 * - Replication: from the call of put until another node returns the written fields, for each other
 *   node. A sample is dropped if a later event supersedes it first, because its delay is then
 *   unknown.
 * - Delivery: from the call of put until a consumer gets the record at that version or a later one.
 *
 * Other nodes are polled whenever the write loop yields, about once per millisecond, which limits
 * the resolution.
 */

interface Sample {
  readonly key: string
  readonly fields: Fields
  /** Event time. */
  readonly at: number
  /** When put was called. */
  readonly startMs: number
}

/** The most samples that are polled at a time, so that polling does not become the load. */
const MAX_PENDING = 32

/** Polls one node for samples. */
class ReplicationWatch {
  readonly #cache: Cache
  readonly #model: Model
  readonly #latencies: Latencies
  #pending: Sample[] = []

  constructor (cache: Cache, model: Model, latencies: Latencies) {
    this.#cache = cache
    this.#model = model
    this.#latencies = latencies
  }

  add (sample: Sample): void {
    if (this.#pending.length < MAX_PENDING) this.#pending.push(sample)
  }

  async look (): Promise<void> {
    const waiting: Sample[] = []
    for (const sample of this.#pending.splice(0)) {
      const fields = await this.#cache.get(sample.key)
      if (
        fields !== undefined &&
        Object.keys(sample.fields).every(name =>
          isDeepStrictEqual(fields[name], sample.fields[name])
        )
      ) this.#latencies.record(performance.now() - sample.startMs)
      else if (!this.#model.isSuperseded(sample.key, sample.fields, sample.at)) waiting.push(sample)
    }
    this.#pending.push(...waiting)
  }
}

/** Looks for samples in the batches of one consumer. */
class DeliveryWatch {
  readonly #latencies: Latencies
  readonly #pending = new Map<string, Array<{ version: number, startMs: number }>>()

  constructor (latencies: Latencies) {
    this.#latencies = latencies
  }

  add ({ key, at, startMs }: Sample): void {
    const sample = { version: Math.round(at * VERSION_UNITS_PER_MS), startMs }
    const same = this.#pending.get(key)
    if (same === undefined) this.#pending.set(key, [sample])
    else same.push(sample)
  }

  shown ({ key, version }: Change): void {
    const samples = this.#pending.get(key)
    if (samples === undefined) return
    for (const sample of samples) {
      if (sample.version <= version) this.#latencies.record(performance.now() - sample.startMs)
    }
    const left = samples.filter(sample => sample.version > version)
    if (left.length === 0) this.#pending.delete(key)
    else this.#pending.set(key, left)
  }
}

/*
 * A consumer group of the demo. It reads at its own pace, and tracks its deliveries and its
 * backlog.
 */

interface DemoConsumerReport {
  /** Its limit in changes per second, or null for none. */
  readonly ratePerSecond: number | null
  readonly changes: number
  /** Events per change delivered. */
  readonly coalescingRatio: number
  /** The most records that waited for it at once. */
  readonly largestBacklog: number
  /** Records that still wait. */
  readonly backlog: number
  readonly deliveryMs: LatencySummary
}

class DemoConsumer {
  readonly #cache: Cache
  readonly #group: string
  readonly #ratePerSecond: number | null
  readonly #view: BacklogTracker
  readonly #latencies = new Latencies()
  readonly #watch = new DeliveryWatch(this.#latencies)
  #changes = 0

  constructor (cache: Cache, group: string, ratePerSecond: number | null, model: Model) {
    this.#cache = cache
    this.#group = group
    this.#ratePerSecond = ratePerSecond
    this.#view = model.createView()
  }

  get backlog (): number {
    return this.#view.waiting
  }

  sample (sample: Sample): void {
    this.#watch.add(sample)
  }

  async run (signal: AbortSignal): Promise<void> {
    const batches = this.#cache.consume({
      group: this.#group,
      signal,
      ...atRate(this.#ratePerSecond ?? undefined)
    })
    for await (const batch of batches) {
      this.#changes += batch.changes.length
      for (const change of batch.changes) {
        this.#view.shown(change.key, change.fields)
        this.#watch.shown(change)
      }
      await batch.commit()
    }
  }

  report (events: number): DemoConsumerReport {
    return {
      ratePerSecond: this.#ratePerSecond,
      changes: this.#changes,
      coalescingRatio: this.#changes === 0 ? 0 : Math.round(events / this.#changes * 100) / 100,
      largestBacklog: this.#view.largest,
      backlog: this.#view.waiting,
      deliveryMs: this.#latencies.summary()
    }
  }
}

/*
 * The expected records after the events so far: a plain map in which the later event time wins for
 * each field. The demo checks its results against this model.
 *
 * The model also measures backlogs. A record is in a consumer's backlog until the consumer has
 * received its latest state. The consumer cannot count that itself, because it does not know what
 * it has not read.
 */

interface ModelRecord {
  readonly fields: Map<string, { at: number, value: Value }>
  /** The latest event time in it. */
  latestAt: number
}

class Model {
  readonly #records = new Map<string, ModelRecord>()
  readonly #views: BacklogTracker[] = []

  get size (): number {
    return this.#records.size
  }

  /** Starts to track the backlog of one consumer. */
  createView (): BacklogTracker {
    const view = new BacklogTracker((key, fields) => this.isCurrent(key, fields))
    this.#views.push(view)
    return view
  }

  /**
   * Applies an event. Call it in the order of the puts.
   * @returns whether the event is the latest of its record
   */
  write (key: string, fields: Fields, at: number): boolean {
    let record = this.#records.get(key)
    if (record === undefined) this.#records.set(key, record = { fields: new Map(), latestAt: -1 })
    let isChanged = false
    for (const name in fields) {
      const value = fields[name] ?? null
      const before = record.fields.get(name)
      if (before !== undefined && before.at > at) continue
      isChanged = true
      if (before === undefined) record.fields.set(name, { at, value })
      else Object.assign(before, { at, value })
    }
    if (isChanged) { for (const view of this.#views) view.add(key) }
    if (at <= record.latestAt) return false
    record.latestAt = at
    return true
  }

  /** Whether a later event has set one of these fields of the record. */
  isSuperseded (key: string, fields: Fields, at: number): boolean {
    const record = this.#records.get(key)
    return record !== undefined &&
      Object.keys(fields).some(name => (record.fields.get(name)?.at ?? at) > at)
  }

  isCurrent (key: string, fields: Fields): boolean {
    const record = this.#records.get(key)
    if (record === undefined || record.fields.size !== Object.keys(fields).length) return false
    for (const [name, { value }] of record.fields) {
      const shown = fields[name]
      if (shown !== value && !isDeepStrictEqual(shown, value)) return false
    }
    return true
  }
}

class BacklogTracker {
  readonly #isCurrent: (key: string, fields: Fields) => boolean
  readonly #waiting = new Set<string>()
  #largest = 0

  constructor (isCurrent: (key: string, fields: Fields) => boolean) {
    this.#isCurrent = isCurrent
  }

  /** Records that wait now. */
  get waiting (): number {
    return this.#waiting.size
  }
  /** The most that ever waited at once. */
  get largest (): number {
    return this.#largest
  }

  add (key: string): void {
    this.#waiting.add(key)
    if (this.#waiting.size > this.#largest) this.#largest = this.#waiting.size
  }

  /** Notes a delivery. The record stays in the backlog if it has been written since. */
  shown (key: string, fields: Fields): void {
    if (this.#waiting.has(key) && this.#isCurrent(key, fields)) this.#waiting.delete(key)
  }
}

/* The demo's cluster: nodes on an in-process network, each with a replica of everything. */

const CACHE = 'market'
const CLUSTER = 'demo'
const NAMES = ['a', 'b', 'c']

interface DemoCluster {
  readonly nodes: readonly MillpondNode[]
  readonly client: MillpondClient
  close(): Promise<void>
}

/** How often the demo checks whether its nodes are ready, or have settled. */
const DEMO_POLL_MS = 5

async function openCluster (): Promise<DemoCluster> {
  const network = createNetwork()
  const nodes = await Promise.all(
    NAMES.map(name =>
      openNode(
        {
          cluster: CLUSTER,
          name,
          caches: { [CACHE]: { shards: 64, groups: 16, replicas: NAMES.length } },
          timing: { joinWaitMs: intervals.demoJoinWaitMs }
        },
        { network }
      )
    )
  )
  while (!nodes.every(isReady)) await sleep(DEMO_POLL_MS)
  const client = await connect({ cluster: CLUSTER }, { network })
  return {
    nodes,
    client,
    async close () {
      await client.close()
      await Promise.all(nodes.map(node => node.close()))
    }
  }
}

function cacheOf (node: MillpondNode): CacheStatus {
  const status = node.status().caches[CACHE]
  if (status === undefined) throw new Error(`${node.name} does not run ${CACHE}`)
  return status
}

function isReady (node: MillpondNode): boolean {
  const { held, groups } = cacheOf(node)
  return node.status().members.length === NAMES.length && held.length === groups &&
    held.every(({ phase }) => phase === 'ready')
}

/** How many placement groups differ between the nodes. */
function differingGroups (nodes: readonly MillpondNode[]): number {
  return groupsThatDiffer(nodes.map(cacheOf)).length
}

/** Whether all published batches are merged, and all replicas are identical. */
function isConverged (nodes: readonly MillpondNode[]): boolean {
  return nodes.every(node => cacheOf(node).lag === 0) && differingGroups(nodes) === 0
}

function countRecords (nodes: readonly MillpondNode[]): number {
  return Math.max(...nodes.map(node => cacheOf(node).records))
}

/*
 * One run of the demo. It writes the events through all nodes in turn, lets both consumers read,
 * waits until everything has settled, and reports.
 *
 *   write latency           from the call of put until it resolves, for every write
 *   replication, delivery   sampled for one write in SAMPLE_EVERY
 *   backlog                 records whose last change a consumer has not received yet
 */

/**
 * Writes that are started before yielding to the event loop. A higher number is faster, but starves
 * the readers, which share the thread.
 */
const WRITES_PER_SLICE = 128
/** A write waits for all replicas, so a producer has to keep many in flight. */
const WRITES_IN_FLIGHT = 4000
const SAMPLE_EVERY = 97

export interface DemoRunOptions {
  /** The limit of the slow consumer, in changes per second. */
  readonly slowRate: number
  /** The fraction of the input that is done after this many events, if known. */
  readonly share: (events: number) => number | undefined
}

/**
 * How long the demo lets replicas and consumers settle, in addition to the time that its slow
 * consumer needs.
 */
const DEMO_SETTLE_MS = 20_000

class DemoRun {
  readonly #cluster: DemoCluster
  readonly #model = new Model()
  readonly #fast: DemoConsumer
  readonly #slow: DemoConsumer
  readonly #slowRate: number
  readonly #share: DemoRunOptions['share']
  readonly #writes = new Latencies()
  readonly #replications = new Latencies()
  readonly #watches: readonly ReplicationWatch[]
  #events = 0
  #rejected = 0

  constructor (cluster: DemoCluster, { slowRate, share }: DemoRunOptions) {
    const { client, nodes } = cluster
    this.#cluster = cluster
    this.#slowRate = slowRate
    this.#share = share
    this.#fast = new DemoConsumer(client.cache(CACHE), 'fast', null, this.#model)
    this.#slow = new DemoConsumer(client.cache(CACHE), 'slow', slowRate, this.#model)
    this.#watches = nodes.map(node =>
      new ReplicationWatch(node.cache(CACHE), this.#model, this.#replications)
    )
  }

  /** Runs both consumers until the signal is aborted. */
  async consume (signal: AbortSignal): Promise<void> {
    await Promise.all([this.#fast.run(signal), this.#slow.run(signal)])
  }

  /** @param events null stands for a row that cannot be used, which is counted */
  async run (events: AsyncIterable<RowEvent | null>, signal: AbortSignal): Promise<DemoReport> {
    const startMs = performance.now()
    await this.#write(events, signal)
    const writtenMs = performance.now()
    await this.#settle(signal)
    const settledMs = performance.now()
    const { nodes } = this.#cluster
    return {
      events: this.#events,
      rejected: this.#rejected,
      seconds: toSeconds(writtenMs - startMs),
      eventsPerSecond: Math.round(this.#events / (writtenMs - startMs) * 1000),
      drainSeconds: toSeconds(settledMs - writtenMs),
      records: countRecords(nodes),
      replicas: {
        nodes: nodes.length,
        identical: isConverged(nodes),
        differingGroups: differingGroups(nodes),
        wrongRecords: await this.#countWrong()
      },
      consumers: { fast: this.#fast.report(this.#events), slow: this.#slow.report(this.#events) },
      writeMs: this.#writes.summary(),
      replicationMs: this.#replications.summary()
    }
  }

  async #write (events: AsyncIterable<RowEvent | null>, signal: AbortSignal): Promise<void> {
    const progress = startProgress({
      label: 'events',
      stream: process.stderr,
      share: () => this.#share(this.#events)
    })
    const caches = this.#cluster.nodes.map(node => node.cache(CACHE))
    const inFlight: Array<Promise<void>> = []
    try {
      for await (const event of events) {
        const at = this.#events % caches.length
        const done = event === null ? undefined : this.#put(at, caches[at], event)
        if (done === undefined) this.#rejected++
        else inFlight.push(done)
        if (done === undefined || this.#events % WRITES_PER_SLICE !== 0) continue
        await Promise.all(inFlight.splice(0, inFlight.length - WRITES_IN_FLIGHT))
        await turn()
        for (const watch of this.#watches) await watch.look()
        progress.update(this.#events, `slow consumer's backlog ${this.#slow.backlog}`)
        if (signal.aborted) break
      }
      await Promise.all(inFlight)
    } finally {
      progress.stop()
    }
  }

  /** @returns undefined when the cache refuses the event */
  #put (
    node: number,
    cache: DemoCacheLike | undefined,
    { key, fields, at = systemPorts.clock.wallMs() }: RowEvent
  ): Promise<void> | undefined {
    const startMs = performance.now()
    let done: Promise<void> | undefined
    try {
      done = cache?.put(key, fields, { at })
    } catch (error) {
      if (error instanceof MillpondError || error instanceof TypeError) return undefined
      throw error
    }
    this.#events++
    const isLatest = this.#model.write(key, fields, at)
    if (isLatest && this.#events % SAMPLE_EVERY === 0) {
      this.#sample(node, { key, fields, at, startMs })
    }
    return done?.then(() => this.#writes.record(performance.now() - startMs))
  }

  #sample (node: number, sample: Sample): void {
    this.#watches.forEach((watch, i) => {
      if (i !== node) watch.add(sample)
    })
    this.#fast.sample(sample)
    this.#slow.sample(sample)
  }

  /**
   * Waits, up to a deadline, until the replicas are identical and the consumers have received
   * everything. The signal ends only the wait for consumers, because replicas that are compared too
   * early look damaged.
   */
  async #settle (signal: AbortSignal): Promise<void> {
    const progress = startProgress({ label: 'settling', stream: process.stderr })
    const deadlineMs = performance.now() + DEMO_SETTLE_MS +
      this.#model.size / this.#slowRate * 1000
    while (performance.now() < deadlineMs) {
      for (const watch of this.#watches) await watch.look()
      const waiting = this.#fast.backlog + this.#slow.backlog
      if ((waiting === 0 || signal.aborted) && isConverged(this.#cluster.nodes)) break
      progress.update(this.#events, `backlog ${waiting}`)
      await sleep(DEMO_POLL_MS)
    }
    progress.stop()
  }

  /**
   * Counts the records of the first node that differ from the model, including missing and extra
   * ones.
   */
  async #countWrong (): Promise<number> {
    const [node] = this.#cluster.nodes
    let right = 0
    let all = 0
    for await (const { key, fields } of node?.cache(CACHE).scan({ node: node.name }) ?? []) {
      all++
      if (this.#model.isCurrent(key, fields)) right++
    }
    return Math.max(all, this.#model.size) - right
  }
}

type DemoCacheLike = Pick<ReturnType<DemoCluster['client']['cache']>, 'put'>

function toSeconds (ms: number): number {
  return Math.round(ms) / 1000
}

/* The demo's final report, as an object for programs and as text for people. */

interface DemoReport {
  readonly events: number
  /** Rows of --input that could not be used. */
  readonly rejected: number
  /** From the first event to the last one accepted. */
  readonly seconds: number
  readonly eventsPerSecond: number
  /**
   * From the last event accepted until replicas were identical and consumers had seen everything.
   */
  readonly drainSeconds: number
  readonly records: number
  readonly replicas: {
    readonly nodes: number,
    readonly identical: boolean,
    readonly differingGroups: number,
    /** Records that differ from the model. */
    readonly wrongRecords: number
  }
  readonly consumers: { readonly fast: DemoConsumerReport, readonly slow: DemoConsumerReport }
  readonly writeMs: LatencySummary
  readonly replicationMs: LatencySummary
}

function describeReport (report: DemoReport): string {
  const { events, rejected, seconds, eventsPerSecond, drainSeconds, records, replicas, consumers } =
    report
  const { fast, slow } = consumers
  return [
    `${formatCount(events)} events on ${formatCount(records)} distinct records in ${seconds} s (${
      formatCount(eventsPerSecond)
    }/s)${rejected > 0 ? `; ${formatCount(rejected)} rows could not be used` : ''}\n`,
    `${replicas.nodes} replicas ` +
    (replicas.identical
      ? 'are identical'
      : `DIFFER in ${replicas.differingGroups} placement groups`),
    `${
      replicas.wrongRecords === 0
        ? ', and every record matches the events'
        : `, and ${formatCount(replicas.wrongRecords)} RECORDS ARE WRONG`
    }; ` +
    `settled ${drainSeconds} s after the last event\n\n`,
    table(
      ['consumer', 'rate limit', 'changes delivered', 'events per change', 'largest backlog',
        'still waiting'],
      [consumerRow('fast', fast), consumerRow('slow', slow)]
    ),
    `\nThe slow consumer's backlog never exceeded ${formatCount(slow.largestBacklog)} of ${
      formatCount(records)
    } live records, after ${formatCount(events)} events.\n\n`,
    table(
      ['latency, ms', 'p50', 'p95', 'p99', 'samples'],
      [latencyRow('write: put called to resolved', report.writeMs),
        latencyRow('replication: readable on another node', report.replicationMs),
        latencyRow('delivery to the fast consumer', fast.deliveryMs),
        latencyRow('delivery to the slow consumer', slow.deliveryMs)]
    )
  ].join('')
}

function consumerRow (
  name: string,
  { ratePerSecond, changes, coalescingRatio, largestBacklog, backlog }: DemoConsumerReport
): string[] {
  return [name, ratePerSecond === null ? 'no limit' : `${formatCount(ratePerSecond)}/s`,
    formatCount(changes), coalescingRatio.toFixed(2), formatCount(largestBacklog),
    formatCount(backlog)]
}

function latencyRow (
  name: string,
  { p50Ms, p95Ms, p99Ms, count: samples }: LatencySummary
): string[] {
  return [name, ...[p50Ms, p95Ms, p99Ms].map(ms => ms.toFixed(2)), formatCount(samples)]
}

function formatCount (value: number): string {
  return value.toLocaleString('en-US')
}

export interface DemoFlags extends ReadOptions {
  readonly events: number
  readonly items: number
  readonly seed: number
  readonly slowRate: number
  readonly input?: string
  /** The number of shards for `--cold` (cli/demo/cold-demo.ts). */
  readonly cold?: number
  /** The dashboard port for `--watch` (cli/demo/dashboard-demo.ts). */
  readonly watch?: number
  readonly json?: boolean
}

export async function runDemo (flags: DemoFlags): Promise<number> {
  if (flags.cold !== undefined) return await runCold(flags.cold, flags.json === true)
  if (flags.watch !== undefined) {
    const { runWatched } = await import('../demo/dashboard-demo.js')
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
