/**
 * Fetches a diff that is too large for one reply in blocks, as from a peer (SPEC R28). The blocks
 * are kept only in memory. A transfer survives a lost reply, but not a restart of either side.
 */
import { decodeStateVector, type StateVector } from '../../engine/base/state-vector.js'
import { asOneUpdate, IncomingDiff } from '../../engine/blocks/transfer.js'
import { UnavailableError } from '../../engine/errors.js'
import type { HorizonBounds } from '../../engine/garbage/floor.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'
import { encodePosition } from '../peers/shard-diffs.js'
import { fetchTombstones } from '../peers/tombstone-transfer.js'
import { decodeOrRefuse } from '../sketch/round-bytes.js'
import type { RegionDiff } from './arrivals.js'
import type { RegionAnswer } from './region-protocol.js'

export interface FetchedBlocks {
  readonly diff: RegionDiff
  /**
   * Call it synchronously with the merge. @throws UnavailableError if the diff must not be merged
   */
  readonly assertSafe: (horizon: HorizonBounds) => void
}

export class BlockFetch {
  readonly #context: CacheContext
  readonly #incoming: IncomingDiff

  /** @param from the vector that the sender has named. @throws EnvelopeError */
  constructor (context: CacheContext, readonly shard: number, from: Uint8Array) {
    this.#context = context
    this.#incoming = new IncomingDiff(this.#vectorOf(from), context.limits)
    this.#incoming.cutsRest = true
  }

  #vectorOf (bytes: Uint8Array): StateVector {
    return decodeOrRefuse('a state vector', () => decodeStateVector(bytes, this.#context.limits))
  }

  /**
   * If `ask` has thrown, calling this again resumes the transfer.
   * @throws whatever `ask` or IncomingDiff.keep throws; UnavailableError if the transfer must
   *   restart
   */
  async run (
    ask: (position: ReturnType<typeof encodePosition>) => Promise<RegionAnswer<'blocks'>>,
    askTombstones: (after: string | null) => Promise<RegionAnswer<'tombstones'>>
  ): Promise<FetchedBlocks> {
    const [{ limits, ports }, incoming] = [this.#context, this.#incoming]
    for (;;) {
      const { sent: answer } = await ask(encodePosition(incoming))
      const { incarnation, purged, isRest, blocks, end } = answer
      const known = this.#vectorOf(answer.known)
      const sender = { incarnation, known, below: this.#vectorOf(answer.below), purged }
      const setback = incoming.checkReply({ sender, isRest, isLast: end !== null })
      if (setback !== null) {
        throw new UnavailableError(
          `the transfer of shard ${this.shard} restarts, because its sender ${setback}`
        )
      }
      for (const block of blocks) await timeSlicerOf(ports).runWithPriority(() => incoming.keep(block))
      if (end === null) continue
      const archive = answer.lacksArchive &&
        await fetchTombstones(async after => (await askTombstones(after)).sent, incarnation)
      const runs = incoming.runs(known)
      // On a narrow link most diffs come in blocks. As one update they can be published as a delta.
      const isShort = end.floor === null && incoming.blockBytes <= limits.maxDeltaBytes
      const update = (isShort ? asOneUpdate(runs, limits) : null) ?? runs
      return {
        diff: { update, known: answer.known, horizon: end.floor, ...archive && { archive } },
        assertSafe: horizon => {
          if (!incoming.mayRevive(known, horizon)) return
          throw new UnavailableError(
            `tombstones were purged during the transfer of shard ${this.shard}`
          )
        }
      }
    }
  }
}
