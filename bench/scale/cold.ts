/**
 * The part `cold`: one node whose budget holds about a tenth of its records. The system's file
 * cache is left as it is, so a store that fits into free memory is not read from the disk itself.
 */
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isChanged } from '../../cli/commands/admin.js'
import { waitFor } from '../../verification/testing/support.js'
import { repeat } from '../calls/load.js'
import { bytesIn, CACHE } from '../cluster.js'
import { atLeast, atMost, machineMs, quantile } from '../measure.js'
import { BATCH } from '../versus/systems.js'
import { ORDERS } from '../versus/workloads.js'
import type { PartRun, Tally } from './phases.js'
import { isRecord, pace, Traffic } from './traffic.js'

/** What a record counts as live data: about its key and its fields as JSON. */
export const RECORD_BYTES = 200
const LEAST_PER_SECOND = 20_000
const GETS_IN_FLIGHT = 256
/** These shards take about a quarter of the budget, if that has its default. */
const HOT_SHARE = 1 / 32
const HOT_RECORDS = 1000
/** Keeps the hot shards in use while the consumer reads. */
const HOT_GETS_PER_SECOND = 200
/** The time limit for getting the hot shards into memory, in timed phases. */
const WARM_UP_PHASES = 18
/** Further calls are left out, or a node that is too slow would be measured under overload. */
const WRITES_BESIDE_FETCH = { perSecond: 5000, perCall: 100, mostInFlight: 16 }
/** The time limit for a node to start, or to take over. */
const ANSWER_MS = 180_000

const { keyOf } = ORDERS

export async function measureCold (run: PartRun): Promise<void> {
  const traffic = new Traffic(run)
  const gets = async (name: string): Promise<number> => {
    const { perSecond } = await run.phase(
      name,
      tally =>
        repeat(run.setting.phaseMs, GETS_IN_FLIGHT, async () => {
          if (await traffic.get(tally)) tally.done++
        })
    )
    run.judge(atLeast(`${name}, per second`, perSecond, LEAST_PER_SECOND))
    return perSecond
  }
  await traffic.load('load', run.setting.records)
  run.judge(atLeast('records loaded', run.loaded, run.setting.records))
  await gets('gets after loading')
  run.judge(atLeast('updates, per second', (await traffic.updates()).perSecond, LEAST_PER_SECOND))
  const reached = await gets('gets after updates')
  await measureLatency(run, traffic, Math.ceil(Math.min(LEAST_PER_SECOND, reached) / 2))
  const diskBytes = bytesIn(join(run.place.folder, '0'))
  run.note('disk, bytes', diskBytes)
  run.judge(atMost('disk / live data', diskBytes / (run.loaded * RECORD_BYTES), 1.5))
  await measureFullRead(run, traffic)
  await measureRestart(run, traffic)
  await gets('gets after a kill')
  await measureFetch(run, traffic)
}

async function measureLatency (run: PartRun, traffic: Traffic, perSecond: number): Promise<void> {
  const latencies: number[] = []
  await run.phase('paced gets', tally => {
    const endMs = machineMs() + run.setting.phaseMs
    return pace(perSecond, () => machineMs() > endMs, async () => {
      const askedMs = machineMs()
      const isAnswered = await traffic.get(tally)
      latencies.push(isAnswered ? machineMs() - askedMs : Infinity)
      if (isAnswered) tally.done++
    })
  })
  run.note('paced get, median, ms', quantile(latencies, 0.5))
  run.judge(atMost(`get at ${perSecond}/s, p95, ms`, quantile(latencies, 0.95), 3))
}

/** Memory is given to whole shards, so the hot records are taken from a few of them. */
async function hotRecords (run: PartRun): Promise<number[]> {
  const mostShards = Math.ceil(((await run.status())?.shards ?? 1) * HOT_SHARE)
  const [shards, records] = [new Set<number>(), [] as number[]]
  for (let record = 0; record < run.loaded && records.length < HOT_RECORDS; record++) {
    const shard = run.cluster.cache.shardOf(keyOf(record))
    if (shards.size < mostShards) shards.add(shard)
    if (shards.has(shard)) records.push(record)
  }
  return records
}

/** The share of the gets during `work` that found their shard in memory. */
async function hitShare (run: PartRun, work: () => Promise<unknown>): Promise<number> {
  const before = (await run.status())?.residency
  await work()
  const after = (await run.status())?.residency
  if (before === undefined || after === undefined) return NaN
  const hits = after.hits - before.hits
  return hits / (hits + after.misses - before.misses)
}

async function measureFullRead (run: PartRun, traffic: Traffic): Promise<void> {
  const hot = await hotRecords(run)
  const getHot = (tally: Tally, n: number) => traffic.get(tally, hot[n % hot.length])
  const hitsOfAll = (tally: Tally): Promise<number> =>
    hitShare(run, () => repeat(Infinity, GETS_IN_FLIGHT, n => getHot(tally, n), hot.length))
  const hits = { before: NaN, during: NaN, after: NaN }
  await run.phase('warm-up', async tally => {
    const endMs = machineMs() + run.setting.phaseMs * WARM_UP_PHASES
    while (hits.before !== 1 && machineMs() < endMs) {
      hits.before = await hitsOfAll(tally)
      tally.done += hot.length
    }
  })
  run.note('hot gets from memory, before the full read', hits.before)
  let read = 0
  await run.phase('full read', async tally => {
    let isOver = false
    hits.during = await hitShare(run, () =>
      Promise.all([
        readAll(run, tally).finally(() => isOver = true),
        pace(HOT_GETS_PER_SECOND, () => isOver, n => getHot(tally, n))
      ]))
    read = tally.done
  }, async tally => hits.after = await hitsOfAll(tally))
  run.judge(atLeast('records read by a new consumer group', read, run.loaded))
  run.judge(atLeast('hot gets from memory, during the full read', hits.during, 1))
  run.judge(atLeast('hot gets from memory, after the full read', hits.after, 1))
}

/** Counts each record once, however often it is delivered. */
async function readAll ({ cluster, loaded, setting }: PartRun, tally: Tally): Promise<void> {
  const signal = AbortSignal.timeout(setting.limitMs)
  const seen = new Uint8Array(loaded)
  const consume = async (): Promise<void> => {
    for await (const batch of cluster.cache.consume({ group: 'all', batchSize: BATCH, signal })) {
      for (const { key, fields } of batch.changes) {
        const record = Number(key.slice(key.indexOf('.') + 1))
        if (!isRecord(record, fields)) tally.wrongRecords++
        if (seen[record] === 0) tally.done += seen[record] = 1
      }
      await batch.commit()
      if (tally.done === loaded) return
    }
  }
  while (tally.done < loaded && !signal.aborted) await tally.attempt(consume)
}

/**
 * Waits until a get is answered. The gets overlap, so that the timeout of one which went to a dead
 * node does not delay the result.
 * @returns the time of the first answer
 */
async function firstAnswerMs (run: PartRun, traffic: Traffic, tally: Tally): Promise<number> {
  const endMs = machineMs() + ANSWER_MS
  let answeredMs: number | undefined
  while (answeredMs === undefined) {
    run.assertRunning()
    if (machineMs() > endMs) throw new Error(`no get was answered within ${ANSWER_MS} ms`)
    const record = traffic.anyRecord()
    run.cluster.cache.get(keyOf(record)).then(found => {
      answeredMs ??= machineMs()
      if (!isRecord(record, found)) tally.wrongRecords++
    }, () => {}) // expected until a node serves
    await sleep(50)
  }
  return answeredMs
}

async function measureRestart (run: PartRun, traffic: Traffic): Promise<void> {
  const { nodes, launch } = run.cluster
  // The node is killed right after writes, so that it has had no time to compact them.
  await run.phase('updates before a kill', tally =>
    repeat(run.setting.phaseMs / 2, 1, async () => {
      if (await traffic.update(tally, BATCH)) tally.done += BATCH
    }))
  const killedMs = machineMs()
  await nodes[0]?.end('SIGKILL')
  launch(0)
  let answeredMs = NaN
  await run.phase(
    'restart',
    async tally => answeredMs = await firstAnswerMs(run, traffic, tally),
    tally => traffic.checkUpdates(tally)
  )
  run.judge(atMost('from a kill to the first get, ms', answeredMs - killedMs, 3000))
}

async function measureFetch (run: PartRun, traffic: Traffic): Promise<void> {
  const { client, nodes, launch } = run.cluster
  const { perSecond, perCall, mostInFlight } = WRITES_BESIDE_FETCH
  launch(1)
  await waitFor(() => client.nodes.includes('n1'), 'the second node', ANSWER_MS)
  let [isFetched, isOver, written, inFlight] = [false, false, 0, 0]
  const fetch = async (tally: Tally): Promise<void> => {
    const endMs = machineMs() + run.setting.limitMs
    // The first node refuses the change until it has heard of the second.
    const raise = () => client.setReplicas(CACHE, 2).then(() => true, () => false)
    await waitFor(raise, 'the change to two replicas', ANSWER_MS)
    while (!isFetched && machineMs() < endMs) {
      await sleep(run.setting.phaseMs / 20)
      run.assertRunning()
      const statuses = await Promise.all(['n0', 'n1'].map(node => client.statusOf(node)))
        .catch(() => undefined)
      if (statuses === undefined) continue
      isFetched = isChanged(statuses, CACHE, 2)
      tally.done = isFetched ? run.loaded : statuses[1]?.caches[CACHE]?.records ?? 0
    }
  }
  const write = (tally: Tally): Promise<void> =>
    pace(perSecond / perCall, () => isOver, async () => {
      if (inFlight === mostInFlight) return
      inFlight++
      if (await traffic.update(tally, perCall)) written += perCall
      inFlight--
    })
  const phase = await run.phase(
    'fetch',
    tally => Promise.all([fetch(tally).finally(() => isOver = true), write(tally)]),
    async tally => {
      if (!isFetched) return
      await nodes[0]?.end('SIGKILL') // so that the answers come from the new replica
      await firstAnswerMs(run, traffic, tally)
      await traffic.checkUpdates(tally)
    }
  )
  run.note('updates during the fetch, per second', written / phase.seconds)
  run.judge(atLeast('complete second replicas', Number(isFetched), 1))
  run.judge(atLeast('fetch under writes, records/s', phase.perSecond, 200_000))
}
