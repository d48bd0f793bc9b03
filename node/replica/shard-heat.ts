/**
 * Counts the writes that this node accepts, by shard and by key, for the heat map (SPEC W6). Each
 * write is accepted by one node, so the rates of all nodes add up to those of the cluster.
 *
 * Counting starts with the first request, and stops when none has come for a while. While it is
 * off, a write costs one check. While it is on, a write costs an increment, and a bounded number of
 * writes per second are also counted by key. Counts decay, so a rate is the mean of the last few
 * seconds. A sample is computed in steps, is shared by all callers, and loads no cold shard.
 */
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports, Timer } from '../../engine/ports.js'
import { eachInSteps, runInSlices, type Steps } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'
import { RATE_UNITS, SHARD_STATE, SHARD_STATE_RANGE,
  type HeatReply } from '../../pubsub/requests/heat-protocol.js'
import type { Replicator } from '../../replication/replicator.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { HotKeys } from './hot-keys.js'
import { roundRate } from './traffic.js'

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
    const keys = new HotKeys(this.context.limits.maxHotKeyCounters)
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
    return shards.rows.get(shard).facts.records * SHARD_STATE_RANGE + SHARD_STATE.cold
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
