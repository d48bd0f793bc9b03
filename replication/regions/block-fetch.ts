/**
 * A diff that is too large for one answer comes from another region in blocks, as it does from a
 * peer (SPEC R28). The blocks are kept in memory only. A transfer outlasts a lost answer, and ends
 * with the process life of either side.
 */
import { decodeStateVector, type StateVector } from '../../engine/base/state-vector.js'
import { asOneUpdate, IncomingDiff } from '../../engine/blocks/transfer.js'
import { UnavailableError } from '../../engine/errors.js'
import type { FloorMarks } from '../../engine/garbage/floor.js'
import { turnsOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'
import { encodePosition } from '../peers/shard-diffs.js'
import { fetchTombstones } from '../peers/tombstone-transfer.js'
import { shaped } from '../sketch/round-bytes.js'
import type { RegionDiff } from './arrivals.js'
import type { RegionAnswer } from './region-protocol.js'

export interface FetchedBlocks {
  readonly diff: RegionDiff
  /** Call it in the turn of the merge. @throws UnavailableError where that must not be done */
  readonly assertSafe: (floor: FloorMarks) => void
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
    return shaped('a state vector', () => decodeStateVector(bytes, this.#context.limits))
  }

  /**
   * It may be called again after `ask` has thrown, and goes on then.
   * @throws what `ask` throws; UnavailableError where it has to begin anew; as IncomingDiff.keep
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
      const setback = incoming.hear({ sender, isRest, isLast: end !== null })
      if (setback !== null) {
        throw new UnavailableError(
          `the transfer of shard ${this.shard} restarts, because its sender ${setback}`
        )
      }
      for (const block of blocks) await turnsOf(ports).runAhead(() => incoming.keep(block))
      if (end === null) continue
      const archive = answer.lacksArchive &&
        await fetchTombstones(async after => (await askTombstones(after)).sent, incarnation)
      const runs = incoming.runs(known)
      // On a narrow link most diffs come in blocks. As one update they can be a delta here.
      const isShort = end.floor === null && incoming.blockBytes <= limits.maxDeltaBytes
      const update = (isShort ? asOneUpdate(runs, limits) : null) ?? runs
      return {
        diff: { update, known: answer.known, floor: end.floor, ...archive && { archive } },
        assertSafe: floor => {
          if (!incoming.mayRevive(known, floor)) return
          throw new UnavailableError(
            `tombstones were purged during the transfer of shard ${this.shard}`
          )
        }
      }
    }
  }
}
