/**
 * Block transfer: sends a diff that is too large for one reply, while the shard keeps changing
 * (SPEC R28). The sender is stateless, and the receiver states its position in each request.
 *
 *   the pass ------------------------> the rest --------------------> one merge
 *   the log as of the first reply,     all that was logged since,     of all blocks, which the
 *   in many replies                    in one reply                   receiver keeps decoded
 *
 * On a slow link, a rest that takes seconds would delay the heartbeats. It is then split up and
 * becomes another pass. The transfer gives up if several passes in a row get no shorter.
 *
 * Invariants:
 * - The blocks are merged all together, because an entry may be encoded as superseded in one block
 *   due to an entry in another.
 * - If the sender has since superseded an entry that the receiver keeps, the superseding entry is
 *   kept too, or is still to come.
 */
import { mostRows } from '../tombstones/archive.js'
import { covers, join, meet, sameVector, type StateVector } from '../base/state-vector.js'
import { LimitError, UpdateRefusedError } from '../errors.js'
import { expandWriterSummaries } from '../tombstones/writer-summaries.js'
import { canPatch, type HorizonBounds } from '../tombstones/horizon.js'
import type { Limits } from '../limits.js'
import type { ShardLog } from '../log/log.js'
import { entriesIn, type Run, decodeUpdate, encodeUpdate } from '../log/update.js'
import type { Entry } from '../record/entry.js'
import { fieldStatesOf } from '../record/record.js'
import type { Shard } from '../shard.js'
import { cutBlock } from './snapshot.js'

/** The fewest bytes for the numbers of an entry or a field state. */
const LEAST_HEAD_BYTES = 3

/**
 * The number of entries from which the size of a diff is estimated. They are spread evenly over its
 * clocks.
 */
const SAMPLES = 256

/** The approximate memory overhead of an entry, a field state or a run. */
const OBJECT_BYTES = 140

/** A pass that is larger than this share of the previous one gains too little on the writers. */
const MOST_PASS_SHARE = 0.9

/** The state of the sender's shard at the time of a reply. */
export interface SenderState {
  /** The id under which it writes. A shard that was dropped and fetched again has another. */
  readonly incarnation: number
  readonly known: StateVector
  /** The vector of its GC horizon. */
  readonly below: StateVector
  /** The number of its compacted tombstones. */
  readonly purged: number
}

export interface TransferPosition {
  /**
   * All that the receiver had seen when it began. If this is below the GC horizon, everything is
   * sent.
   */
  readonly since: StateVector
  /** Where the blocks received so far end. */
  readonly reached: StateVector
  /** Where the pass ends; null for the end of the log. */
  readonly until: StateVector | null
  /** Whether the rest is split into several replies, like a pass. Default: false. */
  readonly cutsRest?: boolean | undefined
}

export interface SentBlocks {
  readonly sender: SenderState
  /** Each is an update. */
  readonly blocks: Uint8Array[]
  /** Whether the pass had ended before these blocks. */
  readonly isRest: boolean
  readonly isLast: boolean
}

/** A lower bound on the bytes of the diff above `since`. Beyond `enough` it is an estimate. */
export function leastDiffBytes ({ log }: Shard, since: StateVector, enough: number): number {
  let bytes = 0
  for (const incarnation of log.stateVector.keys()) {
    log.eachLive(incarnation, since.get(incarnation) ?? 0, entry => {
      bytes += leastBytesOf(entry)
      return bytes <= enough
    })
  }
  return bytes <= enough ? bytes : Math.max(bytes, sampledBytes(log, since))
}

function sampledBytes (log: ShardLog, since: StateVector): number {
  let bytes = 0
  for (const [incarnation, end] of log.stateVector) {
    const from = since.get(incarnation) ?? 0
    const entries = Math.min(log.countLive(incarnation), end - from)
    const samples = Math.min(entries, Math.ceil(SAMPLES / log.stateVector.size))
    for (let i = 0; i < samples; i++) {
      log.eachLive(incarnation, from + Math.floor((end - from) * (i + 0.5) / samples), entry => {
        bytes += leastBytesOf(entry) * entries / samples
        return false
      })
    }
  }
  return Math.ceil(bytes)
}

function leastBytesOf (entry: Entry): number {
  return entry.key.length + entry.bytes.length +
    (1 + fieldStatesOf(entry).length) * LEAST_HEAD_BYTES
}

/**
 * Encodes the runs of a transfer as one update. Call it before a merge changes their entries.
 * @returns null if they certainly exceed limits.maxUpdateBytes
 */
export function asOneUpdate (runs: readonly Run[], { maxUpdateBytes }: Limits): Uint8Array | null {
  const bytes = entriesIn(runs).reduce((sum, entry) => sum + leastBytesOf(entry), 0)
  if (bytes > maxUpdateBytes) return null
  return encodeUpdate(runs.toSorted((a, b) => b.incarnation - a.incarnation))
}

/** Where the next reply begins, and whether it must hold everything that is left. */
export function startOfBlocks (
  { stateVector: end, horizon }: {
    readonly stateVector: StateVector,
    readonly horizon: HorizonBounds
  },
  { since, reached, until, cutsRest = false }: TransferPosition
) {
  const from = new Map(canPatch(horizon, since) ? join(since, reached) : reached)
  const isRest = covers(from, meet(until ?? end, end))
  return { from, isRest, isOneAnswer: isRest && !cutsRest }
}

/**
 * The next blocks, up to limits.maxDiffReplyBytes, or up to maxUpdateBytes for the rest.
 * @param upTo how far a partial shard has the log. Default: all of it
 */
export function sendBlocks (
  { log, incarnation, known, horizon }: Shard,
  position: TransferPosition,
  limits: Limits,
  upTo?: StateVector
): SentBlocks {
  const { from, isRest, isOneAnswer } = startOfBlocks(
    { stateVector: log.stateVector, horizon },
    position
  )
  const end = upTo ?? log.stateVector
  const endOfPass = meet(position.until ?? end, end)
  const blocks: Uint8Array[] = []
  let capacity = isOneAnswer ? limits.maxUpdateBytes : limits.maxDiffReplyBytes
  while (capacity > 0 && !covers(from, end)) {
    const runs = cutBlock(log, from, covers(from, endOfPass) ? end : endOfPass, limits)
    for (const run of runs) from.set(run.incarnation, run.clock + run.length)
    const block = encodeUpdate(runs)
    blocks.push(block)
    capacity -= block.length
  }
  const purged = mostRows(horizon.archive)
  const sender = { incarnation, known: new Map(known), below: horizon.below, purged }
  return { sender, blocks, isRest, isLast: covers(from, log.stateVector) }
}

/** Why a transfer has to restart, phrased with the sender as the subject. */
export type TransferRestartReason =
  | 'cannot continue a transfer from another node'
  | 'purged tombstones that it had not sent yet'
  | 'has seen tombstones that were purged here'
  | 'accepted more writes than fit into one reply'
  | 'accepts writes as fast as it sends them'

/**
 * Passes in a row in which a transfer does not catch up with the writers. Fewer may be a burst.
 */
const MAX_PASSES_BEHIND = 4

export class IncomingDiff implements TransferPosition {
  readonly since: StateVector
  readonly reached = new Map<number, number>()
  until: StateVector | null
  /** The caller sets this before each request. */
  cutsRest = false
  readonly #limits: Limits
  readonly #runs: Run[] = []
  #keptBytes = 0
  #blockBytes = 0
  /** The bytes received when this pass began, and the size of the previous pass. */
  #passFrom = 0
  #lastPassBytes = Infinity
  /** Passes in a row that gained nothing on the writers. */
  #stalledPasses = 0
  #first: SenderState | undefined
  #last: SenderState | undefined

  /**
   * @param isHasty whether the first reply may be as large as a rest, and so may be the only one
   */
  constructor (since: StateVector, limits: Limits, isHasty = false) {
    this.since = new Map(since)
    this.until = isHasty ? new Map() : null
    this.#limits = limits
  }

  /** The bytes of the blocks that are kept. */
  get blockBytes (): number {
    return this.#blockBytes
  }

  /**
   * Whether the first pass is over, so that everything still to come was written during the
   * transfer.
   */
  get isInRest (): boolean {
    return this.#lastPassBytes !== Infinity
  }

  /** The progress of the pass, from 0 to 1. It is estimated from the clocks. */
  get share (): number {
    const { known = new Map<number, number>(), below = known } = this.#first ?? {}
    const since = covers(this.since, below) ? this.since : new Map<number, number>()
    let [received, all] = [0, 0]
    for (const [incarnation, end] of known) {
      const from = since.get(incarnation) ?? 0
      const reached = this.reached.get(incarnation) ?? 0
      if (reached === 0 && (below.get(incarnation) ?? 0) >= end) continue // It may be retired.
      all += Math.max(0, end - from)
      received += Math.max(0, Math.min(end, reached) - from)
    }
    return all === 0 ? 0 : received / all
  }

  /**
   * Checks a reply before its blocks are kept.
   * @returns null if they may be kept, and otherwise why the transfer has to restart
   */
  checkReply (
    { sender, isRest, isLast }: Omit<SentBlocks, 'blocks'>
  ): TransferRestartReason | null {
    const [first, last] = [this.#first, this.#last]
    this.#last = sender
    if (first === undefined || last === undefined) {
      this.#first = sender
      this.until = sender.known
      return null
    }
    if (!this.#mayFollow(last, sender)) return 'cannot continue a transfer from another node'
    // A diff must not turn into a full resync halfway. A full resync does not need tombstones that
    // the sender had from the start, because they hide nothing that was sent.
    const harmless = covers(this.since, first.below) ? this.since : join(first.known, this.reached)
    if (!covers(harmless, sender.below)) return 'purged tombstones that it had not sent yet'
    if (!isRest || isLast) return null
    if (!this.cutsRest) return 'accepted more writes than fit into one reply'
    const passBytes = this.#blockBytes - this.#passFrom
    this.#stalledPasses = passBytes > this.#lastPassBytes * MOST_PASS_SHARE
      ? this.#stalledPasses + 1
      : 0
    if (this.#stalledPasses >= MAX_PASSES_BEHIND) {
      return 'accepts writes as fast as it sends them'
    }
    this.#lastPassBytes = passBytes
    this.#passFrom = this.#blockBytes
    this.until = sender.known
    return null
  }

  /**
   * Another sender may continue the transfer if the previous one could have reached its state by
   * merging. The blocks of a full resync lack the tombstones that the previous sender had purged,
   * so the next one must have purged the same. Equal GC horizons alone do not prove that, because
   * tombstones are not purged in dot order.
   */
  #mayFollow (last: SenderState, next: SenderState): boolean {
    if (next.incarnation === last.incarnation) return true
    const hasPurgedAlike = next.purged === last.purged && sameVector(next.below, last.below)
    return covers(next.known, last.known) && (covers(this.since, last.below) || hasPurgedAlike)
  }

  /**
   * Decodes and keeps a block.
   * @throws UpdateRefusedError, NewerReleaseError, LimitError. The transfer cannot be continued
   *   then
   */
  keep (block: Uint8Array): void {
    const runs = decodeUpdate(block, this.#limits)
    if (runs.length === 0) throw new UpdateRefusedError('malformed', 'a block has no entries')
    const objects = entriesIn(runs).reduce((sum, entry) => sum + 1 + fieldStatesOf(entry).length, 0)
    this.#keptBytes += block.length + (runs.length + objects) * OBJECT_BYTES
    this.#blockBytes += block.length
    const { maxTransferBytes } = this.#limits
    if (this.#keptBytes > maxTransferBytes) {
      throw new LimitError(
        `a shard that takes more than ${maxTransferBytes} bytes of memory cannot be ` +
          'transferred. Use more shards'
      )
    }
    for (const run of runs) {
      const { incarnation, clock, length } = run
      if (clock !== (this.reached.get(incarnation) ?? clock)) {
        throw new UpdateRefusedError('clock', `a block continues at the wrong position: ${clock}`)
      }
      this.reached.set(incarnation, clock + length)
      this.#runs.push(run)
    }
  }

  /**
   * Whether a kept entry may be hidden by a tombstone that the receiver has seen and purged, and so
   * would not accept again.
   * @param known what the sender had seen with its last blocks
   */
  mayRevive (known: StateVector, ofReceiver: HorizonBounds): boolean {
    const dropped = expandWriterSummaries(ofReceiver.eras, ofReceiver.below)
    return !covers(this.#first?.known ?? known, meet(known, dropped))
  }

  /**
   * Whether the receiver has meanwhile obtained the whole pass in another way.
   * @param known what the receiver has seen
   */
  isCoveredBy (known: StateVector): boolean {
    return this.#first !== undefined && covers(known, this.#first.known)
  }

  /**
   * The diff, which may be merged only once.
   * @param known what the sender had seen with its last blocks
   */
  runs (known: StateVector): Run[] {
    // An incarnation that the sender has retired meanwhile ends in superseded entries, which were
    // never sent.
    const rests = [...this.reached].map(([incarnation, clock]) => (
      { incarnation, clock, length: (known.get(incarnation) ?? 0) - clock, entries: null }
    ))
    return this.#runs.concat(rests.filter(({ length }) => length > 0))
  }
}
