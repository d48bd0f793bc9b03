/** The demo's final report, as an object for programs and as text for people. */
import type { LatencySummary } from './latencies.js'
import { table } from '../table.js'
import type { DemoConsumerReport } from './demo-consumer.js'

export interface DemoReport {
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

export function describeReport (report: DemoReport): string {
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
  return [name, ratePerSecond === null ? 'no limit' : `${formatCount(ratePerSecond)}/s`, formatCount(changes),
    coalescingRatio.toFixed(2), formatCount(largestBacklog), formatCount(backlog)]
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
