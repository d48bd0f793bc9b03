/**
 * Connects one cache on one node to the other regions (docs/regions.md, SPEC R50 to R57). A region
 * is a separate cluster, with its own members, placement and consumer groups. Regions share the
 * logs of their shards, and nothing else.
 *
 *   region us                                      region eu
 *   a shard changes --> Offers ---- offer -------> RegionSources --> RegionBacklog
 *                 RegionServer <--- state vector -- RegionForwarder <--'
 *                              ---- diff --------> RegionDiffApplier --> a delta for the replicas
 *                 RegionServer <--- seen? --------- RemoteProgress <-- maintenance
 */
import { runAllSteps } from '../../engine/async/concurrency.js'
import { decodeStateVector, EMPTY_VECTOR, meet,
  type StateVector } from '../../engine/base/state-vector.js'
import { EnvelopeError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { regionHeartbeatMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext, RegionNames } from '../contexts.js'
import { decodeOrRefuse } from '../groups/sketches.js'
import { TombstonePins, type OtherRegions, type StabilityParts } from '../maintenance/stability.js'
import { isUnreachable } from '../peers/peer-client.js'
import { RegionBacklog, RegionSources, type RegionLinkState } from './region-backlog.js'
import { RegionDiffApplier, RegionForwarder, type ForwarderParts,
  type RegionDiffApplierParts } from './region-forwarder.js'
import { RegionChannel } from './region-protocol.js'
import { ForwarderElection, Offers, RegionServer, type ElectionParts,
  type RegionServerParts } from './region-server.js'

/*
 * Tracks which entries one other region has seen, for local maintenance (SPEC R53, R54). A region
 * counts like a replica: while it does not reply, nothing is stable.
 *
 * Its report counts only once all entries that it names have arrived here, because a tombstone may
 * hide one of them. A region that takes writes is always slightly ahead. So a report that does not
 * count yet is kept until the next one arrives, and may count then.
 */

interface RemoteProgressParts {
  readonly shards: ShardSet
  readonly wire: RegionChannel
  readonly sources: RegionSources
}

class RemoteProgress {
  /** The incarnations of that region, from its last report. */
  lives: readonly number[] = []
  /** The incarnations of the regions that it is linked to, except this one. */
  fartherLives: readonly number[] = []
  /** By shard, the entries that its consumer groups had seen at the last report. */
  readonly read = new Map<number, StateVector>()
  readonly #context: CacheContext
  readonly #parts: RemoteProgressParts
  readonly #early = new Map<number, StateVector>()

  constructor (context: CacheContext, parts: RemoteProgressParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * @returns by shard, what all its replicas have seen
   * @throws whatever RegionChannel.ask throws
   */
  async ask (group: number, page: readonly number[]): Promise<Map<number, StateVector>> {
    const { limits, timing, topology } = this.#context
    const { shards, wire, sources } = this.#parts
    const [source, seen] = [sources.of(group), new Map<number, StateVector>()]
    if (source === undefined || page.some(shard => topology.isParent(shard))) return seen
    // Use a short timeout: maintenance of the next shards waits for the reply, and can do without
    // it.
    const request = { op: 'seen' as const, group, shards: [...page] }
    const answer = await wire.ask(source.incarnation, request, timing.requestTimeoutMs)
    this.lives = answer.lives.slice(0, limits.maxMembers * 2)
    this.fartherLives = answer.fartherLives.slice(0, limits.maxMembers * limits.maxRegions)
    for (const [shard, ...vectors] of answer.vectors.filter(([its]) => page.includes(its))) {
      const [latest, read] = decodeOrRefuse(
        'a state vector',
        () =>
          [decodeStateVector(vectors[0], limits), decodeStateVector(vectors[1], limits)] as const
      )
      this.read.set(shard, read)
      const early = this.#early.get(shard)
      const counts = [latest, early].find(it => it !== undefined && shards.hasSeen(shard, it))
      if (counts === latest) this.#early.delete(shard)
      // An older report is not kept for longer: it may name entries that were lost there.
      else this.#early.set(shard, latest)
      if (counts !== undefined) seen.set(shard, counts)
    }
    return seen
  }

  /** Nothing in a child shard is stable until the other region has reported on that shard. */
  followSplit (): void {
    this.#early.clear()
    this.read.clear()
  }

  forget (group: number): void {
    for (const shard of this.#context.topology.shardsOf(group)) {
      this.#early.delete(shard)
      this.read.delete(shard)
    }
  }
}

/*
 * The link of one cache to one other region. It connects the components and reports the link state.
 */

/** A region that has never sent an offer is reported as silent after this many heartbeats. */
const FIRST_HEARTBEATS = 5

interface RegionLinkParts
  extends
    RegionDiffApplierParts,
    Omit<RegionServerParts, 'onServed'>,
    Pick<ForwarderParts, 'claims' | 'onDone'>
{
  readonly cluster: string
  readonly election: ForwarderElection
}

class RegionLink {
  readonly wire: RegionChannel
  readonly seen: RemoteProgress
  readonly forwarder: RegionForwarder
  readonly #context: CacheContext
  readonly #election: ForwarderElection
  readonly #sources: RegionSources
  readonly #backlog: RegionBacklog
  readonly #arrivals: RegionDiffApplier
  readonly #quietUntilMs: number
  #reported: RegionLinkState['state'] | undefined

  constructor (context: CacheContext, readonly region: string, parts: RegionLinkParts) {
    this.#context = context
    this.#election = parts.election
    const sources = this.#sources = new RegionSources(context, region)
    const backlog = this.#backlog = new RegionBacklog(context, { ...parts, sources })
    const arrivals = this.#arrivals = new RegionDiffApplier(context, parts)
    const server = new RegionServer(context, { ...parts, onServed: it => backlog.served(it) })
    const wire = this.wire = new RegionChannel(context, parts.cluster, region, {
      onOffer: offer => this.#offered(offer),
      answer: request => server.answer(request)
    })
    this.seen = new RemoteProgress(context, { ...parts, wire, sources })
    this.forwarder = new RegionForwarder(context, { ...parts, wire, sources, backlog, arrivals })
    this.#quietUntilMs = context.ports.clock.monotonicMs() +
      FIRST_HEARTBEATS * regionHeartbeatMs(context.timing)
  }

  #offered (value: unknown): void {
    try {
      const offer = this.#sources.receive(value)
      if (offer === null) return
      this.#backlog.check()
      this.#backlog.offered(offer)
      this.forwarder.go()
    } catch (error) {
      if (!(error instanceof EnvelopeError)) throw error
      const subject = `a change notification from region ${this.region}`
      this.#context.onEvent({ type: 'message-refused', subject, reason: error.reason })
    }
  }

  /** Call it at each region heartbeat. */
  check (): void {
    const { cache, onEvent, ports } = this.#context
    const link = this.#sources.check()
    const isEarly = this.#reported === undefined && ports.clock.monotonicMs() < this.#quietUntilMs
    if (link.state !== this.#reported && !(isEarly && link.state === 'silent')) {
      this.#reported = link.state
      onEvent({ type: 'region-link', cache, region: this.region, ...link })
    }
    this.#backlog.check()
    this.forwarder.go()
  }

  forget (group: number): void {
    this.#backlog.forget(group)
    this.seen.forget(group)
  }

  followSplit (): void {
    for (const part of [this.#backlog, this.seen, this.forwarder]) part.followSplit()
  }

  get status () {
    const { groups } = this.#election
    const followed = new Map(this.#backlog.followed.map(it => [it.group, it]))
    const isFollowed = (group: number): boolean => {
      const its = followed.get(group)
      return its !== undefined && its.incarnation === this.#sources.of(group)?.incarnation &&
        !this.#backlog.isBehind(its)
    }
    return {
      region: this.region,
      ...this.#sources.check(),
      forwardedGroups: groups.length,
      unfollowedGroups: groups.filter(group => !isFollowed(group)).length,
      ...this.forwarder.stats,
      ...this.wire.received,
      entries: this.#arrivals.entries,
      resets: this.#arrivals.resets
    }
  }

  close (): void {
    this.forwarder.close()
    this.wire.close()
  }
}

export class Regions implements OtherRegions {
  readonly leads: boolean
  readonly election: ForwarderElection
  readonly offers: Offers
  readonly pins: TombstonePins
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
    const pins = this.pins = new TombstonePins(context)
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
      const shared = { cluster, election, offers, pins, claims, onDone, fartherLives }
      return new RegionLink(context, region, { ...parts, ...shared })
    })
    const forget = (group: number): void => {
      for (const link of this.#links) link.forget(group)
      offers.soon()
    }
    parts.held.listen({ taken: () => {}, dropped: forget, synced: forget })
    this.#plan()
  }

  #plan (): void {
    const { ports, timing } = this.#context
    this.#timer = ports.timers.after(regionHeartbeatMs(timing), () => {
      this.#plan()
      this.election.check()
      this.offers.send()
      for (const link of this.#links) link.check()
    })
  }

  /** Drops all per-shard state, which refers to parent shards after a split (SPEC R56). */
  followSplit (): void {
    for (const part of [this.offers, this.pins, ...this.#links]) part.followSplit()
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
