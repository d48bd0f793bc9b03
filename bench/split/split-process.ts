/** A node of the benchmark of a split. The first one also writes, at a steady rate. */
import { setTimeout as sleep } from 'node:timers/promises'
import { openNode, type MillpondNode, type NodeConfig } from '../../index.js'
import { quantile } from '../measure.js'

const SPLIT_CACHE = 'offers'

export interface Latencies {
  readonly writes: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly longestMs: number
  readonly failed: number
}

let node: MillpondNode
let load: { isOver: boolean, readonly ended: Promise<Latencies> } | undefined

/** One write in so many waits for both replicas, and is timed. The others are the load. */
const TIMED_EVERY = 20

function put (record: number, turn: number, ack: 'all' | 'buffered' = 'all'): Promise<unknown> {
  const fields = { price: turn, stock: record % 100, seller: `seller-${record % 1000}` }
  return node.cache(SPLIT_CACHE).put(`offer-${record}`, fields, { ack, timeoutMs: 60_000 })
}

/** A write counts from when it was due: a node that stands still makes none meanwhile. */
async function write (records: number, perSecond: number): Promise<Latencies> {
  const times: number[] = []
  const fromMs = performance.now()
  let [sent, ended, failed] = [0, 0, 0]
  do {
    await sleep(1)
    // Some at a time: on a machine that is too slow for the rate, heartbeats need their turns.
    const due = Math.min(sent + 500, (performance.now() - fromMs) * perSecond / 1000)
    for (; sent < due; sent++) {
      const dueMs = fromMs + sent * 1000 / perSecond
      const isTimed = sent % TIMED_EVERY === 0
      put(sent * 7919 % records, sent, isTimed ? 'all' : 'buffered').then(() => {
        ended++
        if (isTimed) times.push(performance.now() - dueMs)
      }, () => failed++)
    }
  } while (load?.isOver === false)
  while (ended + failed < sent) await sleep(5)
  const [p50Ms, p99Ms] = [quantile(times, 0.5), quantile(times, 0.99)]
  return {
    writes: sent,
    p50Ms,
    p99Ms,
    longestMs: times.reduce((a, b) => Math.max(a, b), 0),
    failed
  }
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
  }
}

export type SplitTasks = typeof tasks

process.on('disconnect', () => process.exit())
process.on('message', ({ type, args }: { type: keyof SplitTasks, args: never[] }) => {
  void Promise.resolve((tasks[type] as (...all: never[]) => unknown)(...args))
    .then(result => process.send?.({ result }))
})
