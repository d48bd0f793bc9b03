/**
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
import { onHints } from './hints.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { hintCheckIntervalMs, type Pace } from '../../engine/timing.js'
import { timeSlicerOf, type SlicerPorts } from '../../engine/turns.js'
import type { Router } from '../../replication/membership/router.js'
import type { Messenger } from '../../replication/messages/messenger.js'
import type { Subjects } from '../../replication/messages/subjects.js'
import type { Subscription } from '../../replication/transport/transport.js'

export interface Watcher {
  /** A node says that these shards have changed there. */
  hinted(node: string, shards: Iterable<number>): void
  /** @param view a number that stays the same as long as the replicas and their digests do */
  look(view: number): void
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
    const turns = timeSlicerOf(ports)
    while (this.#hinted.size > 0 || this.#isCheckDue) {
      const [hinted, view] = [this.#hinted, this.#isCheckDue ? this.#viewNow() : undefined]
      this.#hinted = new Map()
      this.#isCheckDue = false
      for (const [i, watcher] of [...this.#watchers].entries()) {
        if (i >= limits.maxAskingConsumers && turns.isOver()) await turns.runWithPriority(() => {})
        if (!this.#watchers.has(watcher)) continue
        for (const [node, shards] of hinted) watcher.hinted(node, shards)
        if (view !== undefined) watcher.look(view)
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
