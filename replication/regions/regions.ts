/**
 * One cache on one node, towards the other regions (docs/regions.md, SPEC R50 to R57). A region is
 * a cluster of its own, with its own members, placement and consumer groups. Regions share the logs
 * of their shards, and nothing else.
 *
 *   region us                                      region eu
 *   a shard changes --> Offers ---- offer -------> RegionSources --> RegionBacklog
 *                 RegionServer <--- state vector -- RegionForwarder <--'
 *                              ---- diff --------> Arrivals --> a delta for the other replicas
 *                 RegionServer <--- seen? --------- RemoteProgress <-- maintenance
 */
import { runAllSteps } from '../../engine/base/every-step.js'
import { EMPTY_VECTOR, meet, type StateVector } from '../../engine/base/state-vector.js'
import type { Timer } from '../../engine/ports.js'
import { regionHeartbeatMs } from '../../engine/timing.js'
import type { CacheContext, RegionNames } from '../contexts.js'
import { isUnreachable } from '../peers/peer-client.js'
import { TombstonePins } from '../upkeep/spared-shards.js'
import type { OtherRegions, StabilityParts } from '../upkeep/stability.js'
import type { RegionDiffApplierParts } from './arrivals.js'
import { ForwarderElection, type ElectionParts } from './election.js'
import { Offers } from './offers.js'
import { RegionLink, type RegionLinkParts } from './region-link.js'

export class Regions implements OtherRegions {
  readonly leads: boolean
  readonly election: ForwarderElection
  readonly offers: Offers
  readonly spared: TombstonePins
  readonly #context: CacheContext
  readonly #links: readonly RegionLink[]
  #timer: Timer | undefined
  #closed = false

  constructor (
    context: CacheContext,
    { cluster, others }: RegionNames,
    parts: RegionDiffApplierParts & ElectionParts & Omit<StabilityParts, 'regions'>
  ) {
    this.#context = context
    this.leads = others.every(other => cluster < other)
    const spared = this.spared = new TombstonePins(context)
    const election = this.election = new ForwarderElection(context, parts)
    const offers = this.offers = new Offers(context, { ...parts, election }, offer => {
      for (const { wire } of this.#links) wire.offer(offer)
    })
    const claims: RegionLinkParts['claims'] = { diffs: new Map(), blocks: new Map() }
    let turn = 0
    // Regions take turns to go first, or a busy one would keep its shards leased from the others.
    const onDone = (): void => {
      const first = turn++ % others.length
      for (const link of [...this.#links.slice(first), ...this.#links.slice(0, first)]) {
        link.forwarder.go()
      }
    }
    this.#links = others.map(region => {
      const fartherLives = (): number[] =>
        this.#links.filter(link => link.region !== region).flatMap(({ seen }) => seen.lives)
      const shared = { cluster, election, offers, spared, claims, onDone, fartherLives }
      return new RegionLink(context, region, { ...parts, ...shared })
    })
    const forget = (group: number): void => {
      for (const link of this.#links) link.forget(group)
      offers.soon()
    }
    parts.held.listen({ taken: () => {}, dropped: forget, proven: forget })
    this.#plan()
  }

  #plan (): void {
    const { ports, timing } = this.#context
    this.#timer = ports.timers.after(regionHeartbeatMs(timing), () => {
      this.#plan()
      this.election.look()
      this.offers.send()
      for (const link of this.#links) link.look()
    })
  }

  /** Drops all per-shard state, which refers to parent shards after a split (SPEC R56). */
  followSplit (): void {
    for (const part of [this.offers, this.spared, ...this.#links]) part.followSplit()
  }

  async seenByAll (
    group: number,
    here: ReadonlyMap<number, StateVector>
  ): Promise<Map<number, StateVector>> {
    const { cache, onEvent } = this.#context
    const there = await Promise.all(
      this.#links.map(({ seen, region }) =>
        seen.ask(group, [...here.keys()]).catch((error: unknown) => {
          if (!this.#closed && !isUnreachable(error)) {
            onEvent({ type: 'region-failed', cache, region, error })
          }
          return undefined
        })
      )
    )
    return new Map(
      [...here].map((
        [shard, stable]
      ) => [shard,
        there.reduce<StateVector>((all, its) => meet(all, its?.get(shard) ?? EMPTY_VECTOR), stable)]
      )
    )
  }

  positionsIn (shard: number): StateVector[] {
    return this.#links.flatMap(({ seen }) => seen.read.get(shard) ?? [])
  }

  get lives (): number[] {
    return this.#links.flatMap(({ seen }) => [...seen.lives, ...seen.fartherLives])
  }

  get status (): Array<RegionLink['status']> {
    return this.#links.map(link => link.status)
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
    runAllSteps([this.offers, ...this.#links].map(part => () => part.close()))
  }
}
