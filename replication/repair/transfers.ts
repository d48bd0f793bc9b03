/**
 * Fetches diffs that travel in blocks (engine/blocks/transfer.ts, SPEC R28).
 *
 *   under way --the last blocks--> handed to the exchange
 *     |   ^
 *     v   | a replica is asked again
 *   broken off (broken-transfers.ts)
 *
 *   invariants   a shard has one transfer from each peer under way at most
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import { covers, decodeStateVector, type StateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { IncomingDiff, asOneUpdate, type TransferRestartReason } from '../../engine/blocks/transfer.js'
import { LimitError, NewerReleaseError, TimeoutError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import type { ShardBlocks } from '../peers/peer-protocol.js'
import { encodePosition } from '../peers/shard-diffs.js'
import { fetchTombstones, type TombstoneChunk } from '../peers/tombstone-transfer.js'
import type { Run } from '../../engine/log/run.js'
import { retiresMore, type FetchedDiff } from './apply-diff.js'
import { InterruptedTransfers } from './broken-transfers.js'
import { ResumableTransfer, type TransfersContext } from './kept-transfer.js'
import { runInSlices, type Steps } from '../../engine/steps.js'
import type { LongMerges } from '../../storage/residency/long-merges.js'

export interface TransfersParts {
  readonly client: Pick<PeerClient, 'ask' | 'replyBytesFor'>
  readonly shards: Pick<
    ShardSet,
    'known' | 'horizon' | 'journals' | 'stateVector' | 'isSpilled' | 'mergesAtOnce' | 'during'
  >
  /** Default: there are none. */
  readonly longMerges?: Pick<LongMerges, 'settle'>
  /** Whether a fetch of the shard is queued. Default: none is. */
  readonly isAwaited?: (shard: number) => boolean
}

export interface TransferRequest {
  readonly peer: NodeIncarnation
  readonly shard: number
  /** Checked before each request. */
  readonly isWanted: () => boolean
  /** The transfer awaits the result. */
  readonly onAnswer: (answer: ShardBlocks) => Promise<void> | void
  readonly merge: (diff: FetchedDiff) => Steps
}

/**
 * - `waited`: another fetch of the shard came first, so the remaining diff may be small now.
 * - `given up`: the peer or this node has dropped the shard or stopped.
 */
type TransferOutcome = 'fetched' | 'waited' | 'given up'

export interface TransferProgress {
  readonly shard: number
  readonly node: string
  readonly bytes: number
  readonly percent: number
}

export class Transfers {
  readonly broken: InterruptedTransfers
  readonly #context: TransfersContext
  readonly #parts: TransfersParts
  /** By nameOf, the oldest first. */
  readonly #running = new Map<
    string,
    { readonly shard: number, readonly over: Promise<unknown> }
  >()
  readonly #incoming = new Map<TransferRequest, IncomingDiff>()
  #closed = false

  constructor (context: TransfersContext, parts: TransfersParts) {
    this.#context = context
    this.#parts = parts
    this.broken = new InterruptedTransfers(context, parts.isAwaited)
  }

  /** Restores the transfers of the previous incarnation. Call it once the store has been read. */
  restore (): void {
    const { journals } = this.#parts.shards
    for (const [shard, pages] of journals.takeRestored()) {
      const kept = ResumableTransfer.from(this.#context, journals, shard, pages)
      if (kept === undefined) journals.end(shard)
      else this.broken.keep(kept)
    }
  }

  /** The progress of the running transfers. */
  get progress (): TransferProgress[] {
    return [...this.#incoming].map(([{ shard, peer }, { blockBytes, share }]) => (
      { shard, node: peer.id, bytes: blockBytes, percent: Math.floor(share * 100) }
    ))
  }

  /**
   * @throws whatever PeerClient.ask throws; UpdateRefusedError; LimitError if the transfer
   *   restarted too often, or is too large
   */
  async fetch (order: TransferRequest): Promise<TransferOutcome> {
    const { ports, timing } = this.#context
    const name = nameOf(order)
    const first = [...this.#running.values()].find(({ shard }) => shard === order.shard)
    // Wait for a running transfer, or two replicas would each send everything. The wait is bounded,
    // so that a slow replica does not block a fast one.
    if (first !== undefined) {
      if (await settledWithin(first.over, ports.timers, timing.requestTimeoutMs)) return 'waited'
    }
    const same = this.#running.get(name)
    if (same !== undefined) return await same.over.then(() => 'waited' as const)
    const work = this.#fetch(order).finally(() => {
      this.#running.delete(name)
      this.#incoming.delete(order)
    })
    this.#running.set(name, { shard: order.shard, over: work.catch(() => {}) })
    return await work
  }

  async #fetch (order: TransferRequest): Promise<TransferOutcome> {
    const { limits } = this.#context
    const { shard, peer } = order
    const { shards } = this.#parts
    let broken = this.broken.take(shard, shards.known(shard))
    for (let starts = broken === undefined ? 1 : 0;; starts++, broken = undefined) {
      const isHasty = starts > 1 && !this.#isSlow(peer)
      const incoming = broken?.incoming ?? new IncomingDiff(shards.known(shard), limits, isHasty)
      const kept = broken ?? new ResumableTransfer(this.#context, shards.journals, shard, incoming)
      this.#incoming.set(order, incoming)
      const outcome = await this.#continue(order, kept).catch(asError)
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

  /** Keeps the blocks if a node or the group went away. After a rejection they would fail again. */
  #settle (kept: ResumableTransfer, outcome: unknown): void {
    const isBroken = outcome === 'given up' || isUnreachable(outcome) ||
      outcome instanceof TimeoutError
    if (isBroken && kept.incoming.reached.size + kept.restored.length > 0) this.broken.keep(kept)
    else kept.end()
  }

  async #continue (
    order: TransferRequest,
    kept: ResumableTransfer
  ): Promise<TransferOutcome | TransferRestartReason> {
    const { limits, ports } = this.#context
    const { shard, isWanted, onAnswer, merge } = order
    const { incoming, restored } = kept
    const turns = timeSlicerOf(ports)
    for (;;) {
      if (incoming.isCoveredBy(this.#parts.shards.known(shard))) return 'waited'
      if (!isWanted() || this.#closed) return 'given up'
      const isNew = restored.length === 0
      const answer = restored.shift() ?? await this.#ask(order, incoming)
      if (answer === null) return 'given up'
      if (isNew) await onAnswer(answer)
      const { incarnation, purged, isRest, blocks, end } = answer
      const known = decodeStateVector(answer.known, limits)
      const below = decodeStateVector(answer.below, limits)
      const sender = { incarnation, known, below, purged }
      const setback = incoming.checkReply({ sender, isRest, isLast: end !== null })
      if (setback !== null) return setback
      const diff = { shard, known: answer.known, floor: null, retired: [] }
      for (const block of blocks) {
        try {
          await turns.runWithPriority(() => incoming.keep(block))
        } catch (error) {
          if (!(error instanceof NewerReleaseError)) throw error
          // Let the shard reject the block too, so that it records what blocks it.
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

  /**
   * @param known the sender's state vector
   * @returns `cold` if the whole shard must be loaded first
   */
  *#merging (
    { shard, merge }: TransferRequest,
    incoming: IncomingDiff,
    known: StateVector,
    diff: FetchedDiff & { readonly update: Run[] }
  ): Steps<TransferOutcome | TransferRestartReason | 'cold'> {
    const { shards, longMerges } = this.#parts
    if (longMerges !== undefined) yield* longMerges.settle(shard)
    // The shard may have been dropped here meanwhile.
    if (!covers(shards.known(shard), incoming.since)) return 'given up'
    if (incoming.mayRevive(known, shards.horizon(shard))) {
      return 'has seen tombstones that were purged here'
    }
    const update = shards.isSpilled(shard) ? this.#forDeltaLog(diff, incoming) : diff.update
    if (update === null) return 'cold'
    yield* merge({ ...diff, update })
    return 'fetched'
  }

  /** The diff as one update that a cold shard can append without a read, or null if it cannot. */
  #forDeltaLog (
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
    return runInSlices(steps, this.#context, { hasPriority: true, isWanted: this.#isOpen })
  }

  #ask ({ peer, shard }: TransferRequest, incoming: IncomingDiff): Promise<ShardBlocks | null> {
    incoming.cutsRest = this.#isSlow(peer)
    const request = { shard, ...encodePosition(incoming) }
    // The last part is urgent: under a rate limit below the write rate, it would never catch up.
    return this.#parts.client.ask(peer, 'blocks', request, { isUrgent: incoming.isInRest })
  }

  async #askTombstones (
    { peer, shard, isWanted }: TransferRequest,
    after: string | null
  ): Promise<TombstoneChunk | null> {
    if (!isWanted() || this.#closed) return null
    return await this.#parts.client.ask(peer, 'tombstones', { shard, after })
  }

  #isSlow (peer: NodeIncarnation): boolean {
    return this.#parts.client.replyBytesFor(peer) < this.#context.limits.maxDiffReplyBytes
  }

  close (): void {
    this.#closed = true
    this.broken.close()
  }
}

function nameOf ({ shard, peer }: Pick<TransferRequest, 'shard' | 'peer'>): string {
  return `${shard} of ${peer.incarnation}`
}
