/**
 * The placement groups of a consumer's cache that no node in view holds. A consumer that has read
 * everything sends no request. Without this list its status would not show that all nodes are gone.
 */
import type { Router } from '../../replication/membership/router.js'
import type { ConsumerReport } from './consumer-report.js'
import { LazySet } from '../../engine/lazy-collections.js'

export class UnheldGroups {
  readonly #router: Router
  readonly #report: ConsumerReport
  /** The placement groups that were told to have no holder, and have had none since. */
  readonly #told = new LazySet<number>()

  constructor (router: Router, report: ConsumerReport) {
    this.#router = router
    this.#report = report
  }

  /** How many there are right now. */
  get count (): number {
    return this.#router.groupsWithoutHolder().length
  }

  /** Tells what changed since the last look. */
  look (): void {
    const unheld = this.#router.groupsWithoutHolder()
    const fresh = unheld.filter(group => !this.#told.has(group))
    const wasUnheld = this.#told.size > 0
    this.#told.clear()
    for (const group of unheld) this.#told.add(group)
    if (fresh.length > 0) this.#report.unheld(fresh)
    else if (wasUnheld && unheld.length === 0) this.#report.held()
  }
}
