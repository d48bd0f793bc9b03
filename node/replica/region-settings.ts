/** The setting `regions` (SPEC R50). */
import * as v from '../../engine/checks/schema.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { RegionNames } from '../../replication/contexts.js'
import { checkToken } from '../../replication/messages/subjects.js'

const Names = v.union([v.string(), v.pipe(v.array(v.string()), v.minLength(1))])

export const RegionSettings = v.strictObject({
  /**
   * The cluster names of the other regions, as a list or a comma-separated string, at most
   * `limits.maxRegions` (8). Each of them must list this cluster too. Use the same value on all
   * nodes of the cluster.
   */
  with: Names,
  /**
   * The caches to share, in the same form. Each needs the same `shards` and `groups` in all
   * regions, and cannot be merged or salvaged. Default: all caches of this node.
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
      `regions.with lists ${cluster}, which is this cluster. List only the other regions, ` +
        'and give each its own cluster name'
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
      `regions.caches lists ${cache}, which is not among the caches of this node: ` +
        Object.keys(caches).join(', ')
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
