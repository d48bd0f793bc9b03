/**
 * Write acknowledgments. A write waits until enough replicas have stored it (write-concern.ts), and
 * each replica confirms what it has stored.
 *
 *   buffered --flush: published as batch s--> stored here; peers confirm >= s --> done
 *                                                  |
 *                                      timeout: WriteConcernError; the write is not undone
 *
 * The writes to a placement group between two flushes share one wait. A peer confirms sequences,
 * never single writes, and only on request. While a write waits, each batch of its group asks for a
 * confirmation. If there is no batch for a while, an empty one asks, because a confirmation may be
 * lost.
 */
import { runAllSteps } from '../../engine/async/concurrency.js'
import { Deadlines, ThrottledCounter } from '../../engine/async/timers.js'
import { asError } from '../../engine/base/thrown.js'
import * as v from '../../engine/checks/schema.js'
import { BusyError, StoreError, WriteConcernError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Member } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phases.js'
import { tokenFromEnd } from '../transport/subjects.js'
import type { Subscription } from '../transport/transport.js'
import type { Outbox, WantedAck } from './outbox.js'
import { describeConcern, isSameConcern, needsDisk, replicasNeeded,
  type WriteConcern } from './write-concern.js'

/** Writes to one placement group that share a write concern and a timeout. */
interface AckWait {
  readonly group: number
  readonly concern: WriteConcern
  readonly timeoutMs: number
  readonly needed: number
  readonly shards: Set<number>
  /**
   * The shards whose writes are not logged yet. A flush may end before it has logged all shards.
   */
  readonly unlogged: Set<number>
  writes: number
  /** The sequence of the batch with its last writes. Undefined until that batch is published. */
  sequence: number | undefined
  /** On the monotonic clock. */
  publishedMs: number
  /** The state of this node's store. */
  own: 'pending' | 'stored' | Error
  readonly storedBy: Set<string>
  readonly promise: Promise<void>
  readonly settle: (error?: Error) => void
  readonly cancelTimers: Array<() => void>
}

interface GroupWaits {
  /** Oldest first. */
  readonly all: Set<AckWait>
  /** The wait that new writes may join, until the next flush. */
  open: AckWait | undefined
  /** When peers were last asked to confirm, on the monotonic clock. */
  askedMs: number
}

type AcksContext = Pick<CacheContext, 'ports' | 'limits' | 'shape' | 'membership'>

export interface AcksParts {
  readonly peers: InSyncPeers
  readonly gate: Pick<AckGate, 'isOpen' | 'reason'>
  readonly persister: Pick<Persister, 'synced' | 'failure'>
  /** Resolves once this node's store is on the other nodes' rosters. Undefined if it already is. */
  readonly remembered: () => Promise<void> | undefined
}

export class Acks {
  readonly #context: AcksContext
  readonly #parts: AcksParts
  readonly #deadlines: Deadlines
  readonly #groups = new Map<number, GroupWaits>()
  #count = 0
  /** Whether this node's store has missed the failure timeout, and is no longer waited for. */
  #isStoreBehind = false

  constructor (context: AcksContext, parts: AcksParts) {
    this.#context = context
    this.#parts = parts
    this.#deadlines = new Deadlines(context.ports)
  }

  /**
   * Resolves when all that is buffered in the shard has met the write concern. The caller must
   * ensure that a flush follows. Rejects with WriteConcernError after `timeoutMs`, and with
   * StoreError if this node's store has failed and peers cannot make up for it.
   */
  stored (group: number, shard: number, concern: WriteConcern, timeoutMs: number): Promise<void> {
    let waits = this.#groups.get(group)
    if (waits === undefined) {
      this.#groups.set(group, waits = { all: new Set(), open: undefined, askedMs: 0 })
    }
    let wait = waits.open
    if (wait?.timeoutMs !== timeoutMs || !isSameConcern(wait.concern, concern)) {
      waits.all.add(wait = waits.open = this.#begin(group, concern, timeoutMs))
    }
    wait.shards.add(shard)
    wait.unlogged.add(shard)
    wait.writes++
    this.#count++
    return wait.promise
  }

  #begin (group: number, concern: WriteConcern, timeoutMs: number): AckWait {
    let settle: AckWait['settle'] = () => {}
    const promise = new Promise<void>((resolve, reject) => {
      settle = error => error === undefined ? resolve() : reject(error)
    })
    const wait: AckWait = {
      group,
      concern,
      timeoutMs,
      needed: replicasNeeded(concern, this.#context.shape.replicas, Infinity),
      shards: new Set(),
      unlogged: new Set(),
      writes: 0,
      sequence: undefined,
      publishedMs: Infinity,
      own: 'pending',
      storedBy: new Set(),
      promise,
      settle,
      cancelTimers: [this.#deadlines.after(timeoutMs, () => this.#giveUp(wait))]
    }
    return wait
  }

  /** Call this before accepting a write, so that a refusal changes nothing. @throws BusyError */
  assertCapacity (): void {
    if (this.isFull) {
      throw new BusyError(
        `${this.#count} writes are already waiting for acknowledgments. Await flush(), then ` +
          'write again'
      )
    }
  }

  get isFull (): boolean {
    return this.#count >= this.#context.limits.maxAckWaiters
  }

  /** The number of waiting writes. */
  get waiting (): number {
    return this.#count
  }

  /** Resolves when all writes that are waiting now have succeeded or failed. */
  async ended (): Promise<void> {
    await Promise.allSettled(this.#all().map(({ promise }) => promise))
  }

  /**
   * The groups whose next batch should ask for confirmations.
   * @param isLogged whether the next batch will include all buffered writes of a shard
   */
  *wanted (isLogged: (shard: number) => boolean): IterableIterator<WantedAck> {
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const [group, waits] of this.#groups) {
      waits.open = undefined
      let isNew = false
      let oldestMs = Infinity
      for (const { unlogged, sequence, publishedMs } of waits.all) {
        for (const shard of unlogged) if (isLogged(shard)) unlogged.delete(shard)
        isNew ||= sequence === undefined && unlogged.size === 0
        oldestMs = Math.min(oldestMs, publishedMs)
      }
      if (!isNew && oldestMs === Infinity) continue
      const isDue = isNew || nowMs - waits.askedMs >= intervals.minReminderMs
      if (isDue) waits.askedMs = nowMs
      const isOverdue = nowMs - oldestMs >= intervals.minReminderMs
      yield isOverdue ? { group, isDue, isOverdue } : { group, isDue }
    }
  }

  /**
   * Records that the group's batches up to `sequence` include all that `wanted` has just found
   * logged.
   */
  published (group: number, sequence: number): void {
    const { ports: { clock }, membership: { pace } } = this.#context
    for (const wait of this.#groups.get(group)?.all ?? []) {
      if (wait.sequence !== undefined || wait.unlogged.size > 0) continue
      wait.sequence = sequence
      wait.publishedMs = clock.monotonicMs()
      if (wait.concern === 'in-sync') {
        const dropOut = (): void => this.#dropOut(wait)
        wait.cancelTimers.push(this.#deadlines.after(pace.failureTimeoutMs, dropOut))
      }
      void this.#storeHere(wait)
    }
  }

  async #storeHere (wait: AckWait): Promise<void> {
    const { ports: { clock }, membership: { pace } } = this.#context
    const { persister, peers, remembered } = this.#parts
    try {
      // A failed store may not retry for seconds, and a peer will store the write sooner.
      if (persister.failure !== undefined && peers.receivers(wait.group) > 0) {
        throw persister.failure
      }
      await Promise.all([persister.synced(), remembered()])
      wait.own = 'stored'
      const tookMs = clock.monotonicMs() - wait.publishedMs
      if (tookMs < pace.failureTimeoutMs) this.#isStoreBehind = false
    } catch (error) {
      wait.own = asError(error)
    }
    this.#check(wait)
  }

  /**
   * Runs after the failure timeout. Replicas that have not stored the writes leave the in-sync set.
   */
  #dropOut (wait: AckWait): void {
    const { group, publishedMs } = wait
    for (const node of this.#awaitedPeers(wait)) this.#parts.peers.missed(node, group, publishedMs)
    this.#isStoreBehind ||= wait.own === 'pending'
    this.review()
  }

  /** Records that a peer has stored the group's batches up to `sequence`. */
  confirm (node: string, group: number, sequence: number): void {
    const { peers } = this.#parts
    peers.confirmed(node, group, sequence)
    for (const wait of this.#groups.get(group)?.all ?? []) {
      if (wait.sequence === undefined || wait.sequence > sequence) continue
      if (needsDisk(wait.concern) && !peers.hasDisk(node)) continue
      wait.storedBy.add(node)
      this.#check(wait)
    }
  }

  /** Call it when a peer may have left the in-sync set, or the gate may have opened. */
  review (): void {
    for (const wait of this.#all()) this.#check(wait)
  }

  /**
   * Handles a peer that has left. A copy on its disk still counts, but one in its memory is gone.
   */
  forgetPeer (node: string, hadDisk: boolean): void {
    this.#parts.peers.forgetPeer(node)
    if (!hadDisk) { for (const { storedBy } of this.#all()) storedBy.delete(node) }
    this.review()
  }

  /**
   * Completes the 'in-sync' writes of a group that this node has dropped, since all owners have
   * stored it.
   */
  handedOver (group: number): void {
    for (const wait of this.#groups.get(group)?.all ?? []) {
      if (wait.concern === 'in-sync') this.#end(wait)
    }
  }

  /**
   * Fails the writes to a damaged shard. This replica may have lost them, so equal digests prove
   * nothing.
   */
  damaged (group: number, shard: number): void {
    for (const wait of this.#groups.get(group)?.all ?? []) {
      if (!wait.shards.has(shard)) continue
      this.#end(wait, new StoreError(`shard ${shard} is damaged on disk`))
    }
  }

  /**
   * Fails the waiting writes with the number of replicas reached, since no more confirmations will
   * arrive.
   */
  close (): void {
    for (const wait of this.#all()) this.#giveUp(wait)
  }

  #all (): AckWait[] {
    return [...this.#groups.values()].flatMap(({ all }) => [...all])
  }

  #awaitedPeers ({ concern, group, storedBy }: AckWait): string[] {
    if (concern !== 'in-sync') return []
    return this.#parts.peers.of(group).filter(node => !storedBy.has(node))
  }

  #check (wait: AckWait): void {
    const { concern, group, needed, own } = wait
    if (wait.sequence === undefined || this.#awaitedPeers(wait).length > 0) return
    const needsInSyncSet = concern === 'in-sync'
    if (needsInSyncSet && own === 'pending' && !this.#isStoreBehind) return
    if (copiesOf(wait) >= needed) return this.#parts.gate.isOpen ? this.#end(wait) : undefined
    if (typeof own === 'string') return
    if (needsInSyncSet || this.#parts.peers.receivers(group) < needed) this.#end(wait, own)
  }

  #giveUp (wait: AckWait): void {
    const { concern, needed, own, timeoutMs } = wait
    const { gate } = this.#parts
    const reached = gate.isOpen ? copiesOf(wait) : 0
    const missing = this.#awaitedPeers(wait).length +
      Number(concern === 'in-sync' && own === 'pending')
    this.#end(
      wait,
      new WriteConcernError(
        describeConcern(concern),
        reached,
        Math.max(needed, reached + missing),
        timeoutMs,
        gate.isOpen ? undefined : gate.reason(wait.group)
      )
    )
  }

  #end (wait: AckWait, error?: Error): void {
    const waits = this.#groups.get(wait.group)
    if (waits?.all.delete(wait) !== true) return
    if (waits.open === wait) waits.open = undefined
    if (waits.all.size === 0) this.#groups.delete(wait.group)
    for (const cancel of wait.cancelTimers) cancel()
    this.#count -= wait.writes
    wait.settle(error)
  }
}

function copiesOf ({ own, storedBy }: AckWait): number {
  return storedBy.size + Number(own === 'stored')
}

/*
 * Decides whether a node may acknowledge that it has stored a write (SPEC K13).
 *
 * A node that starts, or returns from an outage, may have been dropped by replicas that went on
 * without it and are down now. These do not wait for it when they restart, and would serve reads
 * without a write that only this node has. So it acknowledges writes only once it serves some
 * placement group. One side of a partition is not blocked, because it was serving all along.
 */

export class AckGate {
  readonly #context: Pick<CacheContext, 'membership' | 'store'>
  readonly #held: () => Pick<HeldGroups, 'isServing' | 'lack'>
  #viewVersion = -1
  #isServing = false

  /** @param held a getter, because HeldGroups is created after the parts that need the gate */
  constructor (
    context: Pick<CacheContext, 'membership' | 'store'>,
    held: () => Pick<HeldGroups, 'isServing' | 'lack'>
  ) {
    this.#context = context
    this.#held = held
  }

  get isOpen (): boolean {
    const { membership: { viewVersion }, store } = this.#context
    if (!store.durable) return true // its writes end with its process, so no node waits for them
    if (viewVersion !== this.#viewVersion) {
      this.#viewVersion = viewVersion
      this.#isServing = this.#held().isServing
    }
    return this.#isServing
  }

  /** Explains why the gate is closed. */
  reason (group: number): string {
    return this.#held().lack(group)
  }
}

/*
 * The in-sync set: the peers that a write with the default concern waits for. Each node keeps its
 * own set for the writes that it accepts, so the nodes need not agree on it.
 *
 * A peer is in sync in a placement group if it has fetched the group and confirms in time. A peer
 * that misses the failure timeout drops out, so that only the first writes wait that long. It
 * rejoins as soon as it confirms a recent batch.
 */

/** The latest published batch at the time `sinceMs`. */
interface RejoinTarget {
  readonly sequence: number
  /** On the monotonic clock. */
  readonly sinceMs: number
}

interface PeerLag {
  /** Whether the peer is out in every group. Otherwise each group would wait for it in turn. */
  isSilent: boolean
  /** The groups in which it is out, each with the batch that it must confirm to rejoin. */
  readonly groups: Map<number, RejoinTarget>
}

type InSyncContext = Pick<CacheContext, 'ports' | 'membership'>

export class InSyncPeers {
  /** Grows each time that a peer drops out for being late, or rejoins. */
  changes = 0
  readonly #context: InSyncContext
  readonly #peers: Pick<CachePeers, 'groupAt' | 'cacheOf'>
  readonly #outbox: Pick<Outbox, 'sequence'>
  readonly #lags = new Map<string, PeerLag>()
  /** When each peer last confirmed anything, on the monotonic clock. */
  readonly #confirmedMs = new Map<string, number>()

  constructor (
    context: InSyncContext,
    peers: Pick<CachePeers, 'groupAt' | 'cacheOf'>,
    outbox: Pick<Outbox, 'sequence'>
  ) {
    this.#context = context
    this.#peers = peers
    this.#outbox = outbox
  }

  of (group: number): string[] {
    const inSync: string[] = []
    for (const member of this.#context.membership.members.values()) {
      if (this.#isInSync(member, group)) inSync.push(member.id)
    }
    return inSync
  }

  #isInSync (member: Member, group: number): boolean {
    const phase = this.#peers.groupAt(member, group)?.phase
    // A node of weight 0 is closing, and stops confirming before it says goodbye.
    if (member.weight === 0 || !(isInSync(phase) || phase === 'stale')) return false
    return !this.isLagging(member.id, group)
  }

  /** Whether writes complete without a peer, because it did not confirm in time. */
  isLagging (node: string, group: number): boolean {
    const lag = this.#lags.get(node)
    return lag !== undefined && (lag.isSilent || lag.groups.has(group))
  }

  /** How many peers receive the batches of a group, in sync or not. */
  receivers (group: number): number {
    const members = [...this.#context.membership.members.values()]
    return members.filter(member => this.#peers.groupAt(member, group) !== undefined).length
  }

  hasDisk (node: string): boolean {
    return this.#peers.cacheOf(this.#context.membership.members.get(node))?.store.durable === true
  }

  /** Drops a peer that has not confirmed a batch published at `publishedMs`. */
  missed (node: string, group: number, publishedMs: number): void {
    const lag = this.#lags.get(node) ?? { isSilent: false, groups: new Map() }
    this.#lags.set(node, lag)
    // It may have confirmed earlier batches just before it failed.
    const quietSinceMs = (publishedMs + this.#context.ports.clock.monotonicMs()) / 2
    lag.isSilent ||= (this.#confirmedMs.get(node) ?? -Infinity) < quietSinceMs
    lag.groups.set(group, this.#targetNow(group))
    this.changes++
  }

  /** Records that a peer has stored the group's batches up to `sequence`. */
  confirmed (node: string, group: number, sequence: number): void {
    const now = this.#targetNow(group)
    this.#confirmedMs.set(node, now.sinceMs)
    const lag = this.#lags.get(node)
    const target = lag?.groups.get(group)
    if (lag === undefined || (target === undefined && !lag.isSilent)) return
    if (target !== undefined && sequence < target.sequence) return
    // Under load there is always a later batch, so it is enough to reach a recent one.
    const isRecent = target !== undefined &&
      now.sinceMs - target.sinceMs < this.#context.membership.pace.failureTimeoutMs / 2
    if (sequence < now.sequence && !isRecent) return void lag.groups.set(group, now)
    lag.groups.delete(group)
    lag.isSilent = false
    this.changes++
    if (lag.groups.size === 0) this.#lags.delete(node)
  }

  #targetNow (group: number): RejoinTarget {
    const sinceMs = this.#context.ports.clock.monotonicMs()
    return { sequence: this.#outbox.sequence(group), sinceMs }
  }

  forgetPeer (node: string): void {
    this.#lags.delete(node)
    this.#confirmedMs.delete(node)
  }
}

/*
 * Confirmation messages, which say: "my store has your batches of this placement group up to this
 * sequence". Confirmations to one sender within one tick of the event loop share a message. If one
 * is lost, a heartbeat makes up for it if it has equal digests and reports that the store has
 * everything.
 */

const Confirmation = v.object({
  cache: v.string(),
  incarnation: v.count,
  /** [placement group, sequence] */
  groups: v.array(v.tuple([v.count, v.count]))
})

/** The confirmations to send to one incarnation of a peer: a sequence for each placement group. */
interface UnsentConfirmation {
  readonly node: string
  readonly incarnation: number
  readonly groups: Map<number, number>
}

export class Confirmations {
  readonly #context: CacheContext
  readonly #acks: Acks
  readonly #subscription: Subscription
  readonly #dropped: ThrottledCounter
  /**
   * Keyed by peer and incarnation, so that a late one for an old incarnation cannot replace one for
   * the new.
   */
  #waiting = new Map<string, UnsentConfirmation>()
  #isMute = false

  constructor (context: CacheContext, acks: Acks) {
    this.#context = context
    this.#acks = acks
    const { cache, messenger, subjects, self, ports, onEvent } = context
    this.#dropped = new ThrottledCounter(
      ports.timers,
      count => onEvent({ type: 'confirmation-dropped', cache, count })
    )
    this.#subscription = messenger.on(
      subjects.acksAll(self.id),
      'ack',
      (value, subject) => this.#receive(tokenFromEnd(subject, 0), value)
    )
  }

  /** Confirms to this incarnation of the sender that the group is stored here up to `sequence`. */
  send (node: string, incarnation: number, group: number, sequence: number): void {
    if (this.#isMute) return
    if (this.#waiting.size === 0) this.#context.ports.timers.after(0, () => this.#sendAll())
    const key = `${node} ${incarnation}`
    let unsent = this.#waiting.get(key)
    if (unsent === undefined) {
      this.#waiting.set(key, unsent = { node, incarnation, groups: new Map() })
    }
    unsent.groups.set(group, sequence)
  }

  /**
   * Stops confirming. This process has given up its name, and runs on only to hand over its data.
   * If it still confirmed, it and the next process on its disk would count as two replicas.
   */
  mute (): void {
    this.#isMute = true
    this.#waiting.clear()
  }

  #sendAll (): void {
    const { cache, self, messenger, subjects } = this.#context
    for (const { node, incarnation, groups } of this.#waiting.values()) {
      const isSent = messenger.send(subjects.acks(node, self.id), 'ack', {
        cache,
        incarnation,
        groups: [...groups]
      })
      if (!isSent) this.#dropped.add()
    }
    this.#waiting = new Map()
  }

  #receive (from: string, value: unknown): void {
    const { cache, self, subjects, onEvent } = this.#context
    const parsed = v.safeParse(Confirmation, value)
    if (!parsed.success) {
      onEvent({ type: 'message-refused', subject: subjects.acks(self.id, from), reason: 'shape' })
      return
    }
    const { groups, incarnation } = parsed.output
    if (parsed.output.cache !== cache || incarnation !== self.incarnation) return
    for (const [group, sequence] of groups) this.#acks.confirm(from, group, sequence)
  }

  close (): void {
    runAllSteps([() => this.#subscription.close(), () => this.#dropped.close()])
  }
}

/*
 * Confirms batches to their senders once this node's store has committed them. One wait for the
 * store serves all peers and placement groups that ask meanwhile:
 *
 *   want --> wanted --the store has committed--> Confirmations
 *               ^            |
 *               +-- pause <--+ the commit failed: the data stays queued, and the wait is retried
 */

/** The sequence to confirm to one incarnation of a peer, for one placement group. */
interface WantedConfirmation {
  readonly node: string
  readonly incarnation: number
  readonly group: number
  readonly sequence: number
}

export class StoredConfirmations {
  readonly #context: Pick<CacheContext, 'ports' | 'timing' | 'membership'>
  readonly #persister: Pick<Persister, 'synced'>
  readonly #confirmations: Pick<Confirmations, 'send'>
  /** At most one entry for each incarnation of a peer and placement group. */
  #wanted = new Map<string, WantedConfirmation>()
  #isWaiting = false
  #retryTimer: Timer | undefined
  #closed = false

  constructor (
    context: Pick<CacheContext, 'ports' | 'timing' | 'membership'>,
    persister: Pick<Persister, 'synced'>,
    confirmations: Pick<Confirmations, 'send'>
  ) {
    this.#context = context
    this.#persister = persister
    this.#confirmations = confirmations
  }

  /**
   * The store has been given the batches of a group up to `sequence`. They are confirmed once it
   * has committed them.
   */
  want (node: string, incarnation: number, group: number, sequence: number): void {
    this.#wanted.set(`${node} ${incarnation} ${group}`, { node, incarnation, group, sequence })
    if (!this.#isWaiting && this.#retryTimer === undefined) void this.#confirm()
  }

  /** Resolves when the store has all that it was given. */
  stored (): Promise<void> {
    return this.#persister.synced()
  }

  async #confirm (): Promise<void> {
    this.#isWaiting = true
    while (this.#wanted.size > 0 && !this.#closed) {
      const wanted = this.#wanted
      this.#wanted = new Map()
      try {
        await this.stored()
      } catch {
        // The persister reports the error and retries. If a group has two sequences, the later one
        // wins.
        const left = [...wanted, ...this.#wanted].filter(([, { node, incarnation }]) =>
          !this.#isReplaced(node, incarnation)
        )
        this.#wanted = new Map(left)
        this.#pause()
        break
      }
      if (this.#closed) break
      for (const { node, incarnation, group, sequence } of wanted.values()) {
        this.#confirmations.send(node, incarnation, group, sequence)
      }
    }
    this.#isWaiting = false
  }

  /**
   * An incarnation that was replaced by another with the same name no longer waits for
   * confirmations.
   */
  #isReplaced (node: string, incarnation: number): boolean {
    const member = this.#context.membership.members.get(node)
    return member !== undefined && member.incarnation !== incarnation
  }

  #pause (): void {
    if (this.#closed) return
    const { ports, timing } = this.#context
    this.#retryTimer = ports.timers.after(timing.heartbeatMs, () => {
      this.#retryTimer = undefined
      void this.#confirm()
    })
  }

  close (): void {
    this.#closed = true
    this.#retryTimer?.cancel()
  }
}
