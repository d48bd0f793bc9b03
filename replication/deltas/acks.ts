/**
 * Makes writes wait until enough replicas have stored them (write-concern.ts).
 *
 *   buffered --flush: published as batch s--> stored here; peers confirm >= s --> done
 *                                                  |
 *                                      timeout: WriteConcernError; the write stands
 *
 * The writes of a placement group between two flushes share one wait. A peer confirms sequences,
 * never single writes, and only when it is asked. While a write waits, each batch of its group
 * asks. If there is no batch for a while, an empty one does: a confirmation may get lost.
 */
import { asError } from '../../engine/base/thrown.js'
import { Deadlines } from '../../engine/calls/deadlines.js'
import { BusyError, StoreError, WriteConcernError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import type { AckGate } from './ack-gate.js'
import type { InSyncPeers } from './in-sync-peers.js'
import type { WantedAck } from './outbox.js'
import { isSameConcern, needsDisk, replicasNeeded, describeConcern,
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
