/**
 * Cold shards, on a node in a process of its own: a restart after SIGKILL, gets from disk, and ten
 * times as many records as the budget holds. The system has the file in its cache.
 */
import { cpSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { itemKey, type ColdSetup } from '../../cli/demo/cold-node.js'
import type { ColdTasks } from './cold-process.js'
import { ANY_BUDGET, withFile, type StorageRun } from './storage-run.js'
import { TaskProcess, programBeside } from '../../cli/demo/task-process.js'
import { atMost, median, quantile } from '../measure.js'
import { connect } from '../../node/client.js'
import { startNatsServer } from '../../verification/chaos/network-nats.js'

const MB = 1e6
const NO_BUDGET = 1024
const CALLS_PER_SECOND = 2000
/** So many different records: the node's resident set has them too. */
const SAMPLE = 2000
/** Some in each placement group: one without any waits as in a new node. */
const FEW_RECORDS = 1000

type StartFigure = 'readMs' | 'rssBytes' | 'tailDeltas' | 'warmMs' | 'resident'
type Incarnation = TaskProcess<ColdTasks>

/** Its process is killed in the end. */
async function incarnation<T> (
  setup: ColdSetup,
  work: (node: Incarnation, start: Awaited<ReturnType<ColdTasks['open']>>) => Promise<T>
): Promise<T> {
  const node: Incarnation = new TaskProcess(programBeside(import.meta.url, 'cold-process'), {
    name: 'node'
  }, ['--expose-gc', '--max-semi-space-size=4'])
  try {
    const start = await node.ask('open', setup)
    await node.ask('records', join(dirname(setup.dataDir), 'records.json'))
    return await work(node, start)
  } finally {
    await node.kill()
  }
}

/** @param work is given a loaded store, with a tenth of what that takes in memory as its budget */
function withRecords (
  { scale, records }: StorageRun,
  shards: number,
  work: (setup: ColdSetup, liveBytes: number) => Promise<void>
): Promise<void> {
  return withFile(async dataDir => {
    writeFileSync(join(dirname(dataDir), 'records.json'), JSON.stringify(records.slice(0, SAMPLE)))
    const setup = {
      dataDir,
      shards: Math.ceil(shards / scale),
      records: 1e6 / scale,
      budgetBytes: ANY_BUDGET
    }
    const [{ bytes }, liveBytes] = await incarnation(setup, async node => {
      await node.ask('load')
      const sizes = [await node.ask('residency'), await node.ask('liveBytes')] as const
      await node.ask('spillAll')
      await node.ask('close')
      return sizes
    })
    await work({ ...setup, budgetBytes: Math.ceil(bytes / 10) }, liveBytes)
  })
}

export function coldRestart (run: StorageRun): Promise<void> {
  const { scale, figures, targets } = run
  return withRecords(run, 30_000, async setup => {
    await incarnation(setup, async node => {
      await node.ask('warmUp')
      await node.ask('traffic', 10_000 / scale, CALLS_PER_SECOND)
    })
    const starts: Array<Record<StartFigure, number>> = []
    for (let round = 0; round < (scale > 1 ? 1 : 5); round++) {
      starts.push(
        await incarnation(setup, async (node, start) => {
          if (!start.isFound) throw new Error('the first record is missing')
          const { tailDeltas } = await node.ask('residency')
          const warmMs = await node.ask('warm')
          const { resident } = await node.ask('residency')
          await node.ask('traffic', 1000 / scale, CALLS_PER_SECOND)
          return { ...start, tailDeltas, warmMs, resident }
        })
      )
    }
    const usual = (name: StartFigure) => median(starts.map(start => start[name]))
    figures['restart: deltas in deltaLogs'] = usual('tailDeltas')
    figures['restart: hot shards'] = usual('resident')
    targets.push(
      atMost('restart: first proven read after openNode, ms', usual('readMs'), 300),
      atMost(
        'restart: a client reads after the process starts, ms',
        await seenByClientMs(setup),
        1000
      ),
      atMost('restart: resident set then, MB', usual('rssBytes') / MB, 150),
      atMost('restart: hot set back, ms', usual('warmMs'), 3000)
    )
    // No work on rows can get below these.
    const small = { ...setup, dataDir: `${setup.dataDir}-small`, records: FEW_RECORDS }
    await incarnation(small, node => node.ask('load'))
    figures['restart, few records: first read, ms'] = await incarnation(
      small,
      async (_, s) => s.readMs
    )
    figures['restart, few records: a client reads, ms'] = await seenByClientMs(small)
    const heapOf = (of: ColdSetup) =>
      incarnation({ ...of, budgetBytes: NO_BUDGET }, node => node.ask('heapBytes'))
    const bytes = await heapOf(setup) -
      await heapOf({ ...setup, dataDir: `${setup.dataDir}-empty` })
    targets.push(
      atMost('heap of a cold shard over an absent one, bytes', bytes / setup.shards, 300)
    )
  })
}

/** The client has known the node's last life. */
async function seenByClientMs (given: ColdSetup): Promise<number> {
  const server = await startNatsServer()
  const nats = { servers: server.url }
  const setup = { ...given, config: { nats } }
  try {
    const client = await incarnation(setup, () => connect({ cluster: 'cold', nats }))
    try {
      const fromMs = performance.now()
      return await incarnation(setup, async () => {
        await client.cache('items').get(itemKey(0), { timeoutMs: 10_000 })
        return performance.now() - fromMs
      })
    } finally {
      await client.close()
    }
  } finally {
    await server.stop()
  }
}

export async function coldGets (run: StorageRun): Promise<void> {
  for (const [shards, size] of [[1000, '1k'], [1, '1M']] as const) {
    await withRecords(
      run,
      shards,
      setup =>
        incarnation({ ...setup, budgetBytes: NO_BUDGET }, async node => {
          await node.ask('traffic', 20_000 / run.scale, 200) // the shards have deltaLogs
          await node.ask('allCold')
          const times = await node.ask('coldGets', 4000 / run.scale)
          run.figures[`cold get, shards of ${size}, p50, ms`] = median(times)
          run.targets.push(
            atMost(`cold get, shards of ${size}, p99, ms`, quantile(times, 0.99), 20)
          )
        })
    )
  }
}

export function overBudget (run: StorageRun): Promise<void> {
  const { scale, figures, targets } = run
  return withRecords(run, 30_000, async (setup, liveBytes) => {
    const whole = { ...setup, dataDir: `${setup.dataDir}-whole`, budgetBytes: ANY_BUDGET }
    cpSync(setup.dataDir, whole.dataDir, { recursive: true })
    const traffic = async (node: Incarnation, forMs: number) => {
      await node.ask('warmUp')
      await node.ask('traffic', 10_000 / scale, CALLS_PER_SECOND) // for the compiler
      return await node.ask('traffic', forMs / scale, CALLS_PER_SECOND)
    }
    const resident = await incarnation(whole, async node => {
      const hydrate = await node.ask('hydrateAll')
      const measured = await traffic(node, 60_000)
      for (
        const [move, seconds] of Object.entries({ hydrate, spill: await node.ask('spillAll') })
      ) {
        figures[`${move}: shards/s`] = setup.shards / seconds
        figures[`${move}: records/s`] = setup.records / seconds
      }
      return measured
    })
    const { latencies, mostRssBytes, longTurns, longestMs } = await incarnation(
      setup,
      node => traffic(node, 300_000)
    )
    const name = 'ten times the budget'
    Object.assign(figures, {
      [`${name}: budget, MB`]: setup.budgetBytes / MB,
      [`${name}: turns over 10 ms, with the collector`]: longTurns,
      [`${name}: longest turn, ms`]: longestMs
    })
    for (const [call, { count, p99Ms }] of Object.entries(latencies)) {
      figures[`${name}: ${call}, calls`] = count
      figures[`${name}: ${call}, p99, ms`] = p99Ms
    }
    targets.push(
      atMost(
        `${name}: largest resident set, MB`,
        mostRssBytes / MB,
        Math.floor(setup.budgetBytes * 1.1 / MB) + 150
      ),
      ...(['get hit', 'put hit'] as const).map(call =>
        atMost(
          `${name}: ${call} p99 / all resident`,
          latencies[call].p99Ms / resident.latencies[call].p99Ms,
          5
        )
      ),
      atMost(
        `${name}: file / live bytes`,
        statSync(join(setup.dataDir, 'items.sqlite')).size / liveBytes,
        2
      )
    )
  })
}
