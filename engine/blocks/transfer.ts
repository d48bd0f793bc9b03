/**
 * A diff that is too large for one answer travels in blocks, while its shard goes on changing
 * (SPEC R28). The sender remembers nothing: the receiver says how far it is.
 *
 *   the pass ------------------------> the rest --------------------> one merge
 *   the log as far as it went at the   all that was logged since,     of all blocks, which the
 *   first answer, in many answers      in one answer                  receiver has kept decoded
 *
 * A rest that takes seconds on a slow link would keep the heartbeats back. There it is cut, and
 * becomes another pass, until several in a row were no shorter than the one before.
 *
 *   invariants   no block is merged without all others: an entry may stand as superseded in one,
 *                because of an entry in another. For each kept entry that the sender has lost
 *                since, the entry that took it away is kept as well, or is yet to come
 */
import { mostRows } from '../archive/archive.js'
import { covers, join, meet, sameVector, type StateVector } from '../base/state-vector.js'
import { LimitError, UpdateRefusedError } from '../errors.js'
import { spelledOut } from '../garbage/eras.js'
import { canPatch, type FloorMarks } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import type { ShardLog } from '../log/log.js'
import { entriesIn, type Run } from '../log/run.js'
import { decodeUpdate, encodeUpdate } from '../log/update.js'
import type { Entry } from '../record/entry.js'
import { claimsOf } from '../record/record.js'
import type { Shard } from '../shard.js'
import { cutBlock } from './block.js'

/** The least that the numbers of an entry take, or a claim. */
const LEAST_HEAD_BYTES = 3

/** Entries by which a diff is estimated, evenly spread over its clocks. */
const SAMPLES = 256

/** About what an entry, a claim or a run takes in memory beside its bytes. */
const OBJECT_BYTES = 140

/** A pass with more of the one before it than this gains too little on the writers. */
const MOST_PASS_SHARE = 0.9

/** The sender's shard at the moment of an answer. */
export interface SenderState {
  /** The id under which it writes. A shard that was dropped and fetched again has another. */
  readonly incarnation: number
  readonly known: StateVector
  /** Of its floor. */
  readonly below: StateVector
  /** The number of its compacted tombstones. */
  readonly purged: number
}

export interface TransferPosition {
  /** All that the receiver had seen when it began. Below the floor it is sent everything. */
  readonly since: StateVector
  /** Where its kept blocks end. */
  readonly reached: StateVector
  /** Where the pass ends; null for the end of the log. */
  readonly until: StateVector | null
  /** Whether a rest is cut like a pass. Default: false. */
  readonly cutsRest?: boolean | undefined
}

export interface SentBlocks {
  readonly sender: SenderState
  /** Each is an update. */
  readonly blocks: Uint8Array[]
  /** Whether the pass was over before them. */
  readonly isRest: boolean
  readonly isLast: boolean
}

/** The least bytes of the diff above `since`. Above `enough` it is an estimate. */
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
  for (const [life, end] of log.stateVector) {
    const from = since.get(life) ?? 0
    const entries = Math.min(log.countLive(life), end - from)
    const samples = Math.min(entries, Math.ceil(SAMPLES / log.stateVector.size))
    for (let i = 0; i < samples; i++) {
      log.eachLive(life, from + Math.floor((end - from) * (i + 0.5) / samples), entry => {
        bytes += leastBytesOf(entry) * entries / samples
        return false
      })
    }
  }
  return Math.ceil(bytes)
}

function leastBytesOf (entry: Entry): number {
  return entry.key.length + entry.bytes.length + (1 + claimsOf(entry).length) * LEAST_HEAD_BYTES
}

/**
 * The runs of a transfer, before a merge changes their entries.
 * @returns null where they are sure to be more than limits.maxUpdateBytes
 */
export function asOneUpdate (runs: readonly Run[], { maxUpdateBytes }: Limits): Uint8Array | null {
  const bytes = entriesIn(runs).reduce((sum, entry) => sum + leastBytesOf(entry), 0)
  if (bytes > maxUpdateBytes) return null
  return encodeUpdate(runs.toSorted((a, b) => b.incarnation - a.incarnation))
}

/** Where the next answer begins, and whether it has to have all that is left. */
export function startOfBlocks (
  { stateVector: end, floor }: { readonly stateVector: StateVector, readonly floor: FloorMarks },
  { since, reached, until, cutsRest = false }: TransferPosition
) {
  const from = new Map(canPatch(floor, since) ? join(since, reached) : reached)
  const isRest = covers(from, meet(until ?? end, end))
  return { from, isRest, isOneAnswer: isRest && !cutsRest }
}

/**
 * The next blocks: until they have limits.maxDiffReplyBytes, or maxUpdateBytes for the rest.
 * @param upTo of an excerpt: how far it has the log. Default: all of it
 */
export function sendBlocks (
  { log, incarnation, known, floor }: Shard,
  position: TransferPosition,
  limits: Limits,
  upTo?: StateVector
): SentBlocks {
  const { from, isRest, isOneAnswer } = startOfBlocks(
    { stateVector: log.stateVector, floor },
    position
  )
  const end = upTo ?? log.stateVector
  const endOfPass = meet(position.until ?? end, end)
  const blocks: Uint8Array[] = []
  let room = isOneAnswer ? limits.maxUpdateBytes : limits.maxDiffReplyBytes
  while (room > 0 && !covers(from, end)) {
    const runs = cutBlock(log, from, covers(from, endOfPass) ? end : endOfPass, limits)
    for (const run of runs) from.set(run.incarnation, run.clock + run.length)
    const block = encodeUpdate(runs)
    blocks.push(block)
    room -= block.length
  }
  const purged = mostRows(floor.archive)
  const sender = { incarnation, known: new Map(known), below: floor.below, purged }
  return { sender, blocks, isRest, isLast: covers(from, log.stateVector) }
}

/** Why a transfer has to begin anew, in words about its sender. */
export type TransferSetback =
  | 'cannot continue a transfer from another node'
  | 'purged tombstones that it had not sent yet'
  | 'has seen tombstones that were purged here'
  | 'accepted more writes than fit into one reply'
  | 'accepts writes as fast as it sends them'

export class IncomingDiff implements TransferPosition {
  readonly since: StateVector
  readonly reached = new Map<number, number>()
  until: StateVector | null
  /** Is set before each question. */
  cutsRest = false
  readonly #limits: Limits
  readonly #runs: Run[] = []
  #keptBytes = 0
  #blockBytes = 0
  /** The bytes that had come when this pass began, and those of the pass before. */
  #passFrom = 0
  #lastPassBytes = Infinity
  /** Passes in a row that gained nothing on the writers. */
  #vainPasses = 0
  #first: SenderState | undefined
  #last: SenderState | undefined

  /** @param isHasty whether the first answer is as large as a rest, and so may be the last */
  constructor (since: StateVector, limits: Limits, isHasty = false) {
    this.since = new Map(since)
    this.until = isHasty ? new Map() : null
    this.#limits = limits
  }

  /** The bytes of the blocks that are kept. */
  get blockBytes (): number {
    return this.#blockBytes
  }

  /** Whether the first pass is over: all that comes now was written while the shard travelled. */
  get isInRest (): boolean {
    return this.#lastPassBytes !== Infinity
  }

  /** How much of the pass has come, from 0 to 1. It goes by clocks, and so is an estimate. */
  get share (): number {
    const { known = new Map<number, number>(), below = known } = this.#first ?? {}
    const since = covers(this.since, below) ? this.since : new Map<number, number>()
    let [come, all] = [0, 0]
    for (const [incarnation, end] of known) {
      const from = since.get(incarnation) ?? 0
      const reached = this.reached.get(incarnation) ?? 0
      if (reached === 0 && (below.get(incarnation) ?? 0) >= end) continue // it may be retired
      all += Math.max(0, end - from)
      come += Math.max(0, Math.min(end, reached) - from)
    }
    return all === 0 ? 0 : come / all
  }

  /** Takes note of an answer, before its blocks are kept. @returns null where they may be */
  hear ({ sender, isRest, isLast }: Omit<SentBlocks, 'blocks'>): TransferSetback | null {
    const [first, last] = [this.#first, this.#last]
    this.#last = sender
    if (first === undefined || last === undefined) {
      this.#first = sender
      this.until = sender.known
      return null
    }
    if (!this.#mayFollow(last, sender)) return 'cannot continue a transfer from another node'
    // A diff must not turn into a reset half-way. A reset needs no tombstone that the sender had
    // from the beginning: that one hides nothing that was sent.
    const harmless = covers(this.since, first.below) ? this.since : join(first.known, this.reached)
    if (!covers(harmless, sender.below)) return 'purged tombstones that it had not sent yet'
    if (!isRest || isLast) return null
    if (!this.cutsRest) return 'accepted more writes than fit into one reply'
    const passBytes = this.#blockBytes - this.#passFrom
    this.#vainPasses = passBytes > this.#lastPassBytes * MOST_PASS_SHARE ? this.#vainPasses + 1 : 0
    if (this.#vainPasses >= this.#limits.maxVainPasses) {
      return 'accepts writes as fast as it sends them'
    }
    this.#lastPassBytes = passBytes
    this.#passFrom = this.#blockBytes
    this.until = sender.known
    return null
  }

  /**
   * Another sender may go on where the last one could have become it by merging. The blocks of a
   * full resync lack the tombstones that the last one had purged, so the next one must have purged
   * the same. Equal GC horizons alone do not show that: tombstones are not purged in dot order.
   */
  #mayFollow (last: SenderState, next: SenderState): boolean {
    if (next.incarnation === last.incarnation) return true
    const hasPurgedAlike = next.purged === last.purged && sameVector(next.below, last.below)
    return covers(next.known, last.known) && (covers(this.since, last.below) || hasPurgedAlike)
  }

  /** @throws UpdateRefusedError, NewerReleaseError, LimitError: this object is of no use then */
  keep (block: Uint8Array): void {
    const runs = decodeUpdate(block, this.#limits)
    if (runs.length === 0) throw new UpdateRefusedError('malformed', 'a block has no entries')
    const objects = entriesIn(runs).reduce((sum, entry) => sum + 1 + claimsOf(entry).length, 0)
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
   * Whether a kept entry may be hidden by a tombstone that the receiver has seen and dropped: it
   * would not take that one again.
   * @param known of the sender, with its last blocks
   */
  mayRevive (known: StateVector, ofReceiver: FloorMarks): boolean {
    const dropped = spelledOut(ofReceiver.eras, ofReceiver.below)
    return !covers(this.#first?.known ?? known, meet(known, dropped))
  }

  /** Whether all of the pass has come in another way. @param known of the receiver */
  isOvertakenBy (known: StateVector): boolean {
    return this.#first !== undefined && covers(known, this.#first.known)
  }

  /** The diff, to be merged once. @param known of the sender, with its last blocks */
  runs (known: StateVector): Run[] {
    // A life that the sender has retired meanwhile ends in superseded entries, which it never sent.
    const rests = [...this.reached].map(([incarnation, clock]) => (
      { incarnation, clock, length: (known.get(incarnation) ?? 0) - clock, entries: null }
    ))
    return this.#runs.concat(rests.filter(({ length }) => length > 0))
  }
}
