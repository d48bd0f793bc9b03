/**
 * Administration of consumer groups: listing, describing and monitoring them, and pausing,
 * resetting and forgetting one.
 */
import { asPartialFailure, onAbort, type CallOptions } from '../../engine/async/call.js'
import { chunksOf, groupedBy } from '../../engine/base/collections.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { decodeCursor, encodeCursor, forgottenAt, inGeneration, isStart,
  startOf } from '../../engine/cursor.js'
import { EnvelopeError, GroupInUseError, MillpondError } from '../../engine/errors.js'
import { eachInSteps, runInSlices } from '../../engine/time-slices.js'
import { splitIntoRequests } from '../../replication/transport/envelope.js'
import { isRetryable } from '../client/request-client.js'
import { commitsOf } from '../consumer/commits.js'
import { coordinatorsOf } from '../consumer/member.js'
import { agreeOnStartTime } from '../consumer/start-position.js'
import type { ConsumerContext, ReadContext } from '../context.js'
import { cursorsSince, joinTexts, replacingCursor, type CheckedFrom,
  type ShardCursor } from '../cursors.js'
import { Wake } from '../pacing.js'
import type { SeatedMember } from '../protocol/membership.js'
import type { ReadReply, RequestBody } from '../protocol/requests.js'
import { withSameShards } from '../protocol/splits.js'

/**
 * Reads the committed cursors of a consumer group by shard, from in-sync replicas. The result
 * includes the markers of a forgotten group.
 * @param options the timeout applies to each placement group
 * @throws the errors of RequestClient.askReplica
 */
async function cursorsOfGroup (
  context: ConsumerContext,
  name: string,
  options: CallOptions
): Promise<Map<number, Uint8Array>> {
  const { router, requests } = context
  if (router.isUndiscovered) await requests.untilDiscovered(router, requests.begin(options))
  const [commits, cursors] = [commitsOf(context, name, options), new Map<number, Uint8Array>()]
  for (const group of router.topology.allGroups()) {
    const found = await commits.readInSync(group, requests.begin(options))
    for (const [shard, cursor] of found) cursors.set(shard, cursor)
  }
  return cursors
}

/* Listing the consumer groups of a cache, from an in-sync replica of each placement group. */

export interface ListedGroup {
  readonly name: string
  /** The number of shards in which the group has a committed cursor. */
  readonly shards: number
  /**
   * When a consumer of the group last ran, in milliseconds since 1970. The true time may be later
   * by up to an eighth of `timing.consumerGroupIdleMs`. Null during a group's first hour.
   */
  readonly usedAtMs: number | null
}

/**
 * @param options the timeout applies to each placement group
 * @throws the errors of RequestClient.askReplica
 */
export async function listGroups (
  { router, requests }: ReadContext,
  options: CallOptions
): Promise<ListedGroup[]> {
  if (router.isUndiscovered) await requests.untilDiscovered(router, requests.begin(options))
  const { cache, topology } = router
  const found = new Map<string, ListedGroup>()
  for (const group of topology.allGroups()) {
    const request = { cache, shape: topology.shape, group }
    const uses = await requests.askReplica(
      router,
      group,
      'groups',
      request,
      requests.begin(options)
    )
    for (const [name, more, usedAt] of uses) {
      const { shards = 0, usedAtMs } = found.get(name) ?? {}
      const latestMs = Math.max(usedAtMs ?? 0, Math.floor(usedAt / VERSION_UNITS_PER_MS))
      found.set(name, { name, shards: shards + more, usedAtMs: latestMs === 0 ? null : latestMs })
    }
  }
  return [...found.values()].sort((a, b) => a.name < b.name ? -1 : 1)
}

/* The lag of a consumer group, at its committed cursors or at any others (SPEC C27). */

export interface GroupLag {
  /**
   * The number of records that the group has yet to read, including deleted ones. While writes go
   * on, a few may be counted twice or not at all.
   */
  readonly keys: number
  /** How many of those records are deleted. The group keeps their tombstones from being purged. */
  readonly deletes: number
  /** The number of shards with unread records. */
  readonly shards: number
  /**
   * The age of the oldest unread write, by the clock of this process; 0 if there is none. A write
   * that was overwritten no longer counts, so keys that change all the time always look recent in a
   * single measurement. `monitorGroups` also counts how long it has seen them stay unread.
   */
  readonly ageMs: number
}

/**
 * @param cursors the cursors by shard. A shard without one is counted from its start
 * @param options the timeout applies to each request
 * @param onWaiting called with the placement group of each shard that has unread keys
 * @throws the errors of RequestClient.askReplica
 */
async function lagAt (
  { router, requests, limits, ports }: ReadContext,
  cursors: ReadonlyMap<number, Uint8Array>,
  options: CallOptions,
  onWaiting?: (group: number) => void
): Promise<GroupLag> {
  const { cache, topology, topology: { shape } } = router
  const behind = new Set<number>()
  let [keys, deletes, oldestMs] = [0, 0, Infinity]
  for (const group of topology.allGroups()) {
    for (const some of chunksOf(topology.shardsOf(group), limits.maxShardsPerPoll)) {
      let open: RequestBody<'lag'>['shards'] = some.map(
        shard => [shard, cursors.get(shard) ?? null, null]
      )
      while (open.length > 0) {
        const request = { cache, shape, shards: open }
        const reply = await requests.askReplica(
          router,
          group,
          'lag',
          request,
          requests.begin(options)
        )
        if (reply.length === 0) {
          throw new EnvelopeError('shape', 'the reply to a lag request contains no shard')
        }
        open = open.slice(reply.length)
        for (const [shard, passed, more, stamp, deleted] of reply) {
          if (passed !== null) open.unshift([shard, cursors.get(shard) ?? null, passed])
          if (stamp === null) continue
          behind.add(shard)
          onWaiting?.(group)
          keys += more
          deletes += deleted
          oldestMs = Math.min(oldestMs, stamp / VERSION_UNITS_PER_MS)
        }
      }
    }
  }
  const ageMs = Math.max(0, Math.floor(ports.clock.wallMs() - oldestMs))
  return { keys, deletes, shards: behind.size, ageMs }
}

/*
 * Pausing and resuming a consumer group, at an in-sync replica of each placement group (SPEC C30).
 */

/**
 * @param options the timeout applies to each placement group
 * @returns whether the group exists. If it does not, nothing is changed
 * @throws the errors of RequestClient.askReplica. The call is safe to repeat
 */
export async function pauseGroup (
  context: ReadContext,
  change: { readonly consumerGroup: string, readonly isPaused: boolean, readonly version: number },
  options: CallOptions
): Promise<boolean> {
  const { router, requests } = context
  const all = await listGroups(context, options)
  if (!all.some(({ name }) => name === change.consumerGroup)) return false
  for (const group of router.topology.allGroups()) {
    const request = { cache: router.cache, shape: router.topology.shape, group, ...change }
    try {
      await requests.askReplica(router, group, 'pause', request, requests.begin(options))
    } catch (error) {
      if (group === 0 || !(error instanceof MillpondError)) throw error
      throw asPartialFailure(error, 'the call has taken effect in some shards')
    }
  }
  return true
}

/** @throws the errors of RequestClient.askReplica */
export async function pausedShardsOf (
  { router, requests }: ReadContext,
  consumerGroup: string,
  options: CallOptions
): Promise<number> {
  const { cache, topology } = router
  let shards = 0
  for (const group of topology.allGroups()) {
    const request = { cache, shape: topology.shape, group, consumerGroup }
    if (await requests.askReplica(router, group, 'paused', request, requests.begin(options))) {
      shards += topology.shardsOf(group).length
    }
  }
  return shards
}

/* Describing a consumer group: its members and its lag (SPEC C27). */

export interface DescribedGroup {
  readonly name: string
  /** The number of shards in which the group has a committed cursor. */
  readonly committedShards: number
  /**
   * The number of shards in which the group is paused: all of them while it is paused, and only
   * some if a pause or resume failed halfway.
   */
  readonly pausedShards: number
  /** The members, sorted by name. Null if the node that assigns their shards does not answer. */
  readonly members: readonly SeatedMember[] | null
  /** What the group has yet to read, counted from its committed cursors. */
  readonly lag: GroupLag
}

/**
 * @param onWaiting called for each placement group that has unread keys, with a number that changes
 *   whenever the consumer group commits progress there
 * @returns undefined if the group has neither cursors nor members
 * @throws the errors of cursorsOfGroup
 */
export async function describeGroup (
  context: ConsumerContext,
  name: string,
  options: CallOptions,
  onWaiting: (group: number, position: number) => void = () => {}
): Promise<DescribedGroup | undefined> {
  const { router, requests } = context
  if (router.isUndiscovered) await requests.untilDiscovered(router, requests.begin(options))
  const [described, waiting] = await withSameShards(router, async () => {
    const found = new Map<number, number>()
    return [await describeOnce(context, name, options, found), found] as const
  })
  for (const [group, position] of waiting) onWaiting(group, position)
  return described
}

async function describeOnce (
  context: ConsumerContext,
  name: string,
  options: CallOptions,
  waiting: Map<number, number>
): Promise<DescribedGroup | undefined> {
  const [{ router }, positions] = [context, new Map<number, number>()]
  const cursors = await cursorsOfGroup(context, name, options)
  const members = await fetchMembers(context, name, options)
  let committedShards = 0
  await runInSlices(
    eachInSteps(cursors, context.limits, ([shard, bytes]) => {
      const { isForgotten, generation, seen } = decodeCursor(bytes, shard, context.limits)
      if (isForgotten !== true) committedShards++
      const group = router.topology.groupOf(shard)
      let position = (positions.get(group) ?? 0) + generation % 2 ** 31
      for (const clock of seen.values()) position += clock
      positions.set(group, position)
    }),
    context
  )
  if (committedShards === 0 && (members?.length ?? 0) === 0) return undefined
  const pausedShards = await pausedShardsOf(context, name, options)
  const lag = await lagAt(
    context,
    cursors,
    options,
    group => waiting.set(group, positions.get(group) ?? 0)
  )
  return { name, committedShards, pausedShards, members, lag }
}

/**
 * Fails if the group has running members. If the coordinator does not answer, the group counts as
 * unused: any members then continue after the change as a new consumer would.
 * @throws GroupInUseError
 */
async function assertUnused (
  context: ConsumerContext,
  name: string,
  options: CallOptions
): Promise<void> {
  const running = (await fetchMembers(context, name, options))?.find(({ isAway }) => !isAway)
  if (running === undefined) return
  throw new GroupInUseError(
    `consumer group ${JSON.stringify(name)} has running members, such as ` +
      `${JSON.stringify(running.name)}. Stop them first. A member that was killed counts as ` +
      'running for a few more seconds'
  )
}

/** @returns null if the coordinator does not answer */
export async function fetchMembers (
  { router, requests }: ReadContext,
  consumerGroup: string,
  options: CallOptions
): Promise<SeatedMember[] | null> {
  const [node] = coordinatorsOf(router, consumerGroup)
  if (node === undefined) return null
  try {
    const request = { cache: router.cache, consumerGroup }
    return await requests.ask(node, 'members', request, requests.begin(options))
  } catch (error) {
    if (isRetryable(error)) return null
    throw error
  }
}

/**
 * The rate at which the lag of a consumer group grows or shrinks. The lag of a steady consumer is a
 * sawtooth: it rises until a batch is committed, and then drops. Two samples would show one edge of
 * a tooth, so the trend is the least-squares slope over the last minute.
 */
const WINDOW_MS = 60_000
/** Samples that come faster replace each other, which bounds their number. */
const MIN_GAP_MS = 500

export interface Trend {
  /** Null until there are two samples. */
  readonly keysPerSecond: number | null
  /** The time that the samples cover. */
  readonly trendMs: number
}

class LagTrend {
  #samples: Array<{ readonly keys: number, readonly atMs: number }> = []
  #mode: string | undefined

  /** @param mode earlier samples are dropped if this changes, as when the group is paused */
  add (keys: number, atMs: number, mode: string): Trend {
    if (mode !== this.#mode) this.#samples = []
    this.#mode = mode
    const samples = this.#samples
    if (atMs - (samples.at(-2)?.atMs ?? -Infinity) < MIN_GAP_MS) samples.pop()
    samples.push({ keys, atMs })
    while (samples.length > 2 && atMs - (samples[0]?.atMs ?? 0) > WINDOW_MS) samples.shift()
    const mean = (of: (sample: typeof samples[number]) => number): number =>
      samples.reduce((sum, sample) => sum + of(sample), 0) / samples.length
    const [meanMs, meanKeys] = [mean(it => it.atMs), mean(it => it.keys)]
    const variance = mean(it => (it.atMs - meanMs) ** 2)
    const covariance = mean(it => (it.atMs - meanMs) * (it.keys - meanKeys))
    return {
      keysPerSecond: variance === 0 ? null : covariance / variance * 1000,
      trendMs: Math.round(atMs - (samples[0]?.atMs ?? atMs))
    }
  }
}

/* Monitoring: describes consumer groups periodically, with the trend of their lag (SPEC C27). */

export interface MonitorOptions extends CallOptions {
  /** The consumer groups to monitor. Default: all groups that exist at each measurement. */
  readonly groups?: readonly string[]
  /** The pause between two measurements, in milliseconds from 1 up. Default: 10,000. */
  readonly everyMs?: number
}

export interface MonitoredGroup extends DescribedGroup {
  /**
   * How fast the lag grew over the last minute, or since the previous measurement if that is longer
   * ago. Null at the first measurement, and at the first one after a pause, a resume or a change of
   * members.
   */
  readonly keysPerSecond: number | null
  /**
   * The time span that `keysPerSecond` covers. A span of a few seconds may reflect just one commit.
   */
  readonly trendMs: number
  /**
   * The estimated time until the lag is zero. Null if there is no trend yet, or the lag is not
   * shrinking.
   */
  readonly catchUpMs: number | null
}

/**
 * For each placement group with unread keys: the committed position, and when it was first
 * measured.
 */
type Stalls = Map<number, { readonly position: number, readonly sinceMs: number }>

/**
 * By consumer group. Kept outside the monitor, because a monitor ends at its first failed
 * measurement.
 */
const stallsOf = new WeakMap<ConsumerContext, Map<string, Stalls>>()

/**
 * @param ends aborting any of these signals ends the iteration
 * @throws the errors of describeGroup
 */
export async function* monitorGroups (
  context: ConsumerContext,
  { groups, everyMs, ...bounds }: MonitorOptions & { readonly everyMs: number },
  ends: readonly AbortSignal[]
): AsyncGenerator<MonitoredGroup[], void, undefined> {
  const { clock, timers } = context.ports
  const ending = new AbortController()
  const listeners = ends.map(each => onAbort(each, () => ending.abort()))
  const pauses = new Wake(timers)
  onAbort(ending.signal, () => pauses.end())
  const options = { ...bounds, signal: ending.signal }
  const isOver = (): boolean => ends.some(({ aborted }) => aborted)
  const known = stallsOf.get(context) ?? new Map<string, Stalls>()
  stallsOf.set(context, known)
  let last = new Map<string, LagTrend>()
  try {
    while (!isOver()) {
      const [before, all] = [last, [] as MonitoredGroup[]]
      last = new Map()
      for (const name of groups ?? (await listGroups(context, options)).map(it => it.name)) {
        const [begunMs, stalls] = [clock.monotonicMs(), new Map() as Stalls]
        let stalledMs = 0
        const found = await describeGroup(context, name, options, (group, position) => {
          const stall = known.get(name)?.get(group)
          const isStalled = stall?.position === position
          if (isStalled) stalledMs = Math.max(stalledMs, Math.floor(begunMs - stall.sinceMs))
          stalls.set(group, isStalled ? stall : { position, sinceMs: clock.monotonicMs() })
        })
        if (stalls.size > 0) known.set(name, stalls)
        else known.delete(name)
        if (found === undefined) continue
        const [{ keys, ageMs }, atMs] = [found.lag, clock.monotonicMs()]
        // Each overwrite resets the age of a key, even if the group reads nothing, so the stall
        // counts too.
        const lag = { ...found.lag, ageMs: Math.max(ageMs, stalledMs) }
        const samples = before.get(name) ?? new LagTrend()
        last.set(name, samples)
        const trend = samples.add(keys, atMs, `${found.pausedShards} ${found.members?.length}`)
        const growth = trend.keysPerSecond ?? 0
        const catchUpMs = keys === 0 ? 0 : growth < 0 ? Math.ceil(keys / -growth * 1000) : null
        all.push({ ...found, lag, ...trend, catchUpMs })
      }
      for (const name of groups === undefined ? known.keys() : []) {
        if (!last.has(name)) known.delete(name)
      }
      yield all
      await pauses.sleep(everyMs)
    }
  } catch (error) {
    if (!isOver()) throw error
  } finally {
    for (const remove of listeners) remove()
  }
}

/*
 * Resetting a consumer group to other cursors, or previewing the lag that this would cause (SPEC
 * C28).
 */

export interface ResetOptions extends CallOptions {
  /** Changes nothing, and only reports the lag that the reset would cause. Default: false. */
  readonly preview?: boolean
}

/**
 * @returns the lag of the group at the new cursors
 * @throws the errors of RequestClient.askReplica and Commits.write; CursorError, GroupInUseError
 */
export async function resetGroup (
  context: ConsumerContext,
  name: string,
  to: CheckedFrom,
  { preview = false, ...options }: ResetOptions
): Promise<GroupLag> {
  const { router, requests } = context
  if (router.isUndiscovered) await requests.untilDiscovered(router, requests.begin(options))
  return await withSameShards(router, () => resetOnce(context, name, to, preview, options))
}

async function resetOnce (
  context: ConsumerContext,
  name: string,
  to: CheckedFrom,
  preview: boolean,
  options: CallOptions
): Promise<GroupLag> {
  const { router, router: { topology }, requests, limits } = context
  const targets = await targetCursors(context, to, options)
  const lag = await lagAt(context, targets, options)
  if (preview) return lag
  await assertUnused(context, name, options)
  const committed = await cursorsOfGroup(context, name, options)
  const cursors: ShardCursor[] = []
  await runInSlices(
    eachInSteps(topology.allShards(), limits, shard => {
      const [target = startOf(shard), stored] = [targets.get(shard), committed.get(shard)]
        .map(bytes => bytes && decodeCursor(bytes, shard, limits))
      // A generation from another group's cursor may be a timestamp, which would end a pause
      // (engine/cursor.ts).
      const next = (stored?.generation ?? Infinity) + 1
      const own = target.generation > next ? inGeneration(target, next) : target
      const moved = replacingCursor(own, stored)
      // A member that the coordinator did not know of notices the reset only if the generation
      // changes.
      const isUnnoticed = moved.generation === stored?.generation && !isStart(moved)
      const placed = isUnnoticed ? inGeneration(moved, next) : moved
      const isReplay = placed.generation > 0 && isStart(placed)
      cursors.push([shard, encodeCursor({ ...placed, ...isReplay && { isReplay } })])
    }),
    context
  )
  const call = requests.begin(options, cursors.length / limits.maxCursorsInFlight)
  // Skip the write after a split or merge: a shard that is missing from one of the maps would be
  // reset to its start.
  if (router.topology === topology) await commitsOf(context, name, options).write(cursors, call)
  return lag
}

async function targetCursors (
  context: ConsumerContext,
  to: CheckedFrom,
  options: CallOptions
): Promise<ReadonlyMap<number, Uint8Array>> {
  const { router, router: { cache, topology }, requests, limits } = context
  const cursors = new Map<number, Uint8Array>()
  if (to.kind === 'earliest') return cursors
  if (to.kind === 'own') {
    const texts = await to.textsOf([...topology.allNumbers()])
    const home = { cache, topology }
    return await runInSlices(joinTexts(texts, home, limits), context) ?? cursors
  }
  for (const group of topology.allGroups()) {
    const search = (since: number): Promise<ShardCursor[]> =>
      cursorsSince(
        context,
        topology.shardsOf(group),
        since,
        request => requests.askReplica(router, group, 'seek', request, requests.begin(options))
      )
    const since = to.since()
    let found = await search(since)
    // heartbeats that arrived meanwhile have lowered the time
    if (to.since() < since) found = await search(to.since())
    for (const [shard, cursor] of found) cursors.set(shard, cursor)
  }
  return cursors
}

/*
 * Forgetting a consumer group replaces its committed cursors with a "forgotten" marker. Shards
 * without a cursor get the marker too, because an offline replica may have a cursor for them.
 */

const MAY_BE_REMOVED = 'the group may already be removed from some shards'

/**
 * @param version the timestamp of the call. Cursors that are committed later are kept
 * @returns whether the group existed. If it did not, nothing is changed
 * @throws GroupInUseError, and the errors of Commits.write and Commits.readInSync. The call is safe
 *   to repeat
 */
export async function forgetGroup (
  context: ConsumerContext,
  consumerGroup: string,
  version: number,
  options: CallOptions
): Promise<boolean> {
  const { router, requests, limits, ports } = context
  const shards = router.isUndiscovered ? 0 : router.shape.shards
  const call = requests.begin(options, shards / limits.maxCursorsInFlight)
  if (router.isUndiscovered) await requests.untilDiscovered(router, call)
  const { topology } = router
  const commits = commitsOf(context, consumerGroup, options)
  const groups = [...topology.allGroups()]
  const isLive = ([shard, cursor]: ShardCursor): boolean =>
    decodeCursor(cursor, shard, limits).isForgotten !== true
  // Any replica can prove that the consumer group exists. Only in-sync replicas can prove that it
  // does not.
  let [exists, left] = [false, groups]
  // Each read moves on to the next replica of the placement groups that remain.
  for (let replica = 0; replica < router.shape.replicas && !exists; replica++) {
    const found = await commits.read(left, call)
    exists = found.cursors.some(isLive)
    left = found.left
  }
  exists ||= (await commits.read(left, call, { mayBeOld: true })).cursors.some(isLive)
  // One at a time: a thousand waiting requests would exhaust the request limit of this process.
  for (const group of left) exists ||= (await commits.readInSync(group, call)).some(isLive)
  if (!exists) return false
  // Allow half of the remaining time, so that a silent coordinator cannot use up the whole timeout.
  const timeoutMs = Math.floor(Math.max(0, call.deadlineMs - ports.clock.monotonicMs()) / 2)
  await assertUnused(context, consumerGroup, { ...options, timeoutMs })
  // This is sent before the markers, but not awaited: a silent node would use up the timeout.
  void agreeOnStartTime(context, consumerGroup, null, options)
  // The markers are ordered by placement group, because each group is retried separately if a
  // replica does not answer.
  let markers: ShardCursor[] = []
  for (const group of groups) {
    const some = () => topology.shardsOf(group).map(shard => forgottenMarker(shard, version))
    for (const marker of await requests.inTurn('forgetGroup', call, some)) markers.push(marker)
  }
  while (markers.length > 0) {
    const others = await commits.write(markers, call).catch((error: unknown) => {
      if (!(error instanceof MillpondError) || error.code !== 'GROUP_PAUSED') throw error
      return writeAsAdmin(context, consumerGroup, markers, options)
    })
    // In these shards the group was forgotten earlier, by a process whose clock is ahead of this
    // one.
    markers = others.map(([shard, generation]) => forgottenMarker(shard, generation + 1))
  }
  return true
}

/**
 * Writes the markers as an administrator. A marker ends a pause, so it needs the same role as
 * resuming does (SPEC C30).
 * @param options the timeout applies to each placement group, as it does for a pause
 */
async function writeAsAdmin (
  { router, requests, limits }: ConsumerContext,
  consumerGroup: string,
  markers: readonly ShardCursor[],
  options: CallOptions
): Promise<ReadReply<'commit'>> {
  const { cache, topology } = router
  const asked = { cache, shape: topology.shape, consumerGroup, mayEndPause: true } as const
  const answers: Array<ReadReply<'commit'>> = []
  for (const [group, ofGroup] of groupedBy(markers, ([shard]) => topology.groupOf(shard))) {
    for (const some of splitIntoRequests(ofGroup, limits, limits.maxCursorsPerCommit)) {
      const cursors = some.map(([shard, marker]): [number, Uint8Array] => [shard, marker])
      const call = requests.begin(options)
      const answer = requests.askReplica(router, group, 'commit', { ...asked, cursors }, call)
      answers.push(
        await answer.catch((error: unknown) => {
          throw error instanceof MillpondError ? asPartialFailure(error, MAY_BE_REMOVED) : error
        })
      )
    }
  }
  return answers.flat()
}

function forgottenMarker (shard: number, version: number): ShardCursor {
  return [shard, encodeCursor(forgottenAt(shard, version))]
}
