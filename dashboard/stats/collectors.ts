/**
 * Collects the raw data of the dashboard. The live nodes and the history come from heartbeats and
 * local metrics, and cost no messages. Node statuses, consumer group lag and heat maps are
 * requested only while there is a viewer, and all viewers share the results.
 */
import { ByteReader } from '../../engine/base/bytes.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { ClosedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { eachInSteps, runInSlices, type Steps } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { isSameTopology, Topology } from '../../engine/topology/topology.js'
import type { Cache } from '../../node/cache/cache.js'
import type { LocalNode } from '../../node/lifecycle/local-node.js'
import { HISTOGRAMS, type HistogramName,
  type Histograms } from '../../node/observe/metric-definitions.js'
import type { MonitoredGroup } from '../../pubsub/admin/consumer-groups.js'
import type { ReadContext } from '../../pubsub/context.js'
import { SHARD_STATE, SHARD_STATE_RANGE, type HeatReply } from '../../pubsub/protocol/requests.js'
import type { NodeStatus } from '../../pubsub/protocol/status.js'
import { hasNewerReplicas, type CacheShape } from '../../replication/membership/cache-config.js'
import type { CacheStats, Member } from '../../replication/membership/heartbeat.js'
import { isInSync as isInSyncPhase, type Phase } from '../../replication/membership/phases.js'

interface LiveReplica {
  readonly shape: CacheShape
  /** By placement group. */
  readonly phases: ReadonlyMap<number, Phase>
  readonly writesPerSecond: number
  readonly readsPerSecond: number
  /** Shards that it has yet to split or merge. */
  readonly parentsLeft: number
  readonly isStoreFailing: boolean
  readonly isMemoryPressed: boolean
}

export interface LiveNode {
  readonly name: string
  readonly incarnation: number
  readonly zone: string | undefined
  readonly host: string | undefined
  readonly weight: number
  readonly caches: ReadonlyMap<string, LiveReplica>
}

/** A node that has a placement group, and its phase there. */
export type GroupReplica = readonly [node: string, phase: Phase]

/** This node first, then by name. A node that is cut off from NATS knows only itself. */
export function liveNodesOf ({ name, inside }: LocalNode): LiveNode[] {
  const { self, membership, replicas } = inside
  const own = Array.from(replicas, ([cache, { replicator: { shape, held }, stats }]) => {
    const phases = held.all.map(group => [group, held.phase(group) ?? 'syncing'] as const)
    return [cache, replicaOf(shape, phases, stats)] as const
  })
  const peers = membership.isCutOff ? [] : [...membership.members.values()]
  return [
    {
      name,
      incarnation: 0, // it never changes for this dashboard
      zone: self?.zone,
      host: self?.host,
      weight: self?.weight ?? 1,
      caches: new Map(own)
    },
    ...peers.sort((a, b) => a.id < b.id ? -1 : 1).map(peerOf)
  ]
}

function peerOf ({ id, incarnation, zone, host, weight, caches }: Member): LiveNode {
  const replicas = Object.entries(caches).map(([cache, state]) => {
    const phases = Array.from(state.held, ([group, { phase }]) => [group, phase] as const)
    return [cache, replicaOf(state, phases, state.stats)] as const
  })
  return { name: id, incarnation, zone, host, weight, caches: new Map(replicas) }
}

function replicaOf (
  shape: CacheShape,
  phases: Iterable<readonly [number, Phase]>,
  stats: CacheStats = [0, 0, 0, false, false]
): LiveReplica {
  const [writesPerSecond, readsPerSecond, parentsLeft, isStoreFailing, isMemoryPressed] = stats
  return {
    shape,
    phases: new Map(phases),
    writesPerSecond,
    readsPerSecond,
    parentsLeft,
    isStoreFailing,
    isMemoryPressed
  }
}

export interface LiveCache {
  /** After the latest split, merge or change of replicas that any node has made. */
  readonly shape: CacheShape
  readonly nodes: ReadonlyMap<string, LiveReplica>
  /** By placement group. */
  readonly placement: ReadonlyArray<readonly GroupReplica[]>
}

/** The caches that these nodes run, sorted by name. */
export function liveCachesOf (nodes: readonly LiveNode[]): Map<string, LiveCache> {
  const names = [...new Set(nodes.flatMap(({ caches }) => [...caches.keys()]))].sort()
  return new Map(names.map(cache => [cache, liveCacheOf(nodes, cache)]))
}

function liveCacheOf (all: readonly LiveNode[], cache: string): LiveCache {
  const nodes = new Map<string, LiveReplica>()
  let [byHistory, byReplicas] = [] as Array<CacheShape | undefined>
  for (const { name, caches } of all) {
    const replica = caches.get(cache)
    // A node with other settings has other placement groups under the same numbers.
    if (replica === undefined || !isSameTopology(replica.shape, byHistory ?? replica.shape)) {
      continue
    }
    const { shape } = replica
    nodes.set(name, replica)
    if (byHistory === undefined || (shape.history ?? '') > (byHistory.history ?? '')) {
      byHistory = shape
    }
    if (byReplicas === undefined || hasNewerReplicas(shape, byReplicas)) byReplicas = shape
  }
  const [{ shards, groups, history }, { replicas }] = [byHistory, byReplicas] as [
    CacheShape,
    CacheShape
  ]
  const placement = Array.from({ length: groups }, (): GroupReplica[] => [])
  for (const [name, { phases }] of nodes) {
    for (const [group, phase] of phases) placement[group]?.push([name, phase])
  }
  return { shape: { shards, groups, replicas, ...history && { history } }, nodes, placement }
}

/** The pause between two requests to each node. It grows with the cluster, to bound their rate. */
function pollPauseMs (nodes: number, { maxDashboardNodes }: Limits): number {
  return intervals.dashboardPollMs * Math.ceil(nodes / maxDashboardNodes)
}

/*
 * A SharedPoll is a request whose result all viewers share (SPEC W4). A read never waits: it
 * returns the last result, and starts the next poll if that is due. So there are no polls without a
 * viewer. One poll runs at a time. A failed poll leaves no value, because an old one would be
 * mistaken for the current state.
 */

/** Empty before the first poll has ended. */
export interface Polled<T> {
  readonly value?: T
  /** Only the error code, because the message may quote a key. */
  readonly failure?: string
  /** Since the poll ended. */
  readonly ageMs?: number
}

export class SharedPoll<T> {
  #result: Omit<Polled<T>, 'ageMs'> & { readonly atMs: number } | undefined
  #dueMs = -Infinity
  #readMs = -Infinity
  #lastTookMs = 0
  #isRunning = false
  #isOutdated = false

  /** @param pauseMs computes the pause after a poll from the time that a poll takes */
  constructor (
    private readonly clock: Clock,
    private readonly request: () => Promise<T>,
    private readonly pauseMs: (tookMs: number) => number
  ) {}

  read (): Polled<T> {
    const nowMs = this.clock.monotonicMs()
    // The first viewer in the morning must not be shown the state of last night.
    if (nowMs - Math.max(this.#readMs, this.#dueMs) > intervals.dashboardIdleMs) {
      this.#result = undefined
    }
    this.#readMs = nowMs
    if (!this.#isRunning && (this.#isOutdated || nowMs >= this.#dueMs)) void this.#poll(nowMs)
    if (this.#result === undefined) return {}
    const { atMs, ...result } = this.#result
    return { ...result, ageMs: Math.round(nowMs - atMs) }
  }

  /** The result is known to have changed, so the next poll needs no pause before it. */
  invalidate (): void {
    this.#isOutdated = true
  }

  /** Never rejects. */
  async #poll (begunMs: number): Promise<void> {
    this.#isRunning = true
    this.#isOutdated = false
    let result: Polled<T>
    try {
      result = { value: await this.request() }
    } catch (error) {
      result = { failure: errorCodeOf(error) || 'an error without a code' }
    }
    const atMs = this.clock.monotonicMs()
    // A failure has usually just waited for a timeout, which costs no work, so its pause is capped.
    const maxPauseMs = result.failure === undefined ? Infinity : intervals.monitorMs
    // One slow poll may only have met a stall, and that is when a viewer needs the next one most.
    const tookMs = Math.min(atMs - begunMs, this.#lastTookMs)
    this.#lastTookMs = atMs - begunMs
    this.#dueMs = atMs + Math.min(this.pauseMs(tookMs), maxPauseMs)
    this.#result = { ...result, atMs }
    this.#isRunning = false
  }
}

/* Polls the status of each node that is up, while a viewer is there. */

/**
 * A count visits every record in memory. A node may reuse its count for one millisecond per this
 * many entries, so that counting takes the same small share of its time at any size.
 */
const ENTRIES_PER_MS_OF_AGE = 30
/** The oldest count of records that a dashboard accepts, from a node with millions of them. */
export const DASHBOARD_MAX_COUNT_AGE_MS = 120_000

export class NodeStatuses {
  /** By name and incarnation: a node that has restarted must not show its old status. */
  #polls = new Map<string, SharedPoll<NodeStatus>>()

  constructor (
    private readonly node: LocalNode,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {}

  /** By the name of the node. Starts the polls that are due. */
  read (nodes: readonly LiveNode[]): Map<string, Polled<NodeStatus>> {
    const [before, statuses] = [this.#polls, new Map<string, Polled<NodeStatus>>()]
    this.#polls = new Map()
    for (const { name, incarnation } of nodes) {
      const key = `${name} ${incarnation}`
      const poll = before.get(key) ?? this.#pollOf(name)
      this.#polls.set(key, poll)
      statuses.set(name, poll.read())
    }
    return statuses
  }

  #pollOf (name: string): SharedPoll<NodeStatus> {
    let maxCountAgeMs: number = intervals.dashboardPollMs
    const request = async (): Promise<NodeStatus> => {
      const status = await this.node.statusOf(name, { maxCountAgeMs })
      const entries = Object.values(status.caches).reduce((sum, it) => sum + it.liveEntries, 0)
      maxCountAgeMs = Math.min(
        DASHBOARD_MAX_COUNT_AGE_MS,
        Math.max(intervals.dashboardTickMs, Math.round(entries / ENTRIES_PER_MS_OF_AGE))
      )
      return status
    }
    return new SharedPoll(this.clock, request, () => pollPauseMs(this.#polls.size, this.limits))
  }
}

/*
 * The consumer groups of one cache, with the history of their lag. A poll goes through all unread
 * records, so only a viewer starts one, and the pause after it grows with its duration (SPEC W4).
 */

export type LagPoint = readonly [atMs: number, keys: number, ageMs: number]

export interface ListedGroups {
  /** The limits.maxStatusItems that are furthest behind, sorted by name. */
  readonly groups: readonly MonitoredGroup[]
  readonly unlisted: number
}

/**
 * The pause after a measurement of lag is this many times its duration. That is less than for the
 * metrics, because a person waits for these, and they stop when the page is closed.
 */
const LAG_PAUSE_FACTOR = 9
/** Points of the fine history of a dashboard, and of the lag of one consumer group. */
export const MAX_RECENT_POINTS = 300

export class GroupLags {
  readonly #poll: SharedPoll<ListedGroups>
  /** By group, the last MAX_RECENT_POINTS polls. */
  #histories = new Map<string, readonly LagPoint[]>()
  /** It remembers earlier polls, for the trend. */
  #monitor: AsyncGenerator<MonitoredGroup[], void, undefined> | undefined
  /** By group, what an action has changed, until a poll that began after it has ended. */
  readonly #changes = new Map<string, Partial<MonitoredGroup>>()

  constructor (
    private readonly cache: Cache,
    private readonly clock: Clock,
    private readonly limits: Limits
  ) {
    const pauseMs = (tookMs: number): number =>
      Math.max(intervals.dashboardPollMs, tookMs * LAG_PAUSE_FACTOR)
    this.#poll = new SharedPoll(clock, () => this.#next(), pauseMs)
  }

  read (): Polled<ListedGroups> {
    const polled = this.#poll.read()
    if (polled.value === undefined || this.#changes.size === 0) return polled
    const groups = polled.value.groups.map(it => ({ ...it, ...this.#changes.get(it.name) }))
    return { ...polled, value: { ...polled.value, groups } }
  }

  /** An action has changed a group. Viewers see that at once, however long a poll takes. */
  changed (group: string, change: Partial<MonitoredGroup>): void {
    this.#changes.set(group, { ...this.#changes.get(group), ...change })
    this.#poll.invalidate()
  }

  /**
   * Call it while the cache is unreachable, so that a failed poll is repeated as soon as it is
   * back.
   */
  interrupted (): void {
    this.#poll.invalidate()
  }

  historyOf (group: string): readonly LagPoint[] {
    return this.#histories.get(group) ?? []
  }

  async #next (): Promise<ListedGroups> {
    const { maxStatusItems } = this.limits
    const monitor = this.#monitor ?? this.cache.monitorGroups({ everyMs: 1 })
    const earlier = new Map(this.#changes)
    this.#monitor = undefined // a generator that throws has ended
    const { done, value } = await monitor.next()
    if (done === true) throw new ClosedError('the node closes')
    this.#monitor = monitor
    for (const [name, change] of earlier) {
      if (this.#changes.get(name) === change) this.#changes.delete(name)
    }
    const groups = value.sort((a, b) => b.lag.ageMs - a.lag.ageMs).slice(0, maxStatusItems)
      .sort((a, b) => a.name < b.name ? -1 : 1)
    const atMs = Math.round(this.clock.wallMs())
    this.#histories = new Map(groups.map(({ name, lag }) => {
      const point: LagPoint = [atMs, lag.keys, lag.ageMs]
      return [name, [...this.historyOf(name), point].slice(-MAX_RECENT_POINTS)]
    }))
    return { groups, unlisted: value.length - groups.length }
  }
}

/*
 * The heat map of one cache. It asks each node for the shards that it holds, and adds up the
 * replies (SPEC W6). Viewers share a map until the next one is due.
 *
 * `bytes` holds three consecutive little-endian arrays, each with one element per shard:
 *
 *   32 bits   records, on the replica that has the most
 *   32 bits   writes per second * RATE_UNITS, over all nodes
 *   16 bits   placement group * SHARD_STATE_RANGE + SHARD_STATE, or + 0 if no replica answered
 */

export interface HotKey {
  readonly key: string
  readonly shard: number
  readonly writesPerSecond: number
}

export interface HeatMap {
  readonly bytes: Uint8Array
  /** The number of the first shard. */
  readonly firstShard: number
  /** False while the nodes have only just begun to count. */
  readonly hasRates: boolean
  /** The nodes whose writes are missing. */
  readonly unanswered: readonly string[]
  /** The hottest first. Only for viewers who may read records. */
  readonly keys: readonly HotKey[]
}

type Answer = readonly [replica: LiveReplica, reply: HeatReply]

export class ClusterHeat {
  #last: { readonly map: Promise<HeatMap>, freshUntilMs: number } | undefined
  #topology: Topology | undefined

  /** @param readers those of the cache */
  constructor (private readonly readers: ReadContext) {}

  read (cache: LiveCache): Promise<HeatMap> {
    const { ports: { clock }, limits } = this.readers
    const nowMs = clock.monotonicMs()
    if (this.#last !== undefined && nowMs < this.#last.freshUntilMs) return this.#last.map
    const pauseMs = Math.min(pollPauseMs(cache.nodes.size, limits), intervals.heatIdleMs / 2)
    // Expire early, because a viewer that polls at this interval is slightly early half of the
    // time.
    const map = this.#collect(cache).finally(() => last.freshUntilMs = nowMs + pauseMs * 0.8)
    const last = this.#last = { map, freshUntilMs: Infinity }
    return map
  }

  async #collect ({ shape, nodes }: LiveCache): Promise<HeatMap> {
    const { router: { cache }, requests } = this.readers
    if (this.#topology?.history !== (shape.history ?? '')) this.#topology = new Topology(shape)
    const topology = this.#topology
    const call = requests.begin({ timeoutMs: intervals.dashboardPollMs })
    const [answers, unanswered] = [[] as Answer[], [] as string[]]
    await Promise.all(
      Array.from(
        nodes,
        ([node, replica]) =>
          requests.ask(node, 'heat', { cache, shape: topology.shape }, call).then(
            reply => void answers.push([replica, reply]),
            () => void unanswered.push(node)
          )
      )
    )
    return {
      bytes: await runInSlices(this.#merge(topology, answers), this.readers) as Uint8Array,
      firstShard: topology.shardAt(0),
      hasRates: answers.some(([, { hasRates }]) => hasRates),
      unanswered: unanswered.sort(),
      keys: this.#hotKeys(topology, answers)
    }
  }

  *#merge (topology: Topology, answers: readonly Answer[]): Steps<Uint8Array> {
    const [{ limits }, { shards }, first] = [this.readers, topology.shape, topology.shardAt(0)]
    const buffer = new ArrayBuffer(shards * 10)
    const records = new Uint32Array(buffer, 0, shards)
    const rates = new Uint32Array(buffer, shards * 4, shards)
    const places = new Uint16Array(buffer, shards * 8, shards)
    yield* eachInSteps(topology.allShards(), limits, shard => {
      places[shard - first] = topology.groupOf(shard) * SHARD_STATE_RANGE
    })
    for (const [{ phases }, { groups }] of answers) {
      for (const [group, bytes] of groups) {
        // A replica that is still fetching accepts writes, but its record counts are incomplete.
        const [reader, isInSync] = [new ByteReader(bytes), isInSyncPhase(phases.get(group))]
        yield* eachInSteps(topology.shardsOf(group), limits, shard => {
          const [at, contents] = [shard - first, reader.count()]
          rates[at] = (rates[at] as number) + reader.count()
          if (!isInSync) return
          records[at] = Math.max(records[at] as number, Math.floor(contents / SHARD_STATE_RANGE))
          const known = (places[at] as number) % SHARD_STATE_RANGE
          // A shard counts as in memory if any replica has it there.
          if (known === SHARD_STATE.resident) return
          places[at] = group * SHARD_STATE_RANGE + contents % SHARD_STATE_RANGE
        })
      }
      yield
    }
    return new Uint8Array(buffer)
  }

  #hotKeys (topology: Topology, answers: readonly Answer[]): HotKey[] {
    const rates = new Map<string, number>()
    for (const [key, rate] of answers.flatMap(([, { keys }]) => keys)) {
      rates.set(key, (rates.get(key) ?? 0) + rate)
    }
    return [...rates].sort((a, b) => b[1] - a[1]).slice(0, this.readers.limits.maxHotKeys)
      .map(([key, writesPerSecond]) => ({ key, shard: topology.shardOf(key), writesPerSecond }))
  }
}

/*
 * The throughput of the cluster and the latencies of this node over time (SPEC W5). Throughput is
 * the sum of the rates in heartbeats. Latencies are the differences of the histograms of the
 * metrics, and a quantile is interpolated within its bucket, as Prometheus does it.
 *
 * It keeps a fixed number of points. What was not observed in a step is null, and never 0.
 */

const ANSWERS = 'millpond_answer_duration_seconds'
const SOURCES = {
  /** Calls of the node's own program. */
  put: ['millpond_put_duration_seconds'],
  get: ['millpond_get_duration_seconds'],
  /** Answers to other processes. */
  writeAnswer: [ANSWERS, 'request="write"'],
  getAnswer: [ANSWERS, 'request="get"'],
  pollAnswer: [ANSWERS, 'request="poll"'],
  store: ['millpond_store_commit_duration_seconds'],
  replication: ['millpond_replication_delay_seconds']
} as const satisfies Record<string, readonly [name: HistogramName, labels?: string]>
type Latency = keyof typeof SOURCES
const LATENCIES = Object.keys(SOURCES) as Latency[]

/** The cumulative bucket counts of each histogram. */
export type BucketCounts = Readonly<Record<Latency, Float64Array>>

export type Throughput = readonly [writesPerSecond: number, readsPerSecond: number]

type Quantiles = readonly [p50Ms: number | null, p99Ms: number | null]

export type HistoryPoint = Readonly<Record<Latency, Quantiles>> & {
  /** The end of its step, by the wall clock. */
  readonly atMs: number,
  /** By cache. Null if this node was cut off for the whole step. */
  readonly caches: Readonly<Record<string, Throughput>> | null
}

const byLatency = <T>(of: (name: Latency) => T): Record<Latency, T> =>
  Object.fromEntries(LATENCIES.map(name => [name, of(name)])) as Record<Latency, T>

const threeDigits = (value: number): number => Number(value.toPrecision(3))

export function bucketCountsOf (histograms: Histograms): BucketCounts {
  const countsOf = (source: readonly [HistogramName, string?]) => histograms.counts(...source)
  return byLatency(name => countsOf(SOURCES[name]))
}

/** @returns the last bound for a quantile beyond it; null if nothing was counted */
function quantileMs (counts: Float64Array, boundsMs: readonly number[], share: number) {
  let rank = counts.reduce((sum, count) => sum + count) * share
  if (rank === 0) return null
  for (const [at, toMs] of boundsMs.entries()) {
    const [count, fromMs] = [counts[at] as number, boundsMs[at - 1] ?? 0]
    if (rank <= count) return threeDigits(fromMs + (toMs - fromMs) * rank / count)
    rank -= count
  }
  return boundsMs.at(-1) as number
}

export class History {
  readonly points: HistoryPoint[] = []
  #last: { readonly buckets: BucketCounts, readonly atMs: number } | undefined
  /** The samples of throughput in this step, and their sums by cache. */
  #samples = 0
  readonly #sums = new Map<string, Throughput>()
  #json: string | undefined

  constructor (private readonly stepMs: number, private readonly maxPoints: number) {}

  /**
   * Adds a point if a step has gone by. A timer may be a little early.
   * @param throughput by cache; undefined while it is not known
   */
  add (
    buckets: BucketCounts,
    throughput: ReadonlyMap<string, Throughput> | undefined,
    clock: Clock
  ): void {
    if (throughput !== undefined) this.#samples++
    for (const [cache, [writes, reads]] of throughput ?? []) {
      const sums = this.#sums.get(cache) ?? [0, 0]
      this.#sums.set(cache, [sums[0] + writes, sums[1] + reads])
    }
    const atMs = clock.monotonicMs()
    const last = this.#last ??= { buckets, atMs }
    if (atMs - last.atMs < this.stepMs - Math.min(this.stepMs, 1000) / 2) return
    const latencies = byLatency((name): Quantiles => {
      const counts = buckets[name].map((count, at) => count - (last.buckets[name][at] as number))
      const [, boundsMs] = HISTOGRAMS[SOURCES[name][0]]
      return [quantileMs(counts, boundsMs, 0.5), quantileMs(counts, boundsMs, 0.99)]
    })
    this.points.push({ atMs: Math.round(clock.wallMs()), caches: this.#takeMeans(), ...latencies })
    if (this.points.length > this.maxPoints) this.points.shift()
    this.#last = { buckets, atMs }
    this.#json = undefined
  }

  #takeMeans (): HistoryPoint['caches'] {
    const samples = this.#samples
    const means = Array.from(
      this.#sums,
      (
        [cache, [writes, reads]]
      ): [string, Throughput] => [cache, [threeDigits(writes / samples),
        threeDigits(reads / samples)]]
    )
    this.#samples = 0
    this.#sums.clear()
    return samples === 0 ? null : Object.fromEntries(means)
  }

  /** Serialized once per new point, however many viewers request it. */
  get json (): string {
    const { stepMs, points } = this
    return this.#json ??= JSON.stringify({ stepMs, points })
  }
}
