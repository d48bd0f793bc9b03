/**
 * All shards of a cache as this node has them, for the heat map (SPEC W6). A sample is three
 * arrays behind each other, little-endian, each with an element for each shard:
 *
 *   32 bits   records. In memory, deleted ones count until their tombstones are dropped: to tell
 *             them apart would walk through all records
 *   16 bits   changes per second: writes taken here, and deltas of peers
 *   16 bits   placement group × 4 + one of SHARD_STATES
 *
 *   invariants   changes are counted only from a sample on, until none was asked for a while
 *                viewers share a sample for most of a second; it is made in steps
 *                no shard is flushed or read back
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { eachInSteps, inTurns, type Steps } from '../../engine/steps.js'
import { intervals } from '../../engine/timing.js'
import type { TurnPorts } from '../../engine/turns.js'
import type { CacheReplica } from '../../node/replica/cache-replica.js'
import type { ShardSet } from '../../storage/shard-set.js'

export const SHARD_STATES = ['elsewhere', 'empty', 'resident', 'cold'] as const
const [ELSEWHERE, EMPTY, RESIDENT, COLD] = [0, 1, 2, 3]
const MOST_CHANGES = 0xffff
/** Folds and dropped tombstones are no changes, so each shard is counted anew now and then. */
const RECOUNT_EVERY = 64

export interface HeatSample {
  readonly bytes: Uint8Array
  /** The time over which changes were counted; 0 in a first sample, which knows none. */
  readonly spanMs: number
  /** The number of the first shard in it. */
  readonly least: number
}

interface HeatCounting {
  readonly least: number
  /** By shard, since the last sample. */
  readonly changes: Uint32Array
  samples: number
  last?: { readonly view: DataView, readonly atMs: number }
}

export class ShardHeat {
  #counting: HeatCounting | undefined
  #sample: Promise<HeatSample> | undefined
  /** Infinity while a sample is made. */
  #sampledMs = -Infinity

  constructor (
    private readonly replica: CacheReplica,
    private readonly clock: Clock,
    private readonly context: { readonly ports: TurnPorts, readonly limits: Limits }
  ) {}

  sample (): Promise<HeatSample> {
    const nowMs = this.clock.monotonicMs()
    // A viewer that asks each second is a little early half of the time.
    const isFresh = nowMs - this.#sampledMs < intervals.dashboardTickMs * 0.8
    if (this.#sample !== undefined && isFresh) return this.#sample
    this.#sampledMs = Infinity
    const made = inTurns(this.#steps(nowMs), this.context) as Promise<HeatSample>
    return this.#sample = made.finally(() => this.#sampledMs = nowMs)
  }

  /** Lets go of all where no sample was asked for a while. */
  rest (): void {
    if (this.clock.monotonicMs() - this.#sampledMs > intervals.dashboardIdleMs) this.close()
  }

  close (): void {
    if (this.#counting !== undefined) this.replica.onChange = undefined
    this.#counting = this.#sample = undefined
  }

  #begin (): HeatCounting {
    const { shape, topology } = this.replica.replicator
    const [changes, least] = [new Uint32Array(shape.shards), topology.shardAt(0)]
    this.replica.onChange = shard => {
      if (shard - least < changes.length) changes[shard - least] = (changes[shard - least] ?? 0) + 1
    }
    return { changes, least, samples: 0 }
  }

  *#steps (atMs: number): Steps<HeatSample> {
    const { shards, held, topology } = this.replica.replicator
    if (this.#counting?.least !== topology.shardAt(0)) this.#counting = this.#begin()
    const [counting, least] = [this.#counting, topology.shardAt(0)]
    const { changes, changes: { length }, last } = counting
    const spanMs = atMs - (last?.atMs ?? atMs)
    const view = new DataView(new ArrayBuffer(length * 8))
    const round = counting.samples++ % RECOUNT_EVERY
    yield* eachInSteps(topology.allShards(), this.context.limits, number => {
      const [shard, group] = [number - least, topology.groupOf(number)]
      const changed = changes[shard] as number
      const found = shards.at(number)
      const state = found.state === 'absent'
        ? held.has(group) ? EMPTY : ELSEWHERE
        : found.state === 'cold'
        ? COLD
        : RESIDENT
      const placeAt = length * 6 + shard * 2
      const isAsBefore = last !== undefined && changed === 0 && shard % RECOUNT_EVERY !== round &&
        last.view.getUint16(placeAt, true) % 4 === state
      const records = isAsBefore ? last.view.getUint32(shard * 4, true) : recordsIn(shards, number)
      view.setUint32(shard * 4, records, true)
      view.setUint16(placeAt, group * 4 + state, true)
      changes[shard] = 0
      if (changed === 0 || spanMs === 0) return
      const heat = Math.min(MOST_CHANGES, Math.max(1, Math.round(changed * 1000 / spanMs)))
      view.setUint16(length * 4 + shard * 2, heat, true)
    })
    counting.last = { view, atMs }
    return { bytes: new Uint8Array(view.buffer), spanMs: Math.round(spanMs), least }
  }
}

function recordsIn (shards: ShardSet, shard: number): number {
  if (shards.isSpilled(shard)) return shards.rows.get(shard).facts.records // without its digest
  const found = shards.at(shard)
  switch (found.state) {
    case 'resident':
      return found.shard.index.size
    case 'cold':
      return found.facts.counts.records
    case 'absent':
      return 0
  }
}
