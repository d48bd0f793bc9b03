/** Whether a cluster is whole, and has settled, by the words of its nodes. */
import { setTimeout as sleep } from 'node:timers/promises'
import { messageOf } from '../../engine/base/thrown.js'
import type { StatusOptions } from '../../node/caches.js'
import { groupsThatDiffer, type NodeStatus } from '../../pubsub/requests/status-protocol.js'
import { isLeavingOrStray, type Phase } from '../../replication/membership/phase-names.js'

/** After this time a cluster does not settle any more. */
const SETTLED_MS = 90_000
const LOOK_MS = 50
/** Nodes count their records as often as for a scrape of their metrics, and not for each look. */
const ASKED = { maxCountAgeMs: 15_000 }

export interface OutlookParts {
  readonly cache: string
  /** The nodes that run. */
  readonly nodes: () => readonly string[]
  /** Those that are being started, and are not ready. */
  readonly starting: ReadonlySet<string>
  readonly statusOf: (node: string, options: StatusOptions) => Promise<NodeStatus>
}

export interface ClusterLook {
  /** The first thing that a node lacks, in words; empty where none lacks anything. */
  readonly lacks: string
  /** The first placement group that a node has yet to hand over, in words; or empty. */
  readonly surplus: string
  /**
   * The first placement group of which the replicas are not the same, in words; or empty. While
   * writers are at work, replicas always differ by what is on its way.
   */
  readonly differing: string
  /** Batches that nodes have heard of, and not merged. */
  readonly lag: number
}

const UNKNOWN = { surplus: '', differing: '', lag: 0 } as const

export class Outlook {
  readonly #parts: OutlookParts

  constructor (parts: OutlookParts) {
    this.#parts = parts
  }

  async look (): Promise<ClusterLook> {
    const { cache, nodes, starting, statusOf } = this.#parts
    const [late] = starting
    if (late !== undefined) return { lacks: `${late} is not ready yet`, ...UNKNOWN }
    try {
      const statuses = await Promise.all(nodes().map(node => statusOf(node, ASKED)))
      const ofCache = statuses.flatMap(({ caches }) => caches[cache] ?? [])
      const lag = ofCache.reduce((sum, each) => sum + each.lag, 0)
      return {
        lacks: lacking(statuses, cache),
        surplus: firstHeld(statuses, cache, isLeavingOrStray),
        differing: firstDiffering(statuses, cache),
        lag
      }
    } catch (error) {
      return { lacks: messageOf(error), ...UNKNOWN }
    }
  }

  /** As with fewer placement groups than nodes. False where the node does not answer. */
  async holdsNothing (node: string): Promise<boolean> {
    const { cache, statusOf } = this.#parts
    const status = await statusOf(node, ASKED).catch(() => undefined)
    return status?.caches[cache]?.held.length === 0
  }

  /**
   * Waits until every node sees all others and holds only its share, and all replicas are the same.
   * @returns how long that took, in milliseconds
   * @throws Error that says what is lacking after 90 s
   */
  async settled (): Promise<number> {
    const fromMs = performance.now()
    for (;;) {
      const { lacks, surplus, differing } = await this.look()
      const why = lacks || surplus || differing
      const tookMs = performance.now() - fromMs
      if (why === '') return tookMs
      if (tookMs > SETTLED_MS) throw new Error(`after ${SETTLED_MS} ms ${why}`)
      await sleep(LOOK_MS)
    }
  }
}

/** The first node that does not see all others, or may lack something of a placement group. */
function lacking (statuses: readonly NodeStatus[], cache: string): string {
  for (const { node, members, caches } of statuses) {
    if (members.length !== statuses.length) return `${node} sees ${members.join()}`
    const why = caches[cache]?.waitsFor
    if (why !== undefined) return `${node} is not ready: ${why}`
  }
  return firstHeld(statuses, cache, phase => phase !== 'ready' && !isLeavingOrStray(phase))
}

function firstDiffering (statuses: readonly NodeStatus[], cache: string): string {
  const [group] = groupsThatDiffer(statuses.flatMap(({ caches }) => caches[cache] ?? []))
  if (group === undefined) return ''
  const roots = statuses.flatMap(({ node, caches }) =>
    caches[cache]?.held.filter(held => held.group === group)
      .map(({ root }) => `${root} at ${node}`) ?? []
  )
  return `the replicas of placement group ${group} differ: ${roots.join(', ')}`
}

/** The first placement group in such a phase, in words. */
function firstHeld (
  statuses: readonly NodeStatus[],
  cache: string,
  isSo: (phase: Phase) => boolean
): string {
  for (const { node, caches } of statuses) {
    const found = caches[cache]?.held.find(({ phase }) => isSo(phase as Phase))
    if (found !== undefined) {
      return `${node} has placement group ${found.group} in the phase ${found.phase}`
    }
  }
  return ''
}
