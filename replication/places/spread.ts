/**
 * How the copies of a cache lie over zones and hosts, in words for status and the page (SPEC R40).
 * The copies that exist are judged, and not the owners: while placement groups move, copies may
 * share what they need not.
 */
import { hostOf, isPlaced, zoneOf, type Whereabouts } from './nearness.js'

export interface PlacedNode extends Whereabouts {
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
 * @param nodes those that run the cache
 * @param copies by placement group, the names of its proven holders
 * @returns undefined where no node was given a zone or host
 */
export function spreadOf (
  nodes: readonly PlacedNode[],
  copies: ReadonlyArray<readonly string[]>,
  replicas: number
): Spread | undefined {
  if (!nodes.some(isPlaced)) return undefined
  const [summary, warnings] = [[] as string[], [] as string[]]
  for (const [level, nameOf] of LEVELS) {
    const without = nodes.filter(node => node[level] === undefined)
    if (without.length === nodes.length) continue
    const names = new Map(nodes.map(node => [node.id, nameOf(node)]))
    const there = new Set(names.values()).size
    summary.push(counted(there, level))
    const crowded = copies.filter(holders =>
      new Set(holders.map(id => names.get(id) ?? id)).size <
      Math.min(holders.length, replicas, there)
    )
    if (crowded.length > 0) {
      warnings.push(
        `replicas of ${counted(crowded.length, 'placement group')} share a ${level} until ` +
          'they have finished moving'
      )
    }
    if (there === 1 && nodes.length > 1 && replicas > 1) {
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
