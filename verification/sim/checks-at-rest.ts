/**
 * The final checks of a run, which need a healed cluster at rest: the size of stores, compatibility
 * with Yjs, all ways to read, and recovery from lost hints.
 *
 * The stored size of a shard must follow its live records, not the number of writes (SPEC S3). A
 * shard has a snapshot that is not bloated, a delta log that is bounded by the size of that
 * snapshot or by a minimum, and the last flush. No commit may be in flight during this check.
 */
import { isDeepStrictEqual } from 'node:util'
import { sameVector } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import { compactWhole, type CompactedShard } from '../../engine/blocks/compaction.js'
import { decodeBlock, decodeSnapshot, firstLateBlock, horizonWithBlocks,
  isPage } from '../../engine/blocks/snapshot.js'
import type { Limits } from '../../engine/limits.js'
import { fromYjsUpdate, ROOT, toYjsUpdate } from '../../engine/log/yjs-update.js'
import type { Where } from '../../engine/query/query.js'
import { Shard } from '../../engine/shard.js'
import { yjs } from '../../engine/yjs/load.js'
import type { Cache } from '../../node/cache/cache.js'
import { subjectsOf } from '../../replication/transport/subjects.js'
import { onlyIfResident } from '../../storage/residency.js'
import { Violation, type Coverage } from './findings.js'
import { heldShards } from './inspection.js'
import { unmetCondition } from './oracle-fields.js'
import type { Plan } from './plan.js'
import type { SimRandom } from './random.js'
import type { ConsumerGroup } from './workload-consumers.js'
import { COUNTRIES } from './workload-fields.js'
import { Writer } from './workload-writer.js'
import type { Environment, Host } from './world-interfaces.js'
import type { Machine, NodeMachine } from './world-machines.js'
import type { SimNetwork } from './world-network.js'
import type { Scheduler } from './world-time.js'

/** A compaction sends no messages, so a quiet cluster may still be compacting. */
export function isStoring ({ inside }: NodeMachine): boolean {
  return [...inside?.replicas.values() ?? []].some(({ replicator, unstoredBytes }) =>
    replicator.shards.isCompacting || unstoredBytes > 0
  )
}

/** The journal of a broken transfer delays compaction for BROKEN_TRANSFER_MS (SPEC R31). */
export function hasOpenJournal ({ inside }: NodeMachine): boolean {
  return [...inside?.replicas.values() ?? []].some(({ replicator: { shards } }) =>
    [...shards.topology.allGroups()].flatMap(group => shards.topology.shardsOf(group))
      .some(shard => shards.journals.isOpen(shard))
  )
}

export function checkStores (machines: readonly NodeMachine[], cache: string): void {
  for (const machine of machines) {
    const { limits } = machine.world
    const replicator = machine.inside?.replicas.get(cache)?.replicator
    if (replicator === undefined) continue
    for (const { shard, snapshot, blocks, deltas, cursors } of machine.disk(cache).held()) {
      const where = `${machine.name}: shard ${shard} of ${cache}`
      const empty = snapshot === undefined && deltas.length === 0 && cursors === 0
      const { topology, held } = replicator
      if (!empty && (topology.isParent(shard) || !held.has(topology.groupOf(shard)))) {
        throw new Violation(
          'a store follows the live records',
          `${where} was given up and is still on disk`
        )
      }
      const beforeLast = deltas.slice(0, -1).reduce((sum, { length }) => sum + length, 0)
      const deltaBytes = beforeLast + (deltas.at(-1)?.length ?? 0)
      const bytes = snapshot === undefined ? 0 : sizeOf({ snapshot, blocks })
      const found = onlyIfResident(replicator.shards.at(shard))
      const isGrowing = found !== undefined && found.loggedEntries <= found.liveEntries * 1.125 &&
        deltaBytes >= deltas.length * 1024
      const allowed = isGrowing
        ? Math.max(limits.minGrowingTailBytes, bytes * 3)
        : Math.max(limits.minStoredDeltaBytes, bytes < 32 * 1024 ? bytes : bytes * 1.25)
      const most = Math.max(limits.maxStoredDeltas, Math.floor(bytes / 256))
      if (beforeLast > allowed || deltas.length > most) {
        throw new Violation(
          'a store follows the live records',
          `${where} has ${deltas.length} deltas of ${deltaBytes} bytes behind a snapshot of ` +
            `${bytes}; ${most} of ${allowed} are allowed`
        )
      }
      if (snapshot !== undefined) {
        checkSnapshot(
          where,
          { snapshot, blocks },
          limits,
          replicator.shards.cold !== undefined
        )
      }
    }
  }
}

function sizeOf ({ snapshot, blocks }: CompactedShard): number {
  return blocks.reduce((sum, { length }) => sum + length, snapshot.length)
}

function emptyShard (limits: Limits, now: number): Shard {
  const noListeners = { onDelta: () => {}, onEvent: () => {} }
  return new Shard({ limits, shard: 0, incarnation: 2 ** 32 - 1, now: () => now, ...noListeners })
}

/**
 * Builds a new shard from the blocks of a compaction. Returns null if they do not match their
 * snapshot.
 * @param mayBeCold whether the shard may have been compacted while cold, in which case the entries
 *   of late blocks are counted as new (SPEC S24)
 */
export function shardOfCompaction (
  compacted: CompactedShard,
  limits: Limits,
  now = 0,
  mayBeCold = false
): Shard | null {
  const shard = emptyShard(limits, now)
  const snapshot = decodeSnapshot(compacted.snapshot, limits)
  if (snapshot === null) return null
  for (const [index, block] of compacted.blocks.entries()) {
    if (isPage(snapshot, index)) continue
    if (shard.merge(decodeBlock(block).update, true).outcome === 'refused') return null
  }
  shard.restoreHorizon(horizonWithBlocks(snapshot, compacted.blocks))
  const { facts, checksums } = snapshot
  const areBounds = mayBeCold && !facts.isExact && checksums.length > firstLateBlock(snapshot)
  const surpluses = [facts.liveEntries - shard.liveEntries, facts.keys - shard.index.size]
  const isSame = sameVector(shard.stateVector, snapshot.stateVector) &&
    surpluses.every(surplus => areBounds ? surplus >= 0 : surplus === 0)
  return isSame ? shard : null
}

/**
 * The size of what the indexed blocks held when they were written. A record that was deleted during
 * the compaction stays in them, as it would if the delete had come just afterwards.
 */
function sizeBeforeLateBlocks (compacted: CompactedShard, limits: Limits): number {
  const shard = emptyShard(limits, 0)
  const snapshot = decodeSnapshot(compacted.snapshot, limits)
  if (snapshot === null) return 0
  for (const [index, block] of compacted.blocks.slice(0, firstLateBlock(snapshot)).entries()) {
    if (!isPage(snapshot, index)) shard.merge(decodeBlock(block).update, true)
  }
  return sizeOf(compactWhole(shard, limits))
}

/** Compares the size of a snapshot with that of a rewritten copy, which has only live entries. */
function checkSnapshot (
  where: string,
  compacted: CompactedShard,
  limits: Limits,
  mayBeCold: boolean
): void {
  const shard = shardOfCompaction(compacted, limits, 0, mayBeCold)
  if (shard === null) {
    throw new Violation(
      'a store follows the live records',
      `${where} has a snapshot that cannot be read, or blocks that do not add up to it`
    )
  }
  const slim = sizeOf(compactWhole(shard, limits))
  const exceeds = (live: number): boolean =>
    sizeOf(compacted) > live * 2 + limits.minStoredDeltaBytes
  if (exceeds(slim) && exceeds(sizeBeforeLateBlocks(compacted, limits))) {
    throw new Violation(
      'a store follows the live records',
      `${where} has a snapshot of ${sizeOf(compacted)} bytes, its live records take ${slim}`
    )
  }
}

/*
 * Any Yjs document can read a shard (SPEC E7). A plain Y.Doc that is given the shard in the Yjs
 * format ends up with the same state vector and the same live entries, and converting back gives
 * the same bytes.
 */

/** Checks each distinct shard once, because replicas that agree hold the same bytes. */
export function checkYjs (machines: readonly NodeMachine[], cache: string): void {
  const checked = new Set<string>()
  for (const { name, inside, world: { limits } } of machines) {
    for (const shard of heldShards(inside?.replicas.get(cache)?.replicator.shards)) {
      const id = `${shard.shard} ${shard.digest}`
      if (checked.has(id)) continue
      checked.add(id)
      const difference = differenceToYjs(shard, limits)
      if (difference === null) continue
      throw new Violation(
        'any Yjs document can read a shard',
        `${name}: shard ${shard.shard} of ${cache}: ${difference}`
      )
    }
  }
}

export function differenceToYjs (shard: Shard, ofWorld: Limits): string | null {
  // With small limits, a whole shard may exceed the maximum size of one update.
  const limits = { ...ofWorld, maxUpdateBytes: Infinity }
  const update = shard.encode()
  const inYjs = toYjsUpdate(update, limits)
  if (Buffer.compare(fromYjsUpdate(inYjs, limits), update) !== 0) return 'the way back differs'
  const { isWhole, live, stateVector } = readByYjs(inYjs)
  if (!isWhole) return 'Yjs waits for more'
  if (live !== shard.liveEntries) return `${live} entries in Yjs, ${shard.liveEntries} here`
  return sameVector(stateVector, shard.stateVector) ? null : 'Yjs has another state vector'
}

function readByYjs (update: Uint8Array) {
  const Y = yjs()
  const doc = new Y.Doc()
  Y.applyUpdate(doc, update)
  const { pendingStructs, pendingDs } = doc.store
  const read = {
    isWhole: pendingStructs === null && pendingDs === null,
    live: doc.getArray(ROOT).length,
    stateVector: Y.decodeStateVector(Y.encodeStateVector(doc))
  }
  doc.destroy()
  return read
}

/*
 * At rest, all ways to read agree on every node and client. `scan` and `getMany` return the records
 * that the replicas hold. A query returns those that meet its conditions, which are evaluated
 * independently of the engine (SPEC E20).
 */

/** The time allowed for reading everything once, without faults. */
const TIMEOUT_MS = 20_000
const KEYS_AT_ONCE = 50

/** Queries by each index, by both, and for records that do not exist. */
const QUERIES: readonly Where[] = [
  ...COUNTRIES.map(country => ({ country })),
  { price: { gte: 10, lt: 30 } },
  { price: { gte: 0 } },
  { country: COUNTRIES[0] as string, price: { lt: 25 } },
  { country: 'nowhere' }
]

/** @param records by key, as the replicas hold them */
export async function checkReads (
  machine: Machine,
  cacheName: string,
  records: ReadonlyMap<string, Fields>,
  queries: boolean,
  scheduler: Scheduler
): Promise<void> {
  const cache = machine.cacheOf?.(cacheName)
  if (cache === undefined || machine.process === undefined) return
  let ended = false
  let problem: unknown
  machine.process.enter(() => {
    void readAll(cache, records, queries).catch((error: unknown) => {
      problem = error
    }).finally(() => {
      ended = true
    })
  })
  const deadlineMs = scheduler.nowMs + TIMEOUT_MS
  await scheduler.run(() => ended || scheduler.nowMs >= deadlineMs)
  if (!ended) {
    throw new Violation(
      'reads at rest are answered',
      `${machine.name} still reads ${cacheName} after ${TIMEOUT_MS} ms`
    )
  }
  if (problem !== undefined) {
    throw new Violation(
      'every way to read returns the same',
      `${machine.name}: ${
        problem instanceof Error ? problem.stack ?? problem.message : String(problem)
      }`
    )
  }
}

async function readAll (
  cache: Cache,
  records: ReadonlyMap<string, Fields>,
  queries: boolean
): Promise<void> {
  const scanned = new Map<string, Fields>()
  for await (const { key, fields } of cache.scan()) scanned.set(key, fields)
  compare('a scan', scanned, records)
  const keys = [...records.keys()]
  for (let at = 0; at < keys.length; at += KEYS_AT_ONCE) {
    const some = keys.slice(at, at + KEYS_AT_ONCE)
    const found = await cache.getMany(some)
    compare(
      'getMany',
      new Map(some.flatMap((key, i) => found[i] === undefined ? [] : [[key, found[i]]])),
      new Map(some.map(key => [key, records.get(key) as Fields]))
    )
  }
  for (const where of queries ? QUERIES : []) {
    const found = new Map<string, Fields>()
    for await (const { key, fields } of cache.query(where)) {
      if (found.has(key)) throw new Error(`the query ${JSON.stringify(where)} gives ${key} twice`)
      found.set(key, fields)
    }
    compare(
      `the query ${JSON.stringify(where)}`,
      found,
      new Map([...records].filter(([, fields]) => unmetCondition(fields, where) === null))
    )
  }
}

function compare (
  what: string,
  found: ReadonlyMap<string, Fields>,
  expected: ReadonlyMap<string, Fields>
): void {
  for (const [key, fields] of expected) {
    if (!found.has(key)) throw new Error(`${what} lacks ${key}`)
    if (!isDeepStrictEqual({ ...found.get(key) }, { ...fields })) {
      throw new Error(
        `${what} gives ${key} as ${JSON.stringify(found.get(key))}, replicas hold ${
          JSON.stringify(fields)
        }`
      )
    }
  }
  for (const key of found.keys()) {
    if (!expected.has(key)) throw new Error(`${what} gives ${key}, which does not belong there`)
  }
}

/*
 * A lost hint delays a change by at most five heartbeats (SPEC C6), even while its placement group
 * keeps changing.
 *
 * This is tested at the end of a run, when all other faults are over. From then on every hint is
 * dropped, and records are written more often than heartbeats are sent. Each record must reach
 * every consumer group in time. The commits of these groups may trigger a writer compaction (SPEC
 * E29), which makes them read records again. A group that is busy with those gets one more
 * heartbeat, for as long as it receives records in each interval.
 */

const ROUNDS = 12
const MAX_HEARTBEATS = 5
/** Allows for the time from the write to all replicas, and from the answer to the consumer. */
const TRANSIT_MS = 60

export interface HintlessWorld extends Environment {
  readonly scheduler: Scheduler
  readonly network: SimNetwork
  readonly consumers: readonly ConsumerGroup[]
  readonly coverage: Coverage
  readonly heartbeatMs: number
  nodesOf(cluster: string): readonly Host[]
}

/** @returns the virtual time by which all checks have run; the caller runs the world until then */
export function loseHints (world: HintlessWorld, plan: Plan, random: SimRandom): number {
  const hints = plan.clusters.flatMap(({ name, caches }) =>
    Object.keys(caches).map(cache => subjectsOf(name).hints(cache, ''))
  )
  world.network.loses = subject => hints.some(start => subject.startsWith(start))
  const { scheduler, heartbeatMs } = world
  const before = world.coverage.takeovers
  for (let round = 0; round < ROUNDS; round++) {
    scheduler.after(round * heartbeatMs * 0.6, 'write without a hint', () => {
      for (const place of new Set(world.consumers.map(({ deliveries }) => deliveries.place))) {
        writeWithoutHint(world, plan, random, place, round, () => world.coverage.takeovers > before)
      }
    })
  }
  return scheduler.nowMs + heartbeatMs * (ROUNDS + MAX_HEARTBEATS + 1)
}

function writeWithoutHint (
  world: HintlessWorld,
  plan: Plan,
  random: SimRandom,
  place: string,
  round: number,
  hasCopies: () => boolean
): void {
  const [cluster = '', cache = ''] = place.split('/')
  const replicas = plan.clusters.find(({ name }) => name === cluster)?.caches[cache]?.replicas ?? 1
  const host = random.pick(world.nodesOf(cluster))
  const writer = new Writer(world, host, random, {
    cache,
    replicas,
    concerns: ['buffered'],
    timeoutMs: 1000
  })
  const key = `${cluster}.${cache}.hintless.${round}`
  const startMs = world.scheduler.nowMs
  host.process?.enter(() => {
    void writer.write({ key, fields: ['a'], order: 0 }).then(op => {
      if (op?.outcome !== 'acked') return
      const checkAt = (atMs: number, given: readonly number[] = []): unknown =>
        world.scheduler.at(atMs, `${key} is known`, () => {
          const all = world.consumers.map(({ deliveries }) => deliveries)
          const late = all.filter(it =>
            it.place === place && it.missing(new Map([[key, { a: op.value }]])) !== null
          )
          const overdue = late.find(it => !hasCopies() || it.count === given[all.indexOf(it)])
          if (overdue !== undefined) {
            throw new Violation(
              'a lost hint delays a change by at most five heartbeats',
              `group ${overdue.group} has not heard of ${key}, written on ${host.name} at ${
                startMs.toFixed(1)
              }`
            )
          }
          if (late.length > 0) checkAt(atMs + world.heartbeatMs, all.map(({ count }) => count))
        })
      checkAt(startMs + world.heartbeatMs * MAX_HEARTBEATS + TRANSIT_MS)
    })
  })
}
