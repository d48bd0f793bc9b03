/**
 * Resolves incarnation ids to node names (SPEC W9). This node knows most of them. For the rest it
 * asks the nodes of the cache, and caches their answers.
 */
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { LocalNode } from '../../node/life/local-node.js'
import { readersOf } from '../readers.js'

/** By cache and id: a name, or the time at which an unknown id may be asked for again. */
const learned = new WeakMap<Cache, Map<number, string | number>>()

/**
 * @returns no name for the ids of imports, of other regions, and of nodes that no node remembers
 */
export async function writerNamesOf (
  node: LocalNode,
  cache: Cache,
  ids: readonly number[]
): Promise<Map<number, string>> {
  const { router, requests, ports: { clock } } = readersOf(cache)
  const own = node.inside.replicas.get(cache.name)?.writers
  const known = learned.get(cache) ?? new Map<number, string | number>()
  learned.set(cache, known)
  const lookUp = (id: number) => own?.nameOf(id) ?? known.get(id) ?? -Infinity
  const asked = ids.filter(id => {
    const found = lookUp(id)
    return typeof found === 'number' && found < clock.monotonicMs()
  }).slice(0, Math.min(limits.maxItemsPerRequest, limits.maxWriterNames))
  if (asked.length > 0) {
    const call = requests.begin({ timeoutMs: intervals.dashboardTickMs })
    const replies = await Promise.all(
      router.nodes.map(name =>
        requests.ask(name, 'writers', { cache: cache.name, ids: asked }, call).catch(() => [])
      )
    )
    if (known.size > limits.maxWriterNames) known.clear()
    const againMs = clock.monotonicMs() + intervals.dashboardIdleMs
    asked.forEach((id, at) => known.set(id, replies.map(it => it[at]).find(Boolean) ?? againMs))
  }
  return new Map(ids.flatMap(id => {
    const found = lookUp(id)
    return typeof found === 'string' ? [[id, found] as const] : []
  }))
}
