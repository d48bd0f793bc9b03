/** The node of the benchmark of cold shards (cold-shards.ts), in a process that can be killed. */
import { readFileSync } from 'node:fs'
import { now, TurnMeter, lengthMs } from '../turns/turn-meter.js'
import { ColdNode, itemKey, type ColdSetup } from '../../cli/demo/cold-node.js'
import type { Fields } from '../../engine/base/values.js'
import { heapBytes, quantile } from '../measure.js'
import { keepHeapTight } from '../../node/system.js'
import { seededRandom } from '../engine/records.js'
import { ANY_BUDGET } from './storage-run.js'
import { serveTasks } from '../../cli/demo/task-process.js'

const LONG_TURN_MS = 10

let node: ColdNode
let meter: TurnMeter | undefined
let records: readonly Fields[] = []
let beganMs = 0
const fieldsOf = (item: number): Fields => records[item % records.length] as Fields

async function secondsOf (work: () => Promise<void>): Promise<number> {
  const fromMs = performance.now()
  await work()
  return (performance.now() - fromMs) / 1000
}

const tasks = {
  async open (setup: ColdSetup) {
    beganMs = performance.now()
    node = await ColdNode.open(setup)
    if (setup.budgetBytes < ANY_BUDGET) keepHeapTight(setup.budgetBytes)
    const isFound = await node.cache.get(itemKey(0)) !== undefined
    return { isFound, readMs: performance.now() - beganMs, rssBytes: process.memoryUsage.rss() }
  },
  /** @param path of a JSON array */
  records (path: string): void {
    records = JSON.parse(readFileSync(path, 'utf8')) as Fields[]
  },
  load: () => node.load(fieldsOf),
  async warm (): Promise<number> {
    await node.until(({ isWarmingUp }) => !isWarmingUp)
    return performance.now() - beganMs
  },
  warmUp: () => node.warmUp(),
  residency: () => node.residency,
  async traffic (forMs: number, perSecond: number) {
    node.findHotItems()
    meter ??= new TurnMeter(1, LONG_TURN_MS)
    const fromMs = now()
    const traffic = await node.traffic(forMs, perSecond, fieldsOf)
    const turnsMs = meter.turnsIn({ fromMs, toMs: now() }).map(turn =>
      lengthMs(turn) - turn.queuedMs
    )
    await node.stored()
    return {
      ...traffic,
      longTurns: turnsMs.filter(ms => ms > LONG_TURN_MS).length,
      longestMs: quantile([0, ...turnsMs], 1)
    }
  },
  /** @returns the times of those that met a cold shard */
  async coldGets (count: number): Promise<number[]> {
    const times: number[] = []
    const random = seededRandom(1)
    for (let tries = 0; tries < count; tries++) {
      const key = itemKey(Math.floor(random() * node.setup.records))
      const [isCold, fromMs] = [node.shards.isSpilled(node.shards.topology.shardOf(key)),
        performance.now()]
      if (await node.cache.get(key) === undefined) throw new Error(`${key} is missing`)
      if (isCold) times.push(performance.now() - fromMs)
    }
    return times
  },
  allCold: () => node.until(({ resident }) => resident === 0),
  hydrateAll: () => secondsOf(() => node.hydrateAll()),
  spillAll: () => secondsOf(() => node.spillAll()),
  /** The canonical encodings of the resident shards. */
  liveBytes: () =>
    [...node.shards.residents()].reduce((sum, shard) => sum + shard.encode().length, 0),
  heapBytes,
  close: () => node.node.close()
}

export type ColdTasks = typeof tasks
serveTasks(tasks)
