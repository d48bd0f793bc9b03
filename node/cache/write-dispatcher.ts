/**
 * Where writes enter: each is given its version, and goes to the replica on this node or to a
 * holder elsewhere. A write that finds no room there waits (write-queue.ts).
 *
 *   version   the event time, or the writer's clock; of the removal of an element, the time of the
 *             nodes
 *   stamp     the writer's clock: it orders events of equal time
 *   expires   the event time plus the time to live: a log that is read again expires as it did the
 *             first time
 */
import { ClosedError, StoreError } from '../../engine/errors.js'
import { VERSION_UNITS_PER_MS, type HybridClock } from '../../engine/base/hlc.js'
import { asError } from '../../engine/base/thrown.js'
import { abortedBy, assertSignal, assertTimeout, unlessAborted } from '../../engine/calls/call.js'
import type { Limits } from '../../engine/limits.js'
import type { Row } from '../../engine/row/row.js'
import type { Clock } from '../../engine/ports.js'
import { BareWrite, dependsOnReplica, hasNoEventTime, type Entered,
  type Write } from '../../engine/write/write.js'
import type { TurnPorts } from '../../engine/turns.js'
import { checkConcern, DEFAULT_CONCERN, involvesPeers,
  type WriteConcern } from '../../replication/deltas/write-concern.js'
import { isReadHere } from '../../replication/membership/phase-names.js'
import type { Replicator } from '../../replication/replicator.js'
import type { Router } from '../../replication/membership/router.js'
import { TAKEN } from '../../replication/writes/local-writes.js'
import type { RecordClock } from '../../replication/writes/record-clock.js'
import { Restamps } from '../../replication/writes/restamping.js'
import type { WriteForwarder, WriteTerms } from '../../replication/writes/write-forwarder.js'
import { IS_RETRIED, type AckOptions, type RetriedOptions } from './write-options.js'
import { assertIfForgotten, eventVersion, expiring, expiryOf, type Dating } from './dating.js'
import { UpdatesUnderWay } from './updates-under-way.js'
import { WriteAccounts, type FailureLimits, type WriteAccount } from './write-account.js'
import { WriteCall, type WriteCallContext } from './write-call.js'
import { WriteQueue, type CallTerms, type WriteOutcomes } from './write-queue.js'
import { afterColdRead } from './cold-writes.js'

export interface WriteDispatcherOptions extends WriteCallContext {
  readonly limits: FailureLimits & Pick<Limits, 'maxReplicas' | 'maxQueuedWriteBytes'>
  readonly ports: TurnPorts
  readonly clock: HybridClock
  /** The life of this process, by which the operations that enter here are told. */
  readonly writer: number
  /** Numbers the operations of that life in all its caches: an import takes claims to another. */
  readonly nextOperation: () => number
  /** Measures how much of a write's time is left. */
  readonly monotonic: Pick<Clock, 'monotonicMs'>
  readonly router: Router
  /** It follows the failure timeout, which the nodes agree on while they run. */
  readonly defaultTimeoutMs: () => number
  readonly forwarder: WriteForwarder
  /** The replica on this node, when it runs the cache. */
  readonly local?: Replicator
}

export class WriteDispatcher {
  readonly #options: WriteDispatcherOptions
  readonly #accounts: WriteAccounts
  readonly #records: RecordClock
  /** The account of a call that is making its write right now. */
  #writingIn: WriteAccount | undefined
  /** The latest date of an operation that entered here. */
  #lastOperation = 0
  readonly #reading = new UpdatesUnderWay()
  readonly #queue: WriteQueue
  readonly #callContext: WriteCallContext
  #closed = false

  constructor (options: WriteDispatcherOptions) {
    this.#options = options
    this.#accounts = new WriteAccounts(options.name, options.limits)
    this.#records = options.forwarder.recordClock
    const { name, turns, onWriteFailed, meter, ports, limits, forwarder } = options
    const queue = this.#queue = new WriteQueue({
      ports,
      limits,
      canSend: (write, terms) => this.#hasRoom(write, terms),
      records: this.#records,
      send: (write, terms, outcomes) => this.#dispatch(write, terms, outcomes),
      onBusy: () => this.#reading.begin()
    })
    forwarder.restamping.onRestamped = (key, restamps) => queue.raise(key, restamps)
    this.#callContext = { name, turns, onWriteFailed, meter, onSettled: () => queue.noteProgress() }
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
   * @throws TypeError, ValueError, FutureVersionError, LimitError on a time that cannot be;
   *   FutureVersionError also when the write is dated by a clock that is too far ahead of those of
   *   the nodes
   */
  stamped (key: string, row: Row, { at, ttlMs, ifForgotten }: Dating): Write {
    const { clock } = this.#options
    assertIfForgotten(ifForgotten)
    if (at === undefined) {
      const expires = ttlMs === undefined ? undefined : expiryOf(clock.now(), ttlMs)
      return expiring(new BareWrite(key, row, this.#records.next(key)), expires)
    }
    const time = eventVersion(clock, at)
    const expires = ttlMs === undefined ? undefined : expiryOf(time, ttlMs)
    const stamp = this.#records.eventStamp(key)
    const event = this.#event(key, row, this.#records.ofEvent(key, time), stamp)
    const dated = event.version === time ? event : { ...event, firstVersion: time }
    return expiring(ifForgotten === 'take' ? { ...dated, takesForgotten: true } : dated, expires)
  }

  /**
   * A put with exactly this version, whose time to live counts from now.
   * @throws TypeError, LimitError on a time to live that cannot be
   */
  backdated (key: string, row: Row, version: number, ttlMs: number | undefined): Write {
    const expires = ttlMs === undefined ? undefined : expiryOf(this.#options.clock.now(), ttlMs)
    return expiring(this.#event(key, row, version, this.#records.eventStamp(key)), expires)
  }

  #event (key: string, row: Row, version: number, stamp: number): Write {
    // Equal, they would say that it has no event time.
    return new BareWrite(key, row, version, stamp === version ? this.#records.stamp(key) : stamp)
  }

  /** As stamped, for the records of one call. */
  allStamped (records: ReadonlyArray<Pick<Write, 'key' | 'row'>>, dating: Dating): Write[] {
    const isPlain = dating.at === undefined && dating.ttlMs === undefined
    return records.map(({ key, row }, i) => {
      if (i === 0 || !isPlain) return this.stamped(key, row, dating)
      return new BareWrite(key, row, this.#records.further(key))
    })
  }

  /** The version of a write at that time. Default: now. @throws as stamped */
  versionAt (atMs?: number): number {
    const { clock } = this.#options
    return atMs === undefined ? clock.next() : clock.versionAt(atMs)
  }

  /**
   * Dates a write of operations. A late copy of a removal would harm an add that came after it and
   * seems older. So a removal is dated ahead only where it has to follow an operation that was.
   * @param entered tells the operation from others, if its program may call it again
   */
  mark (
    key: string,
    entered?: Entered,
    isRemoval = false
  ): { version: number, stamp: number, entered: Entered } {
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
   * The times of an operation whose write has this version.
   * @throws as stamped
   */
  timesOf (key: string, version: number, { at, ttlMs }: Dating): { at?: number, expires?: number } {
    const { clock } = this.#options
    const time = at === undefined ? undefined : eventVersion(clock, at)
    const expiry = ttlMs !== undefined && { expires: expiryOf(time ?? clock.now(), ttlMs) }
    if (time !== undefined) return { at: this.#records.ofEvent(key, time), ...expiry }
    this.#records.noteOperation(key, version)
    return { ...expiry }
  }

  /** The version-time at which a call that begins now has ended. */
  endOfCall ({ timeoutMs = this.defaultTimeoutMs }: AckOptions): number {
    assertTimeout(timeoutMs)
    return this.#options.clock.now() + Math.ceil(timeoutMs * VERSION_UNITS_PER_MS)
  }

  /**
   * @throws ClosedError, ConfigError, TypeError at once (nothing changed); rejects as
   * Cache.put says
   */
  send (write: Write, options: AckOptions): Promise<void> {
    return this.start(write, options).done
  }

  /** As send, without a promise. */
  start (write: Write, options: AckOptions): WriteCall {
    const terms = this.#termsOf(options)
    const call = this.#call(options)
    this.#add(write, terms, call, true)
    return call
  }

  /** Several writes of one call. If it throws, none was sent. Settles when all have ended. */
  sendAll (writes: readonly Write[], options: AckOptions): Promise<void> {
    const { local, turns } = this.#options
    const terms = this.#termsOf(options)
    if (writes.length === 0) return turns.giveWay(0)
    const call = this.#call(options)
    const dispatchAll = () => writes.forEach((write, i) => this.#add(write, terms, call, i === 0))
    if (local === undefined) dispatchAll()
    else local.writes.together(dispatchAll)
    return call.done
  }

  /** @throws only while nothing of the call was sent */
  #add (write: Write, terms: CallTerms, call: WriteCall, isFirst: boolean): void {
    call.begun()
    try {
      if (this.#mustWait(write, terms)) this.#queue.add(write, terms, call)
      else this.#dispatch(write, terms, call)
    } catch (error) {
      if (!isFirst) return call.follow(write, Promise.reject(asError(error)))
      call.settled() // no flush waits for it, or tells of it
      throw error
    }
  }

  #mustWait (write: Write, terms: WriteTerms): boolean {
    if (!this.isWindowFull && this.#options.local?.writes.isFull !== true) return false
    if (terms.signal?.aborted === true) return false // it is refused at once
    return this.#queue.has(write.key) || !this.#hasRoom(write, terms) ||
      (!this.#queue.isEmpty && !this.#isForHere(write))
  }

  #hasRoom (write: Write, { concern }: WriteTerms): boolean {
    const { local, forwarder } = this.#options
    if (local === undefined || !this.#isForHere(write)) return !forwarder.isFull
    return !local.writes.isFull || !involvesPeers(concern)
  }

  #termsOf (options: AckOptions): CallTerms {
    const { ack = DEFAULT_CONCERN, timeoutMs = this.defaultTimeoutMs, signal } = options
    // An update that was called before may still write what it read.
    if (this.#closed && this.#writingIn === undefined) {
      throw new ClosedError(`cache ${this.#options.name}`)
    }
    const concern = this.#checkAck(ack, timeoutMs, signal)
    return { concern, timeoutMs, signal, hasOwnTimeout: options.timeoutMs !== undefined }
  }

  #call (options: AckOptions & RetriedOptions): WriteCall {
    return new WriteCall(
      this.#callContext,
      this.#writingIn ?? this.#accounts.now,
      options[IS_RETRIED]
    )
  }

  /**
   * Begins a call that reads before it writes: the next flush waits for all of it, and tells its
   * failures. A write that it makes within `write` tells its own.
   */
  begin (key: string): {
    readonly ended: () => void,
    readonly failed: (error: unknown) => void,
    readonly write: <T>(run: () => T) => T
  } {
    const { name, onWriteFailed } = this.#options
    const account = this.#accounts.now
    account.begun()
    const isSent = this.#reading.begin()
    return {
      ended: () => account.settled(),
      failed: error => {
        isSent()
        account.failed(key, error)
        onWriteFailed(name, key, error)
      },
      write: run => {
        this.#writingIn = account
        try {
          return run()
        } finally {
          this.#writingIn = undefined
          isSent()
        }
      }
    }
  }

  /** @throws as send does for its options, and as stamped */
  check (
    { ack = DEFAULT_CONCERN, timeoutMs = 0, signal, at, ifForgotten, ttlMs }: AckOptions & Dating
  ): void {
    this.#checkAck(ack, timeoutMs, signal)
    const { clock } = this.#options
    assertIfForgotten(ifForgotten)
    if (at !== undefined) eventVersion(clock, at)
    if (ttlMs !== undefined) expiryOf(clock.now(), ttlMs)
  }

  /** @returns the write concern; one that cannot be reached is refused */
  #checkAck (
    ack: WriteConcern,
    timeoutMs: number,
    signal: AbortSignal | undefined
  ): WriteConcern {
    const { router, limits } = this.#options
    // A holder refuses more replicas than there are, where they are not known here yet.
    const concern = checkConcern(
      ack,
      router.isUnheard ? limits.maxReplicas : router.shape.replicas
    )
    assertTimeout(timeoutMs)
    if (signal !== undefined) assertSignal(signal)
    return concern
  }

  #dispatch (write: Write, terms: WriteTerms, call: WriteOutcomes): void {
    const { router, local, forwarder } = this.#options
    const { concern, timeoutMs, signal } = terms
    if (signal?.aborted === true) return call.follow(write, Promise.reject(abortedBy(signal, 'no')))
    const shard = local?.shards.homeOf(write.key) ??
      (router.isUnheard ? undefined : router.topology.shardOf(write.key))
    if (local === undefined || shard === undefined) {
      return forwarder.forward(shard, write, terms, call)
    }
    if (!local.shards.takesAtOnce(shard, write)) {
      return this.#later(local, shard, write, terms, call)
    }
    let [dated, here]: [Write, Promise<void> | undefined] = [write, undefined]
    try {
      dated = this.#datedFor(local, shard, write)
      if (this.#isTakenHere(local, shard, dated)) {
        here = local.writes.take(shard, dated, concern, timeoutMs, this.#onTakenHere)
      }
    } catch (error) {
      return call.follow(write, Promise.reject(asError(error)))
    }
    if (here === undefined) return forwarder.forward(shard, dated, terms, call)
    const taken = concern !== 'buffered' && here !== TAKEN
      ? this.#elsewhereIfStoreFails(here, shard, dated, terms)
      : here
    call.follow(write, signal === undefined ? taken : unlessAborted(taken, signal, 'maybe'))
  }

  #later (
    { shards }: Replicator,
    shard: number,
    write: Write,
    terms: WriteTerms,
    call: WriteOutcomes
  ): void {
    const { monotonic, forwarder } = this.#options
    void afterColdRead({ shards, monotonic }, shard, write, terms, {
      here: left => this.#dispatch(write, left, call),
      elsewhere: left => forwarder.forward(shard, write, left, call)
    }).catch((error: unknown) => call.failed(write, error)).finally(this.#reading.begin())
  }

  readonly #onTakenHere = (write: Write): void => this.#options.forwarder.takenHere(write)

  /**
   * Here something newer may be missing, until the placement group has been fetched. Another holder
   * that has all, where there is one, dates the write after it. Operations stay here until the
   * group is given up, because only then the others are known to have all: a removal takes only the
   * adds that its holder has seen.
   */
  #isTakenHere (local: Replicator, shard: number, write: Write): boolean {
    const { router, forwarder } = this.#options
    if (forwarder.has(write.key)) return false // it would pass an earlier one
    const group = router.topology.groupOf(shard)
    const phase = local.held.phase(group)
    if (!local.writes.takes(group, write) || local.held.isParting(group)) return false
    return write.operations !== undefined || isReadHere(phase) ||
      router.holders(group)[0] === router.here
  }

  /**
   * As a holder elsewhere is asked first, the replica here is: a write that something newer has
   * overtaken is dated anew. Also where another holder takes it: one that has just taken over the
   * placement group may lack what this node still has. @throws ShadowedError, FutureVersionError
   */
  #datedFor (local: Replicator, shard: number, write: Write): Write {
    const above = hasNoEventTime(write) ? local.shards.standingAbove(shard, write) : 0
    if (above === 0) return write
    const restamps = new Restamps(this.#records, above)
    const dated = restamps.next(write)
    this.#queue.raise(write.key, restamps)
    return dated
  }

  /**
   * Where the store of this node fails, another may make the write durable: of a write that merges
   * by its version a second copy changes nothing (SPEC K4).
   */
  async #elsewhereIfStoreFails (
    here: Promise<void>,
    shard: number,
    write: Write,
    { concern, timeoutMs, signal }: WriteTerms
  ): Promise<unknown> {
    const { monotonic, router, forwarder } = this.#options
    const deadlineMs = monotonic.monotonicMs() + timeoutMs
    try {
      return await here
    } catch (error) {
      const leftMs = deadlineMs - monotonic.monotonicMs()
      const others = router.holders(router.topology.groupOf(shard)).length - 1
      const helps = error instanceof StoreError && others > 0 && leftMs > 0 &&
        !dependsOnReplica(write) && signal?.aborted !== true
      if (!helps) throw error
      return await forwarder.submit(shard, write, concern, leftMs, { triedHere: error, signal })
    }
  }

  #isForHere (write: Write): boolean {
    const { router, local } = this.#options
    return local !== undefined &&
      this.#isTakenHere(local, router.topology.shardOf(write.key), write)
  }

  /** Resolves when every write so far has ended. @throws WritesFailedError */
  async flush (): Promise<void> {
    await this.#accounts.flush()
  }

  /** Resolves when every call so far that reads before it writes, or waits for room, is sent. */
  allSent (): Promise<void> {
    return this.#reading.ended()
  }

  close (): void {
    this.#closed = true
  }
}
