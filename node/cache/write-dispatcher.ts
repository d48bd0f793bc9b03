/**
 * The entry point of all writes of one cache. It assigns the timestamps of each write, and passes
 * the write to the local replica or forwards it to another node. If the write window is full, the
 * write is queued (pending-writes.ts).
 *
 *   version   the event time, or else the writer's clock. The removal of a set element uses
 *             cluster time
 *   stamp     the write time by the writer's clock, which orders events of equal time
 *   expires   the event time plus the time to live, so that a replayed log expires as it did
 *             the first time
 */
import { abortedBy, assertSignal, assertTimeout, unlessAborted } from '../../engine/async/call.js'
import { VERSION_UNITS_PER_MS, type HybridClock } from '../../engine/base/hlc.js'
import { asError } from '../../engine/base/thrown.js'
import { ClosedError, StoreError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import type { Row } from '../../engine/row/row.js'
import { NO_NAMES } from '../../engine/row/shape.js'
import type { SlicerPorts } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { BareWrite, dependsOnReplica, hasNoEventTime, isPut, mustKeepOrder, type Write,
  type WriteIdentity } from '../../engine/write/write.js'
import { checkConcern, DEFAULT_CONCERN, involvesPeers,
  type WriteConcern } from '../../replication/deltas/write-concern.js'
import { isReadHere } from '../../replication/membership/phases.js'
import type { Router } from '../../replication/membership/router.js'
import type { Replicator } from '../../replication/replicator.js'
import type { OpenSpan, Tracing } from '../../replication/transport/tracing.js'
import { TAKEN } from '../../replication/writes/local-writes.js'
import type { ForwardOptions, WriteForwarder } from '../../replication/writes/write-forwarder.js'
import { Restamps, type RecordClock } from '../../replication/writes/write-versions.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { FlushEpochs, WriteCall, WriteQueue, type CallTerms, type FailureLimits, type FlushEpoch,
  type WriteCallContext, type WriteOutcomes } from './pending-writes.js'
import { assertIfForgotten, eventVersion, expiryOf, IS_RETRIED, withExpiry, type AckOptions,
  type RetriedOptions, type WriteTimeOptions } from './write-arguments.js'

/**
 * UnsentCalls tracks calls that read or wait before they write, so that closing can wait for their
 * writes.
 */
class UnsentCalls {
  readonly #all = new Set<Promise<void>>()

  /** @returns a function to call once the write is sent, or there will be none */
  begin (): () => void {
    let end = (): void => {}
    const call = new Promise<void>(resolve => {
      end = resolve
    }).then(() => {
      this.#all.delete(call)
    })
    this.#all.add(call)
    return end
  }

  async ended (): Promise<void> {
    await Promise.all(this.#all)
  }
}

/** Exactly one of the two is called, with the remaining timeout. */
type WriteTargets = Readonly<Record<'here' | 'elsewhere', (left: ForwardOptions) => void>>

/**
 * Makes a local write wait until its record has been read from a cold shard (SPEC S16). The write
 * keeps its position among the writes to that record for its whole timeout. It is forwarded to
 * another replica only if the read fails, and an unset or an add to a set not even then.
 * @throws what the target throws; BusyError, UnreadShardError, AbortedError (nothing changed)
 */
async function afterColdRead (
  { shards, monotonic }: { shards: ShardSet, monotonic: Pick<Clock, 'monotonicMs'> },
  shard: number,
  write: Write,
  terms: ForwardOptions,
  { here, elsewhere }: WriteTargets
): Promise<void> {
  const { timeoutMs, signal } = terms
  const endMs = monotonic.monotonicMs() + timeoutMs
  const left = () => ({
    ...terms,
    timeoutMs: Math.max(0, Math.floor(endMs - monotonic.monotonicMs()))
  })
  const state = { hasBegun: false }
  const take = (target: WriteTargets['here']) => (): void => {
    if (signal?.aborted === true) throw abortedBy(signal, 'no')
    state.hasBegun = true
    target(left())
  }
  const need = { kind: 'keys', keys: [write.key], isChange: true } as const
  const instead = mustKeepOrder(write) ? undefined : take(elsewhere)
  const coldRead = Promise.resolve(
    shards.withShard(shard, need, take(here), { timeoutMs, instead })
  )
  try {
    await unlessAborted(coldRead, signal, 'no')
  } catch (error) {
    if (!state.hasBegun) throw error
    await coldRead // the target handles the abort signal itself
  }
}

export interface WriteDispatcherOptions extends WriteCallContext {
  readonly limits: FailureLimits & Pick<Limits, 'maxReplicas' | 'maxQueuedWriteBytes'>
  readonly ports: SlicerPorts
  readonly clock: HybridClock
  /** The incarnation of this process, which is part of the identity of its operations. */
  readonly writer: number
  /**
   * Numbers the operations of that incarnation across all caches, because an import copies field
   * states into another cache.
   */
  readonly nextOperation: () => number
  /** Measures the remaining timeout of a write. */
  readonly monotonic: Pick<Clock, 'monotonicMs'>
  readonly router: Router
  /** A function, because it follows the failure timeout, which the nodes agree on at run time. */
  readonly defaultTimeoutMs: () => number
  readonly forwarder: WriteForwarder
  /** The replica on this node, when it runs the cache. */
  readonly local?: Replicator
}

export class WriteDispatcher {
  readonly #options: WriteDispatcherOptions
  readonly #epochs: FlushEpochs
  readonly #records: RecordClock
  /** The flush epoch of the read-then-write call that is making its write right now. */
  #activeEpoch: FlushEpoch | undefined
  /** The highest version of an operation of this dispatcher. */
  #lastOperation = 0
  readonly #unsent = new UnsentCalls()
  readonly #queue: WriteQueue
  readonly #callContext: WriteCallContext
  #closed = false

  constructor (options: WriteDispatcherOptions) {
    this.#options = options
    this.#epochs = new FlushEpochs(options.name, options.limits)
    this.#records = options.forwarder.recordClock
    const { name, slicer, onWriteFailed, meter, ports, limits, forwarder } = options
    const queue = this.#queue = new WriteQueue({
      ports,
      limits,
      canSend: (write, terms) => this.#hasCapacity(write, terms),
      records: this.#records,
      send: (write, terms, outcomes) => this.#dispatch(write, terms, outcomes),
      onBusy: () => this.#unsent.begin()
    })
    forwarder.restamping.onRestamped = (key, restamps) => queue.raise(key, restamps)
    this.#callContext = {
      name,
      slicer,
      onWriteFailed,
      meter,
      onSettled: () => queue.noteProgress()
    }
  }

  /** The time limit of a write whose caller gives none. */
  get defaultTimeoutMs (): number {
    return this.#options.defaultTimeoutMs()
  }

  /** Whether a write to another process would wait. */
  get isWindowFull (): boolean {
    return !this.#queue.isEmpty || this.#options.forwarder.isFull
  }

  /**
   * Creates a write with its version, write time and expiry.
   * @throws TypeError, ValueError, FutureVersionError, LimitError for an invalid time;
   *   FutureVersionError also if the local clock is too far ahead of the cluster time
   */
  stamped (key: string, row: Row, { at, ttlMs, ifForgotten }: WriteTimeOptions): Write {
    const { clock } = this.#options
    assertIfForgotten(ifForgotten)
    if (at === undefined) {
      const expires = ttlMs === undefined ? undefined : expiryOf(clock.now(), ttlMs)
      return withExpiry(new BareWrite(key, row, this.#records.next(key)), expires)
    }
    const time = eventVersion(clock, at)
    const expires = ttlMs === undefined ? undefined : expiryOf(time, ttlMs)
    const stamp = this.#records.eventStamp(key)
    const event = this.#event(key, row, this.#records.ofEvent(key, time), stamp)
    const timed = event.version === time ? event : { ...event, firstVersion: time }
    return withExpiry(ifForgotten === 'take' ? { ...timed, takesForgotten: true } : timed, expires)
  }

  /**
   * Creates a put with exactly this version. Its time to live counts from now.
   * @throws TypeError, LimitError for an invalid time to live
   */
  backdated (key: string, row: Row, version: number, ttlMs: number | undefined): Write {
    const expires = ttlMs === undefined ? undefined : expiryOf(this.#options.clock.now(), ttlMs)
    return withExpiry(this.#event(key, row, version, this.#records.eventStamp(key)), expires)
  }

  #event (key: string, row: Row, version: number, stamp: number): Write {
    // The write time must differ from the version. Equal values mean that the write has no event
    // time.
    return new BareWrite(key, row, version, stamp === version ? this.#records.stamp(key) : stamp)
  }

  /** Like `stamped`, for all records of one call. */
  allStamped (
    records: ReadonlyArray<Pick<Write, 'key' | 'row'>>,
    times: WriteTimeOptions
  ): Write[] {
    const isPlain = times.at === undefined && times.ttlMs === undefined
    return records.map(({ key, row }, i) => {
      if (i === 0 || !isPlain) return this.stamped(key, row, times)
      return new BareWrite(key, row, this.#records.further(key))
    })
  }

  /** The version of a write at that time. Default: now. @throws the errors of `stamped` */
  versionAt (atMs?: number): number {
    const { clock } = this.#options
    return atMs === undefined ? clock.next() : clock.versionAt(atMs)
  }

  /**
   * Assigns the version, write time and identity of a write of operations. A late copy of a removal
   * would cancel a later add that has a lower version. So a removal gets a version ahead of cluster
   * time only if it must follow an operation that has one.
   * @param entered the identity of the operation, if the program may repeat the call
   */
  mark (
    key: string,
    entered?: WriteIdentity,
    isRemoval = false
  ): { version: number, stamp: number, entered: WriteIdentity } {
    const { clock, writer, nextOperation } = this.#options
    const stamp = this.#records.stamp(key)
    const version = isRemoval
      ? Math.min(stamp, Math.max(clock.now(), this.#lastOperation + 1))
      : stamp
    if (version > this.#lastOperation || clock.isStale(this.#lastOperation)) {
      this.#lastOperation = version
    }
    return { version, stamp, entered: entered ?? { writer, sequence: nextOperation() } }
  }

  /**
   * The event time and expiry of an operation whose write has this version.
   * @throws the errors of `stamped`
   */
  timesOf (
    key: string,
    version: number,
    { at, ttlMs }: WriteTimeOptions
  ): { at?: number, expires?: number } {
    const { clock } = this.#options
    const time = at === undefined ? undefined : eventVersion(clock, at)
    const expiry = ttlMs !== undefined && { expires: expiryOf(time ?? clock.now(), ttlMs) }
    if (time !== undefined) return { at: this.#records.ofEvent(key, time), ...expiry }
    this.#records.noteOperation(key, version)
    return { ...expiry }
  }

  /** The deadline of a call that starts now, as a version. */
  endOfCall ({ timeoutMs = this.defaultTimeoutMs }: AckOptions): number {
    assertTimeout(timeoutMs)
    return this.#options.clock.now() + Math.ceil(timeoutMs * VERSION_UNITS_PER_MS)
  }

  /**
   * @throws ClosedError, ConfigError, TypeError at once (nothing changed); rejects with the errors
   *   of Cache.put
   */
  send (write: Write, options: AckOptions): Promise<void> {
    return this.start(write, options).done
  }

  /** Like `send`, but creates no promise. */
  start (write: Write, options: AckOptions): WriteCall {
    const terms = this.#termsOf(options)
    const call = this.#call(options)
    this.#add(write, terms, call, true)
    return call
  }

  /**
   * Sends the writes of one call, and settles when all have finished. If it throws, none was sent.
   */
  sendAll (writes: readonly Write[], options: AckOptions): Promise<void> {
    const { local, slicer } = this.#options
    const terms = this.#termsOf(options)
    if (writes.length === 0) return slicer.giveWay(0)
    const call = this.#call(options)
    const dispatchAll = () => writes.forEach((write, i) => this.#add(write, terms, call, i === 0))
    if (local === undefined) dispatchAll()
    else local.writes.together(dispatchAll)
    return call.done
  }

  /** @throws only for the first write of a call, when nothing has been sent yet */
  #add (write: Write, terms: CallTerms, call: WriteCall, isFirst: boolean): void {
    call.begun()
    try {
      if (this.#mustWait(write, terms)) this.#queue.add(write, terms, call)
      else this.#dispatch(write, terms, call)
    } catch (error) {
      if (!isFirst) return call.follow(write, Promise.reject(asError(error)))
      call.settled() // no flush should wait for this write or report it
      throw error
    }
  }

  #mustWait (write: Write, terms: ForwardOptions): boolean {
    if (!this.isWindowFull && this.#options.local?.writes.isFull !== true) return false
    if (terms.signal?.aborted === true) return false // it is rejected at once
    return this.#queue.has(write.key) || !this.#hasCapacity(write, terms) ||
      (!this.#queue.isEmpty && !this.#isLocalWrite(write))
  }

  #hasCapacity (write: Write, { concern }: ForwardOptions): boolean {
    const { local, forwarder } = this.#options
    if (local === undefined || !this.#isLocalWrite(write)) return !forwarder.isFull
    return !local.writes.isFull || !involvesPeers(concern)
  }

  #termsOf (options: AckOptions): CallTerms {
    const { ack = DEFAULT_CONCERN, timeoutMs = this.defaultTimeoutMs, signal } = options
    // An `update` that was called before the close may still make its write.
    if (this.#closed && this.#activeEpoch === undefined) {
      throw new ClosedError(`cache ${this.#options.name}`)
    }
    const concern = this.#checkAck(ack, timeoutMs, signal)
    return { concern, timeoutMs, signal, hasOwnTimeout: options.timeoutMs !== undefined }
  }

  #call (options: AckOptions & RetriedOptions): WriteCall {
    return new WriteCall(
      this.#callContext,
      this.#activeEpoch ?? this.#epochs.now,
      options[IS_RETRIED]
    )
  }

  /**
   * Begins a call that reads before it writes. The next flush waits for the whole call and reports
   * its failure. A write that is made inside `write` reports its own failure.
   */
  begin (key: string): {
    readonly ended: () => void,
    readonly failed: (error: unknown) => void,
    readonly write: <T>(run: () => T) => T
  } {
    const { name, onWriteFailed } = this.#options
    const epoch = this.#epochs.now
    epoch.begun()
    const markSent = this.#unsent.begin()
    return {
      ended: () => epoch.settled(),
      failed: error => {
        markSent()
        epoch.failed(key, error)
        onWriteFailed(name, key, error)
      },
      write: run => {
        this.#activeEpoch = epoch
        try {
          return run()
        } finally {
          this.#activeEpoch = undefined
          markSent()
        }
      }
    }
  }

  /** Validates options without writing. @throws the errors of `send` and `stamped` */
  check (
    { ack = DEFAULT_CONCERN, timeoutMs = 0, signal, at, ifForgotten, ttlMs }:
      & AckOptions
      & WriteTimeOptions
  ): void {
    this.#checkAck(ack, timeoutMs, signal)
    const { clock } = this.#options
    assertIfForgotten(ifForgotten)
    if (at !== undefined) eventVersion(clock, at)
    if (ttlMs !== undefined) expiryOf(clock.now(), ttlMs)
  }

  /** @returns the write concern. It throws if the concern can never be reached */
  #checkAck (
    ack: WriteConcern,
    timeoutMs: number,
    signal: AbortSignal | undefined
  ): WriteConcern {
    const { router, limits } = this.#options
    // If the number of replicas is not known here yet, the replica rejects a concern that exceeds
    // it.
    const concern = checkConcern(
      ack,
      router.isUndiscovered ? limits.maxReplicas : router.shape.replicas
    )
    assertTimeout(timeoutMs)
    if (signal !== undefined) assertSignal(signal)
    return concern
  }

  #dispatch (write: Write, terms: ForwardOptions, call: WriteOutcomes): void {
    const { router, local, forwarder } = this.#options
    const { concern, timeoutMs, signal } = terms
    if (signal?.aborted === true) return call.follow(write, Promise.reject(abortedBy(signal, 'no')))
    const shard = local?.shards.homeOf(write.key) ??
      (router.isUndiscovered ? undefined : router.topology.shardOf(write.key))
    if (local === undefined || shard === undefined) {
      return forwarder.forward(shard, write, terms, call)
    }
    if (!local.shards.takesAtOnce(shard, write)) {
      return this.#dispatchAfterColdRead(local, shard, write, terms, call)
    }
    let [timed, here]: [Write, Promise<void> | undefined] = [write, undefined]
    try {
      timed = this.#restampIfStale(local, shard, write)
      if (this.#isAcceptedLocally(local, shard, timed)) {
        here = local.writes.take(shard, timed, concern, timeoutMs, this.#onTakenHere)
      }
    } catch (error) {
      return call.follow(write, Promise.reject(asError(error)))
    }
    if (here === undefined) return forwarder.forward(shard, timed, terms, call)
    const taken = concern !== 'buffered' && here !== TAKEN
      ? this.#forwardIfStoreFails(here, shard, timed, terms)
      : here
    call.follow(write, signal === undefined ? taken : unlessAborted(taken, signal, 'maybe'))
  }

  #dispatchAfterColdRead (
    { shards }: Replicator,
    shard: number,
    write: Write,
    terms: ForwardOptions,
    call: WriteOutcomes
  ): void {
    const { monotonic, forwarder } = this.#options
    void afterColdRead({ shards, monotonic }, shard, write, terms, {
      here: left => this.#dispatch(write, left, call),
      elsewhere: left => forwarder.forward(shard, write, left, call)
    }).catch((error: unknown) => call.failed(write, error)).finally(this.#unsent.begin())
  }

  readonly #onTakenHere = (write: Write): void => this.#options.forwarder.takenHere(write)

  /**
   * Until the local replica has fetched the placement group, it may lack newer versions. So a write
   * goes to an in-sync replica if there is one, which orders the write after those versions.
   *
   * Operations stay on this node until it gives up the placement group, because only then are the
   * other replicas known to have everything. That matters because a removal cancels only the adds
   * that its replica has seen.
   */
  #isAcceptedLocally (local: Replicator, shard: number, write: Write): boolean {
    const { router, forwarder } = this.#options
    if (forwarder.has(write.key)) return false // it would overtake an earlier write
    const group = router.topology.groupOf(shard)
    const phase = local.held.phase(group)
    if (!local.writes.takes(group, write) || local.held.isAboutToDrop(group)) return false
    return write.operations !== undefined || isReadHere(phase) ||
      router.replicas(group)[0] === router.here
  }

  /**
   * Restamps a write if the local replica has a newer version, as a remote replica would make the
   * writer do. This also applies to a write that is forwarded, because a replica that has just
   * taken over the placement group may lack what this node still has.
   * @throws ShadowedError, FutureVersionError
   */
  #restampIfStale (local: Replicator, shard: number, write: Write): Write {
    const newerVersion = hasNoEventTime(write) ? local.shards.newerVersionFor(shard, write) : 0
    if (newerVersion === 0) return write
    const restamps = new Restamps(this.#records, newerVersion)
    const timed = restamps.next(write)
    this.#queue.raise(write.key, restamps)
    return timed
  }

  /**
   * If the local store fails, another node may make the write durable. That is safe for a write
   * that merges by its version, because a second copy changes nothing (SPEC K4).
   */
  async #forwardIfStoreFails (
    here: Promise<void>,
    shard: number,
    write: Write,
    { concern, timeoutMs, signal }: ForwardOptions
  ): Promise<unknown> {
    const { monotonic, router, forwarder } = this.#options
    const deadlineMs = monotonic.monotonicMs() + timeoutMs
    try {
      return await here
    } catch (error) {
      const leftMs = deadlineMs - monotonic.monotonicMs()
      const others = router.replicas(router.topology.groupOf(shard)).length - 1
      const helps = error instanceof StoreError && others > 0 && leftMs > 0 &&
        !dependsOnReplica(write) && signal?.aborted !== true
      if (!helps) throw error
      return await forwarder.submit(shard, write, concern, leftMs, { triedHere: error, signal })
    }
  }

  #isLocalWrite (write: Write): boolean {
    const { router, local } = this.#options
    return local !== undefined &&
      this.#isAcceptedLocally(local, router.topology.shardOf(write.key), write)
  }

  /** Resolves when every write so far has ended. @throws WritesFailedError */
  async flush (): Promise<void> {
    await this.#epochs.flush()
  }

  /** Resolves when all queued writes, and all calls that read before they write, have been sent. */
  allSent (): Promise<void> {
    return this.#unsent.ended()
  }

  close (): void {
    this.#closed = true
  }
}

/*
 * RecentAdds remembers the keys of this process's recent adds to sets. Another replica may not have
 * received such an add yet, but a removal that it accepts must still cancel the add
 * (engine/fields/set.ts).
 */

export class RecentAdds {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #maxKeys: number
  /** By key, when the last add was called or acknowledged. The oldest comes first. */
  readonly #atMs = new Map<string, number>()

  constructor (clock: Pick<Clock, 'monotonicMs'>, maxKeys: number) {
    this.#clock = clock
    this.#maxKeys = maxKeys
  }

  note (key: string): void {
    const nowMs = this.#clock.monotonicMs()
    this.#atMs.delete(key)
    this.#atMs.set(key, nowMs)
    for (const [oldest, atMs] of this.#atMs) {
      if (this.#atMs.size <= this.#maxKeys && nowMs - atMs <= intervals.followMs) return
      this.#atMs.delete(oldest)
    }
  }

  has (key: string): boolean {
    const atMs = this.#atMs.get(key) ?? -Infinity
    return this.#clock.monotonicMs() - atMs <= intervals.followMs
  }
}

/*
 * TracedDispatcher is used if tracing is enabled. Each call has a span until its write concern is
 * reached, and its writes carry the context of that span (SPEC O2). It is a subclass so that the
 * plain dispatcher has no branch for tracing.
 */

export class TracedDispatcher extends WriteDispatcher {
  readonly #tracing: Tracing
  readonly #cache: string

  constructor (options: WriteDispatcherOptions, tracing: Tracing) {
    super(options)
    this.#tracing = tracing
    this.#cache = options.name
  }

  override start (write: Write, options: AckOptions): WriteCall {
    const operation = operationOf(write)
    const span = this.#tracing.begin({ step: 'write', operation, cache: this.#cache })
    return endSpanWithCall(
      span,
      () => super.start(withTraceparent(write, span), options),
      ({ done }) => done
    )
  }

  override sendAll (writes: readonly Write[], options: AckOptions): Promise<void> {
    const operation = writes.every(isPut) ? 'put' : 'patch'
    const count = new Set(writes.map(({ key }) => key)).size
    const span = this.#tracing.begin({ step: 'write', operation, cache: this.#cache, count })
    const send = () => super.sendAll(writes.map(write => withTraceparent(write, span)), options)
    return endSpanWithCall(span, send, done => done)
  }
}

/**
 * Returns the original call instead of a derived promise, because the original's rejection is
 * already handled and reported.
 */
function endSpanWithCall<Call> (
  span: OpenSpan,
  send: () => Call,
  doneOf: (call: Call) => Promise<void>
) {
  try {
    const call = send()
    doneOf(call).then(() => span.end(), (error: unknown) => span.end({ error }))
    return call
  } catch (error) {
    span.end({ error })
    throw error
  }
}

function withTraceparent (write: Write, { traceparent }: OpenSpan): Write {
  return traceparent === undefined ? write : { ...write, traceparent }
}

function operationOf (write: Write): string {
  if (write.operations !== undefined) return write.operations[0]?.kind ?? 'add'
  if (write.clears === true) return 'replace'
  if (write.row.shape === NO_NAMES) return 'delete'
  return isPut(write) ? 'put' : 'unset'
}
