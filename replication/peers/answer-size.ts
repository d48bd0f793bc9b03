/**
 * How many bytes a peer is asked for at a time (SPEC R30). Heartbeats and live deltas wait behind
 * an answer on their way here. So an answer is as large as the link carries in a short time. Only
 * the one who asks can measure that: the slow link may lie between the server and itself.
 *
 *   first, and after a rest   limits.firstAnswerBytes
 *   an answer has come        what would have taken intervals.answerOnLinkMs; 4 times more at most
 *   none came in time         a quarter
 *
 * The shortest trip to the peer is no time on the link: a far peer is not a slow one. Answers that
 * are on their way at once share the link, so each further one is asked to be smaller.
 *
 * Source: Shalunov et al., "Low Extra Delay Background Transport" (RFC 6817).
 */
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { ClusterContext } from '../contexts.js'

const MOST_GROWTH = 4

interface PeerLink {
  /** Of an answer that has the link for itself. */
  bytes: number
  shortestTripMs: number
  usedMs: number
}

/** A question on its way. One of its two ends is to be called, once. */
export interface SizedQuestion {
  readonly maxBytes: number
  readonly answered: (bytes: number) => void
  readonly failed: (isTimedOut: boolean) => void
}

type AnswerBounds = Pick<Limits, 'minAnswerBytes' | 'firstAnswerBytes' | 'maxDiffReplyBytes'>

const ofConnections = new WeakMap<object, AnswerSizes>()

/** The caches of a node share its link. */
export function answerSizesOf (
  { messenger, ports, limits }: Pick<ClusterContext, 'messenger' | 'ports' | 'limits'>
): AnswerSizes {
  const sizes = ofConnections.get(messenger) ?? new AnswerSizes(ports.clock, limits)
  ofConnections.set(messenger, sizes)
  return sizes
}

export class AnswerSizes {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #limits: AnswerBounds
  /** By peer. Those that rest are taken out with the next question. */
  readonly #links = new Map<string, PeerLink>()
  #underWay = 0

  constructor (clock: Pick<Clock, 'monotonicMs'>, limits: AnswerBounds) {
    this.#clock = clock
    this.#limits = limits
  }

  /** The size of the next answer of a peer. */
  next (peer: string): number {
    return this.#bounded(this.#linkTo(peer).bytes / (1 + this.#underWay))
  }

  /** A peer has answered a question of any kind after so long. */
  trip (peer: string, tripMs: number): void {
    const link = this.#linkTo(peer)
    link.shortestTripMs = Math.min(link.shortestTripMs, tripMs)
  }

  /** The shortest round trip to the farthest peer; 0 before any. */
  get farthestTripMs (): number {
    const tripsMs = Array.from(this.#links.values(), link => link.shortestTripMs)
    return Math.max(0, ...tripsMs.filter(Number.isFinite))
  }

  begin (peer: string): SizedQuestion {
    const maxBytes = this.next(peer)
    const link = this.#linkTo(peer)
    const sharing = ++this.#underWay
    const askedMs = link.usedMs = this.#clock.monotonicMs()
    const baseMs = link.shortestTripMs === Infinity ? 0 : link.shortestTripMs
    const end = (bytes: number): void => {
      this.#underWay--
      link.bytes = this.#bounded(bytes)
      link.usedMs = this.#clock.monotonicMs()
      this.#links.set(peer, link)
    }
    return {
      maxBytes,
      answered: bytes => {
        const onLinkMs = Math.max(1, this.#clock.monotonicMs() - askedMs - baseMs)
        const fitting = bytes * sharing * intervals.answerOnLinkMs / onLinkMs
        // A small answer that is late tells of a busy peer, and one that is early tells little.
        if (onLinkMs > intervals.answerOnLinkMs && bytes >= this.#limits.minAnswerBytes / 2) {
          end(Math.max(link.bytes / MOST_GROWTH, Math.min(link.bytes, fitting)))
        } else end(Math.max(link.bytes, Math.min(fitting, bytes * sharing * MOST_GROWTH)))
      },
      failed: isTimedOut => end(link.bytes / (isTimedOut ? MOST_GROWTH : 1))
    }
  }

  #linkTo (peer: string): PeerLink {
    const usedMs = this.#clock.monotonicMs()
    for (const [name, link] of this.#links) {
      if (usedMs - link.usedMs > intervals.linkMemoryMs) this.#links.delete(name)
    }
    const link = this.#links.get(peer) ??
      { bytes: this.#limits.firstAnswerBytes, shortestTripMs: Infinity, usedMs }
    this.#links.set(peer, link)
    return link
  }

  #bounded (bytes: number): number {
    const { minAnswerBytes, maxDiffReplyBytes } = this.#limits
    return Math.floor(Math.min(maxDiffReplyBytes, Math.max(minAnswerBytes, bytes)))
  }
}
