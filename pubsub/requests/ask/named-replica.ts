/**
 * The replica that a scan or query reads at a named node. The node is asked for its placement
 * groups, because its last heartbeat may be stale. It is asked only once, and the read fails if the
 * node gives up a group or goes away. Asking again would return fewer groups, and make a partial
 * read look complete.
 */
import type { Call } from '../../../engine/calls/call.js'
import { UnavailableError } from '../../../engine/errors.js'
import type { ReadContext } from '../../context.js'

export class NamedReplica {
  readonly node: string
  readonly #context: ReadContext
  #groups: ReadonlySet<number> | undefined

  constructor (context: ReadContext, node: string) {
    this.#context = context
    this.node = node
  }

  /**
   * The placement groups that the node held at the first call.
   * @throws UnavailableError if the node is not known to run the cache; the errors of
   *   RequestClient.ask
   */
  async groups (call: Call): Promise<ReadonlySet<number>> {
    const { node } = this
    const { router, requests } = this.#context
    const { cache, topology: { shape } } = router
    if (!router.knows(node)) {
      throw new UnavailableError(
        `no node named ${node} is known to run cache ${cache}. Check the name with millpond ` +
          'status'
      )
    }
    this.#groups ??= new Set(await requests.ask(node, 'held', { cache, shape }, call))
    return this.#groups
  }
}
