/**
 * Answers the requests of one other region (region-protocol.ts). No answer depends on an earlier
 * one, so any proven replica can take over. No request changes a record.
 */
import { decodeStateVector, encodeStateVector } from '../../engine/base/state-vector.js'
import { BusyError, EnvelopeError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { encodeUpdate } from '../../engine/log/update.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'
import { isInSync } from '../membership/phase-names.js'
import { answerDiffs } from '../peers/diffs-answer.js'
import { blocksOfDiff, decodePosition, needOfBlocks } from '../peers/shard-diffs.js'
import { tombstoneChunk } from '../peers/tombstone-transfer.js'
import { decodeOrRefuse } from '../sketch/round-bytes.js'
import type { TombstonePins } from '../upkeep/spared-shards.js'
import { Stability, type StabilityParts } from '../upkeep/stability.js'
import { readForeignVector } from './foreign-eras.js'
import type { Offers } from './offers.js'
import { encodeChangedShards, type RegionAnswer, type RegionRequest } from './region-protocol.js'

export interface RegionServerParts extends Omit<StabilityParts, 'regions'> {
  readonly offers: Offers
  readonly spared: Pick<TombstonePins, 'askedFor'>
  /** The incarnations of the other regions, except the requester's. */
  readonly fartherLives: () => number[]
  /** Called when the requester is about to receive all that the shard has now. */
  readonly onServed: (shard: number) => void
}

type AskedFor<Op> = Extract<RegionRequest, { op: Op }>

const EMPTY_UPDATE_BYTES = encodeUpdate([]).length

export class RegionServer {
  readonly #parts: RegionServerParts
  /** Considers only this region. */
  readonly #stability: Stability
  #waiting = 0

  constructor (readonly context: CacheContext, parts: RegionServerParts) {
    this.#parts = parts
    this.#stability = new Stability(context, parts)
  }

  /** @throws BusyError, EnvelopeError, UnavailableError; StoreError for a cold shard */
  async answer (request: RegionRequest): Promise<unknown> {
    const { limits, ports } = this.context
    if (this.#waiting >= limits.maxRegionQuestions) {
      throw new BusyError(`${this.#waiting} requests from this region are already waiting`)
    }
    this.#waiting++
    try {
      return await timeSlicerOf(ports).run((): unknown => {
        switch (request.op) {
          case 'changes':
            return this.#changes(request)
          case 'diffs':
            return this.#diffs(request)
          case 'blocks':
            return this.#blocks(request)
          case 'tombstones':
            return this.#tombstones(request)
          case 'seen':
            return this.#seen(request)
        }
      })
    } finally {
      this.#waiting--
    }
  }

  #assertInSync (group: number): void {
    const { cache, self } = this.context
    if (isInSync(this.#parts.held.phase(group))) return
    throw new UnavailableError(
      `${self.id} has no in-sync replica of placement group ${group} of ${cache}`
    )
  }

  #assertShards (shards: readonly number[], most: number): void {
    const { topology } = this.context
    if (shards.length > most || !shards.every(shard => topology.includes(shard))) {
      throw new EnvelopeError(
        'shape',
        'the request names too many shards, or a shard that does not exist'
      )
    }
    for (const shard of shards) this.#assertInSync(topology.groupOf(shard))
  }

  #limitsFor (maxBytes: number): Limits {
    const { limits } = this.context
    const wanted = Math.max(limits.minAnswerBytes, maxBytes)
    const most = Math.min(limits.maxDiffReplyBytes, limits.maxRegionAnswerBytes)
    return { ...limits, maxDiffReplyBytes: Math.min(wanted, most) }
  }

  #changes ({ since }: AskedFor<'changes'>): RegionAnswer<'changes'> {
    const { offers } = this.#parts
    const changes = [...new Map(since)].flatMap(([group, number]) => {
      this.#assertInSync(group)
      return offers.since(group, number)
    })
    return { number: offers.number, changes: encodeChangedShards(changes) }
  }

  async #diffs ({ wanted, spelled, maxBytes }: AskedFor<'diffs'>): Promise<RegionAnswer<'diffs'>> {
    const { shards, onServed } = this.#parts
    const limits = this.#limitsFor(maxBytes)
    this.#assertShards(wanted.map(([shard]) => shard), limits.maxShardsPerPoll)
    const unclear: number[] = []
    const read = wanted.flatMap(([shard, bytes]) => {
      const { since, lacking, isUnclear } = readForeignVector(
        { known: shards.known(shard), horizon: shards.horizon(shard) },
        decodeOrRefuse('a state vector', () => decodeStateVector(bytes, limits))
      )
      if (!isUnclear || spelled.includes(shard)) {
        return [{ shard, since: encodeStateVector(since), lacking }]
      }
      unclear.push(shard)
      return []
    })
    const asked = read.map(({ shard, since }) => [shard, since] as const)
    const unread: number[] = []
    const { diffs, rest, tooLarge, gone, unproven } = await answerDiffs(
      this.context,
      this.#parts,
      asked,
      limits,
      shard => unread.push(shard)
    )
    for (const group of [...gone, ...unproven ?? []]) {
      throw new UnavailableError(`placement group ${group} moved during the request`)
    }
    const [large, left] = [new Map(tooLarge), new Set([...rest, ...unread])]
    const sent = diffs.filter(({ update, floor: horizon }) => horizon || update.length > EMPTY_UPDATE_BYTES)
    for (const { shard } of sent) onServed(shard)
    return {
      nowMs: Math.round(this.context.membership.time.nowMs()),
      diffs: sent.map(({ shard, update, known, floor: horizon }) => [shard, update, known, horizon]),
      eras: read.filter(({ shard }) => !left.has(shard)).flatMap(({ shard, lacking }) =>
        lacking.map((members): [number, Uint8Array] => [shard, encodeStateVector(members)])
      ),
      large: read.filter(({ shard }) => large.has(shard)).map(({ shard, since }) => [shard, since]),
      unclear,
      // After a read that hangs, the remaining shards were skipped untried, so report only the
      // first.
      unread: unread[0] ?? null,
      rest: [...rest, ...unread.slice(1)]
    }
  }

  async #blocks (request: AskedFor<'blocks'>): Promise<RegionAnswer<'blocks'>> {
    const [{ shards }, { shard }] = [this.#parts, request]
    const limits = this.#limitsFor(request.maxBytes)
    this.#assertShards([shard], 1)
    // The last part of a transfer is cut into blocks too. As one reply it would fill a narrow link.
    const position = decodeOrRefuse(
      'a position',
      () => decodePosition({ ...request, cutsRest: true }, limits)
    )
    this.#parts.spared.askedFor(shard)
    return await shards.withShard(shard, needOfBlocks(shards, shard, position), upTo => {
      this.#assertShards([shard], 1)
      const found = shards.withRecords(shard)
      if (found === undefined) throw new UnavailableError(`shard ${shard} is empty on this node`)
      const sent = { ...blocksOfDiff(found, position, limits, upTo), isProven: true }
      return { nowMs: Math.round(this.context.membership.time.nowMs()), sent }
    })
  }

  async #tombstones (request: AskedFor<'tombstones'>): Promise<RegionAnswer<'tombstones'>> {
    this.#assertShards([request.shard], 1)
    this.#parts.spared.askedFor(request.shard)
    const limits = this.#limitsFor(request.maxBytes)
    const sent = await tombstoneChunk(this.#parts.shards, request, limits)
    return { nowMs: Math.round(this.context.membership.time.nowMs()), sent }
  }

  async #seen ({ group, shards: page }: AskedFor<'seen'>): Promise<RegionAnswer<'seen'>> {
    const { limits, topology, membership, self } = this.context
    const { shards, fartherLives } = this.#parts
    this.#assertShards(page, limits.maxShardsPerCollection)
    const ofGroup = page.filter(shard => topology.groupOf(shard) === group)
    const seen = await this.#stability.seenByReplicas(group, ofGroup)
    const vectors = await shards.withCursors(
      [group],
      () =>
        [...seen].map((
          [shard, stable]
        ): [number, Uint8Array, Uint8Array] => [shard, encodeStateVector(stable),
          encodeStateVector(this.#stability.retirable(shard, stable))]
        )
    )
    const incarnations = new Set([
      ...[self, ...membership.members.values()].map(({ incarnation }) => incarnation),
      ...ofGroup.map(shard => shards.incarnationOf(shard))
    ])
    return { vectors, lives: [...incarnations], fartherLives: fartherLives() }
  }
}
