/** The consumer of one system, in a process of its own. Arguments: the system and its address. */
import { setTimeout as sleep } from 'node:timers/promises'
import { machineMs, quantile } from '../measure.js'
import { SYSTEMS, type SystemName } from './systems.js'

export type ConsumerTask =
  | { readonly type: 'connect' | 'begin' | 'time' }
  /** Waits until it has had so many records in all, and then until no more come. */
  | { readonly type: 'finish', readonly least: number, readonly quietMs: number }

export interface ConsumerReport {
  readonly count: number
  readonly lastMs: number
  /** From the put to the consumer, of the records since the task `time`. */
  readonly p50Ms: number
  readonly p99Ms: number
}

const TIMEOUT_MS = 300_000

const [name, address = ''] = process.argv.slice(2)
const connecting = SYSTEMS[name as SystemName].consumer(address)
let [count, lastMs, isNoting] = [0, 0, false]
let latencies: number[] | undefined

function take (sent: unknown): void {
  count++
  if (latencies !== undefined && sent !== undefined) latencies.push(machineMs() - Number(sent))
  if (!isNoting) queueMicrotask(noteTime)
  isNoting = true
}

/** Runs once for each batch. */
function noteTime (): void {
  lastMs = machineMs()
  isNoting = false
}

async function run (task: ConsumerTask): Promise<ConsumerReport> {
  const consume = await connecting
  if (task.type === 'begin') void consume(take)
  if (task.type === 'time') latencies = []
  for (const fromMs = machineMs(); task.type === 'finish'; await sleep(20)) {
    const nowMs = machineMs()
    if (count >= task.least && nowMs - Math.max(lastMs, fromMs) >= task.quietMs) break
    if (nowMs - fromMs > TIMEOUT_MS) throw new Error(`${count} of ${task.least} records came`)
  }
  const all = latencies ?? []
  return { count, lastMs, p50Ms: quantile(all, 0.5), p99Ms: quantile(all, 0.99) }
}

process.on('disconnect', () => process.exit())
process.on('message', (task: ConsumerTask) => void run(task).then(it => process.send?.(it)))
