/**
 * The link of one cache to one other region. It connects the components and reports the link state.
 */
import { EnvelopeError } from '../../engine/errors.js'
import { regionHeartbeatMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import { RegionDiffApplier, type RegionDiffApplierParts } from './arrivals.js'
import { RegionBacklog } from './backlog.js'
import type { ForwarderElection } from './election.js'
import { RegionForwarder, type ForwarderParts } from './forwarder.js'
import { RegionServer, type RegionServerParts } from './region-server.js'
import { RegionChannel } from './region-wire.js'
import { RemoteProgress } from './seen-there.js'
import { RegionSources, type RegionLinkState } from './sources.js'

/** A region that has never sent an offer is reported as silent after this many heartbeats. */
const FIRST_HEARTBEATS = 5

export interface RegionLinkParts
  extends
    RegionDiffApplierParts,
    Omit<RegionServerParts, 'onServed'>,
    Pick<ForwarderParts, 'claims' | 'onDone'>
{
  readonly cluster: string
  readonly election: ForwarderElection
}

export class RegionLink {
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
      const offer = this.#sources.hear(value)
      if (offer === null) return
      this.#backlog.look()
      this.#backlog.offered(offer)
      this.forwarder.go()
    } catch (error) {
      if (!(error instanceof EnvelopeError)) throw error
      const subject = `a change notification from region ${this.region}`
      this.#context.onEvent({ type: 'message-refused', subject, reason: error.reason })
    }
  }

  /** Call it at each region heartbeat. */
  look (): void {
    const { cache, onEvent, ports } = this.#context
    const link = this.#sources.look()
    const isEarly = this.#reported === undefined && ports.clock.monotonicMs() < this.#quietUntilMs
    if (link.state !== this.#reported && !(isEarly && link.state === 'silent')) {
      this.#reported = link.state
      onEvent({ type: 'region-link', cache, region: this.region, ...link })
    }
    this.#backlog.look()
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
      return its !== undefined && its.life === this.#sources.of(group)?.life &&
        !this.#backlog.isBehind(its)
    }
    return {
      region: this.region,
      ...this.#sources.look(),
      forwardedGroups: groups.length,
      unfollowedGroups: groups.filter(group => !isFollowed(group)).length,
      ...this.forwarder.figures,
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
