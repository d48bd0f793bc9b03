/**
 * Tracks the caches that recently continued without a store. A status reports a loss for as long as
 * its node runs, and gives no time for it. So a loss counts from when it was first shown to a
 * viewer, and an operator does not miss one that happened while the page was closed.
 */
import { intervals } from '../../engine/timing.js'
import type { PresentNode } from './overview.js'

interface Loss {
  readonly cache: string
  readonly groups: number
  readonly seenMs: number
}

export class DataLosses {
  /** By the incarnation of the node that reports them. */
  #losses = new Map<number, readonly Loss[]>()

  /** @returns the caches with a recent loss */
  update (nodes: readonly PresentNode[], nowMs: number): Set<string> {
    this.#losses = new Map(nodes.map(node => [node.incarnation, this.#lossesOf(node, nowMs)]))
    const recent = [...this.#losses.values()].flat()
      .filter(({ seenMs }) => nowMs - seenMs < intervals.dashboardLastingMs)
    return new Set(recent.map(({ cache }) => cache))
  }

  #lossesOf ({ incarnation, status }: PresentNode, nowMs: number): readonly Loss[] {
    const known = this.#losses.get(incarnation) ?? []
    if (status.value === undefined) return known
    return Object.entries(status.value).filter(([, it]) => it.lostGroups > 0)
      .map(([cache, { lostGroups: groups }]) =>
        known.find(it => it.cache === cache && it.groups === groups) ??
          { cache, groups, seenMs: nowMs }
      )
  }
}
