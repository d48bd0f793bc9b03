/**
 * Write concern: which nodes must hold a write before its writer is told that it is done.
 *
 *   waiting for its batch --published as s--> waiting for receivers --enough confirmed >= s--> done
 *                                                              |
 *                                              timeout: WriteConcernError; the write stands
 *
 * A receiver confirms sequences, never single writes: one confirmation serves every writer of a
 * batch. It confirms when it is asked. While a writer waits, each batch of the group asks, and
 * after a while without one an empty batch does: a confirmation may get lost.
 */
import { BusyError, WriteConcernError, StoreError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import type { WantedAck } from './outbox.js'
import { demandOf, textOf, type WriteConcern } from './write-concern.js'

/** A writer who waits. */
interface Waiter {
  readonly shard: number
  readonly writes: number
  /** The batch that it waits for, once that is published. */
  batch: Batch | undefined
  readonly needed: number
  /** Whether only a replica whose store has the write counts. */
  readonly isDurable: boolean
  readonly confirmedBy: Set<string>
  readonly done: () => void
  readonly giveUp: (error?: Error) => void
  timer: Timer | undefined
}

interface Batch {
  readonly sequence: number
  /** On the monotonic clock. */
  readonly publishedMs: number
  /** Whether one of its writers waited for stores. */
  readonly isDurable: boolean
  readonly waiters: Set<Waiter>
}

interface GroupWaiters {
  readonly unpublished: Set<Waiter>
  readonly published: Set<Batch>
  /** When receivers were asked last, on the monotonic clock. */
  askedMs: number
}

export class Acks {
  readonly #context: Pick<CacheContext, 'ports' | 'limits' | 'shape'>
  readonly #groups = new Map<number, GroupWaiters>()
  #count = 0

  constructor (context: Pick<CacheContext, 'ports' | 'limits' | 'shape'>) {
    this.#context = context
  }

  /**
   * Waits until the batch that has all of the shard is confirmed by enough receivers beside this
   * node.
   * @param writes how many share this wait
   * @throws WriteConcernError when they do not within timeoutMs; BusyError when too many wait
   *   already
   */
  async confirmed (
    group: number,
    shard: number,
    concern: WriteConcern,
    timeoutMs: number,
    writes = 1
  ): Promise<void> {
    const { shape } = this.#context
    const { replicas: needed, isDurable } = demandOf(concern, shape.replicas, Infinity)
    if (needed <= 1) return
    this.assertRoom()
    const waiters = this.#of(group)
    await new Promise<void>((resolve, reject) => {
      const waiter: Waiter = {
        shard,
        writes,
        batch: undefined,
        needed,
        isDurable,
        confirmedBy: new Set(),
        done: () => this.#settle(group, waiter, resolve),
        giveUp: error =>
          this.#settle(
            group,
            waiter,
            () =>
              reject(
                error ?? new WriteConcernError(
                  textOf(concern),
                  1 + waiter.confirmedBy.size,
                  needed,
                  timeoutMs
                )
              )
          ),
        timer: undefined
      }
      waiter.timer = this.#context.ports.timers.after(timeoutMs, () => waiter.giveUp())
      waiters.unpublished.add(waiter)
      this.#count += writes
    })
  }

  /**
   * Asked before the write is taken, so that a writer who is turned away knows that nothing
   * changed.
   * @param coming writes that were taken, and are about to wait
   * @throws BusyError
   */
  assertRoom (coming = 0): void {
    const count = this.#count + coming
    if (count >= this.#context.limits.maxAckWaiters) {
      throw new BusyError(`${count} writes wait for confirmations already`)
    }
  }

  /** How many writes wait. */
  get waiting (): number {
    return this.#count
  }

  #of (group: number): GroupWaiters {
    let waiters = this.#groups.get(group)
    if (waiters === undefined) {
      this.#groups.set(
        group,
        waiters = { unpublished: new Set(), published: new Set(), askedMs: 0 }
      )
    }
    return waiters
  }

  /**
   * The groups whose next batch is to ask for confirmations.
   * @param isLogged whether the next batch will have all of a shard
   */
  *wanted (isLogged: (shard: number) => boolean): IterableIterator<WantedAck> {
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const [group, waiters] of this.#groups) {
      const { unpublished, published, askedMs } = waiters
      const ready = [...unpublished].filter(({ shard }) => isLogged(shard))
      if (ready.length + published.size === 0) continue
      const isDue = ready.length > 0 || nowMs - askedMs >= intervals.minReminderMs
      if (isDue) waiters.askedMs = nowMs
      const isDurable = [...ready, ...published].some(waiting => waiting.isDurable)
      const [oldest] = published
      const isOverdue = nowMs - (oldest?.publishedMs ?? nowMs) >= intervals.minReminderMs
      yield isOverdue ? { group, isDurable, isDue, isOverdue } : { group, isDurable, isDue }
    }
  }

  /** The group's batches up to `sequence` hold everything that was written to these shards. */
  published (group: number, sequence: number, isLogged: (shard: number) => boolean): void {
    const unpublished = this.#groups.get(group)?.unpublished ?? new Set()
    const waiters = new Set([...unpublished].filter(({ shard }) => isLogged(shard)))
    if (waiters.size === 0) return
    const isDurable = [...waiters].some(waiter => waiter.isDurable)
    const publishedMs = this.#context.ports.clock.monotonicMs()
    const batch: Batch = { sequence, publishedMs, waiters, isDurable }
    for (const waiter of waiters) {
      waiter.batch = batch
      unpublished.delete(waiter)
    }
    this.#of(group).published.add(batch)
  }

  /** A receiver holds everything of the group up to `sequence`, and its store if `isStored`. */
  confirm (node: string, group: number, sequence: number, isStored: boolean): void {
    for (const batch of this.#groups.get(group)?.published ?? []) {
      if (batch.sequence > sequence) break
      for (const waiter of batch.waiters) {
        if (waiter.isDurable && !isStored) continue
        waiter.confirmedBy.add(node)
        if (1 + waiter.confirmedBy.size >= waiter.needed) waiter.done()
      }
    }
  }

  /**
   * A peer has left. Its memory is gone with it; its store may come back, and counts.
   * Where the peer was only out of touch, it confirms again.
   */
  forgetPeer (node: string): void {
    for (const { published } of this.#groups.values()) {
      for (const { waiters } of published) {
        for (const { isDurable, confirmedBy } of waiters) if (!isDurable) confirmedBy.delete(node)
      }
    }
  }

  /** Tells the writers who still wait how far it got: no confirmation will come any more. */
  close (): void {
    for (const { unpublished, published } of [...this.#groups.values()]) {
      const waiting = [...published].flatMap(({ waiters }) => [...waiters])
      for (const waiter of [...unpublished, ...waiting]) waiter.giveUp()
    }
  }

  /** This replica may have lost the writes: it counts no more, and equal digests prove nothing. */
  damaged (group: number, shard: number): void {
    const { unpublished = [], published = [] } = this.#groups.get(group) ?? {}
    for (
      const waiter of [...unpublished, ...[...published].flatMap(({ waiters }) => [...waiters])]
    ) {
      if (waiter.shard === shard) waiter.giveUp(new StoreError(`shard ${shard} was found damaged`))
    }
  }

  #settle (group: number, waiter: Waiter, how: () => void): void {
    waiter.timer?.cancel()
    const waiters = this.#of(group)
    waiters.unpublished.delete(waiter)
    const { batch } = waiter
    batch?.waiters.delete(waiter)
    if (batch?.waiters.size === 0) waiters.published.delete(batch)
    if (waiters.published.size === 0 && waiters.unpublished.size === 0) this.#groups.delete(group)
    this.#count -= waiter.writes
    how()
  }
}
