/**
 * Applies diffs from peers, and fetches those that are too large for one reply in blocks
 * (replication/peers/block-fetch.ts). Such a transfer can be resumed from any replica, even
 * after a restart.
 *
 *   running --the last blocks--> handed to the exchange
 *     |   ^
 *     v   | a replica is asked again
 *   interrupted
 *
 * A shard has at most one running transfer from each peer.
 */
import { settledWithin } from '../../engine/async/timers.js'
import { decodeCbor, encodeCbor } from '../../engine/base/cbor.js'
import { packIntoBatches } from '../../engine/base/collections.js'
import { covers, decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { asOneUpdate, IncomingDiff,
  type TransferRestartReason } from '../../engine/blocks/transfer.js'
import * as v from '../../engine/checks/schema.js'
import { LimitError, TimeoutError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { weightOfEntry } from '../../engine/log/log.js'
import type { Run } from '../../engine/log/update.js'
import type { Timer } from '../../engine/ports.js'
import type { MergeResult } from '../../engine/shard.js'
import { inSequence, runInSlices, type Steps } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { canPatch, decodeHorizon } from '../../engine/tombstones/horizon.js'
import type { Journals, LongMerges } from '../../storage/long-merges.js'
import { onlyIfResident } from '../../storage/residency.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync, type Phase } from '../membership/phases.js'
import { fetchBlocks, type FetchedDiff } from '../peers/block-fetch.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import { ShardBlocks, type ShardDiff, type TombstoneChunk } from '../peers/peer-protocol.js'
import { encodePosition } from '../peers/shard-diffs.js'

/*
 * Applying a fetched diff. It is merged, causes a full resync, or waits for its sender to catch up.
 */

/**
 * Must not be called while a long merge of the shard is running.
 * @returns `below` if the sender is below the local GC horizon. Nothing was merged then
 */
export function* applyDiff (
  shards: ShardSet,
  diff: FetchedDiff,
  phase: Phase | undefined,
  limits: Limits
): Steps<MergeResult['outcome'] | 'below'> {
  const { shard, update, known, archive } = diff
  const horizon = diff.floor && { ...decodeHorizon(diff.floor, limits), ...archive && { archive } }
  // A peer below our GC horizon may still have records that were deleted. It gets a full resync
  // when it fetches from this node.
  const isBelow = !canPatch(shards.horizon(shard), decodeStateVector(known, limits))
  if (horizon === null && isBelow) return 'below'
  // A stray replica asks all owners at once. Once the first reply is applied, the others would no
  // longer send a GC horizon, so treat their replies as plain diffs.
  const isDiff = horizon === null ||
    (phase === 'stray' && !isBelow && canPatch(horizon, shards.known(shard)))
  // A replica that is in sync serves the shard, so its next read or write would force a long merge
  // to finish anyway. A diff for a shard that is still cold goes into its delta log.
  if (!isInSync(phase) && !shards.isSpilled(shard) && isLong(shards, diff, limits)) {
    return (yield* shards.longMerges.run(shard, update, isDiff ? null : horizon)).outcome
  }
  return (isDiff ? shards.merge(shard, update) : shards.reset(shard, update, horizon)).outcome
}

/** A merge of up to this many steps fits into one time slice. */
const FEW_STEPS = 8

function isLong (
  shards: ShardSet,
  { shard, update, floor: horizon }: FetchedDiff,
  limits: Limits
): boolean {
  const few = limits.maxItemsPerStep * FEW_STEPS
  if (horizon !== null && (onlyIfResident(shards.at(shard))?.liveEntries ?? 0) > few) return true
  if (!Array.isArray(update)) return update.length > limits.maxMergedAtOnceBytes
  let weight = 0
  return update.some(({ entries }) =>
    entries?.some(entry => (weight += weightOfEntry(entry)) > few)
  )
}

/** Retires the incarnations that the sender has retired. Call it after applying the diff. */
export function* retireAsSender (shards: ShardSet, diff: FetchedDiff): Steps {
  if (!retiresMore(shards, diff)) return
  const stable = new Map(diff.retired)
  // The peer keeps no tombstone of these incarnations, so no replica or consumer needs ours.
  yield* shards.collecting(diff.shard, { stable, before: Number.MAX_SAFE_INTEGER, forcedBefore: 0 })
  shards.retire(diff.shard, stable, new Set())
}

/**
 * Whether the diff retires an incarnation that is still listed here. A peer lists all that it has
 * retired in every diff, because it cannot know which are new to the receiver.
 */
function retiresMore (
  shards: Pick<ShardSet, 'stateVector'>,
  { shard, retired }: FetchedDiff
): boolean {
  if (retired.length === 0) return false
  const listed = shards.stateVector(shard)
  return retired.some(([incarnation]) => listed.has(incarnation))
}

interface ChunkContext extends Pick<CacheContext, 'ports' | 'limits'> {
  readonly shards: ShardSet
  readonly isClosed: () => boolean
}

/**
 * Applies the diffs of a reply, which may total megabytes, in time slices. Small diffs share a
 * slice, because a busy node has few to spare. A cold shard appends its diff to its delta log if it
 * can, and is loaded temporarily otherwise.
 * @throws whatever `apply` throws; StoreError
 */
export async function applyInChunks (
  context: ChunkContext,
  diffs: readonly ShardDiff[],
  apply: (diff: ShardDiff) => Steps
): Promise<void> {
  const { shards, limits, ports, isClosed } = context
  const capacity = { maxBytes: limits.maxMergedAtOnceBytes, maxItems: limits.maxMergedAtOnce }
  // The work on a GC horizon grows with the shard, however small the diff is.
  const costOf = (diff: ShardDiff): number =>
    diff.floor === null && (isClosed() || !retiresMore(shards, diff))
      ? diff.update.length
      : capacity.maxBytes
  const run = (steps: Steps) =>
    runInSlices(steps, context, { hasPriority: true, isWanted: () => !isClosed() })
  const cold: ShardDiff[] = []
  function* unlessCold (diff: ShardDiff): Steps {
    const canApplyNow = shards.isSpilled(diff.shard)
      ? costOf(diff) < capacity.maxBytes && shards.mergesAtOnce(diff.shard, diff.update)
      : !shards.isInSplit(diff.shard) || !shards.mustWait(diff.shard)
    if (canApplyNow) yield* apply(diff)
    else cold.push(diff)
  }
  const chunks = packIntoBatches(diffs, costOf, capacity)
  for (const chunk of chunks) {
    await run(inSequence(chunk.items.map(unlessCold)))
    // Load cold shards concurrently. In sequence, each would wait for time slices of a busy node.
    if (cold.length >= (chunk === chunks.at(-1) ? 1 : limits.maxHydrations)) {
      await Promise.all(
        cold.splice(0).map(diff => shards.during(diff.shard, () => run(apply(diff))))
      )
    }
    const pressure = isClosed() ? undefined : shards.pressure
    if (pressure !== undefined) {
      await settledWithin(pressure, ports.timers, intervals.maxStoreRetryMs)
    }
  }
}

/*
 * Transfers that were interrupted, or that the previous incarnation of the node did not finish. The
 * next fetch of the shard resumes one, from any replica (SPEC R31).
 *
 * Each is kept for BROKEN_TRANSFER_MS, and for as long as its fetch is queued. At most
 * MAX_BROKEN_TRANSFERS are kept.
 */

/** Interrupted transfers that are kept for resuming. Each may hold most of a shard. */
const MAX_BROKEN_TRANSFERS = 4
/**
 * How long the blocks of an interrupted transfer are kept. A silent connection is replaced within
 * 15 s, and the next exchange follows within seconds.
 */
export const BROKEN_TRANSFER_MS = 60_000

class InterruptedTransfers {
  readonly #context: TransfersContext
  readonly #isAwaited: (shard: number) => boolean
  /** The oldest first. */
  readonly #timers = new Map<ResumableTransfer, Timer>()

  constructor (context: TransfersContext, isAwaited: (shard: number) => boolean = () => false) {
    this.#isAwaited = isAwaited
    this.#context = context
  }

  keep (kept: ResumableTransfer): void {
    const { ports: { timers } } = this.#context
    const expire = (): void =>
      this.#isAwaited(kept.shard) ? this.keep(kept) : this.#take(kept).end()
    this.#timers.set(kept, timers.after(BROKEN_TRANSFER_MS, expire))
    const [oldest = kept] = this.#timers.keys()
    if (this.#timers.size > MAX_BROKEN_TRANSFERS) this.#take(oldest).end()
  }

  /**
   * Removes and returns the most advanced transfer of a shard. It first discards those that no
   * longer fit, because the shard may have been dropped since.
   */
  take (shard: number, known: StateVector): ResumableTransfer | undefined {
    this.forget(each => each.shard === shard && !covers(known, each.incoming.since))
    const [kept] = [...this.#timers.keys()].filter(each => each.shard === shard)
      .sort((a, b) => b.incoming.blockBytes - a.incoming.blockBytes)
    return kept && this.#take(kept)
  }

  forget (matches: (kept: ResumableTransfer) => boolean): void {
    for (const kept of this.#timers.keys()) if (matches(kept)) this.#take(kept).end()
  }

  #take (kept: ResumableTransfer): ResumableTransfer {
    this.#timers.get(kept)?.cancel()
    this.#timers.delete(kept)
    return kept
  }

  /** Keeps their journals, for the next incarnation. */
  close (): void {
    for (const kept of this.#timers.keys()) this.#take(kept)
  }
}

/*
 * The data received so far in one transfer. Once a transfer has lasted requestTimeoutMs, its
 * replies are also written to a journal in the store, which the next incarnation of the node
 * replays (storage/long-merges.ts, SPEC R31). A shorter transfer is not worth writing its shard
 * twice.
 */

type TransfersContext = Pick<CacheContext, 'limits' | 'ports' | 'timing'>

const JournalPage = v.object({ place: v.count, since: v.bytes, answer: ShardBlocks })

class ResumableTransfer {
  /** Replies from the journal that have not been replayed yet. */
  readonly restored: ShardBlocks[] = []
  readonly #context: TransfersContext
  readonly #journals: Journals
  readonly #beganMs: number
  /** Null if the journal is unavailable: another transfer uses it, or the shard is cold. */
  #unwritten: ShardBlocks[] | null = []
  #pages = 0

  constructor (
    context: TransfersContext,
    journals: Journals,
    readonly shard: number,
    readonly incoming: IncomingDiff
  ) {
    this.#context = context
    this.#journals = journals
    this.#beganMs = context.ports.clock.monotonicMs()
  }

  /**
   * Restores the last transfer of a journal. Returns undefined if a compaction has removed its
   * start, or if it is unreadable.
   */
  static from (
    context: TransfersContext,
    journals: Journals,
    shard: number,
    stored: readonly Uint8Array[]
  ): ResumableTransfer | undefined {
    const { limits } = context
    try {
      const all = stored.map(page => v.parse(JournalPage, decodeCbor(page)))
      const pages = all.slice(all.findLastIndex(({ place }) => place === 0))
      if (pages[0] === undefined || pages.some(({ place }, i) => place !== i)) return undefined
      const incoming = new IncomingDiff(decodeStateVector(pages[0].since, limits), limits)
      incoming.cutsRest = true // only a remainder that was cut into blocks is journaled
      const kept = new ResumableTransfer(context, journals, shard, incoming)
      for (const { answer } of pages) kept.restored.push(answer)
      kept.#pages = pages.length
      return kept
    } catch {
      return undefined // the data can be fetched from a peer again
    }
  }

  /** Records a reply whose blocks were accepted. It must not be the last one. */
  note (answer: ShardBlocks): void {
    const { ports, timing } = this.#context
    this.#unwritten?.push(answer)
    if (this.#pages === 0) {
      if (ports.clock.monotonicMs() - this.#beganMs < timing.requestTimeoutMs) return
      if (!this.#journals.mayBegin(this.shard)) this.#unwritten = null
    }
    const since = encodeStateVector(this.incoming.since)
    for (const each of this.#unwritten?.splice(0) ?? []) {
      this.#journals.append(this.shard, encodeCbor({ place: this.#pages++, since, answer: each }))
    }
  }

  /** Deletes the journal, once the transfer is merged or no longer useful. */
  end (): void {
    if (this.#pages > 0) this.#journals.end(this.shard)
  }
}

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

/**
 * How often one repair starts a block transfer before it fails and leaves the shard to the next
 * repair.
 */
const MAX_TRANSFER_STARTS = 2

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
      if (starts < MAX_TRANSFER_STARTS) continue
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
    const { shard, isWanted, onAnswer, merge } = order
    const { incoming, restored } = kept
    const { shards } = this.#parts
    let isNew = false
    const result = await fetchBlocks<'waited' | 'given up'>(this.#context, incoming, {
      shard,
      blocks: async () => {
        if (incoming.isCoveredBy(shards.known(shard))) return 'waited'
        if (!isWanted() || this.#closed) return 'given up'
        isNew = restored.length === 0
        const answer = restored.shift() ?? await this.#ask(order, incoming)
        if (answer !== null && isNew) await onAnswer(answer)
        return answer ?? 'given up'
      },
      tombstones: after => this.#askTombstones(order, after),
      onKept: answer => {
        if (isNew && !this.#closed && isWanted()) kept.note(answer)
      }
    })
    if (result.kind === 'stopped' || result.kind === 'restart') return result.reason
    if (result.kind === 'newer release') {
      // Let the shard reject the block too, so that it records what blocks it.
      await shards.during(shard, () => this.#inSlices(merge(result.diff)))
      return this.#isOpen() ? 'fetched' : 'given up'
    }
    const merging = () => this.#inSlices(this.#merging(order, incoming, result.known, result.diff))
    let outcome = await merging()
    while (outcome === 'cold') outcome = await shards.during(shard, merging)
    return outcome ?? 'given up'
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

  #inSlices<T> (steps: Steps<T>): Promise<T | undefined> {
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
