/**
 * Takes batches of writes that entered elsewhere. Versions come with the writes and are kept as
 * they are, but for late events and the entries of operations, so the same write sent to another
 * holder changes nothing the second time. A write that something newer has overtaken is not taken:
 * where it entered, it is dated anew (overtaking.ts).
 *
 * Each batch is taken once, though it may arrive several times (taken-batches.ts). A batch for an
 * earlier process life of this name is left alone, because that life may have taken it or not.
 */
import { EnvelopeError, FutureVersionError, LimitError, MillpondError, WriteConcernError, BusyError,
  StoreError } from '../../engine/errors.js'
import type { HybridClock } from '../../engine/base/hlc.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import * as v from '../../engine/checks/schema.js'
import { asError } from '../../engine/base/thrown.js'
import { checkKey } from '../../engine/base/values.js'
import { decodeWrites, type ArrivedWrite } from '../../engine/write/write-bytes.js'
import { checkOperations, hasNoEventTime, isClearing, mustKeepPlace,
  type Write } from '../../engine/write/write.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { NO_ANSWER, refusalOf, type MISSING } from '../messages/request-reply.js'
import { withTraces } from '../tracing/write-traces.js'
import { TAKEN, type LocalWrites } from './local-writes.js'
import { TakenBatches } from './taken-batches.js'
import { inRanges, WriteBatch, type OutcomeRanges, type WriteOutcome,
  type WriteOutcomes } from './write-protocol.js'
import { UnreadShardError } from '../../storage/residency/residency.js'

/** The replica that takes the writes of a batch. */
export interface ServedReplicator {
  readonly writes: Pick<LocalWrites, 'take' | 'together'>
  readonly shards: Pick<
    ShardSet,
    'standingAbove' | 'stampsAbove' | 'takesAtOnce' | 'visit' | 'homeOf'
  >
}

export interface WriteServerOptions {
  /** This process life. */
  readonly incarnation: number
  readonly replicatorOf: (cache: string) => ServedReplicator
  readonly clock: HybridClock
  readonly monotonic: Pick<Clock, 'monotonicMs'>
  readonly limits: Limits
}

export class WriteServer {
  readonly #options: WriteServerOptions
  readonly #taken: TakenBatches

  constructor (options: WriteServerOptions) {
    this.#options = options
    this.#taken = new TakenBatches(options.limits, options.monotonic)
  }

  /**
   * @throws EnvelopeError when it is not shaped as a batch; UnavailableError when the cache does
   *   not run here. Each write's own problem is in its outcome
   */
  async take (value: unknown): Promise<OutcomeRanges | typeof MISSING | typeof NO_ANSWER> {
    const parsed = v.safeParse(WriteBatch, value)
    if (!parsed.success) {
      throw new EnvelopeError('shape', 'the batch of writes is malformed')
    }
    const batch = parsed.output
    if (batch.to !== this.#options.incarnation) return NO_ANSWER
    const replicator = this.#options.replicatorOf(batch.cache)
    const take = (writes: Uint8Array) => this.#takeAll(batch, writes, replicator)
    const answer = await this.#taken.once(batch, take) ?? NO_ANSWER
    return Array.isArray(answer) ? inRanges(answer) : answer
  }

  async #takeAll (
    { concern, timeoutMs, restamps, writer, traces }: WriteBatch,
    writes: Uint8Array,
    replicator: ServedReplicator
  ): Promise<WriteOutcomes> {
    const arrived = withTraces(arrivedIn(writes, writer, this.#options.limits), traces)
    const horizon = this.#options.clock.horizon()
    // The latest as a rule: the others then cost no look at the wall clock.
    this.#options.clock.observe(arrived.at(-1)?.stamp ?? 0)
    const outcomes: WriteOutcomes = arrived.map(() => null)
    /** The places of the writes that wait for each promise: a batch has few promises. */
    const waits = new Map<Promise<void>, number[]>()
    const takeNow = (
      shard: number,
      write: Write,
      place: number,
      leftMs = timeoutMs
    ): Promise<void> => {
      const above = restamps && hasNoEventTime(write)
        ? replicator.shards.standingAbove(shard, write)
        : 0
      if (above > 0) {
        const stamps = isClearing(write)
          ? { stamps: replicator.shards.stampsAbove(shard, write, writer) }
          : {}
        outcomes[place] = { ...overtaken(write.key, above, this.#options.clock.lead()), ...stamps }
        return TAKEN
      }
      return replicator.writes.take(shard, write, concern, leftMs)
    }
    const take = (each: ArrivedWrite, place: number): void => {
      const write = this.#checked(each, horizon)
      const shard = replicator.shards.homeOf(write.key)
      const wait = replicator.shards.takesAtOnce(shard, write)
        ? takeNow(shard, write, place)
        : this.#afterRead(
          replicator,
          shard,
          write,
          timeoutMs,
          leftMs => takeNow(shard, write, place, leftMs)
        )
      if (waits.get(wait)?.push(place) === undefined) waits.set(wait, [place])
    }
    replicator.writes.together(() =>
      arrived.forEach((each, place) => {
        try {
          take(each, place)
        } catch (error) {
          waits.set(Promise.reject(asError(error)), [place])
        }
      })
    )
    await Promise.all(Array.from(waits, ([wait, places]) =>
      wait.catch((error: unknown) => {
        const outcome = outcomeOf(error)
        for (const place of places) outcomes[place] = outcome
      })))
    return outcomes
  }

  /** Takes a write once its record in a cold shard is at hand (SPEC S16). */
  async #afterRead (
    { shards }: ServedReplicator,
    shard: number,
    write: Write,
    timeoutMs: number,
    take: (leftMs: number) => Promise<void>
  ): Promise<void> {
    const { monotonic } = this.#options
    const endMs = monotonic.monotonicMs() + timeoutMs
    const need = { kind: 'keys', keys: [write.key], isChange: true } as const
    const work = () => take(Math.max(0, Math.floor(endMs - monotonic.monotonicMs())))
    try {
      await shards.visit(shard, need, work, { timeoutMs })
    } catch (error) {
      const isUnread = error instanceof UnreadShardError || error instanceof BusyError
      // Its writer does not send that again (outgoing-write.ts).
      throw isUnread && mustKeepPlace(write)
        ? new StoreError(error.message, error, { changed: 'no' })
        : error
    }
  }

  /** @throws FutureVersionError, LimitError, and as checkKey and checkOperations */
  #checked (arrived: ArrivedWrite, horizon: number): Write {
    const { limits } = this.#options
    const { key, row, operations } = arrived
    this.#assertNotAhead(arrived, horizon)
    checkKey(key, limits)
    if (row === null) {
      throw new LimitError(
        `the fields of ${JSON.stringify(key)} are too large, nested too deeply or unreadable ` +
          'for this node. Check that clients and nodes use the same limits'
      )
    }
    return operations === undefined
      ? arrived as Write
      : { ...arrived, row, operations: checkOperations(operations, limits) }
  }

  /** @throws FutureVersionError that says whose clock is off, and by how much */
  #assertNotAhead ({ key, version, stamp }: ArrivedWrite, horizon: number): void {
    const { clock } = this.#options
    if (version <= horizon && stamp <= horizon) return
    const whose = stamp > horizon ? 'the clock of its writer' : 'its event time'
    throw new FutureVersionError(
      `${JSON.stringify(key)}: ${whose} is ${clock.secondsAhead(Math.max(version, stamp))} s ` +
        `ahead of ${clock.timeName}. Correct the clock or the event time`
    )
  }
}

/** @throws EnvelopeError when the bytes are no writes */
function arrivedIn (writes: Uint8Array, writer: number, limits: Limits): ArrivedWrite[] {
  try {
    return decodeWrites(writes, writer, limits)
  } catch (error) {
    if (!(error instanceof RangeError)) throw error
    throw new EnvelopeError('shape', `the batch of writes is malformed: ${error.message}`)
  }
}

function overtaken (key: string, above: number, lead: number): WriteOutcome {
  const message = `${JSON.stringify(key)} has a newer version`
  const outcome = { code: 'OVERTAKEN', message, changed: 'no', retryable: true, above } as const
  return lead === 0 ? outcome : { ...outcome, lead }
}

function outcomeOf (error: unknown): WriteOutcome {
  if (error instanceof WriteConcernError) {
    const { wanted, reached, needed, reason } = error
    return { ...refusalOf(error), concern: { wanted, reached, needed, ...reason && { reason } } }
  }
  if (error instanceof MillpondError) return refusalOf(error)
  if (error instanceof TypeError) {
    return { code: 'VALUE_REFUSED', message: error.message, changed: 'no', retryable: false }
  }
  throw error
}
