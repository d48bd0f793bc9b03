/**
 * Runs one plan. During the fault phase, no invariant may break. Then the world is healed, and
 * within a bounded time all replicas must agree, every guaranteed write must be present, and every
 * queue must be empty.
 */
import { BROKEN_TRANSFER_MS } from '../../replication/repair/diff-transfer.js'
import { watchPolling, watchMemberHeartbeats, resourceCountsOf,
  type ResourceCounts } from './checks-per-step.js'
import { notConverged, notYetUnset, finalRecords, watchLogging } from './checks-replicas.js'
import { loseHints, checkReads, checkYjs, checkStores, hasOpenJournal,
  isStoring } from './checks-at-rest.js'
import { type Coverage, Trace, stackOf, Violation } from './findings.js'
import { slowestPace, type Plan } from './plan.js'
import { giveUpDestroyed, OPERATOR_MS } from './world-machines.js'
import { RegionRun } from './run-regions.js'
import { damageSilently, pauseScrubs } from './faults-corruption.js'
import { World } from './world.js'

export interface RunResult {
  readonly plan: Plan
  readonly violation: Violation | undefined
  readonly events: number
  readonly virtualMs: number
  readonly hash: string
  readonly coverage: Coverage
  readonly writes: number
  readonly acked: number
  readonly guaranteed: number
  readonly delivered: number
  /** The resource counts of each node once the world is at rest. */
  readonly kept: ReadonlyMap<string, ResourceCounts>
  /** The last events, for the report. */
  readonly last: readonly string[]
}

const CHECK_EVERY_MS = 250
/**
 * Each check for convergence waits 1 ms longer than the last, in a cycle of this length. At a fixed
 * interval the checks can stay in phase with the scrub, and always find its request in flight.
 */
const CHECK_DELAYS = 50
/** Within this time, a healed cluster has sent all the messages that it needs to send. */
const REST_MS = 3000
/** This long after the faults, no delayed message is in flight any more. The slowest takes 5 s. */
const LATEST_MS = 6000
/** How long a cluster at rest must stay quiet. */
const QUIET_MS = 1000
/**
 * After this many rounds, all tombstones of a world are old enough to be purged. The exception is
 * those written by a clock that was far ahead, which never age within a run.
 */
const MAX_COLLECTIONS = 20

export async function runPlan (plan: Plan, print?: (line: string) => void): Promise<RunResult> {
  const trace = new Trace(300, print)
  const regions = plan.clusters[0]?.regions && new RegionRun(plan)
  const world = new World(plan, trace, regions?.programsOf)
  let violation: Violation | undefined
  let kept: RunResult['kept'] = new Map()
  const rejected = (reason: unknown): void =>
    world.fail('no promise is left to fail', stackOf(reason))
  process.on('unhandledRejection', rejected)
  const stopWatching = watchPolling(
    () => world.scheduler.nowMs,
    detail => world.fail('a consumer that is given nothing new pauses before it asks again', detail)
  )
  const stopCounting = watchMemberHeartbeats()
  const stopNoting = watchLogging(world.model)
  try {
    await runUntil(world, plan.safetyMs)
    world.heal()
    if (regions === undefined) kept = await checkHealed(world, plan)
    else await regions.checkHealed(world)
  } catch (error) {
    violation = error instanceof Violation
      ? error
      : new Violation('nothing throws', stackOf(error))
  } finally {
    stopWatching()
    stopCounting()
    stopNoting()
    process.off('unhandledRejection', rejected)
  }
  const { model, scheduler } = world
  return {
    plan,
    violation,
    events: scheduler.count,
    virtualMs: scheduler.nowMs,
    hash: trace.hash,
    coverage: world.coverage,
    writes: model.ops.length + model.fields.ops.length + (regions?.writes ?? 0),
    acked: [...model.ops, ...model.fields.ops].filter(({ outcome }) => outcome === 'acked').length,
    guaranteed: model.ops.filter(op => model.isGuaranteed(op)).length + model.fields.guaranteed,
    kept,
    delivered: deliveryCount(world),
    last: trace.last
  }
}

async function checkHealed (world: World, plan: Plan): Promise<RunResult['kept']> {
  await settle(world, plan)
  if (plan.repair !== undefined) noteRepairWaits(world, plan)
  pauseScrubs(world, plan, true)
  await checkAtRest(world, plan)
  await readEverywhere(world, plan)
  const kept = new Map(
    plan.clusters.flatMap(({ name }) => world.nodesOf(name)).map(
      machine => [machine.name, resourceCountsOf(machine)]
    )
  )
  if (plan.scrubPeriodMs !== undefined) {
    await damageSilently(world, plan)
    await settle(world, plan)
  } else if (plan.losesHints) {
    await runUntil(world, loseHints(world, plan, world.random.fork('lost hints')))
    await settle(world, plan)
  }
  return kept
}

function noteRepairWaits (world: World, plan: Plan): void {
  const nodes = plan.clusters.flatMap(({ name }) => world.nodesOf(name))
  const caches = nodes.flatMap(({ node }) => Object.values(node?.status().caches ?? {}))
  if (caches.some(({ repairLimits }) => (repairLimits?.waitedMs ?? 0) > 0)) {
    world.coverage.hit('repair waited')
  }
}

function runUntil (world: World, atMs: number): Promise<void> {
  return world.scheduler.run(() => world.scheduler.nowMs >= atMs)
}

/**
 * Runs until replicas and consumers have converged. A writer compaction waits for the slowest
 * consumer, and then delivers the records to it again (SPEC E29). So the deadline is doubled if one
 * happens meanwhile.
 */
async function settle (world: World, plan: Plan): Promise<void> {
  const [fromMs, copiedBefore] = [world.scheduler.nowMs, world.coverage.takeovers]
  for (let checks = 0;; checks++) {
    await runUntil(world, world.scheduler.nowMs + CHECK_EVERY_MS + checks % CHECK_DELAYS)
    if (world.scheduler.nowMs >= fromMs + OPERATOR_MS) {
      for (const { name } of plan.clusters) giveUpDestroyed(world.nodesOf(name))
    }
    const left = unsettled(world, plan)
    if (left === null) return
    const readings = world.coverage.takeovers > copiedBefore ? 2 : 1
    if (world.scheduler.nowMs > fromMs + plan.settleMs * readings) throw left
  }
}

function unsettled (world: World, plan: Plan): Violation | null {
  for (const { name, caches } of plan.clusters) {
    for (const cache of Object.keys(caches)) {
      const difference = notConverged(world.nodesOf(name), cache)
      if (difference !== null) {
        return new Violation(
          'replicas converge once the world is healed',
          `${name}/${cache}: after ${plan.settleMs} ms, ${difference}`
        )
      }
      const expired = notYetUnset(world.nodesOf(name), cache)
      if (expired !== null) {
        return new Violation(
          'what has expired is unset',
          `${name}/${cache}: after ${plan.settleMs} ms, ${expired}`
        )
      }
    }
  }
  for (const { deliveries } of world.consumers) {
    const [cluster = '', cache = ''] = deliveries.place.split('/')
    const { model } = world
    const records = finalRecords(model, deliveries.place, world.nodesOf(cluster), cache)
    const lasting = model.fields.lasting(deliveries.place, records)
    const mayKeepLost = (key: string): boolean => mayHaveShownLost(world, deliveries.place, key)
    const missing = deliveries.missing(lasting) ?? deliveries.stale(lasting, mayKeepLost) ??
      deliveries.undeleted(records, mayKeepLost)
    if (missing !== null) {
      return new Violation('consumers see every final value, and never go back', missing)
    }
  }
  for (const { name, inside } of world.machines.byName.values()) {
    const behind = inside?.caches.consumers.status().find(({ behindShards }) => behindShards > 0)
    if (behind === undefined) continue
    return new Violation(
      'a consumer that has seen more than every replica starts over in the end',
      `consumer group ${behind.consumerGroup} on ${name}, in ${behind.behindShards} shards`
    )
  }
  return null
}

/**
 * A consumer group receives only stored writes. So it can have seen a lost write only if a store
 * was destroyed or replaced, or could not keep up, and the write was not guaranteed to survive
 * that.
 */
function mayHaveShownLost ({ model, hasSoundDisks }: World, place: string, key: string): boolean {
  if (hasSoundDisks && !model.losses.some(({ destroyed }) => destroyed)) return false
  return model.losses.length > 0 &&
    [...model.of(place, key), ...model.fields.of(place, key)].some(op => !model.isGuaranteed(op))
}

/** Checks scans and queries on every machine, if the plan has a read workload. */
async function readEverywhere (world: World, plan: Plan): Promise<void> {
  for (const { cluster, cache } of plan.writes.filter(({ kind }) => kind === 'reads')) {
    const records = finalRecords(world.model, `${cluster}/${cache}`, world.nodesOf(cluster), cache)
    const indexed =
      plan.clusters.find(({ name }) => name === cluster)?.caches[cache]?.indexes !== undefined
    for (const machine of world.machines.byName.values()) {
      if (machine.cluster === cluster) {
        await checkReads(
          machine,
          cache,
          records,
          indexed,
          world.scheduler
        )
      }
    }
  }
}

/**
 * Checks that a converged cluster sends only heartbeats (SPEC R5), and then checks its stores.
 * Tombstones keep ageing meanwhile, and those from a clock that was ahead are purged later than
 * others. Each purge restarts the wait for quiet.
 */
async function checkAtRest (world: World, plan: Plan): Promise<void> {
  // Until the next heartbeat of a slow node arrives, other nodes take its digests to differ.
  const heardMs = plan.slowBeats.length === 0 ? 0 : 3 * slowestPace(plan).heartbeatMs
  const restMs = REST_MS + heardMs
  const restEndsMs = Math.max(world.scheduler.nowMs + restMs, plan.safetyMs + LATEST_MS)
  await runUntil(world, restEndsMs - CHECK_EVERY_MS)
  await finishReading(world, plan)
  const noise = await quietSubjects(world, plan, QUIET_MS + heardMs)
  if (noise.length > 0) {
    throw new Violation(
      'a quiet cluster sends heartbeats and nothing else',
      noise.slice(0, 5).join(', ')
    )
  }
  const nodes = plan.clusters.flatMap(({ name }) => world.nodesOf(name))
  // The compactions after the last purge may outlast the quiet period (seed 166).
  const foldsEndMs = world.scheduler.nowMs + plan.settleMs
  await world.scheduler.run(() => world.scheduler.nowMs >= foldsEndMs || !nodes.some(isStoring))
  const left = unsettled(world, plan)
  if (left !== null) throw left
  const journalsEndMs = world.scheduler.nowMs + BROKEN_TRANSFER_MS
  while (world.scheduler.nowMs < journalsEndMs && nodes.some(hasOpenJournal)) {
    await runUntil(world, world.scheduler.nowMs + CHECK_EVERY_MS)
  }
  const untilMs = world.scheduler.nowMs + plan.settleMs
  for (const { name, caches } of plan.clusters) {
    while (world.scheduler.nowMs < untilMs && world.nodesOf(name).some(isStoring)) {
      await runUntil(world, world.scheduler.nowMs + CHECK_EVERY_MS)
    }
    for (const cache of Object.keys(caches)) {
      checkStores(world.nodesOf(name), cache)
      checkYjs(world.nodesOf(name), cache)
    }
  }
}

/**
 * Waits for deliveries to stop. A consumer that rereads records has every final value long before
 * it is done, and with batches of one record that can outlast the wait for rest.
 */
async function finishReading (world: World, plan: Plan): Promise<void> {
  const untilMs = world.scheduler.nowMs + plan.settleMs
  while (world.scheduler.nowMs < untilMs) {
    const before = deliveryCount(world)
    await runUntil(world, world.scheduler.nowMs + CHECK_EVERY_MS)
    if (deliveryCount(world) === before) return
  }
  throw new Violation(
    'consumers come to the end of their backlog',
    `records were still delivered ${plan.settleMs} ms after the cluster had come to rest`
  )
}

function deliveryCount ({ consumers }: World): number {
  return consumers.reduce((sum, consumer) => sum + consumer.deliveries.count, 0)
}

/**
 * Returns the subjects, other than heartbeats, of the messages sent during a quiet period. No
 * tombstone may be purged in that period or in the `seenMs` before it, because after a purge
 * consumers see changed digests and poll.
 */
async function quietSubjects (world: World, plan: Plan, seenMs: number): Promise<string[]> {
  for (let left = MAX_COLLECTIONS; left > 0; left--) {
    const collected = collections(world)
    await runUntil(world, world.scheduler.nowMs + seenMs)
    if (collections(world) === collected) {
      world.takeSubjects()
      await runUntil(world, world.scheduler.nowMs + QUIET_MS)
      if (collections(world) === collected) {
        return [...world.takeSubjects()].filter(subject => !/^mp\.[^.]+\.hb\./.test(subject))
      }
    }
    await settle(world, plan)
  }
  throw new Violation(
    'a quiet cluster sends heartbeats and nothing else',
    `tombstones were dropped again and again for ${MAX_COLLECTIONS * QUIET_MS} ms`
  )
}

/** How often maintenance has purged or compacted something, or a shard had a full resync. */
function collections ({ coverage: { counts } }: World): number {
  return ['tombstones-collected', 'operations-compacted', 'entries-taken-over',
    'incarnations-retired', 'era-closed', 'shard-reset'].reduce(
      (sum, path) => sum + (counts.get(path) ?? 0),
      0
    )
}
