/**
 * Scripted scenarios about nodes, their disks and their clocks. The first ones are changes that
 * operators make: restarts of in-memory nodes (SPEC R23, R24), scaling, drains and splits.
 */
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { checksum32 } from '../../engine/base/hash.js'
import { decodeSnapshot, encodeSnapshot } from '../../engine/blocks/snapshot.js'
import { limits } from '../../engine/limits.js'
import type { Cache } from '../../node/cache/cache.js'
import { EXPIRY_SWEEP_MS } from '../../replication/maintenance/maintenance.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import { fileOf, type Usage } from './cluster-nodes.js'
import { CHAOS_CACHE, type Cluster } from './cluster.js'
import type { LoopConfig } from './loop-process.js'
import type { LoadOracle } from './oracle.js'
import type { Scenario, ScenarioContext } from './runner.js'
import { SuiteProcess } from './suite-process.js'

const NAMES = ['a', 'b', 'c']

export const changeScenarios: readonly Scenario[] = [
  {
    name: 'memory-rolled',
    shows: 'nodes in memory are restarted one after the other, and lose nothing',
    nodes: NAMES,
    replicas: 2,
    inMemory: true,
    run: async ({ cluster, sleep }) => {
      for (const name of NAMES) {
        await sleep(1000)
        await cluster.stop(name)
        await cluster.startNode(name)
      }
      await sleep(1000)
    }
  },
  {
    name: 'five-to-two',
    shows: 'three nodes become five, and five become two, with all their data',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep }) => {
      await sleep(1000)
      await Promise.all([cluster.startNode('d'), cluster.startNode('e')])
      await sleep(2000)
      await Promise.all(NAMES.map(name => cluster.stop(name)))
      await sleep(2000)
    }
  },
  {
    name: 'drained',
    shows: 'weights and zones change, and a drained node can be removed without loss',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, until }) => {
      await sleep(1500)
      await cluster.client.place('c', { weight: 10, zone: 'west' })
      await sleep(1500)
      await cluster.client.place('c', { isDrained: true })
      await until(async () => {
        const { caches } = await cluster.client.statusOf('c')
        return Object.values(caches).every(({ held }) => held.length === 0)
      }, 'c to hold nothing')
      await cluster.kill('c')
      await cluster.wipe('c')
      await cluster.startNode('c')
      await sleep(2000)
    }
  },
  {
    name: 'replicas-changed',
    shows: 'replicas go from two to three and back, while a node is killed during each change',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, until }) => {
      const followed = (replicas: number) =>
        until(async () => {
          const statuses = await Promise.all(NAMES.map(name => cluster.client.statusOf(name)))
          return statuses.every(({ caches }) => caches[CHAOS_CACHE]?.replicas === replicas)
        }, `${replicas} replicas`)
      for (const [replicas, killed] of [[3, 'b'], [2, 'c']] as const) {
        await sleep(1500)
        await cluster.client.setReplicas(CHAOS_CACHE, replicas)
        await cluster.kill(killed)
        await cluster.startNode(killed)
        await followed(replicas)
      }
      await sleep(1500)
    }
  },
  {
    name: 'split-under-kills',
    shows: 'the shards are doubled twice and halved, while nodes are down or killed',
    nodes: NAMES,
    replicas: 3,
    run: async ({ cluster, sleep, until }) => {
      const statuses = () =>
        Promise.all(
          NAMES.map(async name => (await cluster.client.statusOf(name)).caches[CHAOS_CACHE])
        )
      await sleep(1500)
      const first = (await statuses())[0]?.shards ?? 0
      await cluster.kill('c') // it misses both splits
      await until(async () => !cluster.client.nodes.includes('c'), 'c to be gone')
      await cluster.client.split(CHAOS_CACHE, 2 * first)
      await cluster.kill('b')
      await cluster.startNode('b')
      await sleep(1000)
      await cluster.client.split(CHAOS_CACHE, 4 * first)
      await Promise.all([cluster.kill('a'), cluster.kill('b')])
      await Promise.all(NAMES.map(name => cluster.startNode(name)))
      await until(
        async () =>
          (await statuses()).every(it => it?.shards === 4 * first && it.parentsLeft === 0),
        'all old shards to be split'
      )
      await sleep(1000)
      await until(
        () => cluster.client.merge(CHAOS_CACHE, 2 * first).then(() => true, () => false),
        'a node to accept the merge'
      )
      await Promise.all([cluster.kill('b'), cluster.kill('c')])
      await Promise.all(['b', 'c'].map(name => cluster.startNode(name)))
      await until(
        async () =>
          (await statuses()).every(it => it?.shards === 2 * first && it.parentsLeft === 0),
        'all old shards to be merged'
      )
      await sleep(1500)
    }
  }
]

/* All nodes are killed, and a disk is lost with them (SPEC R22, K6). */

export const killScenarios: readonly Scenario[] = [
  {
    name: 'one-back-first',
    shows: 'after all nodes were killed, one that returns long before the others waits for them',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep }) => {
      await sleep(3000)
      await Promise.all(NAMES.map(name => cluster.kill(name)))
      await Promise.all([cluster.startNode('b'),
        sleep(6000).then(() => Promise.all([cluster.startNode('a'), cluster.startNode('c')]))])
      await sleep(2000)
    }
  },
  {
    name: 'power-cut-and-one-wiped',
    shows: 'a write synced to two disks survives a power cut and the loss of one disk',
    nodes: NAMES,
    smallDisks: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, chance, truth }) => {
      await sleep(4000)
      await Promise.all(NAMES.map(name => cluster.kill(name)))
      for (const name of NAMES) {
        if (cluster.disks.canFail(name)) await cluster.disks.losePower(name)
        else truth.cannotDo('power-cut')
      }
      await cluster.wipe(chance.pick(NAMES))
      await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
      await sleep(2000)
    }
  },
  {
    name: 'killed-and-one-wiped',
    shows: 'a write stored on two disks survives a kill of all nodes and the loss of one disk',
    nodes: NAMES,
    replicas: 2,
    run: async ({ cluster, sleep, chance }) => {
      await sleep(4000)
      await Promise.all(NAMES.map(name => cluster.kill(name)))
      await cluster.wipe(chance.pick(NAMES))
      await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
      await sleep(2000)
    }
  }
]

/* Writers, nodes, servers and the members of a group, all killed in turn (SPEC C1, C2, C24). */

const WRITERS = 2
const SHARDS = 24
const TIMEOUT_MS = 60_000
/** This many writes must be acknowledged between two kills. */
const WRITES = 100

export const memberScenarios: readonly Scenario[] = [{
  name: 'everything-killed',
  shows: 'the members of a consumer group read everything, while each process is killed in turn',
  nodes: NAMES,
  servers: NAMES.length,
  replicas: 2,
  shards: SHARDS,
  crew: WRITERS,
  members: 2 * NAMES.length,
  run: async ({ cluster, crew, members: group, truth, until, tell }) => {
    const goesOn = async (after: string): Promise<void> => {
      await until(() => group.shareEvenly(SHARDS), `even shares after ${after}`, TIMEOUT_MS)
      const due = truth.written + WRITES
      await until(() => truth.written >= due, `writes after ${after}`, TIMEOUT_MS)
      tell(`recovered after ${after}`)
    }
    await goesOn('the start')
    for (const [n, name] of NAMES.entries()) {
      await cluster.kill(name)
      await cluster.startNode(name)
      await goesOn(`the kill of ${name}`)

      await cluster.killServer(n)
      await goesOn(`the kill of nats-server ${n}`)
      await cluster.startServer(n)

      // Kill them together: if a member loses the last writes of a chapter, no later write masks
      // that.
      const [writer, two] = [n % WRITERS, [2 * n, 2 * n + 1]]
      const victims = `writer ${writer} and members ${two.join(', ')}`
      cluster.onFault(`kill ${victims}`)
      await Promise.all([crew.kill(writer), ...two.map(i => group.kill(i))])
      cluster.onFault(`start ${victims}`, 'mend')
      for (const i of two) group.begin(i)
      await crew.begin(writer)
      await goesOn(`the kill of ${victims}`)
    }
  }
}]

/* Programs that use the library in ways that look harmless (SPEC S7). */

const LOOP_PROGRAM = fileOf('./loop-process.js')
const LOOP_NODE = 'program'
const LOOP_RECORDS = 500
/** Shorter than the failure timeout: the others have not taken over anything yet. */
const WRITES_FOR_MS = 2800
/**
 * A busy machine flushes and stores late, but a program that never yields would not do so at all.
 */
const LATE_MS = 1000

export const programScenarios: readonly Scenario[] = [{
  name: 'writes-in-a-loop',
  shows: 'a program that awaits buffered writes one by one loses few of them when it is killed',
  nodes: ['a', 'b'],
  replicas: 3,
  run: async ({ cluster, truth, until, expect }) => {
    const { folder, ...config } = {
      ...cluster.childConfig(),
      access: cluster.nats.accessOf('nodes')
    }
    const file = `${folder}-loop.txt`
    const program: LoopConfig = {
      ...config,
      name: LOOP_NODE,
      data: cluster.dataOf(LOOP_NODE),
      file,
      records: LOOP_RECORDS
    }
    const child = new SuiteProcess(LOOP_PROGRAM, program)
    const written = async (): Promise<ReadonlyArray<readonly [n: number, atMs: number]>> => {
      const text = await readFile(file, 'utf8').catch(() => '')
      return text.split('\n').slice(0, -1).map(line => {
        const [n = 0, atMs = 0] = line.split(' ').map(Number)
        return [n, atMs] as const
      })
    }
    await until(async () => {
      const [first, last] = [(await written())[0], (await written()).at(-1)]
      return first !== undefined && last !== undefined && last[1] - first[1] > WRITES_FOR_MS
    }, 'the program to write').catch(async (error: unknown) => {
      await child.kill() // it would write for ever
      throw error
    })
    const killedMs = Date.now()
    cluster.onFault(`kill ${LOOP_NODE}`)
    await child.kill()
    await cluster.startNode(LOOP_NODE)
    const acked = (await written()).findLast(([, atMs]) => atMs < killedMs - LATE_MS)?.[0] ?? 0
    const keys = Array.from({ length: LOOP_RECORDS }, (_, i) => `loop${i}`)
    const records = await cluster.cache.getMany(keys)
    const lost = lostWrites(records.map(record => (record?.['n'] ?? 0) as number), acked)
    expect(
      lost.length === 0,
      `each record has its last of ${acked} writes that were a second old; ${lost.length} have ` +
        `not: ${lost[0]}`
    )
    // On a slow machine, the loop may have starved the load.
    await until(() => truth.judgedReads > 0, 'a read of a record that changes')
  }
}]

/**
 * @param kept for each record, the number of the write that it shows, or 0 for none. Write n went
 *   to record n % length
 */
export function lostWrites (kept: readonly number[], acked: number): string[] {
  return kept.flatMap((n, record) => {
    const due = acked - (acked + kept.length - record) % kept.length
    const isRight = n >= due && (n === 0 || n % kept.length === record)
    return isRight ? [] : `loop${record} shows write ${n} instead of ${due}`
  })
}

/* Repeats the same cycle, and checks that no resource of a node grows (SPEC B1). */

const CYCLE_NODES = ['a', 'b']
const CYCLES = 30
/** By then caches are warm and the heap has its size. */
const WARM_CYCLES = 12
/**
 * Records that each cycle writes, consumes and deletes. Every cycle uses the same keys, because the
 * tombstones of new keys would accumulate for ten minutes.
 */
const CYCLE_RECORDS = 500
/** The heap normally fluctuates by this much. */
const JITTER_MEBIBYTES = 60
/** The allowed growth of the live heap. 2.3 and 3.3 MiB were measured, and less with each cycle. */
const WARMING_MEBIBYTES = 6

export const cycleScenarios: readonly Scenario[] = [{
  name: 'cycles',
  shows: 'memory, descriptors, timers and disk use do not grow over 30 identical cycles',
  nodes: CYCLE_NODES,
  replicas: 2,
  run: async ({ cluster, sleep, expect, pauseLoadFor }) => {
    const usages: Usage[][] = []
    for (let cycle = 0; cycle < CYCLES; cycle++) {
      await turnOver(cluster, cycle)
      for (const name of CYCLE_NODES) for (const link of cluster.linksOf(name)) link.reset()
      await sleep(700)
      // Under a load a node has 9 to 32 timers, from one moment to the next.
      const sampled = sleep(300).then(() =>
        Promise.all(CYCLE_NODES.map(name => cluster.usageOf(name)))
      )
      usages.push(await pauseLoadFor(sampled))
    }
    for (const [i, name] of CYCLE_NODES.entries()) {
      // Take the minimum of several samples, because one may coincide with a burst of work.
      const of = (what: keyof Usage, from: number, to: number): number =>
        Math.min(...usages.slice(from, to).map(each => each[i]?.[what] ?? Infinity))
      const grown = (
        what: keyof Usage
      ): readonly [before: number, after: number] => [of(what, WARM_CYCLES / 2, WARM_CYCLES),
        of(what, CYCLES - WARM_CYCLES / 2, CYCLES)]
      const [before, after] = grown('mebibytes')
      expect(after <= before + JITTER_MEBIBYTES, `${name} keeps ${before} MiB, and not ${after}`)
      const [used, kept] = grown('liveMebibytes')
      expect(kept <= used + WARMING_MEBIBYTES, `${name} uses ${used} MiB, and not ${kept}`)
      const [few, many] = grown('descriptors')
      expect(many <= few + 2, `${name} keeps ${few} descriptors, and not ${many}`)
      const [calm, busy] = grown('timers')
      expect(busy <= calm + 4, `${name} keeps ${calm} timers, and not ${busy}`)
      const [small, large] = grown('diskMebibytes')
      expect(large <= small * 2 + 16, `${name} keeps ${small} MiB of files, and not ${large}`)
    }
  }
}]

/** Writes records, consumes them in a separate group, and deletes them. */
async function turnOver ({ cache }: Cluster, cycle: number): Promise<void> {
  const keys = Array.from({ length: CYCLE_RECORDS }, (_, i) => `cycle.${i}`)
  const settled = (calls: ReadonlyArray<Promise<void>>): Promise<unknown> =>
    Promise.allSettled(calls)
  await settled(keys.map(key => cache.put(key, { cycle })))
  const left = new Set(keys)
  for await (
    const { changes } of cache.consume({ group: `cycle${cycle % 4}`, stopWhenIdleMs: 1000 })
  ) {
    for (const { key } of changes) left.delete(key)
    if (left.size === 0) break
  }
  await settled(keys.map(key => cache.delete(key)))
}

/* Wall clocks that are wrong do no harm while most nodes have the right time (SPEC T1 to T5). */

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const TTL_MS = 8000
/** A delayed heartbeat makes the cluster time run slightly behind. */
const EARLY_MS = 1000

export const clockScenarios: readonly Scenario[] = [{
  name: 'clocks-wrong',
  shows: 'clocks that are ahead, behind or jump make no write fail, and no record expire early',
  nodes: ['ahead', 'slow', 'jumps', 'right', 'right2'],
  clocks: { ahead: HOUR_MS, slow: -2 * MINUTE_MS, jumps: 0 },
  clients: [{ name: 'client' }, { name: 'slow-client', clockMs: -2 * MINUTE_MS }],
  replicas: 2,
  ack: 'all',
  refusesNothing: true,
  run: async context => {
    const { cluster, chance, sleep, expect } = context
    const end = new AbortController()
    const written = new Map<string, number>()
    const watch = watchExpiring(context, written, end.signal)
    try {
      for (const aheadMs of [HOUR_MS, -HOUR_MS, 90_000, -90_000, 24 * HOUR_MS, 0]) {
        await sleep(chance.between(2500, 3500))
        cluster.programs.setClock('jumps', aheadMs)
      }
      await sleep(2000)
    } finally {
      end.abort()
      await watch
    }
    // A record that expires between the digests of two replicas would make them differ.
    await sleep(TTL_MS + EARLY_MS + 3 * EXPIRY_SWEEP_MS)
    const keys = [...written.keys()]
    const records = await cluster.cache.getMany(keys)
    const left = keys.filter((_, i) => records[i] !== undefined)
    expect(
      keys.length > 0 && left.length === 0,
      `records have expired; these have not: ${left.slice(0, 5).join()}`
    )
    for (const name of ['ahead', 'slow', 'jumps']) {
      expect(cluster.eventsOf(name, 'clock-differs') > 0, `${name} says that its clock differs`)
    }
  }
}]

/**
 * Writes records with a time to live, and checks that none expires early.
 * @param written receives their keys, and the time of each put
 */
async function watchExpiring (
  { cluster: { caches }, truth }: ScenarioContext,
  written: Map<string, number>,
  end: AbortSignal
): Promise<void> {
  for (let i = 0; !end.aborted; i++) {
    const cache = caches[i % caches.length] as Cache
    const fromMs = truth.nowMs
    const put = cache.put(`ttl${i}`, { i }, { ttlMs: TTL_MS, ack: 'all' })
    const outcome = await truth.outcomeOf('a put that expires', put)
    if (outcome === 'done') written.set(`ttl${i}`, fromMs)
    await truth.outcomeOf('a read', checkNotExpired(cache, written, truth))
    await pause(50)
  }
}

async function checkNotExpired (
  cache: Cache,
  written: ReadonlyMap<string, number>,
  truth: LoadOracle
): Promise<void> {
  const records = await cache.getMany([...written.keys()])
  const answeredMs = truth.nowMs
  for (const [n, [key, fromMs]] of [...written].entries()) {
    const isThere = records[n] !== undefined
    if (!isThere && answeredMs < fromMs + TTL_MS - EARLY_MS) {
      truth.wrong.push(`${key}, written at ${fromMs}, had expired at ${answeredMs}`)
    }
  }
}

/* The disk of one node is full: the others make writes durable (SPEC K4, K6, S4). */

const DURABLE_RECORDS = 150

export const diskScenarios: readonly Scenario[] = [{
  name: 'full-and-killed',
  shows: 'a disk fills up, is freed, and is full again when all nodes are killed; no durable ' +
    'write is lost',
  nodes: NAMES,
  smallDisks: ['a'],
  replicas: 2,
  run: async context => {
    const { cluster, truth, sleep, until } = context
    for (const round of ['first', 'second']) {
      await sleep(1000)
      await fillUp(context)
      await writeDurably(context, round)
      if (round === 'second') break
      await cluster.disks.empty('a')
      // The node's log is no proof, because a small commit may have succeeded while the disk was
      // full.
      await until(
        async () => await writeToTwoStores(context, 'room') === DURABLE_RECORDS,
        'a to have free space'
      )
      await until(() => cluster.eventsOf('a', 'store-recovered') > 0, 'a to report that')
      // Operations must be durable again on every replica, where no other one can stand in.
      await Promise.all(Array.from({ length: DURABLE_RECORDS }, async (_, i) => {
        await cluster.cache.increment(`op${i}`, 'n', 1, { ack: 'durable' })
        truth.added(`op${i}`, 1, 'done')
      }))
    }
    await Promise.all(NAMES.map(name => cluster.kill(name)))
    await cluster.disks.empty('a')
    await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
    await sleep(1000)
  }
}, {
  name: 'full-and-one-wiped',
  shows: 'a full disk does not count as one of two copies, so such writes survive the loss of a ' +
    'disk',
  nodes: NAMES,
  smallDisks: ['a'],
  replicas: 2,
  ack: { durable: 2 },
  run: async context => {
    const { cluster, sleep } = context
    await sleep(3000)
    await fillUp(context)
    await writeToTwoStores(context, 'twice')
    await Promise.all(NAMES.map(name => cluster.kill(name)))
    await cluster.disks.empty('a')
    await cluster.wipe('b')
    await Promise.all(NAMES.map(name => cluster.startNode(name, NAMES.length)))
    await sleep(1000)
  }
}]

async function fillUp ({ cluster, until }: ScenarioContext): Promise<void> {
  const loggedBefore = cluster.eventsOf('a', 'store-commit-failed')
  await cluster.disks.fill('a')
  await until(
    () => cluster.eventsOf('a', 'store-commit-failed') > loggedBefore,
    'a to run out of space'
  )
}

/** Each write must succeed, whichever node is asked first, and must be there at the end. */
async function writeDurably ({ cluster, truth }: ScenarioContext, round: string): Promise<void> {
  await Promise.all(Array.from({ length: DURABLE_RECORDS }, async (_, i) => {
    const key = `${round}${i}`
    await cluster.cache.put(key, { i }, { ack: 'durable' })
    truth.keeps(key, { i })
  }))
}

/** @returns how many of the records were acknowledged as being in two stores */
async function writeToTwoStores (
  { cluster, truth }: ScenarioContext,
  prefix: string
): Promise<number> {
  const stored = await Promise.all(Array.from({ length: DURABLE_RECORDS }, async (_, i) => {
    const [key, ack] = [`${prefix}${i}`, { durable: 2 }]
    const put = cluster.cache.put(key, { i }, { ack, timeoutMs: 2000 })
    const isDone = await truth.write(key, 'put', ack, put) === 'done'
    if (isDone) truth.keeps(key, { i })
    return isDone
  }))
  return stored.filter(Boolean).length
}

/*
 * Flips bits in stored values, and recomputes every checksum (SPEC R38). The load pauses until the
 * scrub has repaired them, because it would report a value that was never written as a violation.
 */

const CORRUPTED_RECORDS = 5
const VALUE = 'a value that will turn'

export const corruptionScenarios: readonly Scenario[] = [{
  name: 'values-flipped',
  shows: 'the scrub finds and repairs flipped bits that have valid checksums',
  nodes: NAMES,
  replicas: 3,
  shards: 16,
  scrubPeriodMs: 2000,
  run: async context => {
    const { cluster, truth, chance, sleep, until } = context
    for (let i = 0; i < CORRUPTED_RECORDS; i++) {
      await cluster.cache.put(`turning${i}`, { text: VALUE }, { ack: { durable: 'all' } })
      truth.keeps(`turning${i}`, { text: VALUE })
    }
    await sleep(4000) // the scrub runs beside the load
    const name = chance.pick(NAMES)
    await context.pauseLoadFor((async () => {
      await untilRound(context) // copies have one vote until all replicas have agreed
      context.expect(
        scrubAlerts(context, NAMES) === 0,
        'the scrub raises no alarm before the damage'
      )
      await cluster.kill(name)
      cluster.onFault(`values are corrupted in the store of ${name}`)
      const shards = await flipValues(join(cluster.dataOf(name), `${CHAOS_CACHE}.sqlite`))
      await cluster.startNode(name)
      const isRepaired = (): boolean => cluster.eventsOf(name, 'scrub-repaired') >= shards
      await until(isRepaired, `${name} to repair ${shards} shards`)
      context.expect(shards > 0 && scrubAlerts(context, [name]) > 0, `${name} reports the damage`)
      await cluster.kill(name)
      await cluster.startNode(name)
      await untilRound(context)
      context.expect(scrubAlerts(context, [name]) === 0, `the store of ${name} is repaired`)
    })())
    await sleep(2000)
  }
}]

function scrubAlerts ({ cluster }: ScenarioContext, names: readonly string[]): number {
  return names.reduce((sum, name) => sum + cluster.eventsOf(name, 'scrub-differs'), 0)
}

/** Waits until each node has completed a full scrub round that compared all its shards. */
async function untilRound ({ cluster, until }: ScenarioContext): Promise<void> {
  await cluster.outlook.settled()
  for (const name of NAMES) {
    const scrubStatus = async () => (await cluster.client.statusOf(name)).caches[CHAOS_CACHE]?.scrub
    const end = ((await scrubStatus())?.rounds ?? 0) + 2
    await until(async () => {
      const { rounds = 0, uncomparedShards } = await scrubStatus() ?? {}
      return rounds >= end && uncomparedShards === 0
    }, `a round of the scrub of ${name}`)
  }
}

/**
 * Corrupts and rewrites each shard that contains the value.
 * @returns the number of those shards
 */
async function flipValues (path: string): Promise<number> {
  const store = openSqliteStore({ path, limits })
  try {
    const damaged = [...store.shards()].filter(stored => stored !== null)
      .filter(({ blocks, deltas }) => [...blocks, ...deltas].filter(flip).length > 0)
    const none = { drops: [], blocks: [], snapshots: [], deltas: [], cursors: [] }
    for (const { shard, snapshot, blocks, deltas, cursors } of damaged) {
      const head = snapshot && decodeSnapshot(snapshot, limits)
      const checksums = blocks.map(block => checksum32(block))
      await store.commit({
        ...none,
        drops: [shard],
        blocks: blocks.map((block, index) => ({ shard, index, block })),
        snapshots: head === null
          ? []
          : [{ shard, snapshot: encodeSnapshot({ ...head, checksums }) }],
        cursors: cursors.map(cursor => ({ shard, ...cursor }))
      })
      await store.commit({ ...none, deltas: deltas.map(delta => ({ shard, delta })) })
    }
    return damaged.length
  } finally {
    await store.close()
  }
}

/**
 * Flips a bit in each occurrence of the value.
 * @returns whether there was any
 */
function flip (blob: Uint8Array): boolean {
  const bytes = Buffer.from(blob.buffer, blob.byteOffset, blob.length)
  const has = bytes.includes(VALUE)
  for (let at; (at = bytes.indexOf(VALUE)) !== -1;) bytes.writeUInt8(bytes.readUInt8(at) ^ 2, at)
  return has
}
