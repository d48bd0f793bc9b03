/** A node of the benchmark of a split. It meters its turns, and may write at a steady rate. */
import { setTimeout as sleep } from 'node:timers/promises'
import { openNode, type MillpondNode, type NodeConfig } from '../../index.js'
import { patch } from '../../verification/sim/patch.js'
import { Materializer } from '../../storage/split-materializer.js'
import { exitTraced } from '../turns/collector-trace.js'
import { now, TurnMeter, type Turn } from '../turns/turn-meter.js'

const SPLIT_CACHE = 'offers'
/** One write in so many waits for both replicas, and is timed. The others are the load. */
const TIMED_EVERY = 20
/** Of a turn. A backlog that was written at once would be the longest one. */
const MOST_WRITING_MS = 15
/** A prime: writes that follow each other go to records that are far apart. */
const STRIDE = 7919
/** No shorter turn is the longest. */
const LEAST_TURN_MS = 5

export interface Written {
  readonly writes: number
  readonly failed: number
  readonly timesMs: readonly number[]
  readonly turns: readonly Turn[]
  /** In which child shards were made. Those that were done at once count as one. */
  readonly steps: readonly Turn[]
  /** The share of the time in which the event loop had work. */
  readonly busy: number
}

let node: MillpondNode
let load: { isOver: boolean, readonly ended: Promise<Written> } | undefined
const meter = new TurnMeter(1, LEAST_TURN_MS)
const stepMeter = new TurnMeter()
let depth = 0

function metered<T> (original: (parent: number) => T) {
  return function (this: Materializer, parent: number): T {
    if (depth++ === 0) stepMeter.look(Infinity)
    try {
      return original.call(this, parent)
    } finally {
      if (--depth === 0) stepMeter.look()
    }
  }
}
patch(Materializer.prototype, 'step', metered)
patch(Materializer.prototype, 'now', metered)

function put (record: number, turn: number, ack: 'all' | 'buffered' = 'all'): Promise<unknown> {
  const fields = { price: turn, stock: record % 100, seller: `seller-${record % 1000}` }
  return node.cache(SPLIT_CACHE).put(`offer-${record}`, fields, { ack, timeoutMs: 60_000 })
}

/** A write counts from when it was due: a stalled node makes none meanwhile. */
async function write (records: number, perSecond: number): Promise<Written> {
  const timesMs: number[] = []
  const [fromMs, before] = [now(), performance.eventLoopUtilization()]
  let [writes, ended, failed] = [0, 0, 0]
  do {
    await sleep(1)
    const turnMs = now()
    for (; writes < (turnMs - fromMs) * perSecond / 1000; writes++) {
      const [isTimed, dueMs] = [writes % TIMED_EVERY === 0, fromMs + writes * 1000 / perSecond]
      if (isTimed && now() - turnMs > MOST_WRITING_MS) break
      put(writes * STRIDE % records, writes, isTimed ? 'all' : 'buffered').then(() => {
        ended++
        if (isTimed) timesMs.push(now() - dueMs)
      }, () => failed++)
    }
  } while (load?.isOver === false)
  while (ended + failed < writes) await sleep(5)
  const busy = performance.eventLoopUtilization(before).utilization
  const stretch = { fromMs, toMs: now() }
  const [turns, steps] = [meter.turnsIn(stretch), stepMeter.turnsIn(stretch)]
  return { writes, failed, timesMs, busy, turns, steps }
}

const tasks = {
  open: async (config: NodeConfig) => {
    node = await openNode(config)
    await node.whenReady()
  },
  fill: async (records: number) => {
    for (let from = 0; from < records; from += 5000) {
      const length = Math.min(5000, records - from)
      await Promise.all(Array.from({ length }, (_, i) => put(from + i, 0)))
    }
  },
  begin: (records: number, perSecond: number) => {
    load = { isOver: false, ended: write(records, perSecond) }
  },
  end: () => {
    if (load !== undefined) load.isOver = true
    return load?.ended
  },
  exit: exitTraced
}

export type SplitTasks = typeof tasks

process.on('disconnect', () => process.exit())
process.on('message', ({ type, args }: { type: keyof SplitTasks, args: never[] }) => {
  void Promise.resolve((tasks[type] as (...all: never[]) => unknown)(...args))
    .then(result => process.send?.({ result }))
})
