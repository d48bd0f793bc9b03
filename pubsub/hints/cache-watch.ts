/**
 * Hears the hints and looks at the heartbeats of a cache, once for all consumers of a process (SPEC
 * C20). A consumer that is caught up needs a timer of its own only for `stopWhenIdleMs`.
 *
 *   hints, gathered by node --+
 *                             +--> a round through all watchers, over as many turns as it takes
 *   a timer --> the view -----+
 *
 *   invariants   a hint reaches every watcher that had joined when it came
 *                one round runs at a time; without watchers no timer runs
 */
import { onHints } from './hints.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { hintCheckIntervalMs, type Pace } from '../../engine/timing.js'
import { turnsOf, type TurnPorts } from '../../engine/turns.js'
import type { Router } from '../../replication/membership/router.js'
import type { Messenger } from '../../replication/messages/messenger.js'
import type { Subjects } from '../../replication/messages/subjects.js'
import type { Subscription } from '../../replication/transport/transport.js'

export interface Watcher {
  /** A node says that these shards have changed there. */
  hinted(node: string, shards: Iterable<number>): void
  /** @param view stays the same as long as the holders and their digests do */
  look(view: number): void
}

export type CacheWatchOptions = {
  readonly router: Router,
  readonly messenger: Messenger,
  readonly subjects: Subjects,
  readonly ports: TurnPorts,
  readonly limits: Limits,
  readonly pace: () => Pace
}

export class CacheWatch {
  readonly #options: CacheWatchOptions
  readonly #watchers = new Set<Watcher>()
  #subscription: Subscription | undefined
  #timer: Timer | undefined
  /** For the next round. */
  #hinted = new Map<string, Set<number>>()
  #isLookDue = false
  #isInRound = false
  #view = { text: '', count: 0 }

  constructor (options: CacheWatchOptions) {
    this.#options = options
  }

  /** Call it before the first read: no change in between is missed. */
  add (watcher: Watcher): void {
    const { messenger, subjects, router } = this.#options
    this.#subscription ??= onHints(messenger, subjects, router.cache, (node, shards) => {
      const gathered = this.#hinted.get(node) ?? new Set()
      for (const shard of shards) if (router.topology.includes(shard)) gathered.add(shard)
      this.#hinted.set(node, gathered)
      void this.#goRound()
    })
    if (this.#timer === undefined) this.#lookSoon()
    this.#watchers.add(watcher)
  }

  remove (watcher: Watcher): void {
    this.#watchers.delete(watcher)
    if (this.#watchers.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Ends the subscription where no watcher is left. @throws what the transport throws */
  release (): void {
    if (this.#watchers.size > 0) return
    const subscription = this.#subscription
    this.#subscription = undefined
    subscription?.close()
  }

  #lookSoon (): void {
    const { ports, pace } = this.#options
    this.#timer = ports.timers.after(hintCheckIntervalMs(pace()), () => {
      this.#lookSoon()
      this.#isLookDue = true
      void this.#goRound()
    })
  }

  /** It never rejects: watchers only mark shards, and report the errors of their looks. */
  async #goRound (): Promise<void> {
    if (this.#isInRound) return
    this.#isInRound = true
    const { ports, limits } = this.#options
    const turns = turnsOf(ports)
    while (this.#hinted.size > 0 || this.#isLookDue) {
      const [hinted, view] = [this.#hinted, this.#isLookDue ? this.#viewNow() : undefined]
      this.#hinted = new Map()
      this.#isLookDue = false
      for (const [i, watcher] of [...this.#watchers].entries()) {
        if (i >= limits.maxAskingConsumers && turns.isOver()) await turns.runAhead(() => {})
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
      router.holders(group).map(node => [node, router.rootAt(node, group)])
    )
    const text = JSON.stringify([router.newShape === undefined, router.topology.history, roots])
    if (text !== this.#view.text) this.#view = { text, count: this.#view.count + 1 }
    return this.#view.count
  }
}
