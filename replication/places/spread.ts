/**
 * Describes how the replicas of a cache are spread over zones and hosts, for the status and the
 * dashboard (SPEC R40). It checks the actual replicas, not the owners, because replicas may share a
 * zone or host while placement groups move.
 */
import { hostOf, hasLocality, zoneOf, type Locality } from './nearness.js'

export interface PlacedNode extends Locality {
  readonly id: string
}

export interface Spread {
  /** Such as "3 zones, 6 hosts". */
  readonly summary: string
  readonly warnings: readonly string[]
}

const LEVELS = [['zone', zoneOf], ['host', hostOf]] as const

const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`

/**
 * @param nodes the nodes that run the cache
 * @param copies for each placement group, the names of its in-sync replicas
 * @returns undefined if no node has a zone or host
 */
export function spreadOf (
  nodes: readonly PlacedNode[],
  copies: ReadonlyArray<readonly string[]>,
  replicas: number
): Spread | undefined {
  if (!nodes.some(hasLocality)) return undefined
  const [summary, warnings] = [[] as string[], [] as string[]]
  for (const [level, nameOf] of LEVELS) {
    const without = nodes.filter(node => node[level] === undefined)
    if (without.length === nodes.length) continue
    const names = new Map(nodes.map(node => [node.id, nameOf(node)]))
    const distinct = new Set(names.values()).size
    summary.push(counted(distinct, level))
    const colocated = copies.filter(holders =>
      new Set(holders.map(id => names.get(id) ?? id)).size <
      Math.min(holders.length, replicas, distinct)
    )
    if (colocated.length > 0) {
      warnings.push(
        `replicas of ${counted(colocated.length, 'placement group')} share a ${level} until ` +
          'they have finished moving'
      )
    }
    if (distinct === 1 && nodes.length > 1 && replicas > 1) {
      warnings.push(
        `all nodes have the same ${level}, so its failure would take down every replica`
      )
    }
    if (without.length > 0) {
      const which = without.length === 1 ? without[0]?.id : `each of ${without.length} nodes`
      warnings.push(
        `${which} has no ${level}, and is treated as the only node in a ${level} of its own`
      )
    }
  }
  return { summary: summary.join(', '), warnings }
}
