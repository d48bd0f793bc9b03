/**
 * Publishes and receives hints, the small messages that say "these shards changed on this node". A
 * node collects them for a few milliseconds into one message.
 *
 * Hints are lossy by design. The digests in the next heartbeats make up for a lost one, so no
 * consumer depends on its arrival. Hints that the transport drops are counted.
 */
import { runAllSteps } from '../engine/async/concurrency.js'
import { Linger, ThrottledCounter } from '../engine/async/timers.js'
import { chunksOf } from '../engine/base/collections.js'
import * as v from '../engine/checks/schema.js'
import type { Limits } from '../engine/limits.js'
import type { Timer } from '../engine/ports.js'
import { timeSlicerOf, type SlicerPorts } from '../engine/time-slices.js'
import { hintCheckIntervalMs, type Pace } from '../engine/timing.js'
import type { CacheContext } from '../replication/contexts.js'
import type { Router } from '../replication/membership/router.js'
import type { Messenger } from '../replication/transport/messenger.js'
import { tokenFromEnd, type Subjects } from '../replication/transport/subjects.js'
import type { Subscription } from '../replication/transport/transport.js'
import type { OnPubsubEvent } from './events.js'

const Hint = v.object({ shards: v.array(v.count) })

export class HintPublisher {
  /** Called with the shards of each hint, for the notifications of the public API. */
  onHint: ((shards: readonly number[]) => void) | undefined
  readonly #context: CacheContext
  readonly #dirty = new Set<number>()
  readonly #dropped: ThrottledCounter
  readonly #linger: Linger

  constructor (context: CacheContext, onEvent: OnPubsubEvent) {
    const { cache, ports, timing } = context
    this.#linger = new Linger(ports, timing.hintIntervalMs, () => this.#publish())
    this.#context = context
    this.#dropped = new ThrottledCounter(
      ports.timers,
      count => onEvent({ type: 'hint-dropped', cache, count })
    )
  }

  /**
   * Announces the shard within timing.hintIntervalMs, which trades the latency of a waiting
   * consumer against the number of messages.
   */
  changed (shard: number): void {
    this.#dirty.add(shard)
    this.#linger.add()
  }

  #publish (): void {
    const { cache, self, messenger, subjects, limits } = this.#context
    const shards = [...this.#dirty]
    this.#dirty.clear()
    for (const some of chunksOf(shards, limits.maxShardsPerHint)) {
      const isSent = messenger.send(subjects.hints(cache, self.id), 'hint', { shards: some })
      if (!isSent) this.#dropped.add()
      this.onHint?.(some)
    }
  }

  /** Publishes the pending hints, and stops. */
  close (): void {
    this.#linger.cancel()
    runAllSteps([() => this.#publish(), () => this.#dropped.close()])
  }

  /** Stops without publishing anything. */
  abandon (): void {
    this.#linger.cancel()
    this.#dropped.close()
  }
}

/** Calls back for every hint of a cache: which node changed which shards. */
function onHints (
  messenger: Messenger,
  subjects: Subjects,
  cache: string,
  listener: (node: string, shards: readonly number[]) => void
): Subscription {
  return messenger.on(subjects.hintsOfCache(cache), 'hint', (value, subject) => {
    const parsed = v.safeParse(Hint, value)
    if (parsed.success) listener(tokenFromEnd(subject, 0), parsed.output.shards)
  })
}

/*
 * Receives the hints of a cache and checks its heartbeats, once for all consumers of a process
 * (SPEC C20). A consumer that has caught up thus needs its own timer only for `stopWhenIdleMs`.
 *
 *   hints, collected by node --+
 *                              +--> a round through all watchers, in time slices
 *   a timer --> the view ------+
 *
 * - A hint reaches every watcher that had been added when it arrived.
 * - One round runs at a time. No timer runs while there are no watchers.
 */

export interface Watcher {
  /** A node says that these shards have changed there. */
  hinted(node: string, shards: Iterable<number>): void
  /** @param view a number that stays the same as long as the replicas and their digests do */
  check(view: number): void
}

export type CacheWatchOptions = {
  readonly router: Router,
  readonly messenger: Messenger,
  readonly subjects: Subjects,
  readonly ports: SlicerPorts,
  readonly limits: Limits,
  readonly pace: () => Pace
}

export class CacheWatch {
  readonly #options: CacheWatchOptions
  readonly #watchers = new Set<Watcher>()
  #subscription: Subscription | undefined
  #timer: Timer | undefined
  /** The hints for the next round, by node. */
  #hinted = new Map<string, Set<number>>()
  #isCheckDue = false
  #isInRound = false
  #view = { text: '', count: 0 }

  constructor (options: CacheWatchOptions) {
    this.#options = options
  }

  /** Call it before the first read, so that no change in between is missed. */
  add (watcher: Watcher): void {
    const { messenger, subjects, router } = this.#options
    this.#subscription ??= onHints(messenger, subjects, router.cache, (node, shards) => {
      const gathered = this.#hinted.get(node) ?? new Set()
      for (const shard of shards) if (router.topology.includes(shard)) gathered.add(shard)
      this.#hinted.set(node, gathered)
      void this.#runRound()
    })
    if (this.#timer === undefined) this.#scheduleCheck()
    this.#watchers.add(watcher)
  }

  remove (watcher: Watcher): void {
    this.#watchers.delete(watcher)
    if (this.#watchers.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /**
   * Ends the subscription if no watcher is left.
   * @throws the errors of the transport
   */
  release (): void {
    if (this.#watchers.size > 0) return
    const subscription = this.#subscription
    this.#subscription = undefined
    subscription?.close()
  }

  #scheduleCheck (): void {
    const { ports, pace } = this.#options
    this.#timer = ports.timers.after(hintCheckIntervalMs(pace()), () => {
      this.#scheduleCheck()
      this.#isCheckDue = true
      void this.#runRound()
    })
  }

  /**
   * Never rejects, because watchers only mark shards, and report the errors of their checks
   * themselves.
   */
  async #runRound (): Promise<void> {
    if (this.#isInRound) return
    this.#isInRound = true
    const { ports, limits } = this.#options
    const slicer = timeSlicerOf(ports)
    while (this.#hinted.size > 0 || this.#isCheckDue) {
      const [hinted, view] = [this.#hinted, this.#isCheckDue ? this.#viewNow() : undefined]
      this.#hinted = new Map()
      this.#isCheckDue = false
      for (const [i, watcher] of [...this.#watchers].entries()) {
        if (i >= limits.maxAskingConsumers && slicer.isOver()) {
          await slicer.runWithPriority(() => {})
        }
        if (!this.#watchers.has(watcher)) continue
        for (const [node, shards] of hinted) watcher.hinted(node, shards)
        if (view !== undefined) watcher.check(view)
      }
    }
    this.#isInRound = false
  }

  #viewNow (): number {
    const { router } = this.#options
    const roots = [...router.topology.allGroups()].map(group =>
      router.replicas(group).map(node => [node, router.rootAt(node, group)])
    )
    const text = JSON.stringify([router.newShape === undefined, router.topology.history, roots])
    if (text !== this.#view.text) this.#view = { text, count: this.#view.count + 1 }
    return this.#view.count
  }
}
