/**
 * `millpond demo --cold`: one node with memory for a tenth of its records.
 *
 *   load --> start --> hot and cold traffic --> SIGKILL --> restart --> every record is compared
 */
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { table } from '../output.js'
import type { DemoTasks } from './demo-process.js'
import { TaskProcess, programBeside } from './task-process.js'

const RECORDS_PER_SHARD = 20
/** The size of one resident shard of the demo, by the node's own estimate. */
const RESIDENT_SHARD_BYTES = 7500
const CALLS_PER_SECOND = 2000
const TRAFFIC_MS = 6000
/** The size of V8's young generation: small while memory is measured, and larger for bulk work. */
const TIGHT_YOUNG_MIB = 4
const BULK_YOUNG_MIB = 16

/** @throws Error if the node fails, or the signal ends it */
export async function coldDemo (
  shards: number,
  onStep: (step: string) => void,
  signal: AbortSignal
) {
  const size = {
    shards,
    records: shards * RECORDS_PER_SHARD,
    budgetBytes: shards * RESIDENT_SHARD_BYTES / 10
  }
  const dataDir = await mkdtemp(join(tmpdir(), 'millpond-demo-'))
  const start = (youngMib: number) =>
    new TaskProcess<DemoTasks>(
      programBeside(import.meta.url, 'demo-process'),
      { name: 'the node' },
      [`--max-semi-space-size=${youngMib}`]
    )
  let node = start(BULK_YOUNG_MIB)
  signal.addEventListener('abort', () => void node.kill())
  const replace = async (youngMib: number): Promise<void> => {
    await node.kill()
    signal.throwIfAborted()
    node = start(youngMib)
  }
  try {
    onStep(`writing ${size.records} records into ${shards} shards`)
    await node.ask('open', { ...size, dataDir })
    await node.ask('load')
    onStep('gets and puts: nine of ten go to a twentieth of the shards')
    await replace(TIGHT_YOUNG_MIB)
    await node.ask('open', { ...size, dataDir })
    const { rounds, ...traffic } = await node.ask('traffic', TRAFFIC_MS, CALLS_PER_SECOND)
    onStep('SIGKILL, and a restart')
    await replace(BULK_YOUNG_MIB)
    const restart = { ...await node.ask('open', { ...size, dataDir }), ...await node.ask('warm') }
    onStep('reading every record')
    return { ...size, traffic, restart, check: await node.ask('check', rounds) }
  } finally {
    await node.kill()
    await rm(dataDir, { recursive: true, force: true })
  }
}

export function describeColdReport (report: Awaited<ReturnType<typeof coldDemo>>): string {
  const { shards, records, budgetBytes, traffic, traffic: { residency }, restart, check } = report
  const mb = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(2)} s`
  const calls = Object.entries(traffic.latencies).map((
    [name, { count, p50Ms, p99Ms }]
  ) => [name, String(count), p50Ms.toFixed(1), p99Ms.toFixed(1)])
  return [
    '',
    `${records} records in ${shards} shards, with a memory budget of ${mb(budgetBytes)}, ` +
    'about a tenth of their size',
    '',
    table([`${CALLS_PER_SECOND} calls/s`, 'calls', 'p50 ms', 'p99 ms'], calls),
    `memory    ${residency.resident} shards in memory (${mb(residency.bytes)}) and ` +
    `${residency.cold} only on disk; the whole process used at most ` +
    mb(traffic.mostRssBytes),
    `restart   first read after ${seconds(restart.readMs)}, with the process at ` +
    `${mb(restart.rssBytes)}; ${restart.resident} hot shards reloaded after ` +
    seconds(restart.warmMs),
    `scan      evicted ${check.pushedOut} of ${check.hot} hot shards`,
    `records   ${check.wrong === 0 ? 'all as they were written' : `${check.wrong} WRONG`}`,
    ''
  ].join('\n')
}
