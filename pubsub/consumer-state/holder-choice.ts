/**
 * The holder that a consumer uses for each placement group. A consumer stays with its choice as
 * long as that node is a holder, so that cursors, hints and digests fit together. It goes to the
 * next holder when its choice cannot answer, and back to a nearer one that is proven (SPEC R41).
 */
import { groupedBy } from '../../engine/base/grouped.js'
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Router } from '../../replication/membership/router.js'

export class HolderChoice {
  readonly #router: Router
  /** By placement group. */
  readonly #chosen: Array<string | undefined> = []
  /** By placement group, when a choice last could not answer, on the monotonic clock. */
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

  /** The holder in use, or undefined while the placement group has no holder. */
  of (group: number): string | undefined {
    const holders = this.#router.holders(group)
    const current = this.#chosen[group]
    const [first] = holders
    if (current !== undefined && holders.includes(current)) {
      if (first === current || !this.#goesBack(group, first as string, current)) return current
    }
    if (first !== current) this.#moves++
    return this.#chosen[group] = first
  }

  #goesBack (group: number, to: string, from: string): boolean {
    return this.#router.isNearer(to, from) && this.#router.isProvenAt(to, group) &&
      this.#clock.monotonicMs() - (this.#movedOnMs[group] ?? -Infinity) >= intervals.nearAgainMs
  }

  isInUse (group: number, node: string): boolean {
    return this.#chosen[group] === node
  }

  /** Whether no holder but these is in use. */
  areAllAmong (nodes: readonly string[]): boolean {
    return this.#chosen.every(holder => holder === undefined || nodes.includes(holder))
  }

  /**
   * Chooses the holder after `from`.
   * @returns whether the choice changed: `from` was in use, and there is another holder
   */
  moveOn (group: number, from: string): boolean {
    const holders = this.#router.holders(group)
    const next = holders[(holders.indexOf(from) + 1) % Math.max(1, holders.length)]
    if (next === undefined || next === from || this.#chosen[group] !== from) return false
    this.#chosen[group] = next
    this.#movedOnMs[group] = this.#clock.monotonicMs()
    this.#moves++
    return true
  }

  /** The items by the holder in use; items of placement groups without a holder are left out. */
  byHolder<T> (items: Iterable<T>, groupOf: (item: T) => number): Map<string, T[]> {
    const grouped = groupedBy(items, item => this.of(groupOf(item)))
    grouped.delete(undefined)
    return grouped as Map<string, T[]>
  }
}
