/**
 * The replica that a consumer reads for each placement group. The choice is sticky as long as that
 * node is a replica, so that cursors, hints and digests all come from the same node. The consumer
 * moves to the next replica if its choice cannot answer, and back to a nearer one that is in sync
 * (SPEC R41).
 */
import { groupedBy } from '../../engine/base/grouped.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Router } from '../../replication/membership/router.js'

export class ReplicaChoice {
  readonly #router: Router
  /** By placement group. */
  readonly #chosen: Array<string | undefined> = []
  /** By placement group, when the consumer last failed over, on the monotonic clock. */
  readonly #movedOnMs: number[] = []
  readonly #clock: Clock
  #moves = 0

  constructor (router: Router, clock: Clock) {
    this.#router = router
    this.#clock = clock
  }

  /** How often a choice has changed. */
  get moves (): number {
    return this.#moves
  }

  /** The replica in use, or undefined while the placement group has no replica. */
  of (group: number): string | undefined {
    const replicas = this.#router.replicas(group)
    const current = this.#chosen[group]
    const [first] = replicas
    if (current !== undefined && replicas.includes(current)) {
      if (first === current || !this.#goesBack(group, first as string, current)) return current
    }
    if (first !== current) this.#moves++
    return this.#chosen[group] = first
  }

  #goesBack (group: number, to: string, from: string): boolean {
    return this.#router.isNearer(to, from) && this.#router.isInSyncAt(to, group) &&
      this.#clock.monotonicMs() - (this.#movedOnMs[group] ?? -Infinity) >= intervals.nearAgainMs
  }

  isInUse (group: number, node: string): boolean {
    return this.#chosen[group] === node
  }

  /** Whether every replica in use is one of these nodes. */
  areAllAmong (nodes: readonly string[]): boolean {
    return this.#chosen.every(replica => replica === undefined || nodes.includes(replica))
  }

  /**
   * Chooses the replica after `from`.
   * @returns whether the choice changed: `from` was in use, and there is another replica
   */
  moveOn (group: number, from: string): boolean {
    const replicas = this.#router.replicas(group)
    const next = replicas[(replicas.indexOf(from) + 1) % Math.max(1, replicas.length)]
    if (next === undefined || next === from || this.#chosen[group] !== from) return false
    this.#chosen[group] = next
    this.#movedOnMs[group] = this.#clock.monotonicMs()
    this.#moves++
    return true
  }

  /**
   * Groups items by the replica in use. Items of placement groups without a replica are left out.
   */
  byReplica<T> (items: Iterable<T>, groupOf: (item: T) => number): Map<string, T[]> {
    const grouped = groupedBy(items, item => this.of(groupOf(item)))
    grouped.delete(undefined)
    return grouped as Map<string, T[]>
  }
}
