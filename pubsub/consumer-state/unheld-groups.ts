/**
 * Reports placement groups that have no reachable replica. A consumer that has read everything
 * sends no requests, so it would otherwise not notice that all nodes are gone.
 */
import type { Router } from '../../replication/membership/router.js'
import type { ConsumerReport } from './consumer-report.js'
import { LazySet } from '../../engine/lazy-collections.js'

export class UnheldGroups {
  readonly #router: Router
  readonly #report: ConsumerReport
  /** The placement groups that were reported, and have had no replica since. */
  readonly #reported = new LazySet<number>()

  constructor (router: Router, report: ConsumerReport) {
    this.#router = router
    this.#report = report
  }

  get count (): number {
    return this.#router.groupsWithoutHolder().length
  }

  /** Reports what has changed since the last check. */
  look (): void {
    const unheld = this.#router.groupsWithoutHolder()
    const fresh = unheld.filter(group => !this.#reported.has(group))
    const wasUnheld = this.#reported.size > 0
    this.#reported.clear()
    for (const group of unheld) this.#reported.add(group)
    if (fresh.length > 0) this.#report.unheld(fresh)
    else if (wasUnheld && unheld.length === 0) this.#report.held()
  }
}
