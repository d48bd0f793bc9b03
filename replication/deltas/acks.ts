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
import { isSameConcern, needsDisk, replicasNeeded, textOf,
  type WriteConcern } from './write-concern.js'

/** Writes of one placement group with the same terms. */
interface Wait {
  readonly group: number
  readonly concern: WriteConcern
  readonly timeoutMs: number
  readonly needed: number
  readonly shards: Set<number>
  /** The shards that no flush has logged since. A flush may end before it has logged all. */
  readonly unlogged: Set<number>
  writes: number
  /** Of the batch that has the last of its writes; undefined until that is published. */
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
  readonly all: Set<Wait>
  /** The wait that new writes may join, until the next flush. */
  open: Wait | undefined
  /** When peers were asked last, on the monotonic clock. */
  askedMs: number
}

type Context = Pick<CacheContext, 'ports' | 'limits' | 'shape' | 'membership'>

export interface AcksParts {
  readonly peers: InSyncPeers
  readonly gate: Pick<AckGate, 'isOpen' | 'reason'>
  readonly persister: Pick<Persister, 'synced' | 'failure'>
  /** Resolves once the other nodes will miss this node's store; undefined if they will. */
  readonly remembered: () => Promise<void> | undefined
}

export class Acks {
  readonly #context: Context
  readonly #parts: AcksParts
  readonly #deadlines: Deadlines
  readonly #groups = new Map<number, GroupWaits>()
  #count = 0
  /** Whether this node's store has missed the failure timeout, and is no longer waited for. */
  #isStoreBehind = false

  constructor (context: Context, parts: AcksParts) {
    this.#context = context
    this.#parts = parts
    this.#deadlines = new Deadlines(context.ports)
  }

  /**
   * Resolves when all that is buffered in the shard has reached the write concern. The caller sees
   * to it that a flush follows. Rejects with WriteConcernError after `timeoutMs`, and with
   * StoreError if this node's store has failed and no peers can make up for it.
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

  #begin (group: number, concern: WriteConcern, timeoutMs: number): Wait {
    let settle: Wait['settle'] = () => {}
    const promise = new Promise<void>((resolve, reject) => {
      settle = error => error === undefined ? resolve() : reject(error)
    })
    const wait: Wait = {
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

  /** Call it before a write is taken, so that a refusal changes nothing. @throws BusyError */
  assertRoom (): void {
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

  /** How many writes wait. */
  get waiting (): number {
    return this.#count
  }

  /** Resolves when the writes that wait now have ended, in whatever way. */
  async ended (): Promise<void> {
    await Promise.allSettled(this.#all().map(({ promise }) => promise))
  }

  /**
   * The groups whose next batch is to ask for confirmations.
   * @param isLogged whether the next batch will have all of a shard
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

  /** The group's batches up to `sequence` have all that `wanted` has just found logged. */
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

  async #storeHere (wait: Wait): Promise<void> {
    const { ports: { clock }, membership: { pace } } = this.#context
    const { persister, peers, remembered } = this.#parts
    try {
      // The next attempt of a failed store may be seconds away, and a peer stores it sooner.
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

  /** The failure timeout has passed: the replicas that have not stored it are out of sync. */
  #dropOut (wait: Wait): void {
    const { group, publishedMs } = wait
    for (const node of this.#awaitedPeers(wait)) this.#parts.peers.missed(node, group, publishedMs)
    this.#isStoreBehind ||= wait.own === 'pending'
    this.review()
  }

  /** The store of a peer has everything of the group up to `sequence`. */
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

  /** A peer has left. Its disk may come back and still counts, but its memory is gone. */
  forgetPeer (node: string, hadDisk: boolean): void {
    this.#parts.peers.forgetPeer(node)
    if (!hadDisk) { for (const { storedBy } of this.#all()) storedBy.delete(node) }
    this.review()
  }

  /** The stores of all owners have all of the group, and this node has given it up. */
  handedOver (group: number): void {
    for (const wait of this.#groups.get(group)?.all ?? []) {
      if (wait.concern === 'in-sync') this.#end(wait)
    }
  }

  /** This replica may have lost the writes: it counts no more, and equal digests prove nothing. */
  damaged (group: number, shard: number): void {
    for (const wait of this.#groups.get(group)?.all ?? []) {
      if (!wait.shards.has(shard)) continue
      this.#end(wait, new StoreError(`shard ${shard} is damaged on disk`))
    }
  }

  /** Tells the writers who still wait how far it got: no confirmation will come any more. */
  close (): void {
    for (const wait of this.#all()) this.#giveUp(wait)
  }

  #all (): Wait[] {
    return [...this.#groups.values()].flatMap(({ all }) => [...all])
  }

  #awaitedPeers ({ concern, group, storedBy }: Wait): string[] {
    if (concern !== 'in-sync') return []
    return this.#parts.peers.of(group).filter(node => !storedBy.has(node))
  }

  #check (wait: Wait): void {
    const { concern, group, needed, own } = wait
    if (wait.sequence === undefined || this.#awaitedPeers(wait).length > 0) return
    const isInSync = concern === 'in-sync'
    if (isInSync && own === 'pending' && !this.#isStoreBehind) return
    if (copiesOf(wait) >= needed) return this.#parts.gate.isOpen ? this.#end(wait) : undefined
    if (typeof own === 'string') return
    if (isInSync || this.#parts.peers.receivers(group) < needed) this.#end(wait, own)
  }

  #giveUp (wait: Wait): void {
    const { concern, needed, own, timeoutMs } = wait
    const { gate } = this.#parts
    const reached = gate.isOpen ? copiesOf(wait) : 0
    const missing = this.#awaitedPeers(wait).length +
      Number(concern === 'in-sync' && own === 'pending')
    this.#end(
      wait,
      new WriteConcernError(
        textOf(concern),
        reached,
        Math.max(needed, reached + missing),
        timeoutMs,
        gate.isOpen ? undefined : gate.reason(wait.group)
      )
    )
  }

  #end (wait: Wait, error?: Error): void {
    const waits = this.#groups.get(wait.group)
    if (waits?.all.delete(wait) !== true) return
    if (waits.open === wait) waits.open = undefined
    if (waits.all.size === 0) this.#groups.delete(wait.group)
    for (const cancel of wait.cancelTimers) cancel()
    this.#count -= wait.writes
    wait.settle(error)
  }
}

function copiesOf ({ own, storedBy }: Wait): number {
  return storedBy.size + Number(own === 'stored')
}
