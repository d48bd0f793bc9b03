/**
 * The heat map of one cache. It asks each node for the shards that it holds, and adds up the
 * replies (SPEC W6). Viewers share a map until the next one is due.
 *
 * `bytes` holds three consecutive little-endian arrays, each with one element per shard:
 *
 *   32 bits   records, on the replica that has the most
 *   32 bits   writes per second * RATE_UNITS, over all nodes
 *   16 bits   placement group * SHARD_STATE_RANGE + SHARD_STATE, or + 0 if no replica answered
 */
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { eachInSteps, runInSlices, type Steps } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'
import { Topology } from '../../engine/topology/topology.js'
import type { ReadContext } from '../../pubsub/context.js'
import { SHARD_STATE, SHARD_STATE_RANGE,
  type HeatReply } from '../../pubsub/requests/heat-protocol.js'
import { isInSync as isInSyncPhase } from '../../replication/membership/phase-names.js'
import { pollPauseMs, type LiveCache, type LiveReplica } from './live-nodes.js'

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
