/**
 * Fetches diffs that travel in blocks (engine/blocks/transfer.ts, SPEC R28).
 *
 *   under way --the last blocks--> handed to the exchange
 *     |   ^
 *     v   | a holder is asked again
 *   broken off (broken-transfers.ts)
 *
 *   invariants   a shard has one transfer from each peer under way at most
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import { covers, decodeStateVector, type StateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { IncomingDiff, asOneUpdate, type TransferSetback } from '../../engine/blocks/transfer.js'
import { LimitError, NewerReleaseError, TimeoutError } from '../../engine/errors.js'
import { turnsOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { isOutOfReach, type PeerClient } from '../peers/peer-client.js'
import type { ShardBlocks } from '../peers/peer-protocol.js'
import { encodePosition } from '../peers/shard-diffs.js'
import { fetchTombstones, type TombstonePiece } from '../peers/tombstone-transfer.js'
import type { Run } from '../../engine/log/run.js'
import { retiresMore, type FetchedDiff } from './apply-diff.js'
import { BrokenTransfers } from './broken-transfers.js'
import { KeptTransfer, type TransfersContext } from './kept-transfer.js'
import { inTurns, type Steps } from '../../engine/steps.js'
import type { LongMerges } from '../../storage/residency/long-merges.js'

export interface TransfersParts {
  readonly client: Pick<PeerClient, 'ask' | 'roomAt'>
  readonly shards: Pick<
    ShardSet,
    'known' | 'floor' | 'journals' | 'stateVector' | 'isSpilled' | 'mergesAtOnce' | 'during'
  >
  /** Default: there are none. */
  readonly longMerges?: Pick<LongMerges, 'settle'>
  /** Whether a fetch of the shard waits for its turn. Default: none does. */
  readonly isAwaited?: (shard: number) => boolean
}

export interface TransferOrder {
  readonly peer: NodeLife
  readonly shard: number
  /** Is asked before each question. */
  readonly isWanted: () => boolean
  /** The transfer waits for it. */
  readonly onAnswer: (answer: ShardBlocks) => Promise<void> | void
  readonly merge: (diff: FetchedDiff) => Steps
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

export class Transfers {
  readonly broken: BrokenTransfers
  readonly #context: TransfersContext
  readonly #parts: TransfersParts
  /** By nameOf, the oldest first. */
  readonly #underWay = new Map<
    string,
    { readonly shard: number, readonly over: Promise<unknown> }
  >()
  readonly #incoming = new Map<TransferOrder, IncomingDiff>()
  #closed = false

  constructor (context: TransfersContext, parts: TransfersParts) {
    this.#context = context
    this.#parts = parts
    this.broken = new BrokenTransfers(context, parts.isAwaited)
  }

  /** Takes up the transfers of the last life. Call it once the store was read. */
  restore (): void {
    const { journals } = this.#parts.shards
    for (const [shard, pages] of journals.takeRestored()) {
      const kept = KeptTransfer.from(this.#context, journals, shard, pages)
      if (kept === undefined) journals.end(shard)
      else this.broken.keep(kept)
    }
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
    const { shards } = this.#parts
    let broken = this.broken.take(shard, shards.known(shard))
    for (let starts = broken === undefined ? 1 : 0;; starts++, broken = undefined) {
      const isHasty = starts > 1 && !this.#isSlow(peer)
      const incoming = broken?.incoming ?? new IncomingDiff(shards.known(shard), limits, isHasty)
      const kept = broken ?? new KeptTransfer(this.#context, shards.journals, shard, incoming)
      this.#incoming.set(order, incoming)
      const outcome = await this.#goOn(order, kept).catch(asError)
      if (!this.#closed) this.#settle(kept, outcome)
      if (outcome instanceof Error) throw outcome
      if (outcome === 'fetched' || outcome === 'waited' || outcome === 'given up') return outcome
      if (starts < limits.maxTransferStarts) continue
      throw new LimitError(
        `the transfer of shard ${shard} restarted too often, because ${peer.id} ${outcome}. ` +
          'Use more shards'
      )
    }
  }

  /** Blocks are kept where a node went away, or the group did. A refusal would come again. */
  #settle (kept: KeptTransfer, outcome: unknown): void {
    const isBroken = outcome === 'given up' || isOutOfReach(outcome) ||
      outcome instanceof TimeoutError
    if (isBroken && kept.incoming.reached.size + kept.restored.length > 0) this.broken.keep(kept)
    else kept.end()
  }

  async #goOn (
    order: TransferOrder,
    kept: KeptTransfer
  ): Promise<TransferOutcome | TransferSetback> {
    const { limits, ports } = this.#context
    const { shard, isWanted, onAnswer, merge } = order
    const { incoming, restored } = kept
    const turns = turnsOf(ports)
    for (;;) {
      if (incoming.isOvertakenBy(this.#parts.shards.known(shard))) return 'waited'
      if (!isWanted() || this.#closed) return 'given up'
      const isNew = restored.length === 0
      const answer = restored.shift() ?? await this.#ask(order, incoming)
      if (answer === null) return 'given up'
      if (isNew) await onAnswer(answer)
      const { incarnation, purged, isRest, blocks, end } = answer
      const known = decodeStateVector(answer.known, limits)
      const below = decodeStateVector(answer.below, limits)
      const sender = { incarnation, known, below, purged }
      const setback = incoming.hear({ sender, isRest, isLast: end !== null })
      if (setback !== null) return setback
      const diff = { shard, known: answer.known, floor: null, retired: [] }
      for (const block of blocks) {
        try {
          await turns.runAhead(() => incoming.keep(block))
        } catch (error) {
          if (!(error instanceof NewerReleaseError)) throw error
          // The shard refuses it too, and says what blocks it.
          await this.#parts.shards.during(
            shard,
            () => this.#inTurns(merge({ ...diff, update: block }))
          )
          return this.#isOpen() ? 'fetched' : 'given up'
        }
      }
      if (end === null) {
        if (isNew && !this.#closed && isWanted()) kept.note(answer)
        continue
      }
      const archive = answer.lacksArchive &&
        await fetchTombstones(after => this.#askTombstones(order, after), incarnation)
      const whole = { ...diff, ...end, ...archive && { archive }, update: incoming.runs(known) }
      const merging = () => this.#inTurns(this.#merging(order, incoming, known, whole))
      let outcome = await merging()
      while (outcome === 'cold') outcome = await this.#parts.shards.during(shard, merging)
      return outcome ?? 'given up'
    }
  }

  /** @param known of the sender. @returns `cold` where it takes the whole shard */
  *#merging (
    { shard, merge }: TransferOrder,
    incoming: IncomingDiff,
    known: StateVector,
    diff: FetchedDiff & { readonly update: Run[] }
  ): Steps<TransferOutcome | TransferSetback | 'cold'> {
    const { shards, longMerges } = this.#parts
    if (longMerges !== undefined) yield* longMerges.settle(shard)
    // The shard may have been dropped here meanwhile.
    if (!covers(shards.known(shard), incoming.since)) return 'given up'
    if (incoming.mayRevive(known, shards.floor(shard))) {
      return 'has seen tombstones that were purged here'
    }
    const update = shards.isSpilled(shard) ? this.#forTail(diff, incoming) : diff.update
    if (update === null) return 'cold'
    yield* merge({ ...diff, update })
    return 'fetched'
  }

  /** The diff as one update that a cold shard takes without a read; null where there is none. */
  #forTail (
    diff: FetchedDiff & { readonly update: Run[] },
    { blockBytes }: IncomingDiff
  ): Uint8Array | null {
    const { limits } = this.#context
    const { shards } = this.#parts
    const isPlain = diff.floor === null && !retiresMore(shards, diff)
    const update = isPlain && blockBytes <= limits.maxDiffReplyBytes
      ? asOneUpdate(diff.update, limits)
      : null
    return update !== null && shards.mergesAtOnce(diff.shard, update) ? update : null
  }

  readonly #isOpen = (): boolean => !this.#closed

  #inTurns<T> (steps: Steps<T>): Promise<T | undefined> {
    return inTurns(steps, this.#context, { goesAhead: true, isWanted: this.#isOpen })
  }

  #ask ({ peer, shard }: TransferOrder, incoming: IncomingDiff): Promise<ShardBlocks | null> {
    incoming.cutsRest = this.#isSlow(peer)
    const question = { shard, ...encodePosition(incoming) }
    // Under a limit below the pace of its writers, a shard would never be caught up with.
    return this.#parts.client.ask(peer, 'blocks', question, { isUrgent: incoming.isInRest })
  }

  async #askTombstones (
    { peer, shard, isWanted }: TransferOrder,
    after: string | null
  ): Promise<TombstonePiece | null> {
    if (!isWanted() || this.#closed) return null
    return await this.#parts.client.ask(peer, 'tombstones', { shard, after })
  }

  #isSlow (peer: NodeLife): boolean {
    return this.#parts.client.roomAt(peer) < this.#context.limits.maxDiffReplyBytes
  }

  close (): void {
    this.#closed = true
    this.broken.close()
  }
}

function nameOf ({ shard, peer }: Pick<TransferOrder, 'shard' | 'peer'>): string {
  return `${shard} of ${peer.incarnation}`
}
