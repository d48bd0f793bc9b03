/**
 * Fetches diffs that travel in blocks (engine/blocks/transfer.ts, SPEC R28).
 *
 *   under way --the last blocks--> handed to the exchange
 *     |   ^
 *     v   | the same peer is asked again
 *   broken off --intervals.brokenTransferMs, or too many others--> forgotten
 *
 *   invariants   a shard has one transfer from each peer at most, under way or broken off
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import { covers, decodeStateVector } from '../../engine/base/state-vector.js'
import { IncomingDiff, type TransferSetback } from '../../engine/blocks/transfer.js'
import { LimitError, NewerReleaseError, RemoteError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { NodeLife } from '../membership/heartbeat.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { ShardBlocks } from '../peers/peer-protocol.js'
import { encodePosition } from '../peers/shard-diffs.js'
import type { FetchedDiff } from './apply-diff.js'

export interface TransfersParts {
  readonly client: Pick<PeerClient, 'ask' | 'roomAt'>
  readonly shards: Pick<ShardSet, 'known' | 'floor'>
}

export interface TransferOrder {
  readonly peer: NodeLife
  readonly shard: number
  /** Is asked before each question. */
  readonly isWanted: () => boolean
  readonly onAnswer: (answer: ShardBlocks) => void
  readonly merge: (diff: FetchedDiff) => void
}

/**
 * `waited`: another fetch of the shard came first, and the rest may be small now.
 * `given up`: by the peer, or here.
 */
type TransferOutcome = 'fetched' | 'waited' | 'given up'

export interface TransferProgress {
  readonly shard: number
  readonly node: string
  readonly bytes: number
  readonly percent: number
}

type TransfersContext = Pick<CacheContext, 'limits' | 'ports' | 'timing'>

export class Transfers {
  readonly #context: TransfersContext
  readonly #parts: TransfersParts
  /** These two by nameOf, the oldest first. */
  readonly #underWay = new Map<
    string,
    { readonly shard: number, readonly over: Promise<unknown> }
  >()
  readonly #broken = new Map<string, { readonly incoming: IncomingDiff, readonly timer: Timer }>()
  readonly #incoming = new Map<TransferOrder, IncomingDiff>()
  #closed = false

  constructor (context: TransfersContext, parts: TransfersParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Of those that are under way. */
  get progress (): TransferProgress[] {
    return [...this.#incoming].map(([{ shard, peer }, { blockBytes, share }]) => (
      { shard, node: peer.id, bytes: blockBytes, percent: Math.floor(share * 100) }
    ))
  }

  /**
   * @throws as PeerClient.ask does; UpdateRefusedError; LimitError where it had to begin anew too
   *   often, or is too large
   */
  async fetch (order: TransferOrder): Promise<TransferOutcome> {
    const { ports, timing } = this.#context
    const name = nameOf(order)
    const first = [...this.#underWay.values()].find(({ shard }) => shard === order.shard)
    // Two holders would each send all of it. A slow one must not keep the shard from a fast one.
    if (first !== undefined) {
      if (await settledWithin(first.over, ports.timers, timing.requestTimeoutMs)) return 'waited'
    }
    const same = this.#underWay.get(name)
    if (same !== undefined) return await same.over.then(() => 'waited' as const)
    const work = this.#fetch(order).finally(() => {
      this.#underWay.delete(name)
      this.#incoming.delete(order)
    })
    this.#underWay.set(name, { shard: order.shard, over: work.catch(() => {}) })
    return await work
  }

  async #fetch (order: TransferOrder): Promise<TransferOutcome> {
    const { limits } = this.#context
    const { shard, peer } = order
    let incoming = this.#takeBroken(nameOf(order))
    for (let starts = 1;; starts++, incoming = undefined) {
      const isHasty = starts > 1 && !this.#isSlow(peer)
      incoming ??= new IncomingDiff(this.#parts.shards.known(shard), limits, isHasty)
      this.#incoming.set(order, incoming)
      const outcome = await this.#goOn(order, incoming)
      if (outcome === 'fetched' || outcome === 'waited' || outcome === 'given up') return outcome
      if (starts < limits.maxTransferStarts) continue
      throw new LimitError(
        `shard ${shard} takes too long to fetch: meanwhile ${peer.id} ${outcome}; use more shards`
      )
    }
  }

  async #goOn (
    order: TransferOrder,
    incoming: IncomingDiff
  ): Promise<TransferOutcome | TransferSetback> {
    const { limits, ports } = this.#context
    const { shard, isWanted, onAnswer, merge } = order
    const turns = turnsOf(ports)
    for (;;) {
      if (incoming.isOvertakenBy(this.#parts.shards.known(shard))) return 'waited'
      const answer = isWanted() && !this.#closed ? await this.#ask(order, incoming) : null
      if (answer === null) return 'given up'
      onAnswer(answer)
      const { incarnation, isRest, blocks, end } = answer
      const known = decodeStateVector(answer.known, limits)
      const below = decodeStateVector(answer.below, limits)
      const sender = { incarnation, known, below }
      const setback = incoming.hear({ sender, isRest, isLast: end !== null })
      if (setback !== null) return setback
      const diff = { shard, known: answer.known, floor: null, retired: [] }
      for (const block of blocks) {
        try {
          await turns.runAhead(() => incoming.keep(block))
        } catch (error) {
          if (!(error instanceof NewerReleaseError)) throw error
          merge({ ...diff, update: block }) // the shard refuses it too, and says what blocks it
          return 'fetched'
        }
      }
      if (end === null) continue
      return await turns.runAhead(() => {
        // The shard may have been dropped here meanwhile.
        if (!covers(this.#parts.shards.known(shard), incoming.since)) return 'given up'
        if (incoming.mayRevive(known, this.#parts.shards.floor(shard))) {
          return 'has heard of tombstones that are dropped here'
        }
        merge({ ...diff, ...end, update: incoming.runs(known) })
        return 'fetched'
      })
    }
  }

  async #ask ({ peer, shard }: TransferOrder, incoming: IncomingDiff): Promise<ShardBlocks | null> {
    incoming.cutsRest = this.#isSlow(peer)
    try {
      return await this.#parts.client.ask(peer, 'blocks', { shard, ...encodePosition(incoming) })
    } catch (error) {
      // A question that the peer refused would be refused again.
      if (incoming.reached.size > 0 && !this.#closed && !(error instanceof RemoteError)) {
        this.#keepBroken(nameOf({ shard, peer }), incoming)
      }
      throw error
    }
  }

  #isSlow (peer: NodeLife): boolean {
    return this.#parts.client.roomAt(peer) < this.#context.limits.maxDiffReplyBytes
  }

  #keepBroken (name: string, incoming: IncomingDiff): void {
    const { limits, ports } = this.#context
    const timer = ports.timers.after(intervals.brokenTransferMs, () => this.#takeBroken(name))
    this.#broken.set(name, { incoming, timer })
    const [oldest = name] = this.#broken.keys()
    if (this.#broken.size > limits.maxBrokenTransfers) this.#takeBroken(oldest)
  }

  #takeBroken (name: string): IncomingDiff | undefined {
    const broken = this.#broken.get(name)
    this.#broken.delete(name)
    broken?.timer.cancel()
    return broken?.incoming
  }

  close (): void {
    this.#closed = true
    for (const name of this.#broken.keys()) this.#takeBroken(name)
  }
}

function nameOf ({ shard, peer }: Pick<TransferOrder, 'shard' | 'peer'>): string {
  return `${shard} of ${peer.incarnation}`
}
