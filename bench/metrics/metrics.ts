/**
 * The cost of measuring: the same work on a node with metrics and on one without, in turns. The
 * nodes are alone and in memory, where a call is cheapest and a meter weighs most. The figures are
 * processor time, so that other programs on the machine matter less.
 */
import { createMetrics, openNode, type Cache } from '../../index.js'
import { atMost, median, medianRatio, short, table, targetsTable, type Target } from '../measure.js'

const KEYS = Array.from({ length: 4000 }, (_, i) => `key-${i}`)
const MOST_EXTRA_US = 0.5

/** Each goes once through all keys. */
const WORK: Readonly<Record<string, (cache: Cache, n: number) => Promise<void>>> = {
  async put (cache, n) {
    for (const key of KEYS) void cache.put(key, { n }, { ack: 'buffered' })
    await cache.flush()
  },
  async get (cache) {
    for (const key of KEYS) await cache.get(key)
  },
  async delivery (cache) {
    for await (const { isCaughtUp } of cache.consume({ group: 'g', tellsCaughtUp: true })) {
      if (isCaughtUp) break
    }
  }
}

export interface MetricsReport {
  readonly rows: ReadonlyArray<{ name: string, withoutUs: number, withUs: number, ratio: number }>
  readonly scrapeUs: number
  readonly targets: readonly Target[]
  readonly pass: boolean
}

async function cpuUs (work: () => Promise<unknown>): Promise<number> {
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return user + system
}

export async function runMetrics (quick: boolean): Promise<MetricsReport> {
  const rounds = quick ? 3 : 101
  const metrics = createMetrics({ lagEveryMs: 0 })
  const config = { cluster: 'bench', caches: { c: { shards: 16, replicas: 1 } } }
  const nodes = [await openNode(config), await openNode(config, { metrics })]
  const rows = []
  for (const [name, work] of Object.entries(WORK)) {
    const sides = nodes.map(node => ({ cache: node.cache('c'), us: [] as number[] }))
    for (let round = 0; round < rounds; round++) {
      for (const { cache, us } of round % 2 === 0 ? sides : [...sides].reverse()) {
        us.push(await cpuUs(() => work(cache, round)) / KEYS.length)
      }
    }
    const [without = [], measured = []] = sides.map(({ us }) => us)
    const ratio = medianRatio(measured, without)
    rows.push({ name, withoutUs: median(without), withUs: median(measured), ratio })
  }
  const scrapes = []
  for (let round = 0; round < rounds; round++) scrapes.push(await cpuUs(() => metrics.text()))
  for (const node of nodes) await node.close()
  const targets = rows.map(({ name, withoutUs, withUs }) =>
    atMost(`µs that metrics add to a ${name}`, withUs - withoutUs, MOST_EXTRA_US)
  )
  return { rows, scrapeUs: median(scrapes), targets, pass: quick || targets.every(it => it.pass) }
}

export function metricsTable ({ rows, scrapeUs, targets }: MetricsReport): string {
  const lines = rows.map((
    { name, withoutUs, withUs, ratio }
  ) => [name, ...[withoutUs, withUs, ratio].map(short)])
  return [table([['of a record', 'µs without', 'µs with', 'ratio'], ...lines]),
    `a scrape: ${short(scrapeUs)} µs`, targetsTable(targets)].join('\n\n')
}
