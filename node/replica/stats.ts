/**
 * The statistics of one cache on one node: write and read rates, record counts, and writes by shard
 * and by key for the heat map. For the rates, calls only increment two counters, which are sampled
 * whenever a rate is requested, as each heartbeat does.
 */
import { ByteWriter } from '../../engine/base/bytes.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock, Ports, Timer } from '../../engine/ports.js'
import { eachInSteps, runInSlices, type Steps } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { RATE_UNITS, SHARD_STATE, SHARD_STATE_RANGE,
  type HeatReply } from '../../pubsub/protocol/requests.js'
import { isInSync } from '../../replication/membership/phases.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ShardCounts } from '../../storage/residency.js'
import type { ShardSet } from '../../storage/shard-set.js'

export interface TrafficCounts {
  readonly writes: number
  readonly reads: number
}

export interface TrafficRates {
  readonly writesPerSecond: number
  readonly readsPerSecond: number
}

/** Heartbeats carry the rates of the last second, for charts. */
export const HEARTBEAT_WINDOW_MS = 1000
/** A status uses a longer window, which gives steadier rates. */
export const STATUS_WINDOW_MS = 5000
const MIN_SAMPLE_GAP_MS = 200

export class Traffic {
  /** The oldest first. Only that one is older than STATUS_WINDOW_MS. */
  readonly #samples: Array<TrafficCounts & { readonly atMs: number }> = []

  constructor (private readonly clock: Clock, private readonly count: () => TrafficCounts) {}

  /** The mean since the latest sample that is at least `windowMs` old, or since the first one. */
  rates (windowMs: number): TrafficRates {
    const samples = this.#samples
    const now = { ...this.count(), atMs: this.clock.monotonicMs() }
    if (now.atMs - (samples.at(-1)?.atMs ?? -Infinity) >= MIN_SAMPLE_GAP_MS) samples.push(now)
    while (now.atMs - (samples[1]?.atMs ?? Infinity) >= STATUS_WINDOW_MS) samples.shift()
    const from = samples.findLast(({ atMs }) => now.atMs - atMs >= windowMs) ?? samples[0] ?? now
    const seconds = Math.max(now.atMs - from.atMs, MIN_SAMPLE_GAP_MS) / 1000
    return {
      writesPerSecond: roundRate((now.writes - from.writes) / seconds),
      readsPerSecond: roundRate((now.reads - from.reads) / seconds)
    }
  }
}

/** Whole numbers are shorter in a heartbeat, but a low rate must not become 0. */
function roundRate (rate: number): number {
  return rate < 10 ? Math.round(rate * 10) / 10 : Math.round(rate)
}

/* Record counts. Counting visits every record, so the result is cached. */

export interface RecordCount {
  readonly totals: ShardCounts
  /** Only the placement groups that were in sync when the count began. */
  readonly byGroup: ReadonlyMap<number, number>
  readonly atMs: number
}

/** A count that lacks a placement group is repeated this many times sooner. */
const INCOMPLETE_SPEEDUP = 4

export class RecordCounts {
  #last: RecordCount | undefined

  constructor (private readonly clock: Clock, private readonly limits: Limits) {}

  /** @param maxAgeMs 0 always counts */
  *get ({ shards, held }: Replicator, maxAgeMs: number): Steps<RecordCount> {
    const [last, atMs] = [this.#last, this.clock.monotonicMs()]
    const inSync = held.all.filter(group => isInSync(held.phase(group)))
    if (last !== undefined && maxAgeMs > 0) {
      const isComplete = inSync.every(group => last.byGroup.has(group))
      if (atMs - last.atMs <= maxAgeMs / (isComplete ? 1 : INCOMPLETE_SPEEDUP)) return last
    }
    const byGroup = new Map(inSync.map(group => [group, 0]))
    const totals = yield* shards.counts(this.limits, (group, records) => {
      const sum = byGroup.get(group)
      if (sum !== undefined) byGroup.set(group, sum + records)
    })
    return this.#last = { totals, byGroup, atMs }
  }
}

/**
 * Finds the most frequent keys of a stream in bounded memory, with the algorithm of Misra and
 * Gries. An add takes constant time on average. A count is never too high, and is too low by at
 * most the number of adds divided by the capacity.
 */
const NEGLIGIBLE_COUNT = 0.1

export class HotKeys {
  readonly #counts = new Map<string, { count: number }>()

  constructor (private readonly capacity: number) {}

  add (key: string): void {
    const counter = this.#counts.get(key)
    if (counter !== undefined) counter.count++
    else if (this.#counts.size < this.capacity) this.#counts.set(key, { count: 1 })
    else {
      for (const [other, each] of this.#counts) if (--each.count <= 0) this.#counts.delete(other)
    }
  }

  /** Multiplies all counts by `factor`, so that earlier adds weigh less. */
  decay (factor: number): void {
    for (const [key, counter] of this.#counts) {
      if ((counter.count *= factor) < NEGLIGIBLE_COUNT) this.#counts.delete(key)
    }
  }

  /** The most frequent first. */
  top (limit: number): Array<[key: string, count: number]> {
    return Array.from(this.#counts, ([key, { count }]): [string, number] => [key, count])
      .sort((a, b) => b[1] - a[1]).slice(0, limit)
  }
}

/*
 * Counts the writes that this node accepts, by shard and by key, for the heat map (SPEC W6). Each
 * write is accepted by one node, so the rates of all nodes add up to those of the cluster.
 *
 * Counting starts with the first request, and stops when none has come for a while. While it is
 * off, a write costs one check. While it is on, a write costs an increment, and a bounded number of
 * writes per second are also counted by key. Counts decay, so a rate is the mean of the last few
 * seconds. A sample is computed in steps, is shared by all callers, and loads no cold shard.
 */

/** After this time a write weighs 1/e as much. */
const DECAY_MS = 4000

interface Counters {
  /** The splits and merges that determine the shard numbers. */
  readonly history: string
  /** Indexed by the shard's offset from the first shard. */
  readonly writes: Float32Array
  readonly keys: HotKeys
  /** On average, one in this many writes is counted by key. */
  stride: number
  /** The time that the counts cover. It decays with them. */
  spanMs: number
  sampledMs: number
}

/** Keys that a node counts for a heat map. It finds each key with over 1/1024 of its writes. */
const MAX_HOT_KEY_COUNTERS = 1024

export class ShardHeat {
  #counters: Counters | undefined
  #sample: { readonly reply: Promise<HeatReply>, freshUntilMs: number } | undefined
  #idle: Timer | undefined

  constructor (
    private readonly replicator: Replicator,
    private readonly context: { readonly ports: Ports, readonly limits: Limits }
  ) {}

  sample (): Promise<HeatReply> {
    const { clock, timers } = this.context.ports
    if (this.#counters?.history !== this.replicator.topology.history) this.close()
    this.#idle?.cancel()
    this.#idle = timers.after(intervals.heatIdleMs, () => this.close())
    const nowMs = clock.monotonicMs()
    if (this.#sample !== undefined && nowMs < this.#sample.freshUntilMs) return this.#sample.reply
    const steps = this.#read(this.#counters ??= this.#start(nowMs), nowMs)
    const reply = (runInSlices(steps, this.context) as Promise<HeatReply>)
      .finally(() => sample.freshUntilMs = nowMs + intervals.dashboardTickMs)
    const sample = this.#sample = { reply, freshUntilMs: Infinity }
    return reply
  }

  /** Stops counting, and frees the counters. */
  close (): void {
    this.#idle?.cancel()
    this.replicator.writes.onTaken =
      this.#counters =
      this.#sample =
      this.#idle =
        undefined
  }

  #start (nowMs: number): Counters {
    const { topology, shape } = this.replicator
    const [writes, first] = [new Float32Array(shape.shards), topology.shardAt(0)]
    const keys = new HotKeys(MAX_HOT_KEY_COUNTERS)
    const { history } = topology
    const counters = { history, writes, keys, stride: 1, spanMs: 0, sampledMs: nowMs }
    // The Random port is too slow for each write, so it only seeds a linear congruential generator.
    let [skip, random] = [0, this.context.ports.random.uint32()]
    this.replicator.writes.onTaken = (shard, key) => {
      // During a split, a parent takes the writes of its children.
      const place = (shard < first ? topology.shardOf(key) : shard) - first
      if (place < writes.length) writes[place] = (writes[place] as number) + 1
      if (skip-- > 0) return
      keys.add(key)
      // A fixed gap could always miss a key that has a fixed position in a writer's loop.
      random = (Math.imul(random, 1_664_525) + 1_013_904_223) | 0
      skip = (random >>> 16) % (2 * counters.stride - 1)
    }
    return counters
  }

  *#read (counters: Counters, nowMs: number): Steps<HeatReply> {
    const { replicator: { shards, held, topology }, context: { limits } } = this
    const elapsedMs = nowMs - counters.sampledMs
    const spanMs = counters.spanMs + elapsedMs
    const perSecond = spanMs === 0 ? 0 : 1000 / spanMs
    const writes = counters.writes.slice()
    const keys = counters.keys.top(limits.maxHotKeys).filter(([, count]) => count > 1)
      .map((
        [key, count]
      ): [string, number] => [key, roundRate(count * counters.stride * perSecond)])
    const total = writes.reduce((sum, count) => sum + count) * perSecond
    const stride = Math.max(1, Math.ceil(total / limits.maxHotKeySamplesPerSecond))
    const factor = Math.exp(-elapsedMs / DECAY_MS)
    counters.writes.set(writes.map(count => count * factor))
    counters.keys.decay(factor * counters.stride / stride)
    Object.assign(counters, { stride, spanMs: spanMs * factor, sampledMs: nowMs })

    const [first, groups] = [topology.shardAt(0), [] as HeatReply['groups']]
    for (const group of held.all) {
      const writer = ByteWriter.begin()
      yield* eachInSteps(topology.shardsOf(group), limits, shard => {
        writer.count(recordsAndState(shards, shard))
        writer.count(Math.round((writes[shard - first] ?? 0) * perSecond * RATE_UNITS))
      })
      groups.push([group, writer.end()])
      yield
    }
    return { hasRates: spanMs > 0, groups, keys }
  }
}

/**
 * In memory, a deleted record counts until its tombstone is purged, because excluding it would need
 * a scan.
 */
function recordsAndState (shards: ShardSet, shard: number): number {
  if (shards.isSpilled(shard)) {
    return shards.coldMetadata.get(shard).facts.records * SHARD_STATE_RANGE + SHARD_STATE.cold
  }
  const found = shards.at(shard)
  switch (found.state) {
    case 'resident':
      return found.shard.index.size * SHARD_STATE_RANGE + SHARD_STATE.resident
    case 'cold':
      return found.facts.counts.records * SHARD_STATE_RANGE + SHARD_STATE.cold
    case 'absent':
      return SHARD_STATE.empty
  }
}
