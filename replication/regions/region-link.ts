/** One cache on one node, towards one other region: wires the parts, and tells how the link is. */
import { EnvelopeError } from '../../engine/errors.js'
import { regionBeatMs } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import { Arrivals, type ArrivalsParts } from './arrivals.js'
import { RegionBacklog } from './backlog.js'
import type { Election } from './election.js'
import { RegionForwarder, type ForwarderParts } from './forwarder.js'
import { RegionServer, type RegionServerParts } from './region-server.js'
import { RegionWire } from './region-wire.js'
import { SeenThere } from './seen-there.js'
import { RegionSources, type RegionLinkState } from './sources.js'

/** A region that was never heard is told as silent after so many beats. */
const FIRST_BEATS = 5

export interface RegionLinkParts
  extends
    ArrivalsParts,
    Omit<RegionServerParts, 'onServed'>,
    Pick<ForwarderParts, 'claims' | 'onDone'>
{
  readonly cluster: string
  readonly election: Election
}

export class RegionLink {
  readonly wire: RegionWire
  readonly seen: SeenThere
  readonly forwarder: RegionForwarder
  readonly #context: CacheContext
  readonly #election: Election
  readonly #sources: RegionSources
  readonly #backlog: RegionBacklog
  readonly #arrivals: Arrivals
  readonly #quietUntilMs: number
  #told: RegionLinkState['state'] | undefined

  constructor (context: CacheContext, readonly region: string, parts: RegionLinkParts) {
    this.#context = context
    this.#election = parts.election
    const sources = this.#sources = new RegionSources(context, region)
    const backlog = this.#backlog = new RegionBacklog(context, { ...parts, sources })
    const arrivals = this.#arrivals = new Arrivals(context, parts)
    const server = new RegionServer(context, { ...parts, onServed: it => backlog.served(it) })
    const wire = this.wire = new RegionWire(context, parts.cluster, region, {
      onOffer: offer => this.#offered(offer),
      answer: question => server.answer(question)
    })
    this.seen = new SeenThere(context, { ...parts, wire, sources })
    this.forwarder = new RegionForwarder(context, { ...parts, wire, sources, backlog, arrivals })
    this.#quietUntilMs = context.ports.clock.monotonicMs() +
      FIRST_BEATS * regionBeatMs(context.timing)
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

  /** At each beat. */
  look (): void {
    const { cache, onEvent, ports } = this.#context
    const link = this.#sources.look()
    const isEarly = this.#told === undefined && ports.clock.monotonicMs() < this.#quietUntilMs
    if (link.state !== this.#told && !(isEarly && link.state === 'silent')) {
      this.#told = link.state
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
