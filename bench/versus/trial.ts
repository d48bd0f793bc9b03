/** One run of one system: writer, servers and consumer are processes of their own. Linux only. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { bytesIn, inPlace, residentBytes } from '../cluster.js'
import { BenchProcess } from '../engine/engine-rounds.js'
import { machineMs, quantile } from '../measure.js'
import type { ConsumerReport, ConsumerTask } from './consumer-process.js'
import { BATCH, SYSTEMS, type Running, type SystemName } from './systems.js'
import { mix, type Row, type Workload } from './workloads.js'

const CONSUMER = fileURLToPath(import.meta.url.replace(/trial(\.\w+)$/, 'consumer-process$1'))
const BATCHES_IN_FLIGHT = 4
const PACED_PUTS_PER_MS = 5
/** The record whose fields are checked after the updates. */
const CHECKED = 7

export interface TrialSize {
  readonly records: number
  readonly shards: number
  /** How long puts are paced, for their latency. */
  readonly pacedMs: number
  /** How long the servers may go on working for a phase, and the consumer be silent in one. */
  readonly settleMs: number
}

/** The stream has no reads and no updates. */
export interface Figures {
  load?: number
  updates?: number
  updateCpuUs?: number
  slowestBatchMs?: number
  loadedBytes?: number
  updatedBytes?: number
  diskBytes?: number
  manyGets?: number
  getP50Ms?: number
  getP99Ms?: number
  firstRead?: number
  putsBesideConsumer?: number
  delivered?: number
  p50Ms?: number
  p99Ms?: number
}

/** @throws if a call fails, or a record is wrong */
export async function runTrial (
  name: SystemName,
  workload: Workload,
  size: TrialSize
): Promise<{ readonly version: string, readonly figures: Figures }> {
  return await inPlace(async ({ folder, teardown }) => {
    const system = await SYSTEMS[name].start({ folder, shards: size.shards, teardown })
    const consumer = new BenchProcess<ConsumerTask, ConsumerReport>(
      CONSUMER,
      [name, system.address],
      []
    )
    teardown(() => consumer.stop())
    await consumer.ask({ type: 'connect' })
    const trial = new Trial(system, workload, size)
    const figures = {
      ...await trial.load(join(folder, '0')),
      ...await trial.read(),
      ...await trial.consume(task => consumer.ask(task))
    }
    return { version: system.version, figures }
  })
}

class Trial {
  constructor (
    private readonly system: Running,
    private readonly workload: Workload,
    private readonly size: TrialSize
  ) {}

  /** @param folder of the first replica */
  async load (folder: string): Promise<Figures> {
    const { system: { pids: [pid = 0], reads }, workload, size: { records } } = this
    const emptyBytes = residentBytes(pid)
    const bytesNow = (): number => (residentBytes(pid) - emptyBytes) / records
    const load = await this.#write(records, n => [workload.keyOf(n), workload.whole(n)])
    const loaded = { load: load.perSecond, loadedBytes: bytesNow() }
    if (reads === undefined) return loaded
    const updates = await this.#write(
      2 * records,
      n => [workload.keyOf(workload.target(n, records)), workload.part(n)]
    )
    const expected = { ...workload.whole(CHECKED) }
    for (let n = 0; n < 2 * records; n++) {
      if (workload.target(n, records) === CHECKED) Object.assign(expected, workload.part(n))
    }
    const found = await reads.get(workload.keyOf(CHECKED))
    for (const [field, value] of Object.entries(expected)) {
      if (String(found?.[field]) !== String(value)) throw new Error(`field ${field} is wrong`)
    }
    return {
      ...loaded,
      updates: updates.perSecond,
      updateCpuUs: updates.cpuUs,
      slowestBatchMs: updates.slowestMs,
      updatedBytes: bytesNow(),
      diskBytes: bytesIn(folder) / records
    }
  }

  async read (): Promise<Figures> {
    const { system: { reads }, workload: { keyOf }, size: { records } } = this
    if (reads === undefined) return {}
    const keyAt = (n: number): string => keyOf(mix(n) % records)
    const [batches, fromMs] = [Math.ceil(records * 0.3 / BATCH), machineMs()]
    for (let batch = 0; batch < batches; batch++) {
      await reads.getMany(Array.from({ length: BATCH }, (_, n) => keyAt(batch * BATCH + n)))
    }
    const manyGets = batches * BATCH / (machineMs() - fromMs) * 1000
    const latencies: number[] = []
    for (let n = 0; n < Math.min(5000, records); n++) {
      const askedMs = machineMs()
      await reads.get(keyAt(n + 9))
      latencies.push(machineMs() - askedMs)
    }
    return { manyGets, getP50Ms: quantile(latencies, 0.5), getP99Ms: quantile(latencies, 0.99) }
  }

  async consume (ask: (task: ConsumerTask) => Promise<ConsumerReport>): Promise<Figures> {
    const { workload: { keyOf, part }, size: { records, settleMs: quietMs } } = this
    const begunMs = machineMs()
    await ask({ type: 'begin' })
    const first = await ask({ type: 'finish', least: records, quietMs })
    const fromMs = machineMs()
    const puts = await this.#write(records, n => [keyOf(n), part(n + 2 * records + 1)])
    const second = await ask({ type: 'finish', least: first.count + records, quietMs })
    await ask({ type: 'time' })
    await this.#writePaced()
    const { p50Ms, p99Ms } = await ask({ type: 'finish', least: 0, quietMs })
    return {
      firstRead: first.count / (first.lastMs - begunMs) * 1000,
      putsBesideConsumer: puts.perSecond,
      delivered: (second.count - first.count) / (second.lastMs - fromMs) * 1000,
      p50Ms,
      p99Ms
    }
  }

  async #write (count: number, rowOf: (n: number) => [key: string, fields: Row]) {
    const { system: { pids, putMany }, size: { settleMs } } = this
    const [fromMs, fromUs] = [machineMs(), processorUs(pids)]
    let [next, slowestMs] = [0, 0]
    const writer = async (): Promise<void> => {
      while (next < count) {
        const from = next
        next = Math.min(count, next + BATCH)
        const rows = Array.from({ length: next - from }, (_, n) => rowOf(from + n))
        const sentMs = machineMs()
        await putMany(rows)
        slowestMs = Math.max(slowestMs, machineMs() - sentMs)
      }
    }
    await Promise.all(Array.from({ length: BATCHES_IN_FLIGHT }, writer))
    const perSecond = count / (machineMs() - fromMs) * 1000
    await sleep(settleMs) // work that was put off counts too
    return { perSecond, slowestMs, cpuUs: (processorUs(pids) - fromUs) / count }
  }

  /** Single puts, each with the time at which it was sent. */
  async #writePaced (): Promise<void> {
    const { system: { put }, workload: { keyOf }, size: { records, pacedMs } } = this
    const [fromMs, failures] = [machineMs(), [] as unknown[]]
    let last: Promise<unknown> | undefined
    for (let sent = 0; machineMs() - fromMs < pacedMs; await sleep(1)) {
      for (const due = (machineMs() - fromMs) * PACED_PUTS_PER_MS; sent < due; sent++) {
        last = put(keyOf(mix(sent + 5) % records), { sent: machineMs() })
          .catch((error: unknown) => failures.push(error))
      }
    }
    await last
    if (failures.length > 0) throw new AggregateError(failures, `${failures.length} puts failed`)
  }
}

/** With that of ended children: Redis forks to rewrite its file. */
function processorUs (pids: readonly number[]): number {
  const US_PER_TICK = 10_000
  return pids.flatMap(pid =>
    readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ').slice(11, 15) ?? []
  ).reduce((sum, ticks) => sum + Number(ticks) * US_PER_TICK, 0)
}
