/**
 * Applies writes and committed cursors to the local shards, passes them on to the other replicas,
 * and waits for their write concern.
 */
import { Deadlines, pause, settledWithin } from '../../engine/async/timers.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { checkText } from '../../engine/base/values.js'
import type { Cursor } from '../../engine/cursor.js'
import { ConfigError, TimeoutError, UnavailableError,
  UpdateRefusedError } from '../../engine/errors.js'
import type { MergeResult } from '../../engine/shard.js'
import { timeSlicerOf, type TimeSlicer } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { isClearing, type Write } from '../../engine/write/write.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { AckGate, Acks, InSyncPeers } from '../deltas/acks.js'
import type { FlushSchedule } from '../deltas/flush.js'
import type { Outbox } from '../deltas/outbox.js'
import { describeConcern, involvesPeers, needsDisk, replicasNeeded,
  type WriteConcern } from '../deltas/write-concern.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { acceptsWrite, isInSync } from '../membership/phases.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { RecordTraces } from '../transport/tracing.js'

export interface LocalWritesParts {
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly outbox: Outbox
  readonly acks: Acks
  readonly gate: Pick<AckGate, 'isOpen'>
  readonly inSync: Pick<InSyncPeers, 'of'>
  readonly flushes: FlushSchedule
  readonly persister: Pick<
    Persister,
    'synced' | 'committing' | 'backlogged' | 'failure' | 'hasUnstored'
  >
  readonly remembered: Pick<StoreRegistration, 'waiting'>
  readonly traces: Pick<RecordTraces, 'taking'>
}

/** The shared result of every write that has nothing to wait for. */
export const TAKEN: Promise<void> = Promise.resolve()

interface SharedWait {
  readonly timeoutMs: number
  readonly reached: Promise<void>
}

/** State shared by the writes of one call of `together`. */
interface WriteGroup {
  /** By shard, the wait that its 'durable' writes share. */
  readonly waits: Map<number, SharedWait>
  /** Callbacks that start the waits, once all writes are buffered. */
  readonly begins: Array<() => void>
  /** By placement group. */
  readonly hasInSyncPeers: Array<boolean | undefined>
  brake?: Promise<void>
}

/** Encoded values up to this size are applied and flushed within microseconds. */
const SMALL_ROW_BYTES = 4096

export class LocalWrites {
  /** How many writes were taken since the node started. */
  taken = 0
  /** Called in the middle of each write, so it must do no more than count. */
  onTaken: ((shard: number, key: string) => void) | undefined
  readonly #context: CacheContext
  readonly #parts: LocalWritesParts
  readonly #deadlines: Deadlines
  readonly #slicer: TimeSlicer
  /**
   * The latest wait for the store, until it ends, and the number of cursor starts that it covers.
   */
  #storing: { readonly starts: number, wait?: Promise<void> } = { starts: 0 }
  #batch: WriteGroup | undefined
  #closed = false

  constructor (context: CacheContext, parts: LocalWritesParts) {
    this.#context = context
    this.#parts = parts
    this.#deadlines = new Deadlines(context.ports)
    this.#slicer = timeSlicerOf(context.ports)
  }

  /**
   * Applies one write, and resolves when its write concern is reached. The write is readable at
   * once. If a flush is overdue or the time slice is used up, the promise resolves in a later turn
   * of the event loop, because a loop of awaited writes would otherwise starve timers.
   * @param timeoutMs how long the write concern may take
   * @param onOwnTaken given for a write of this process. It is called at once, unless the write is
   *   rejected
   * @throws synchronously, with nothing changed: ConfigError from assertReachable; UnavailableError
   *   if this node does not hold the placement group, or the write needs an in-sync replica (see
   *   `takes`); BusyError, KindError, LimitError
   * @throws by rejecting: WriteConcernError (the write stays applied); StoreError or TimeoutError
   *   if a durable write may not be durable
   */
  take (
    shard: number,
    write: Write,
    concern: WriteConcern,
    timeoutMs: number,
    onOwnTaken?: (write: Write) => void
  ): Promise<void> {
    const { shards, acks, gate, persister } = this.#parts
    this.#assertTaken(shard, write)
    this.assertReachable(concern)
    const needsPeers = this.#needsPeers(shard, concern)
    const waits = needsPeers || (involvesPeers(concern) && this.#context.store.durable) ||
      (concern === 'durable' && !gate.isOpen)
    if (waits) acks.assertCapacity()
    if (write.traceparent === undefined) shards.write(shard, write, needsPeers)
    else this.#writeTraced(shard, write, write.traceparent, needsPeers)
    this.taken++
    this.onTaken?.(shard, write.key)
    onOwnTaken?.(write)
    if (waits) return this.stored(shard, concern, timeoutMs)
    if (concern === 'durable') return this.#storedHereTogether(shard, timeoutMs)
    if (persister.backlogged || shards.pressure !== undefined) {
      return this.#sharedThrottle(timeoutMs)
    }
    if (!this.#isSliceOver(write)) return TAKEN
    // Writes of other processes arrive in messages, which are paced separately.
    return onOwnTaken === undefined ? this.#slicer.next() : this.#slicer.nextForCall(timeoutMs)
  }

  /** Whether a write that waits for other replicas would be refused with a BusyError. */
  get isFull (): boolean {
    return this.#parts.acks.isFull
  }

  /** @throws ConfigError if the concern asks for more replicas than there are, or for a disk */
  assertReachable (concern: WriteConcern): void {
    const { self, shape, store } = this.#context
    replicasNeeded(concern, shape.replicas)
    if (store.durable || !needsDisk(concern)) return
    throw new ConfigError(
      `write concern ${describeConcern(concern)} needs a disk, but ${self.id} keeps its data in ` +
        'memory. Give the node a data directory, or use the default write concern'
    )
  }

  #needsPeers (shard: number, concern: WriteConcern): boolean {
    const { shape, topology } = this.#context
    if (concern !== 'in-sync') return replicasNeeded(concern, shape.replicas) > 1
    const [group, known] = [topology.groupOf(shard), this.#batch?.hasInSyncPeers]
    const hasPeers = known?.[group] ?? this.#parts.inSync.of(group).length > 0
    if (known !== undefined) known[group] = hasPeers
    return hasPeers
  }

  #writeTraced (shard: number, write: Write, traceparent: string, keepLoser: boolean): void {
    const { shards, traces } = this.#parts
    traces.taking(shard, write.key, traceparent, () => shards.write(shard, write, keepLoser))
  }

  #assertTaken (shard: number, write: Write): void {
    const { cache, topology, self } = this.#context
    const { held } = this.#parts
    const group = topology.groupOf(shard)
    if (this.#closed || !held.has(group) || held.isAboutToDrop(group)) {
      throw new UnavailableError(
        `${self.id} has no replica of placement group ${group} of ${cache}`
      )
    }
    if (!this.takes(group, write)) {
      const what = write.operations === undefined
        ? 'an event this old'
        : 'a write to a counter, set, maximum, minimum or sequenced field'
      throw new UnavailableError(`${what} needs an in-sync replica, but ${held.lack(group)}`)
    }
  }

  /** Evaluates acceptsWrite for the current phase and time. */
  takes (group: number, write: Write): boolean {
    const phase = this.#parts.held.phase(group)
    if (isInSync(phase)) return true // the common case needs no clock read
    const { membership: { time }, timing } = this.#context
    return acceptsWrite(
      phase,
      write,
      (time.nowMs() - timing.tombstoneMinAgeMs) * VERSION_UNITS_PER_MS
    )
  }

  /**
   * Merges an update that already has its dots, from an import or from maintenance, and publishes
   * it as a delta. A known update is published again, because its first replica may not have sent
   * it to any peer.
   * @throws UnavailableError if this node lacks earlier updates, or is handing the group over;
   *   UpdateRefusedError
   */
  takeUpdate (shard: number, update: Uint8Array): MergeResult {
    const { shards, outbox, flushes } = this.#parts
    this.#assertStaying(shard)
    shards.assertCapacity()
    const result = shards.merge(shard, update)
    if (result.outcome === 'refused') {
      throw new UpdateRefusedError(result.reason, `shard ${shard} refused the update`)
    }
    if (result.outcome === 'gap') {
      const { id } = this.#context.self
      throw new UnavailableError(`${id} lacks earlier updates of shard ${shard}`)
    }
    outbox.addDelta(shard, update)
    flushes.soon()
    return result
  }

  #assertStaying (shard: number): void {
    const { self, topology } = this.#context
    if (this.#closed) throw new UnavailableError(`${self.id} is closing`)
    const group = topology.groupOf(shard)
    if (this.#parts.held.isAboutToDrop(group)) {
      throw new UnavailableError(
        `${self.id} is handing placement group ${group} over to another node`
      )
    }
  }

  /**
   * Group commit: the durable writes that `takeAll` applies are logged when it returns, in one
   * delta per shard. This matters because each delta costs every replica a merge. Writes to a shard
   * with the same timeout share their promise.
   */
  together<T> (takeAll: () => T): T {
    if (this.#batch !== undefined) return takeAll() // they join the outer group
    const batch: WriteGroup = this.#batch = { waits: new Map(), begins: [], hasInSyncPeers: [] }
    try {
      return this.#parts.shards.together(takeAll)
    } finally {
      this.#batch = undefined
      for (const begin of batch.begins) begin()
    }
  }

  /** Resolves when all that is buffered in the shard has reached the write concern. */
  stored (shard: number, concern: WriteConcern, timeoutMs: number): Promise<void> {
    const { acks, flushes, persister, shards } = this.#parts
    flushes.hurry(persister.committing)
    const stored = acks.stored(this.#context.topology.groupOf(shard), shard, concern, timeoutMs)
    if (!persister.backlogged && shards.pressure === undefined) return stored
    return Promise.all([stored, this.#sharedThrottle(timeoutMs)]).then(() => {})
  }

  #storedHereTogether (shard: number, timeoutMs: number): Promise<void> {
    const batch = this.#batch
    if (batch === undefined) return this.#storedHere(shard, timeoutMs)
    const known = batch.waits.get(shard)
    if (known?.timeoutMs === timeoutMs) return known.reached
    const reached = new Promise<void>(resolve =>
      batch.begins.push(() => resolve(this.#storedHere(shard, timeoutMs)))
    )
    batch.waits.set(shard, { timeoutMs, reached })
    return reached
  }

  /** Resolves when the store of this node has all that is buffered in the shard. */
  async #storedHere (shard: number, timeoutMs: number): Promise<void> {
    const { held, persister, remembered } = this.#parts
    const group = this.#context.topology.groupOf(shard)
    this.#log(shard)
    // Fail fast: another replica stores a put sooner than the next commit attempt here would (SPEC
    // K4). An operation that waited for that attempt would delay the reply to the puts of its
    // batch.
    if (persister.failure !== undefined && held.owners(group).length > 1) throw persister.failure
    await Promise.all([
      this.#parts.shards.pressure && this.#throttle(timeoutMs),
      this.#within(timeoutMs, persister.synced(), 'waiting for the disk to store a write'),
      remembered.waiting === undefined ? undefined : this.#within(
        timeoutMs,
        remembered.waiting,
        'waiting for the other nodes to register this node'
      )
    ])
  }

  /**
   * Whether the time slice is used up. Small writes read the clock only now and then. An operation,
   * a delete of a large record or a large value may take a hundred times as long, and always reads
   * it.
   */
  #isSliceOver (write: Write): boolean {
    const { dueMs } = this.#parts.flushes
    const isSmall = write.operations === undefined && !isClearing(write) &&
      write.row.bytes.length <= SMALL_ROW_BYTES
    return isSmall ? this.#slicer.isOverSampled(dueMs) : this.#slicer.isOver(dueMs)
  }

  #sharedThrottle (timeoutMs: number): Promise<void> {
    if (this.#batch === undefined) return this.#throttle(timeoutMs)
    return this.#batch.brake ??= this.#throttle(timeoutMs)
  }

  /**
   * Slows down a writer that outpaces the store or the spilling of shards. The write has already
   * met its write concern, so a failing or slow store does not fail it.
   */
  async #throttle (timeoutMs: number): Promise<void> {
    const mostMs = Math.min(timeoutMs / 2, intervals.maxStoreRetryMs)
    const { persister, shards } = this.#parts
    const caughtUp = Promise.all([persister.synced(), shards.pressure])
    await settledWithin(caughtUp, this.#context.ports.timers, mostMs)
  }

  /** @throws whatever the promise throws; a TimeoutError that names `what` if it takes too long */
  async #within (timeoutMs: number, promise: Promise<void>, what: string): Promise<void> {
    let forget = (): void => {}
    const late = new Promise<never>((_, reject) => {
      forget = this.#deadlines.after(timeoutMs, () => reject(new TimeoutError(what, timeoutMs)))
    })
    try {
      await Promise.race([promise, late])
    } finally {
      forget()
    }
  }

  /** Logs what is buffered. */
  #log (shard: number): void {
    const { shards } = this.#parts
    if (shards.isSpilled(shard) || shards.isSplit(shard)) return // it buffers nothing
    shards.open(shard).flush()
  }

  /**
   * Merges a cursor that a consumer group commits.
   * @throws UnavailableError if this node is closing or handing the group over; LimitError or
   *   ValueError if the name of the consumer group is invalid; LimitError if the shard already has
   *   the maximum number of consumer groups
   */
  commitCursor (shard: number, consumerGroup: string, cursor: Cursor): void {
    const { shards, outbox, flushes } = this.#parts
    const { limits } = this.#context
    this.#assertStaying(shard)
    checkText(consumerGroup, 'consumer group', limits.maxConsumerGroupBytes)
    const moved = shards.cursors.commit(consumerGroup, cursor)
    if (moved === null) return
    outbox.addCursor(shard, consumerGroup, moved)
    flushes.soon()
  }

  /**
   * Waits until the store has committed the new starts of all local cursors, or has failed. It
   * waits at most intervals.storeSlowMs, because a full or slow disk must not stop consumers. It
   * never rejects.
   * @returns undefined if that wait is already over
   */
  startsStored (): Promise<void> | undefined {
    const { shards: { cursors: { starts } }, persister } = this.#parts
    if (starts !== this.#storing.starts) {
      const { timers } = this.#context.ports
      const wait = settledWithin(persister.synced(), timers, intervals.storeSlowMs).then(() => {
        if (this.#storing.starts === starts) this.#storing = { starts }
      })
      this.#storing = { starts, wait }
    }
    return this.#storing.wait
  }

  /**
   * Waits until the store has all that is logged in these shards, or has failed. A slow disk must
   * not stop consumers, so the wait ends well before their requests time out. It never rejects.
   * @returns undefined if there is nothing to wait for
   */
  shardsStored (shards: readonly number[]): Promise<unknown> | undefined {
    const { persister } = this.#parts
    if (persister.failure !== undefined) return undefined
    if (!shards.some(shard => persister.hasUnstored(shard))) return undefined
    const { ports: { timers }, timing } = this.#context
    return settledWithin(persister.synced(), timers, timing.requestTimeoutMs / 6)
  }

  /** Stops taking writes, and gives those that wait for replicas time to finish. */
  async finish (): Promise<void> {
    const { ports: { timers }, membership: { pace } } = this.#context
    const { acks } = this.#parts
    this.close()
    if (acks.waiting > 0) await settledWithin(acks.ended(), timers, pace.failureTimeoutMs)
  }

  close (): void {
    this.#closed = true
  }
}

/*
 * Makes sure that the other nodes have recorded this node's store before it acknowledges durable
 * writes (SPEC R22).
 *
 * Peers save their roster about 100 ms after a node joins. If all processes were killed before
 * that, the peers would restart without waiting for this store, and lose whatever only it had. So a
 * durable write on this node completes only once each peer that was in view has saved the store, or
 * the failure timeout has passed.
 */

/** The pause before a peer is asked again whether it has saved this node in its roster. */
const REMEMBERED_RETRY_MS = 100

export class StoreRegistration {
  readonly #context: CacheContext
  readonly #peers: Pick<CachePeers, 'all'>
  readonly #client: Pick<PeerClient, 'ask'>
  #waiting: Promise<void> | undefined
  #closed = false

  constructor (
    context: CacheContext,
    peers: Pick<CachePeers, 'all'>,
    client: Pick<PeerClient, 'ask'>
  ) {
    this.#context = context
    this.#peers = peers
    this.#client = client
  }

  /**
   * Registers with the nodes in view. A node that joins later discovers this one before it takes
   * part. A node that joins at the same moment is not asked, but it discovers this one long before
   * either of them serves anything and can acknowledge a write (replication/deltas/acks.ts).
   */
  ask (): void {
    if (!this.#context.store.durable) return // an in-memory store ends with this process
    this.#waiting = Promise.all(this.#peers.all().map(peer => this.#registerWith(peer))).then(
      () => {
        this.#waiting = undefined
      }
    )
  }

  /** Resolves once all peers have saved the store or are gone. Undefined if that is already so. */
  get waiting (): Promise<void> | undefined {
    return this.#waiting
  }

  async #registerWith ({ id, incarnation }: NodeIncarnation): Promise<void> {
    const { membership, self, ports: { timers, clock } } = this.#context
    const isThere = (): boolean => membership.members.get(id)?.incarnation === incarnation
    // Without a deadline, a peer that is visible but cannot see this node would block it for ever.
    const untilMs = clock.monotonicMs() + membership.pace.failureTimeoutMs
    while (!this.#closed && isThere() && clock.monotonicMs() < untilMs) {
      try {
        const own = { from: self.id, incarnation: self.incarnation }
        const answer = await this.#client.ask({ id, incarnation }, 'knows', own)
        if (answer.isKnown) return
      } catch {
        // The request is repeated until the peer leaves or the time is over.
      }
      await pause(timers, REMEMBERED_RETRY_MS)
    }
  }

  close (): void {
    this.#closed = true
  }
}
