/** The setting `regions` of a node: its checks, and what it means for one cache (SPEC R50). */
import * as v from '../../engine/checks/schema.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { RegionNames } from '../../replication/contexts.js'
import { checkToken } from '../../replication/messages/subjects.js'

const Names = v.union([v.string(), v.pipe(v.array(v.string()), v.minLength(1))])

export const RegionSettings = v.strictObject({
  /**
   * The names of their clusters, as a list or with commas between: at most limits.maxRegions (8).
   * Each has to name this one, too. Give all nodes of the cluster the same.
   */
  with: Names,
  /**
   * The caches that are shared, in the same form. Each needs the same `shards` and `groups` in all
   * regions, and cannot be merged or salvaged. Default: all of this node.
   */
  caches: v.optional(Names)
})

interface WithRegions {
  readonly cluster: string
  readonly caches: object
  readonly regions?: v.InferOutput<typeof RegionSettings> | undefined
}

export function listedNames (given: string | readonly string[]): string[] {
  return [...new Set(typeof given === 'string' ? given.split(',') : given)]
}

/** @throws ConfigError naming the setting, its value and what is allowed */
export function checkRegions ({ cluster, caches, regions }: WithRegions, limits: Limits): void {
  if (regions === undefined) return
  const others = listedNames(regions.with).map(name => checkToken('regions.with: the name', name))
  if (others.includes(cluster)) {
    throw new ConfigError(
      `regions.with names ${cluster}, which is this cluster: each region has a name of its own`
    )
  }
  if (others.length > limits.maxRegions) {
    throw new ConfigError(
      `regions.with: ${others.length} regions, at most ${limits.maxRegions} are allowed`
    )
  }
  for (const cache of listedNames(regions.caches ?? [])) {
    if (Object.hasOwn(caches, checkToken('regions.caches: the name', cache))) continue
    throw new ConfigError(
      `regions.caches names ${cache}, which is none of caches: ${Object.keys(caches).join(', ')}`
    )
  }
}

/** Undefined for a cache that is not shared. */
export function regionsOf (
  { cluster, regions }: WithRegions,
  cache: string
): RegionNames | undefined {
  if (regions === undefined || !listedNames(regions.caches ?? cache).includes(cache)) {
    return undefined
  }
  return { cluster, others: listedNames(regions.with) }
}
