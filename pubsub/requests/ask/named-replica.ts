/**
 * The replica that a scan or query reads at a named node. Its placement groups are taken from the
 * view once, at the beginning. A node that goes away later is asked for them all the same, and the
 * read fails: by a later view it would hold nothing, and the read would end as if it were whole.
 */
import { UnavailableError } from '../../../engine/errors.js'
import type { Router } from '../../../replication/membership/router.js'

export class NamedReplica {
  readonly node: string
  readonly #router: Router
  #groups: ReadonlySet<number> | undefined

  constructor (router: Router, node: string) {
    this.#router = router
    this.node = node
  }

  /**
   * Whether the node held the placement group when this was first asked.
   * @throws UnavailableError when the node was not known to run the cache then
   */
  holds (group: number): boolean {
    this.#groups ??= this.#groupsNow()
    return this.#groups.has(group)
  }

  #groupsNow (): ReadonlySet<number> {
    const { node } = this
    const router = this.#router
    if (!router.knows(node)) {
      throw new UnavailableError(
        `${node} is not a node that runs cache ${router.cache}, as far as was heard`
      )
    }
    return new Set([...router.topology.allGroups()].filter(group => router.isHeldAt(node, group)))
  }
}
