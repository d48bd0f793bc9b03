/**
 * Chooses how many bytes to request from a peer at a time (SPEC R30). Heartbeats and live deltas
 * queue behind a reply on its way here, so a reply should be only as large as the link carries in a
 * short time. Only the requester can measure that, because the slow link may lie between it and the
 * NATS server.
 *
 *   first, or after idling    limits.firstAnswerBytes
 *   after a reply             what would have taken intervals.answerOnLinkMs, at most 4 times more
 *   after a timeout           a quarter
 *
 * The shortest round trip to the peer is subtracted from each measurement, so that a distant peer
 * does not count as slow. Concurrent replies share the link, so each further one is requested
 * smaller.
 *
 * Source: Shalunov et al., "Low Extra Delay Background Transport" (RFC 6817).
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { ClusterContext } from '../contexts.js'

const MAX_GROWTH = 4

interface PeerLink {
  /** The size of a reply that has the link to itself. */
  bytes: number
  shortestRoundTripMs: number
  usedMs: number
}

/** A request in flight. Call either `answered` or `failed`, exactly once. */
export interface SizedRequest {
  readonly maxBytes: number
  readonly answered: (bytes: number) => void
  readonly failed: (isTimedOut: boolean) => void
}

type AnswerBounds = Pick<Limits, 'minAnswerBytes' | 'firstAnswerBytes' | 'maxDiffReplyBytes'>

const sizesByConnection = new WeakMap<object, AnswerSizes>()

/** Returns one instance for each connection, because the caches of a node share the link. */
export function answerSizesOf (
  { messenger, ports, limits }: Pick<ClusterContext, 'messenger' | 'ports' | 'limits'>
): AnswerSizes {
  const sizes = sizesByConnection.get(messenger) ?? new AnswerSizes(ports.clock, limits)
  sizesByConnection.set(messenger, sizes)
  return sizes
}

export class AnswerSizes {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #limits: AnswerBounds
  /** By peer. Idle links are removed at the next request. */
  readonly #links = new Map<string, PeerLink>()
  #inFlight = 0

  constructor (clock: Pick<Clock, 'monotonicMs'>, limits: AnswerBounds) {
    this.#clock = clock
    this.#limits = limits
  }

  /** The size to request for the next reply of a peer. */
  next (peer: string): number {
    return this.#bounded(this.#linkTo(peer).bytes / (1 + this.#inFlight))
  }

  /** Records the round-trip time of a request of any kind. */
  roundTrip (peer: string, roundTripMs: number): void {
    const link = this.#linkTo(peer)
    link.shortestRoundTripMs = Math.min(link.shortestRoundTripMs, roundTripMs)
  }

  /** The shortest round trip to the farthest peer, or 0 if none was measured yet. */
  get farthestRoundTripMs (): number {
    const roundTripsMs = Array.from(this.#links.values(), link => link.shortestRoundTripMs)
    return Math.max(0, ...roundTripsMs.filter(Number.isFinite))
  }

  begin (peer: string): SizedRequest {
    const maxBytes = this.next(peer)
    const link = this.#linkTo(peer)
    const sharing = ++this.#inFlight
    const askedMs = link.usedMs = this.#clock.monotonicMs()
    const baseMs = link.shortestRoundTripMs === Infinity ? 0 : link.shortestRoundTripMs
    const end = (bytes: number): void => {
      this.#inFlight--
      link.bytes = this.#bounded(bytes)
      link.usedMs = this.#clock.monotonicMs()
      this.#links.set(peer, link)
    }
    return {
      maxBytes,
      answered: bytes => {
        const onLinkMs = Math.max(1, this.#clock.monotonicMs() - askedMs - baseMs)
        const fitting = bytes * sharing * intervals.answerOnLinkMs / onLinkMs
        // A small, late reply indicates a busy peer and not a slow link. A small, early one says
        // little.
        if (onLinkMs > intervals.answerOnLinkMs && bytes >= this.#limits.minAnswerBytes / 2) {
          end(Math.max(link.bytes / MAX_GROWTH, Math.min(link.bytes, fitting)))
        } else end(Math.max(link.bytes, Math.min(fitting, bytes * sharing * MAX_GROWTH)))
      },
      failed: isTimedOut => end(link.bytes / (isTimedOut ? MAX_GROWTH : 1))
    }
  }

  #linkTo (peer: string): PeerLink {
    const usedMs = this.#clock.monotonicMs()
    for (const [name, link] of this.#links) {
      if (usedMs - link.usedMs > intervals.linkMemoryMs) this.#links.delete(name)
    }
    const link = this.#links.get(peer) ??
      { bytes: this.#limits.firstAnswerBytes, shortestRoundTripMs: Infinity, usedMs }
    this.#links.set(peer, link)
    return link
  }

  #bounded (bytes: number): number {
    const { minAnswerBytes, maxDiffReplyBytes } = this.#limits
    return Math.floor(Math.min(maxDiffReplyBytes, Math.max(minAnswerBytes, bytes)))
  }
}
