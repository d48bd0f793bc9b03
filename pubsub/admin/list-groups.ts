/** Listing the consumer groups of a cache, from an in-sync replica of each placement group. */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { CallOptions } from '../../engine/calls/call.js'
import type { ReadContext } from '../context.js'

export interface ListedGroup {
  readonly name: string
  /** The number of shards in which the group has a committed cursor. */
  readonly shards: number
  /**
   * When a consumer of the group last ran, in milliseconds since 1970. The true time may be later
   * by up to an eighth of `timing.consumerGroupIdleMs`. Null during a group's first hour.
   */
  readonly usedAtMs: number | null
}

/**
 * @param options the timeout applies to each placement group
 * @throws the errors of RequestClient.askReplica
 */
export async function listGroups (
  { router, requests }: ReadContext,
  options: CallOptions
): Promise<ListedGroup[]> {
  if (router.isUndiscovered) await requests.heard(router, requests.begin(options))
  const { cache, topology } = router
  const found = new Map<string, ListedGroup>()
  for (const group of topology.allGroups()) {
    const request = { cache, shape: topology.shape, group }
    const uses = await requests.askReplica(router, group, 'groups', request, requests.begin(options))
    for (const [name, more, usedAt] of uses) {
      const { shards = 0, usedAtMs } = found.get(name) ?? {}
      const latestMs = Math.max(usedAtMs ?? 0, Math.floor(usedAt / VERSION_UNITS_PER_MS))
      found.set(name, { name, shards: shards + more, usedAtMs: latestMs === 0 ? null : latestMs })
    }
  }
  return [...found.values()].sort((a, b) => a.name < b.name ? -1 : 1)
}
