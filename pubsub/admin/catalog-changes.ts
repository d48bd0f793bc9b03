/**
 * Creates or drops a cache or an index on a running cluster (SPEC R70). One node checks the change
 * and enters it into its catalog. The catalog is then passed to every node in view, until each has
 * stored it and has finished the work.
 */
import { unlessAborted } from '../../engine/async/call.js'
import { pause } from '../../engine/async/timers.js'
import type { Timers } from '../../engine/ports.js'
import type { Membership } from '../../replication/membership/membership.js'
import { isRetryable, type RequestClient } from '../client/request-client.js'
import type { CatalogChange, ReadReply } from '../protocol/requests.js'

export interface CatalogOptions {
  /** Called a few times a second with the reasons why the change is not finished. */
  readonly onWait?: (reasons: readonly string[]) => void
  /** Ends the wait with AbortedError. The nodes go on with the change. There is no timeout. */
  readonly signal?: AbortSignal
}

export interface CatalogContext {
  readonly requests: RequestClient
  readonly membership: Pick<Membership, 'members' | 'catalog'>
  readonly timers: Timers
}

const POLL_MS = 200

/**
 * @param deciders the nodes that can check the change, in the order to try them. Never empty
 * @throws AbortedError, ClosedError, and the errors of RequestClient.ask for the last node tried
 */
export async function changeCatalog (
  { requests, membership: { members, catalog }, timers }: CatalogContext,
  deciders: readonly string[],
  change: CatalogChange,
  { onWait, signal }: CatalogOptions
): Promise<void> {
  const { cache, type } = change
  const call = () => requests.begin({ ...signal && { signal } })
  const decide = ([node = '', ...others]: readonly string[]): Promise<ReadReply<'catalog'>> =>
    requests.ask(node, 'catalog', { cache, change }, call()).catch((error: unknown) => {
      if (others.length === 0 || !isRetryable(error)) throw error
      return decide(others)
    })
  const { entries } = await decide(deciders)
  const reasonsAt = async (id: string): Promise<string[]> => {
    try {
      const { work, lack } = await requests.ask(id, 'catalog', { cache, entries }, call())
      if (work !== null) return [work]
      if (type !== 'create' || catalog.created(cache) === undefined) return []
      // The caller's next call is routed by heartbeats, so these must have arrived too.
      const held = members.get(id)?.caches[cache]?.held.values().toArray()
      const isHeard = held?.every(({ phase }) => phase !== 'syncing') === true
      return lack !== null ? [lack] : isHeard ? [] : [`${id} is starting ${cache}`]
    } catch (error) {
      if (!isRetryable(error)) throw error
      return [`${id} does not answer`]
    }
  }
  catalog.merge(entries)
  for (;;) {
    const nodes = [...members.values()].filter(({ weight }) => weight > 0)
    const reasons = (await Promise.all(nodes.map(({ id }) => reasonsAt(id)))).flat()
    if (nodes.length === 0) reasons.push('no node is reachable')
    if (reasons.length === 0) return
    onWait?.(reasons)
    await unlessAborted(pause(timers, POLL_MS), signal, 'maybe')
  }
}
