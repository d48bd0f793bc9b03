/**
 * The replica that a scan or query reads at a named node. Its placement groups are taken from the
 * view once, at the beginning. The read fails when the node gives one up or goes away: by a later
 * view it would hold less, and the read would end as if it were whole.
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
   * Whether the node held the placement group when this was first asked. Ask before each request:
   * a node that has begun anew with other settings has other keys in the same shards.
   * @throws UnavailableError when the node is not known to run the cache as it was heard of
   */
  holds (group: number): boolean {
    const { node } = this
    const router = this.#router
    if (!router.knows(node)) {
      throw new UnavailableError(
        `${node} is not a node that runs cache ${router.cache}, as far as was heard`
      )
    }
    this.#groups ??= new Set(
      [...router.topology.allGroups()].filter(each => router.isHeldAt(node, each))
    )
    return this.#groups.has(group)
  }
}
